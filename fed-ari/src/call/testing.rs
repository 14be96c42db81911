//! A scripted channel and a small federation, for tests of handlers.

use std::{
    collections::{HashMap, VecDeque},
    io,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use fed_core::{
    command::{Command, Expect, Reply},
    ids::{ContactUri, DeviceId, NodeId, Number, UserId},
    kinds,
    records::{Device, DigestCredentials, Node, NodeState, User},
    services::CAPABILITY,
};
use tempfile::TempDir;

use super::{
    Context, Result, Router, Step,
    channel::{AgiReply, Channel},
    context::Timer,
    routing::{self, Request},
};
use crate::{
    live,
    port::memory::MemoryMap,
    runtime::{
        Services,
        peers::{PeerError, PeerTransport},
    },
};

/// A channel whose caller presses `keys`, in which a space is silence.
#[derive(Clone, Default)]
pub(crate) struct Script {
    name: String,
    variables: HashMap<String, String>,
    keys: VecDeque<char>,
    /// The prompts and files, in order.
    pub(crate) heard: Vec<String>,
}

impl Script {
    pub(crate) fn of(endpoint: &str) -> Self {
        let script = Self {
            name: format!("PJSIP/{endpoint}-00000001"),
            ..Self::default()
        };
        let script = script.with("CHANNEL(linkedid)", "7.1");
        script.with("PJSIP_DIAL_CONTACTS(cat,cat)", "PJSIP/cat/sip:cat@192.0.2.9")
    }

    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn pressing(self, keys: &str) -> Self {
        Self {
            keys: keys.chars().collect(),
            ..self
        }
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }
}

#[async_trait]
impl Channel for Script {
    fn name(&self) -> &str {
        &self.name
    }

    fn unique_id(&self) -> &str {
        "7.1"
    }

    async fn evaluate(&mut self, expressions: &[String]) -> io::Result<Vec<String>> {
        let value = |expression: &String| {
            let (name, rest) = expression[2..].rsplit_once('}').expect("an expression");
            format!("{}{rest}", self.get(name))
        };
        Ok(expressions.iter().map(value).collect())
    }

    async fn command(&mut self, verb: &str, arguments: &[&str]) -> io::Result<AgiReply> {
        if let ("STREAM FILE" | "GET OPTION" | "GET DATA", [file, ..]) | ("EXEC", ["Playback", file]) =
            (verb, arguments)
        {
            self.heard.push((*file).to_owned());
        }
        let mut key = || self.keys.pop_front().filter(|key| *key != ' ');
        let result = match verb {
            "GET OPTION" | "WAIT FOR DIGIT" => key().map_or(0, u32::from).to_string(),
            "GET DATA" => std::iter::from_fn(key).take_while(|key| *key != '#').collect(),
            _ => "0".to_owned(),
        };
        Ok(AgiReply::parse(&format!("200 result={result}")))
    }

    async fn set(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.variables
            .insert(name.trim_start_matches('_').to_owned(), value.to_owned());
        Ok(())
    }

    async fn finish(&mut self, variables: super::Variables) -> io::Result<()> {
        let named = variables
            .into_iter()
            .map(|(name, value)| (name.trim_start_matches('_').to_owned(), value));
        self.variables.extend(named);
        Ok(())
    }
}

struct Unreachable;

#[async_trait]
impl PeerTransport for Unreachable {
    async fn request(&self, _: NodeId, _: &str, _: Bytes, _: Duration) -> std::result::Result<Bytes, PeerError> {
        Err(PeerError::Unreachable("a test has no network".to_owned()))
    }
}

/// Node 1 of two. `ann` (1001) and `cat` (1003) are registered here, and `bob` (1002) at node 2.
pub(crate) struct Office {
    pub(crate) map: MemoryMap,
    pub(crate) services: Arc<Services>,
    pub(crate) router: Router,
    sounds: TempDir,
}

impl Office {
    pub(crate) fn new() -> Self {
        let (map, sounds) = (MemoryMap::new(), TempDir::new().expect("a folder"));
        let port = Arc::new(map.port(NodeId(1)));
        let mut services = Services::new(port.clone(), None, Box::new(Unreachable), sounds.path().into());
        Arc::get_mut(&mut services).expect("one owner").sound_folder = Some(sounds.path().into());
        let office = Self {
            map,
            services,
            router: Router::new(port),
            sounds,
        };
        office.services.register_handlers(&office.router);
        let expect = Expect::Any;
        office.apply(Command::PutSetting {
            key: "capability_key".into(),
            value: "09".repeat(32).into(),
            expect,
        });
        let sessions = [1, 2].map(|id| {
            let node = Node {
                id: NodeId(id),
                name: format!("n{id}"),
                peer_address: format!("192.0.2.{id}:7401"),
                client_address: format!("192.0.2.{id}:7400"),
                sip_address: format!("192.0.2.{id}:5060"),
                asterisk_version: Some(if id == 1 { "22.10.1" } else { "16.28.0" }.to_owned()),
                capabilities: vec![CAPABILITY.to_owned()],
                state: NodeState::Up,
                weight: 100,
                zone: None,
            };
            office.apply(Command::PutNode { node, expect });
            match office.apply(Command::OpenSession { node: NodeId(id) }) {
                Reply::SessionOpened { session } => (NodeId(id), session),
                other => panic!("{other:?}"),
            }
        });
        for (name, number, (node, session)) in [
            ("ann", "1001", sessions[0]),
            ("bob", "1002", sessions[1]),
            ("cat", "1003", sessions[0]),
        ] {
            let (id, device) = (UserId::new(name).expect("an id"), DeviceId::new(name).expect("an id"));
            let user = User {
                numbers: vec![Number::new(number).expect("a number")],
                ..User::new(id.clone())
            };
            office.apply(Command::PutUser { user, expect });
            let credentials = DigestCredentials {
                realm: "federated".into(),
                md5_ha1: "0".repeat(32),
            };
            office.apply(Command::PutDevice {
                device: Device::new(device.clone(), id, credentials),
                expect,
            });
            let contact = ContactUri::new(format!("sip:{name}@192.0.2.9")).expect("a contact");
            office.apply(Command::Bind {
                device,
                contact,
                node,
                session,
                basis: None,
                user_agent: None,
                path: None,
            });
        }
        office
    }

    fn apply(&self, command: Command) -> Reply {
        let reply = self.map.apply(command).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    pub(crate) fn put(&self, kind: &str, id: &str, json: &str) {
        self.apply(
            kinds::named(kind)
                .expect("a kind")
                .put(id, json, Expect::Any)
                .expect("a valid record")
                .into(),
        );
    }

    pub(crate) fn setting(&self, key: &str, value: &str) {
        self.apply(Command::PutSetting {
            key: key.into(),
            value: value.to_owned().into(),
            expect: Expect::Any,
        });
    }

    pub(crate) fn allow_native_legs(&self) {
        self.setting("trunk_media", "native");
        for mut node in self.map.snapshot().view().nodes().expect("reads") {
            node.value.capabilities.push(crate::trunk_media::CAPABILITY.to_owned());
            let (node, expect) = (node.value, Expect::Any);
            self.apply(Command::PutNode { node, expect });
        }
    }

    pub(crate) fn edit_user(&self, id: &str, edit: impl FnOnce(&mut User)) {
        let mut user = self.user(id);
        edit(&mut user);
        self.apply(Command::PutUser {
            user,
            expect: Expect::Any,
        });
    }

    pub(crate) fn user(&self, id: &str) -> User {
        let user = self.map.snapshot().view().user(&UserId::new(id).expect("an id"));
        user.expect("reads").expect("a user").value
    }

    /// Adds a sound, and returns the name by which it is played.
    pub(crate) fn add_sound(&self, id: &str) -> String {
        let audio = crate::digest::md5_hex(id).repeat(2);
        self.put("sound", id, &format!(r#"{{"audio":"{audio}"}}"#));
        let path = self.sounds.path().join(audio);
        std::fs::write(path.with_extension("wav"), "").expect("writes");
        path.display().to_string()
    }

    /// Adds the trunk `t`, which runs at this node only.
    pub(crate) fn add_trunk(&self) {
        self.put("provider", "p", r#"{"host":"192.0.2.50"}"#);
        self.put("trunk", "t", r#"{"provider":"p","node":["n1"]}"#);
    }

    /// Gives the live model an event of a channel. `more` holds further lines, each followed by `|`.
    pub(crate) fn event(&self, event: &str, channel: &str, state: &str, more: &str) {
        self.services
            .apply_event(&live::tests::packet(event, channel, state, more));
    }

    /// Puts answered channels into a bridge, or into a conference if it is named like a room.
    pub(crate) fn bridge(&self, name: &str, channels: &[&str]) {
        let creator = if name.starts_with("fed-") { "ConfBridge" } else { "" };
        for channel in channels {
            self.event("Newchannel", channel, "Up", "");
            let bridge = format!("BridgeUniqueid: {name}|BridgeCreator: {creator}|BridgeName: {name}|");
            self.event("BridgeEnter", channel, "Up", &bridge);
        }
    }

    /// Routes a call, and returns its channel afterwards.
    pub(crate) async fn route(&self, script: Script, dialled: &str) -> Script {
        let mut script = script.with("FED_NAME", dialled);
        routing::answer(&self.router, Request::Route, &mut script, || ())
            .await
            .expect("answers");
        script
    }

    /// For a part of a handler.
    pub(crate) fn context<'a>(&'a self, script: &'a mut Script) -> Context<'a> {
        Context::new(&self.router, script, Default::default(), Timer::Running).expect("the services run")
    }

    /// Runs handlers as for `FED_SERVICE=<handler>/<argument>/<user>`, up to the first step that leaves this process.
    pub(crate) async fn try_call(&self, script: &mut Script, request: [&str; 3]) -> Result<Step> {
        Context::new(&self.router, script, request.map(str::to_owned), Timer::Running)?
            .steps(true)
            .await
    }

    pub(crate) async fn call(&self, script: &mut Script, handler: &str, argument: &str) -> Step {
        let user = self.router.drivers().device_of_channel(&script.name).map(String::from);
        let request = [handler, argument, user.as_deref().unwrap_or_default()];
        self.try_call(script, request).await.expect("the handler succeeds")
    }
}
