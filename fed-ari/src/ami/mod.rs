//! A client for the Asterisk Manager Interface (AMI).
//!
//! An [`Ami`] is one logged-in connection. It never reconnects, because a caller must resynchronize after missing
//! events anyway.

pub(crate) mod genuine;
mod packet;
pub(crate) mod permissions;
pub(crate) mod saved_records;
#[cfg(test)]
pub(crate) mod tests;
#[doc(hidden)]
pub mod text;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    io,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufRead, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

pub use packet::{Action, Packet};

use crate::digest::{md5_hex, random_hex};

/// Asterisk runs one action at a time, so exceeding this ends the connection.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Why an action failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AmiError {
    /// Nothing was sent.
    #[error("the AMI header {0:?} is too long or contains an invalid character")]
    InvalidHeader(String),
    /// Asterisk responded with an error.
    #[error("Asterisk refused the AMI action {action}: {message}")]
    Refused {
        /// The action's name.
        action: &'static str,
        /// Asterisk's message.
        message: String,
    },
    /// The connection ended or timed out. The action may have been carried out.
    #[error("the AMI connection was lost")]
    Closed,
}

/// A connection. It closes when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Ami {
    receivers: Arc<Mutex<Receivers>>,
    requests: mpsc::UnboundedSender<String>,
    /// The end of the TCP connection.
    session: CancellationToken,
    /// The same, or a child of it in a [scope](Self::scope).
    closed: CancellationToken,
    _task: Arc<AbortOnDropHandle<()>>,
}

/// A response, and the list events that followed it.
type Reply = (Packet, Vec<Packet>);

#[derive(Debug, Default)]
struct Receivers {
    /// By action id, with the part of the reply that has arrived.
    pending: HashMap<String, (oneshot::Sender<Reply>, Reply)>,
    subscribers: Vec<Subscriber>,
    /// Asterisk keeps a repeated filter too, and tries it on every event.
    filters: HashSet<String>,
}

#[derive(Debug)]
struct Subscriber {
    names: &'static [&'static str],
    sender: mpsc::UnboundedSender<Packet>,
    closed: CancellationToken,
}

impl Subscriber {
    fn is_open(&self) -> bool {
        !self.sender.is_closed() && !self.closed.is_cancelled()
    }
}

impl Ami {
    /// Logs in by challenge and response, so the password is not sent.
    ///
    /// # Errors
    /// [`AmiError::Refused`] for wrong credentials.
    pub async fn login(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        user: &str,
        password: &str,
    ) -> Result<Self, AmiError> {
        let ami = Self::over(stream);
        let challenge = ami.send(Action::new("Challenge").with("AuthType", "MD5")).await?;
        let key = md5_hex(&format!("{}{password}", challenge.get("Challenge")));
        let login = Action::new("Login").with("AuthType", "MD5").with("Username", user);
        ami.send(login.with("Key", key)).await?;
        Ok(ami)
    }

    fn over(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (input, output) = tokio::io::split(stream);
        let (requests, queue) = mpsc::unbounded_channel();
        let (receivers, closed) = (Arc::<Mutex<Receivers>>::default(), CancellationToken::new());
        let (shared, end) = (Arc::clone(&receivers), closed.clone());
        let task = tokio::spawn(async move {
            let result = tokio::select! {
                result = read(BufReader::new(input), &shared) => result,
                result = write(output, queue) => result,
                () = end.cancelled() => Ok(()),
            };
            tracing::debug!(?result, "the AMI connection ended");
            end.cancel();
            *shared.lock() = Receivers::default();
        });
        Self {
            receivers,
            requests,
            session: closed.clone(),
            closed,
            _task: Arc::new(AbortOnDropHandle::new(task)),
        }
    }

    /// A handle that shares this session. Closing it ends only its own actions and subscriptions.
    pub(crate) fn scope(&self) -> Self {
        Self {
            closed: self.closed.child_token(),
            ..self.clone()
        }
    }

    /// Adds a regular expression for events that Asterisk is to send or, after `!`, to withhold, until the session ends.
    pub(crate) async fn add_filter(&self, filter: &str) -> Result<(), AmiError> {
        if !self.receivers.lock().filters.contains(filter) {
            let add = Action::new("Filter").with("Operation", "Add");
            self.send(add.with("Filter", filter)).await?;
            self.receivers.lock().filters.insert(filter.to_owned());
        }
        Ok(())
    }

    /// Sends an action and returns its response.
    ///
    /// # Errors
    /// See [`AmiError`].
    pub async fn send(&self, action: Action) -> Result<Packet, AmiError> {
        Ok(self.request(action).await?.0)
    }

    /// Sends an action that is answered by a list of events, and returns them without the closing one.
    ///
    /// # Errors
    /// See [`AmiError`].
    pub async fn list(&self, action: Action) -> Result<Vec<Packet>, AmiError> {
        Ok(self.request(action).await?.1)
    }

    /// Runs a console command and returns its output.
    ///
    /// # Errors
    /// See [`AmiError`].
    pub async fn command(&self, line: &str) -> Result<String, AmiError> {
        let response = self.send(Action::new("Command").with("Command", line)).await?;
        Ok(response.all("Output").collect::<Vec<_>>().join("\n"))
    }

