//! Sends a call over the trunk to a feature at another node.
//!
//! The target, `context/argument/user`, does not fit into the request URI and travels in a header. The capability in
//! the URI is made with a key derived from the target, so it is valid for that target alone and for no device. Nodes of
//! every release exchange these targets, so the form of each feature's argument is frozen.

use fed_core::{
    capability::{self, Claims, Path, Spent},
    edge::is_edge,
    ids::{DeviceId, NodeId, UserId},
    records::NodeState,
    services::CAPABILITY,
};

use super::{
    Context, Ending, Result, Router, Step, Then,
    decide::CAPABILITY_SLACK_S,
    legs::{is_dialable, shown_number},
    router::unix_s,
};
use crate::{render::trunk, trunk_encryption::destination};

/// Precedes the capability. `fed-trunk` recognizes a service call by it.
const MARK: &str = "0~";
const LONGEST_ARGUMENT: usize = 200;

impl Router {
    fn capability_key(&self) -> Result<[u8; 32]> {
        let key = self.port.local().view().capability_key()?;
        Ok(key.ok_or("the setting capability_key is missing")?)
    }

    fn service_key(&self, target: &str) -> Result<[u8; 32]> {
        Ok(capability::service_key(&self.capability_key()?, target))
    }

    /// The dial string for `target` at `node`, to be dialled within `delay_s`.
    pub(crate) async fn service_leg(&self, node: NodeId, target: &str, delay_s: u32) -> Result<String> {
        self.leg(node, &self.service_key(target)?, (MARK, DeviceId::new("s")?), delay_s)
            .await
    }

    /// The dial string that rings a device's registrations at `node`, without its user's forwards or mailbox.
    pub(crate) async fn device_leg(&self, node: NodeId, device: &DeviceId) -> Result<String> {
        self.beyond.note(node, trunk(node));
        self.leg(node, &self.capability_key()?, ("", device.clone()), 0).await
    }

    async fn leg(
        &self,
        node: NodeId,
        key: &[u8; 32],
        (mark, device): (&str, DeviceId),
        delay_s: u32,
    ) -> Result<String> {
        let snapshot = self.port.local();
        let record = snapshot
            .view()
            .node(node)?
            .ok_or_else(|| format!("node {node} does not exist"))?;
        let address = destination(&snapshot.view(), &record.value.sip_address)?;
        let claims = Claims {
            device,
            path: Path::default().then(self.port.here()),
            expires_unix_s: self.unix_s_at(node).saturating_add(delay_s + CAPABILITY_SLACK_S),
            nonce: self.next_nonce(),
            hops: 1,
        };
        let token = capability::mint(key, node, &claims);
        let mut leg = format!("PJSIP/{}/sip:{mark}{token}@{address}", trunk(node));
        self.resolver.rewrite(&mut leg).await;
        Ok(leg)
    }

    /// The dial string, which is empty for this node, and the target.
    pub(crate) async fn leg_to(
        &self,
        node: NodeId,
        context: &str,
        argument: &str,
        user: Option<&UserId>,
    ) -> Result<[String; 2]> {
        let is_plain = argument
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+*#._~-".contains(c));
        if !is_plain || argument.len() > LONGEST_ARGUMENT {
            return Err(format!("invalid service argument {argument:?}").into());
        }
        let target = format!("{context}/{argument}/{}", user.map_or("", UserId::as_str));
        if node == self.port.here() {
            return Ok([String::new(), target]);
        }
        let leg = self.service_leg(node, &target, 0).await?;
        self.beyond.note(node, trunk(node));
        Ok([leg, target])
    }

    /// Verifies and spends the capability of an arriving call.
    pub(super) async fn admits(&self, extension: &str, target: &str) -> Result<bool> {
        let (token, now) = (extension.strip_prefix(MARK).unwrap_or_default(), unix_s());
        let verified = capability::verify(&self.service_key(target)?, self.port.here(), token, now)
            .and_then(|claims| self.used.lock().check(&claims, now).map(|()| Spent::of(&claims)));
        match (verified, &self.list) {
            (Ok(spent), Some(list)) => list.note(spent).done().await,
            (Ok(_), None) => {}
            (Err(why), _) => {
                tracing::warn!(service = ?target, %why, "incoming trunk call refused");
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the server behind a trunk endpoint has failed.
    pub(crate) fn is_lost(&self, endpoint: &str) -> bool {
        self.silent().into_iter().any(|node| trunk(node) == endpoint)
    }
}

/// A [`Step::Send`] as a step of the dialplan.
pub(super) async fn dial(
    cx: &mut Context<'_>,
    node: NodeId,
    context: &str,
    argument: &str,
    then: Then,
) -> Result<Step> {
    let [leg, target] = cx.router.leg_to(node, context, argument, cx.user.as_ref()).await?;
    let parent = cx.channel_name().to_owned();
    cx.set("_FED_PARENT", &parent).await?;
    cx.set("FED_REMOTE_TRUNK", &trunk(node)).await?;
    // Without option `o`, the leg would show as the extension `s` after a transfer or an update of the display.
    let [dialled, first_dialled] = cx.read(["FED_NAME", "CALLERID(dnid)"]).await?;
    let named = shown_number(&cx.map().view(), &dialled).unwrap_or_default();
    let number = [&cx.argument, &named, &first_dialled]
        .into_iter()
        .find(|text| is_dialable(text));
    let shown = number.map(|number| format!("o({number})")).unwrap_or_default();
    let goes_on = if then.follows_answer { "g" } else { "" };
    Ok(Step::Execute(
        format!("Dial({leg},,{goes_on}i{shown}b(fed-remote^leg^1({target})))"),
        then,
    ))
}

/// The other end of such a leg. The argument is its target.
pub(super) async fn arrival(cx: &mut Context<'_>) -> Result<Step> {
    let ([extension], target) = (cx.read(["FED_NAME"]).await?, cx.argument.clone());
    let (true, &[context, argument, user]) = (
        cx.router.admits(&extension, &target).await?,
        &Vec::from_iter(target.split('/'))[..],
    ) else {
        return Ok(Step::End(Ending::BARRED));
    };
    cx.user = UserId::new(user).ok();
    let handler = format!("{context}/here");
    if cx.has_handler(&handler) {
        return Ok(Step::enter(handler, argument));
    }
    cx.set("FED_SERVICE", &format!("{handler}/{argument}/{user}")).await?;
    Ok(Step::Goto("fed-service,s,1".to_owned()))
}

impl Context<'_> {
    /// Sends the call to the nearest live member that can store audio, if possible an undrained one.
    pub(crate) fn send_to_storage(&self, context: &'static str, argument: String) -> Result<Step> {
        let (port, silent, snapshot) = (&self.services.port, self.router.silent(), self.map());
        let mut hosts: Vec<(bool, _, NodeId)> = Vec::new();
        for node in snapshot
            .view()
            .nodes()?
            .into_iter()
            .map(|node| node.value)
            .filter(|_| !snapshot.stale)
        {
            let is_live = snapshot.view().session_of(node.id)?.is_some() && !silent.contains(&node.id);
            let is_able = !is_edge(&node) && node.capabilities.iter().any(|name| name == CAPABILITY);
            if is_live && is_able && node.id != port.here() {
                hosts.push((node.state != NodeState::Up, port.round_trip(node.id), node.id));
            }
        }
        let then = Then::end(Ending::UNAVAILABLE);
        let send = |(_, _, node)| Step::Send {
            node,
            context,
            argument,
            then,
        };
        Ok(hosts.into_iter().min().map_or(Step::End(Ending::UNAVAILABLE), send))
    }
}
