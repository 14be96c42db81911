//! A SIP phone for tests: real sockets inside a lab namespace, digest authentication, RTP, and timings from one
//! monotonic clock, so that what two phones see can be compared to the microsecond.
//!
//! SIPp plays phones as well (see [`crate::sipp`]); this one exists because a test must be able to decide, message by message,
//! what the phone does next, and to know exactly when each message was there.

mod agent;
mod call;
mod codec;
mod digest;
mod incoming;
mod leg;
mod message;
pub(crate) mod prompt;
mod registration;
mod rtp;
mod sdp;
mod subscription;
mod tone;
mod voice;
mod wire;

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;

pub use call::{Call, Ended};
pub use codec::Codec;
pub(crate) use digest::authorise;
pub use incoming::Incoming;
pub use leg::{Identity, Leg, LegState};
pub use message::{Message, byte};
pub use prompt::labelled_wav;
pub use registration::Registered;
pub use rtp::Rtp;
pub use sdp::H264;
pub use subscription::Subscription;
pub use tone::Tone;
pub use wire::{Origin, Transport};

use crate::lab::Namespace;
use agent::Dialog;
use voice::Voice;
use wire::Wire;

const RESEND: Duration = Duration::from_millis(500);

/// What a phone does with a call that comes in. In each case the call is handed to [`Phone::incoming`] as well.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behaviour {
    /// Rings and answers at once.
    Answer,
    /// Rings and leaves the rest to the test.
    Ring,
    /// Sends 183 with SDP instead, as a provider does that plays the ringback tone itself.
    EarlyMedia,
    /// Sends 100 Trying and no more.
    Stall,
    /// Sends nothing.
    Ignore,
    /// Refuses with this status.
    Refuse(u16),
    /// Refuses with 486 and a `Reason` header, as providers do.
    BusyWithReason,
    /// Says that it moved (302), to this user part at this address.
    Redirect(&'static str, SocketAddr),
}

/// One phone. Cheap to clone; the sockets close with the last clone.
#[derive(Debug, Clone)]
pub struct Phone {
    inner: Arc<Inner>,
    incoming: Arc<Mutex<Receiver<Incoming>>>,
}

type Arrived = (Instant, Message);

pub(crate) struct Inner {
    id: String,
    auth_name: Mutex<String>,
    password: String,
    pub(crate) namespace: Namespace,
    voice: Voice,
    pub(crate) wire: Wire,
    behaviour: Mutex<Behaviour>,
    codecs: Mutex<Vec<Codec>>,
    user_agent: Mutex<String>,
    dialogs: Mutex<HashMap<String, Dialog>>,
    incoming: Mutex<Sender<Incoming>>,
    sequence: AtomicU32,
    invites: AtomicU64,
    questions: AtomicU64,
    is_muted: AtomicBool,
    has_keypad: AtomicBool,
    ignores_options: AtomicBool,
    supports_replaces: AtomicBool,
    /// By the Call-ID of the dialog that each has replaced, until its leg takes it.
    replacements: Mutex<HashMap<String, Incoming>>,
    /// MESSAGE and NOTIFY requests outside a dialog that no test has taken yet.
    requests: Mutex<Vec<Message>>,
    video_port: Mutex<Option<u16>>,
    fax_port: Mutex<Option<u16>>,
    tone: Mutex<Option<Tone>>,
    /// The address that it writes into its messages instead of its own.
    private_address: Mutex<Option<IpAddr>>,
    registration: String,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Phone({} at {})", self.id, self.wire.local())
    }
}

