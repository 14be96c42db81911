//! Classes, feature codes, ring groups, queues and rooms: the I/O around [`fed_core::services`].

mod class;
mod failover;
mod feature;
mod guesses;
mod hosting;
mod live;
mod mailbox;
mod queues;
mod room;
mod room_hold;

use std::sync::Arc;

use super::Services;
use crate::router::Router;

impl Services {
    /// Registers these services with the router. The future maintains queues, rooms and trunks until it is dropped.
    pub fn route_with(self: Arc<Self>, router: Arc<Router>) -> impl Future<Output = ()> + Send + use<> {
        router
            .live_state
            .get_or_init(|| live::Federation::serve(Arc::clone(&self)));
        if let Some(ari) = &self.ari {
            router.ari.get_or_init(|| ari.clone());
        }
        router.register("class", Arc::new(class::Check));
        router.register("feature", Arc::new(feature::ChangeSetting));
        router.register("voicemail-host", Arc::new(mailbox::SendToHost));
        router.register("host", Arc::new(hosting::SendToOwner));
        let room = room_hold::SignalHold::serve(&self, room::CheckPin::default());
        router.register("room", Arc::new(room));
        let trunks = super::trunks::start(Arc::clone(&self), Arc::clone(&router));
        let hosted = async move {
            if let Some(ari) = &self.ari {
                tokio::join!(
                    hosting::maintain(&self, ari, &router),
                    failover::watch(&*self.port, ari, &router)
                );
            }
        };
        async move {
            tokio::join!(hosted, trunks);
        }
    }
}
