//! The Asterisk that a statement is checked against: simulated or real.

use std::{
    net::SocketAddr,
    sync::{Arc, mpsc},
};

use fed_ari::{
    client::{AriClient, AriConfig, ObjectType},
    sim::{RegisterOutcome, Registration, SimAsterisk, SimConfig, SimVersion},
};
use fed_tests::phone::{Phone, Transport};
use tokio::{sync::oneshot, time::Instant};

use super::{
    DIALPLAN,
    handset::{Handset, Placed},
    support::{PATIENCE, ha1, on_a_thread, put, real_phone},
};

/// Requests to kill and restart a real Asterisk, each with the channel for its outcome.
pub(super) type Restarts = mpsc::Sender<oneshot::Sender<anyhow::Result<()>>>;

/// Nobody is there.
const NOBODY: &str = "127.0.0.1:5999";

/// Where phones register.
enum Registrar {
    Sim(Arc<SimAsterisk>),
    Real { sip: SocketAddr, restarts: Restarts },
}

/// An Asterisk to make statements about.
pub(crate) struct Subject {
    pub(crate) name: String,
    pub(crate) config: AriConfig,
    pub(crate) client: AriClient,
    registrar: Registrar,
}

impl Subject {
    pub(super) async fn simulated(version: SimVersion, app: &str) -> Self {
        let sim = SimAsterisk::start(SimConfig::new(version)).await;
        let sim = sim.expect("starts").strict();
        sim.load_dialplan(DIALPLAN);
        let config = sim.ari_config(app);
        Self::new(format!("simulated {version:?}"), config, Registrar::Sim(Arc::new(sim)))
    }

    pub(super) fn real(name: &str, config: AriConfig, sip: SocketAddr, restarts: Restarts) -> Self {
        Self::new(format!("real {name}"), config, Registrar::Real { sip, restarts })
    }

    fn new(name: String, config: AriConfig, registrar: Registrar) -> Self {
        Self {
            name,
            client: AriClient::new(config.clone()).expect("a client"),
            config,
            registrar,
        }
    }

    /// Registers, or with 0 unregisters; answers the SIP status.
    pub(crate) async fn register(&self, device: &str, contact: &str, expires: u32) -> u16 {
        match &self.registrar {
            Registrar::Real { sip, .. } => {
                let (sip, contact) = (*sip, contact.to_owned());
                let phone = real_phone(sip.ip(), device, Transport::Udp);
                let status = on_a_thread(move || phone.registration_status(sip, &contact, expires));
                status.await.expect("a response")
            }
            Registrar::Sim(sim) => {
                let expires = std::time::Duration::from_secs(expires.into());
                let registration = Registration {
                    expires,
                    ha1: Some(ha1(device)),
                    ..Registration::new(device, contact)
                };
                match sim.register_with(registration) {
                    RegisterOutcome::Ok => 200,
                    RegisterOutcome::Unauthorized => 401,
                    RegisterOutcome::Forbidden => 403,
                    RegisterOutcome::NotFound => 404,
                }
            }
        }
    }

    /// A device with both aors, made anew.
    pub(crate) async fn device(&self, id: &str, max_contacts: &str) {
        self.device_redirected(id, max_contacts, NOBODY).await;
    }

    /// The same, with a redirect server.
    pub(crate) async fn device_redirected(&self, id: &str, max_contacts: &str, redirect: &str) {
        self.remove(id).await;
        self.create_redirected(id, max_contacts, redirect).await;
    }

    /// A device that is not there yet.
    pub(crate) async fn create(&self, id: &str, max_contacts: &str) {
        self.create_redirected(id, max_contacts, NOBODY).await;
    }

    async fn create_redirected(&self, id: &str, max_contacts: &str, redirect: &str) {
        let second = format!("{id}-fed");
        let aors = format!("{id},{second}");
        put(
            &self.client,
            ObjectType::Auth,
            id,
            &[
                ("auth_type", "md5"),
                ("username", id),
                ("realm", "federated"),
                ("md5_cred", &ha1(id)),
            ],
        )
        .await;
        put(&self.client, ObjectType::Aor, id, &[("max_contacts", max_contacts)]).await;
        put(
            &self.client,
            ObjectType::Aor,
            &second,
            &[("contact", &format!("sip:{id}@{redirect}"))],
        )
        .await;
        put(
            &self.client,
            ObjectType::Endpoint,
            id,
            &[
                ("auth", id),
                ("aors", &aors),
                ("context", "conformance"),
                ("disallow", "all"),
                ("allow", "ulaw"),
                ("redirect_method", "uri_pjsip"),
            ],
        )
        .await;
    }

