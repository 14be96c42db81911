//! Has the other server hook a native leg before this one decodes its audio.
//!
//! See "Audio between servers" in `docs/internals/routing-design.md`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use fed_core::{event, ids::NodeId, services::emergency_numbers};
use futures::future::join_all;
use tokio::{sync::watch, time::sleep};

use super::own_trunks;
use crate::{
    ami::Ami,
    live::{Change, Model, State},
    names::{NATIVE_MARK, PLAIN_MARK, node_of_channel},
    runtime::{
        Fault, Follower, Services,
        config_file::unless_refused,
        peers::{PeerRequest, Senders},
    },
    trunk_media,
};

/// On a leg from another server: 1 while that server may bridge it natively. On any leg: 0 once it does not.
pub(crate) const NATIVE: &str = "FED_NATIVE";
/// Exists in a dialplan that takes native legs.
pub(crate) const HAS_DIALPLAN: &str = "DIALPLAN_EXISTS(fed-decode)";

/// The leg's Call-ID, and whether the hook is only a precaution. Returns whether the leg is hooked.
const HOOK: PeerRequest<(String, bool), bool> = PeerRequest::new("hook-leg", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
const PACKET_TIME: Duration = Duration::from_millis(20);
const MOST_POLLS: usize = 25;
/// `dialplan reload` raises no event.
const RECHECK: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Build {
    is_unpatched: AtomicBool,
    capabilities: watch::Sender<Option<Vec<&'static str>>>,
}

/// Whether this version has Debian's patch, with which a translator drops audio after its RTP numbering steps back.
pub(crate) fn is_patched(version: &str) -> bool {
    version.contains("dfsg") && !version.starts_with("16.")
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(HOOK, move |from, (dialog, is_precaution)| {
        let services = Arc::clone(&shared);
        async move {
            let hooked = hook(&services, from, &dialog, is_precaution).await;
            hooked.map_err(|why| why.to_string())
        }
    });
}

/// Returns once the leg carries Asterisk's own numbering.
async fn hook(services: &Services, node: NodeId, dialog: &str, is_precaution: bool) -> Result<bool, Fault> {
    let ami = services.ami().ok_or("AMI is not connected")?;
    let leg = services.leg_to(&ami, node, dialog).await?;
    // The change of bridge would stop the hold music.
    if is_precaution && services.calls(|model| model.is_on_hold(&leg)) {
        return Ok(false);
    }
    // Without that function, native bridging is suspended.
    unless_refused(ami.add_frame_hook(&leg).await)?;
    for _ in 0..MOST_POLLS {
        let Some(bridge) = services.calls(|model| model.channel(&leg)?.bridge.clone()) else {
            break;
        };
        let shown = unless_refused(ami.command(&format!("bridge show {bridge}")).await)?;
        // Also lets the last relayed packet arrive.
        sleep(PACKET_TIME).await;
        if !shown.is_some_and(|lines| lines.contains("native_rtp")) {
            break;
        }
    }
    Ok(true)
}

/// Reads what this Asterisk and its dialplan are.
pub(in crate::runtime) async fn inspect(services: &Services, ami: &Ami) -> Result<(), Fault> {
    let version = unless_refused(ami.variable("", "VERSION()").await)?.filter(|version| !version.is_empty());
    let is_unpatched = version.is_some_and(|version| !is_patched(&version));
    services.state::<Build>().is_unpatched.store(is_unpatched, Relaxed);
    check_configuration(services, ami).await
}

async fn check_configuration(services: &Services, ami: &Ami) -> Result<(), Fault> {
    let has = unless_refused(ami.variable("", HAS_DIALPLAN).await)?.is_some_and(|exists| exists == "1");
    if let Some(is_intercepted) = own_trunks::inspect(services, ami).await? {
        let takes = has && !is_intercepted;
        let all = [
            (trunk_media::CAPABILITY, takes),
            (trunk_media::UNPATCHED, takes && !services.drops_audio()),
        ];
        let now = Some(Vec::from_iter(
            all.into_iter().filter_map(|(name, has)| has.then_some(name)),
        ));
        let known = &services.state::<Build>().capabilities;
        known.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
    }
    Ok(())
}

/// Runs as long as the AMI connection.
pub(super) async fn run(services: &Services, ami: &Ami) -> Result<(), Fault> {
    let recheck = async {
        let mut follower = Follower::new(services, ami);
        let is_of_node = |change: &_| matches!(change, event::Change::NodePut { .. });
        while follower.next(Some(RECHECK), is_of_node).await {
            check_configuration(services, ami).await?;
        }
        Ok(())
    };
    let is_followed = |change: &Change| {
        matches!(
            change,
            Change::State(_) | Change::Entered(_) | Change::Decodes(_) | Change::Sent(..)
        )
    };
    let prepare = async |_, change| {
        match change {
            Change::Decodes(leg) => services.hook_far_end(&leg).await,
            // The dialplan routes an emergency call without a request.
            Change::Sent(leg, number)
                if emergency_numbers(&services.port.local().view())?
                    .find(&number)
                    .is_some() =>
            {
                services.hook_far_end(&leg).await;
            }
            Change::State(name) | Change::Entered(name) => {
                let (peers, is_precaution) = services.calls(|model| may_be_transferred(model, &name));
                join_all(peers.iter().map(|peer| ask(services, peer, is_precaution))).await;
            }
            _ => {}
        }
        Ok(())
    };
    tokio::select! {
        result = recheck => result,
        result = services.react_to_calls(is_followed, prepare) => result,
    }
}

/// The channels that this one's party may transfer without any request to fed-node, and whether it only holds.
fn may_be_transferred(model: &Model, name: &str) -> (Vec<String>, bool) {
    // A call that only waits at the phone cannot be joined yet.
    let is_taken = |name: &str| {
        let state = model.channel(name).map(|channel| channel.state);
        matches!(state, Some(State::Calling | State::Up))
    };
    let mut calls = model.consulted(name);
    calls.retain(|other| is_taken(name) && is_taken(other));
    let is_alone = calls.is_empty();
    if !is_alone || model.channel(name).is_some_and(|channel| channel.is_holding) {
        calls.push(name);
    }
    let peers = calls.into_iter().filter_map(|name| model.peer(name));
    (peers.map(str::to_owned).collect(), is_alone)
}

/// A failure leaves the call as it would be between two hand-configured servers.
async fn ask(services: &Services, leg: &str, is_precaution: bool) {
    let Some(node) = node_of_channel(leg).filter(|_| services.drops_audio()) else {
        return;
    };
    let asked = async {
        let ami = services.ami().ok_or("AMI is not connected")?;
        let state = ami.variable(leg, NATIVE).await?;
        let is_incoming = state == "1";
        let is_native = is_incoming || state.is_empty() && is_marked(&ami.variable(leg, "DIALEDPEERNUMBER").await?);
        if is_native && services.live_nodes().contains(&node) {
            // Hold music must not share a translator with the voice. Music that is playing would never be stopped.
            if is_incoming && services.calls(|model| model.peer(leg).is_none()) {
                ami.set_variable(leg, "PJSIP_MOH_PASSTHROUGH()", "yes").await?;
            }
            let request = (services.dialog_of(&ami, leg).await?, is_precaution);
            if !services.peers.ask(node, HOOK, &request, PEER_TIMEOUT).await? {
                return Ok(());
            }
        }
        if state != "0" {
            ami.set_variable(leg, NATIVE, "0").await?;
        }
        Ok::<_, Fault>(())
    };
    if let Err(error) = asked.await {
        tracing::debug!(leg, %error, "the other server has not hooked a leg");
    }
}

fn is_marked(dialled: &str) -> bool {
    dialled
        .split_once("/sip:")
        .is_some_and(|(_, user)| [PLAIN_MARK, NATIVE_MARK].iter().any(|mark| user.starts_with(mark)))
}

impl Services {
    /// Whether this node's Asterisk may drop audio that it decodes from a native leg.
    pub(crate) fn drops_audio(&self) -> bool {
        !self.state::<Build>().is_unpatched.load(Relaxed)
    }

    /// Call this before Asterisk may decode a channel's audio. It waits for the other server if that is a native leg.
    pub(crate) async fn hook_far_end(&self, channel: &str) {
        ask(self, channel, false).await;
    }

    /// This node's capabilities that begin with [`trunk_media::CAPABILITY`]; `None` until AMI and the resolver have told.
    #[doc(hidden)]
    pub fn takes_native_legs(&self) -> watch::Receiver<Option<Vec<&'static str>>> {
        self.state::<Build>().capabilities.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_debians_later_builds_are_patched() {
        let versions = ["22.10.1~dfsg+~cs6.17.60671434-1", "16.28.0~dfsg-0+deb11u4", "22.10.1"];
        assert_eq!(versions.map(is_patched), [true, false, false]);
    }
}