impl Phone {
    /// A phone for the device `id`, listening on `ip` inside `namespace`. It answers calls until told otherwise.
    pub fn new(namespace: &Namespace, ip: IpAddr, id: &str, password: &str, transport: Transport) -> Result<Self> {
        let (sender, receiver) = mpsc::channel();
        let inner = Arc::new(Inner {
            id: id.to_owned(),
            auth_name: Mutex::new(id.to_owned()),
            password: password.to_owned(),
            namespace: namespace.clone(),
            voice: Voice::allocate(),
            wire: Wire::open(namespace, ip, transport)?,
            behaviour: Mutex::new(Behaviour::Answer),
            codecs: Mutex::new(vec![Codec::Ulaw]),
            user_agent: Mutex::new("fed-test-phone".to_owned()),
            dialogs: Mutex::default(),
            incoming: Mutex::new(sender),
            sequence: AtomicU32::new(1),
            invites: AtomicU64::new(0),
            questions: AtomicU64::new(0),
            is_muted: AtomicBool::new(false),
            has_keypad: AtomicBool::new(false),
            ignores_options: AtomicBool::new(false),
            supports_replaces: AtomicBool::new(false),
            replacements: Mutex::default(),
            requests: Mutex::default(),
            video_port: Mutex::default(),
            fax_port: Mutex::default(),
            tone: Mutex::default(),
            private_address: Mutex::default(),
            registration: format!("reg-{}", token()),
        });
        // The reading threads hold the phone weakly: they end when the test lets go of it.
        let weak = Arc::downgrade(&inner);
        inner.wire.start(move |message, origin, at| {
            if let Some(inner) = weak.upgrade() {
                inner.receive(message, origin, at);
            }
        })?;
        Ok(Self {
            inner,
            incoming: Arc::new(Mutex::new(receiver)),
        })
    }

    /// The device this phone registers as.
    pub fn id(&self) -> &str {
        &self.inner.id
    }

    /// What fills the RTP packets it sends.
    pub fn voice(&self) -> u8 {
        self.inner.voice.sample()
    }

    /// The contact URI it registers.
    pub fn contact(&self) -> String {
        self.inner.contact()
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.inner.wire.local()
    }

    /// The local address of its TCP connection to `server`, which is opened if necessary.
    ///
    /// # Errors
    /// If it cannot connect.
    pub fn connection_address(&self, server: SocketAddr) -> Result<SocketAddr> {
        Ok(self.inner.wire.connection(server)?.local_addr()?)
    }

    /// How many INVITEs that start a call have reached it, ever.
    pub fn invites(&self) -> u64 {
        self.inner.invites.load(Ordering::SeqCst)
    }

    /// How many OPTIONS outside of calls have reached it, ever.
    pub fn questions(&self) -> u64 {
        self.inner.questions.load(Ordering::SeqCst)
    }

    /// Sets what it does with calls from now on.
    pub fn behave(&self, behaviour: Behaviour) {
        *self.inner.behaviour.lock() = behaviour;
    }

    /// Sends no media in the calls from now on, as phones do that keep quiet until somebody talks.
    pub fn mute(&self) {
        self.inner.is_muted.store(true, Ordering::Relaxed);
    }

    /// Stops responding to OPTIONS, as some providers do.
    pub fn ignore_options(&self) {
        self.inner.ignores_options.store(true, Ordering::Relaxed);
    }

    /// Whether an INVITE with `Replaces` switches a call silently, for [`Leg::wait_replaced`]. Until then it rings.
    pub fn support_replaces(&self, is_supported: bool) {
        self.inner.supports_replaces.store(is_supported, Ordering::Relaxed);
    }

    /// Negotiates telephone events in every later call, for [`Rtp::press`].
    pub fn enable_keypad(&self) {
        self.inner.has_keypad.store(true, Ordering::Relaxed);
    }

    /// Sets the codecs that it speaks from now on, best first. Until then it speaks mu-law alone.
    pub fn speak(&self, codecs: &[Codec]) {
        *self.inner.codecs.lock() = codecs.to_vec();
    }

    /// Sends this tone in every later call, except while it holds. Unlike its voice, a tone survives mixing.
    pub fn send_tone(&self, tone: Tone) {
        *self.inner.tone.lock() = Some(tone);
    }