    pub(crate) async fn remove(&self, id: &str) {
        for (type_, id) in [
            (ObjectType::Endpoint, id.to_owned()),
            (ObjectType::Aor, id.to_owned()),
            (ObjectType::Aor, format!("{id}-fed")),
            (ObjectType::Auth, id.to_owned()),
        ] {
            self.client.delete_object(type_, &id).await.expect("deletes");
        }
    }

    /// A device with a phone that is registered.
    pub(crate) async fn phone(&self, device: &str) -> Handset {
        self.device(device, "1").await;
        let phone = self.handset(device, Transport::Udp);
        phone.register().await;
        phone
    }

    /// The phone of a device, not registered.
    pub(crate) fn handset(&self, device: &str, transport: Transport) -> Handset {
        match &self.registrar {
            Registrar::Sim(sim) => Handset::sim(Arc::clone(sim), device, transport),
            Registrar::Real { sip, .. } => Handset::real(*sip, real_phone(sip.ip(), device, transport)),
        }
    }

    /// An unregistered real phone, even for the simulator, and its address.
    pub(crate) fn far_phone(&self, device: &str) -> (Handset, SocketAddr) {
        let near = match &self.registrar {
            Registrar::Sim(sim) => sim.sip_address(),
            Registrar::Real { sip, .. } => *sip,
        };
        let phone = real_phone(near.ip(), device, Transport::Udp);
        let address = phone.address();
        (Handset::real(near, phone), address)
    }

    /// Registers the address of a TCP connection as the contact. The returned phone keeps the connection open.
    pub(crate) async fn register_connection(&self, device: &str) -> (Option<Phone>, String) {
        match &self.registrar {
            Registrar::Sim(sim) => {
                let contact = format!("sip:{device}@192.0.2.9:40000;transport=tcp");
                let registration = Registration {
                    via: ("192.0.2.9".to_owned(), 40_000),
                    ..Registration::new(device, &contact)
                };
                assert_eq!(sim.register_with(registration), RegisterOutcome::Ok);
                (None, contact)
            }
            Registrar::Real { sip, .. } => {
                let (sip, phone) = (*sip, real_phone(sip.ip(), device, Transport::Tcp));
                let local = phone.connection_address(sip).expect("connects");
                let contact = format!("sip:{device}@{local};transport=tcp");
                on_a_thread(move || {
                    phone.register_contact(sip, &contact, 300).expect("registers");
                    (Some(phone), contact)
                })
                .await
            }
        }
    }

    /// Calls; what the last `Dial` ended with is forgotten.
    pub(crate) async fn call(&self, from: &Handset, dialled: &str) -> Placed {
        self.client.set_global("CONF_ENDED", "").await.expect("sets");
        from.call(dialled).await
    }

    /// `DIALSTATUS` and `HANGUPCAUSE` after the `Dial` of the last call.
    pub(crate) async fn ended(&self) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let ended = self.client.get_global("CONF_ENDED").await.expect("reads");
            if !ended.is_empty() {
                return ended;
            }
            assert!(Instant::now() < deadline, "{}: no Dial has ended", self.name);
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    /// Waits until no channel of these devices is left.
    pub(crate) async fn quiet(&self, devices: &[&str]) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let channels = self.client.channels().await.expect("lists");
            let of = |name: &str| devices.iter().any(|d| name.starts_with(&format!("PJSIP/{d}-")));
            if !channels.iter().any(|c| of(&c.name)) {
                return;
            }
            assert!(Instant::now() < deadline, "{}: still there: {channels:?}", self.name);
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    /// Kills it and starts it again.
    pub(crate) async fn restart(&self) {
        match &self.registrar {
            Registrar::Sim(sim) => sim.restart().await.expect("restarts"),
            Registrar::Real { restarts, .. } => {
                // Asterisk commits its database once a second, unobservably. A kill loses later registrations.
                tokio::time::sleep(std::time::Duration::from_secs(3)).await;
                let (reply, outcome) = oneshot::channel();
                restarts.send(reply).expect("the host accepts requests");
                outcome.await.expect("the host replies").expect("restarts");
            }
        }
    }
}