    /// Reads a variable or function on a channel, or without one if `channel` is empty.
    pub(crate) async fn variable(&self, channel: &str, name: &str) -> Result<String, AmiError> {
        let read = || self.send(Action::new("Getvar").with("Channel", channel).with("Variable", name));
        let mut response = read().await?;
        // During a masquerade, Asterisk may have asked the surrogate channel, which has no PJSIP session.
        if name.starts_with("CHANNEL(pjsip,") && response.get("Value").is_empty() {
            response = read().await?;
        }
        Ok(response.get("Value").to_owned())
    }

    /// Sets a variable or function on a channel.
    pub(crate) async fn set_variable(&self, channel: &str, name: &str, value: &str) -> Result<(), AmiError> {
        let action = Action::new("Setvar").with("Channel", channel).with("Variable", name);
        self.send(action.with("Value", value)).await.map(drop)
    }

    /// Adds a frame hook that traces nothing. It takes the channel off the native RTP bridge.
    pub(crate) async fn add_frame_hook(&self, channel: &str) -> Result<(), AmiError> {
        self.set_variable(channel, "FRAME_TRACE(white)", "none").await
    }

    /// A family of Asterisk's database.
    pub(crate) async fn database(&self, family: &str) -> Result<BTreeMap<String, String>, AmiError> {
        let (text, prefix) = (
            self.command(&format!("database show {family}")).await?,
            format!("/{family}/"),
        );
        let entries = text
            .lines()
            .filter_map(|line| line.strip_prefix(&prefix)?.split_once(':'));
        Ok(entries
            .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
            .collect())
    }

    /// The events with these names, from now until the connection ends. They queue up until they are received.
    ///
    /// Channel, bridge, parking, mailbox, security and user events are dropped if a caller's text could have forged them.
    /// So is a user event without a channel.
    pub fn events(&self, names: &'static [&'static str]) -> mpsc::UnboundedReceiver<Packet> {
        let (sender, events) = mpsc::unbounded_channel();
        let mut receivers = self.receivers.lock();
        if !self.is_closed() {
            let closed = self.closed.clone();
            receivers.subscribers.retain(Subscriber::is_open);
            receivers.subscribers.push(Subscriber { names, sender, closed });
        }
        events
    }

    /// Waits until the connection ends.
    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Ends the connection for all clones.
    pub fn close(&self) {
        self.closed.cancel();
        self.receivers.lock().subscribers.retain(Subscriber::is_open);
    }

    async fn request(&self, action: Action) -> Result<Reply, AmiError> {
        // Random, because Asterisk copies dialled text into events unescaped, where it could pose as a response.
        let id = random_hex();
        let text = action.encode(&id)?;
        if self.is_closed() {
            return Err(AmiError::Closed);
        }
        let (sender, reply) = oneshot::channel();
        self.receivers.lock().pending.insert(id, (sender, Reply::default()));
        self.requests.send(text).map_err(|_| AmiError::Closed)?;
        let reply = self.closed.run_until_cancelled(timeout(TIMEOUT, reply)).await;
        let Ok(Ok(reply)) = reply.ok_or(AmiError::Closed)? else {
            self.session.cancel();
            return Err(AmiError::Closed);
        };
        match reply.0.get("Response") {
            "Error" => Err(AmiError::Refused {
                action: action.name,
                message: reply.0.get("Message").to_owned(),
            }),
            _ => Ok(reply),
        }
    }
}

impl Receivers {
    fn dispatch(&mut self, packet: Packet) {
        let Some((id, (sender, mut reply))) = self.pending.remove_entry(packet.get("ActionID")) else {
            return self.publish(packet);
        };
        // A later `EventList` header would be part of a caller's text.
        let is_list = |phase| {
            let mut first = packet.headers().take(3);
            first.any(|(name, value)| name.eq_ignore_ascii_case("EventList") && value.eq_ignore_ascii_case(phase))
        };
        let is_response = packet.event().is_empty();
        let is_last = if is_response {
            !is_list("start")
        } else {
            is_list("complete")
        };
        if is_response {
            reply.0 = packet;
        } else if !is_last {
            reply.1.push(packet);
        }
        if is_last {
            // The caller may have been cancelled.
            let _ = sender.send(reply);
        } else {
            self.pending.insert(id, (sender, reply));
        }
    }

    fn publish(&mut self, packet: Packet) {
        // Asterisk sends no events while it writes a list, and does not filter the items: this is text from an item.
        let is_listing = self.pending.values().any(|(_, (response, _))| !response.0.is_empty());
        if is_listing && genuine::is_checked(packet.event()) {
            return;
        }
        if let Some(event) = genuine::event(packet) {
            let wanted = self.subscribers.iter().filter(|of| of.names.contains(&event.event()));
            let senders = Vec::from_iter(wanted.map(|of| &of.sender));
            // The last one gets the original. `events` removes those who have gone.
            for (copy, sender) in std::iter::repeat_n(event, senders.len()).zip(senders) {
                let _ = sender.send(copy);
            }
        }
    }
}

async fn read(mut input: impl AsyncBufRead + Unpin, receivers: &Mutex<Receivers>) -> io::Result<()> {
    loop {
        let packet = Packet::read(&mut input).await?;
        receivers.lock().dispatch(packet);
    }
}

async fn write(mut output: impl AsyncWrite + Unpin, mut queue: mpsc::UnboundedReceiver<String>) -> io::Result<()> {
    while let Some(request) = queue.recv().await {
        output.write_all(request.as_bytes()).await?;
    }
    Ok(())
}