    /// Writes an unreachable private address into every later message, as a phone behind NAT does.
    pub fn use_private_address(&self) {
        *self.inner.private_address.lock() = Some([192, 168, 1, 20].into());
    }

    /// Drops datagrams from any address and port to which it has sent no request since, as a NAT does.
    pub fn drop_unsolicited(&self) {
        *self.inner.wire.contacted.lock() = Some(std::collections::HashSet::new());
    }

    /// Adds an H.264 stream to every later offer and answer. The test sends and receives it on the returned socket.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn enable_video(&self) -> Result<UdpSocket> {
        self.open_stream(&self.inner.video_port)
    }

    /// Accepts T.38 from now on. The test sends and receives UDPTL on the returned socket.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn enable_fax(&self) -> Result<UdpSocket> {
        self.open_stream(&self.inner.fax_port)
    }

    fn open_stream(&self, port: &Mutex<Option<u16>>) -> Result<UdpSocket> {
        let ip = self.address().ip();
        let socket = self.inner.namespace.enter(move || UdpSocket::bind((ip, 0)))??;
        *port.lock() = Some(socket.local_addr()?.port());
        Ok(socket)
    }

    /// Sets the digest user name, which is the device id until then.
    pub fn authenticate_as(&self, name: &str) {
        name.clone_into(&mut self.inner.auth_name.lock());
    }

    /// Sets what it calls itself from now on.
    pub fn call_itself(&self, user_agent: &str) {
        user_agent.clone_into(&mut self.inner.user_agent.lock());
    }

    /// Sends a text message to `dialled` through a server; the final status.
    ///
    /// # Errors
    /// When no answer comes.
    pub fn send_text(&self, server: SocketAddr, dialled: &str, text: &str) -> Result<u16> {
        let inner = &self.inner;
        let uri = format!("sip:{dialled}@{}", server.ip());
        let call_id = token();
        let build = || {
            inner
                .request("MESSAGE", &uri, &call_id)
                .with("To", format!("<{uri}>"))
                .with_body("text/plain", text.to_owned())
        };
        let ((_, mut answer), _) = inner.ask(&build(), server)?;
        if let Some((name, value)) = inner.answer_challenge(&answer, "MESSAGE", &uri) {
            ((_, answer), _) = inner.ask(&build().with(&name, value), server)?;
        }
        answer.status().context("an answer without a status")
    }

    /// Calls `dialled` through a server: sends the INVITE, meets its challenge, and hands the call over as soon as the
    /// authenticated INVITE is on its way.
    ///
    /// # Errors
    /// When the server does not answer the first INVITE at all.
    pub fn call(&self, server: SocketAddr, dialled: &str) -> Result<Call> {
        Call::place(self.inner.clone(), server, dialled, &[])
    }

    /// As [`Phone::call`], with more headers in the INVITE.
    ///
    /// # Errors
    /// As [`Phone::call`].
    pub fn call_with(&self, server: SocketAddr, dialled: &str, headers: &[(&str, &str)]) -> Result<Call> {
        Call::place(self.inner.clone(), server, dialled, headers)
    }

    /// The next call that came in.
    ///
    /// # Errors
    /// When none comes within `patience`.
    pub fn incoming(&self, patience: Duration) -> Result<Incoming> {
        match self.incoming.lock().recv_timeout(patience) {
            Ok(call) => Ok(call),
            Err(_) => bail!("no call reached {} within {patience:?}", self.inner.id),
        }
    }

    /// Forgets calls that came in and were not looked at.
    pub fn forget_incoming(&self) {
        while self.incoming.lock().try_recv().is_ok() {}
    }
}

/// A word nobody else uses, for branches, tags and Call-IDs.
pub(crate) fn token() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let clock = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |d| d.as_nanos());
    format!(
        "{:x}{:x}{:x}",
        std::process::id(),
        clock as u64,
        NEXT.fetch_add(1, Ordering::Relaxed)
    )
}
