//! The leader sends messages by e-mail. A message stays due until a server accepts it, so it is sent at least once.

use std::sync::Arc;
use std::time::Duration;

use fed_core::kinds::{Mailbox, Schema, SmtpServer, VoiceMessage};
use lettre::message::header::ContentType;
use lettre::message::{Attachment, MultiPart, SinglePart};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{Message, SmtpTransport, Transport};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{Result, Voicemail};
use crate::base::time;

const RETRY: Duration = Duration::from_secs(60);
const LONGEST_RETRY: Duration = Duration::from_secs(3_600);
const SMTP_TIMEOUT: Duration = Duration::from_secs(30);

/// For each message that failed: when, and how long to wait before the next attempt.
type Failures = std::collections::HashMap<String, (Instant, Duration)>;

impl Voicemail {
    pub(super) async fn run_mailer(self: Arc<Self>) {
        let (mut servers, mut failures) = (Vec::new(), Failures::new());
        loop {
            let _ = timeout(RETRY, self.email_due.notified()).await;
            let configured = self
                .services
                .port
                .local()
                .view()
                .record_count(Schema::of::<SmtpServer>())
                != Ok(0);
            if configured
                && self.is_leader()
                && let Err(error) = self.send_due(&mut servers, &mut failures).await
            {
                tracing::warn!(%error, "failed to look for voicemail to send by e-mail; retrying");
            }
        }
    }

    async fn send_due(&self, servers: &mut Vec<SmtpServer>, failures: &mut Failures) -> Result {
        let snapshot = self.linearizable().await?;
        let current: Vec<_> = snapshot
            .view()
            .records::<SmtpServer>()?
            .into_iter()
            .map(|(_, record)| record.value)
            .collect();
        if *servers != current {
            *servers = current;
            failures.clear();
        }
        let mut due = self
            .on_disk(move |_| Ok(snapshot.view().records::<VoiceMessage>()?))
            .await?;
        due.retain(|(_, record)| record.value.email_due && record.value.is_playable());
        due.sort_by_key(|(_, record)| record.created);
        let earlier = std::mem::take(failures);
        for (id, record) in due {
            let failure = earlier.get(&id).copied();
            if let Some(waiting) = failure.filter(|(at, pause)| at.elapsed() < *pause) {
                failures.insert(id, waiting);
            } else if self.is_leader()
                && let Err(error) = self.send(servers, &id, &record.value).await
            {
                tracing::warn!(user = record.value.user, id, %error, "failed to send a voicemail by e-mail; retrying");
                let pause = failure.map_or(RETRY, |(_, pause)| LONGEST_RETRY.min(2 * pause));
                failures.insert(id, (Instant::now(), pause));
            }
        }
        Ok(())
    }

    async fn send(&self, servers: &[SmtpServer], id: &str, message: &VoiceMessage) -> Result {
        let mailbox = self.services.port.local().view().record::<Mailbox>(&message.user)?;
        if let Some(to) = mailbox.and_then(|mailbox| mailbox.value.email) {
            let audio = self.audio(id, message).await?;
            let mut result: Result = Err("there is no mail server".into());
            for server in servers {
                let mail = compose(server.from.as_ref().unwrap_or(&to), &to, id, message, audio.clone())?;
                let (server, (done, outcome)) = (server.clone(), oneshot::channel());
                // Not `spawn_blocking`: a silent server would delay the node's shutdown.
                std::thread::Builder::new().spawn(move || drop(done.send(submit(&server, &mail))))?;
                result = outcome.await?;
                if result.is_ok() {
                    break;
                }
            }
            result?;
        }
        self.update(id, |message| message.email_due = false).await
    }
}

/// The Message-ID is constant, so that mail systems can drop a duplicate.
fn compose(from: &str, to: &str, id: &str, message: &VoiceMessage, audio: Vec<u8>) -> Result<Message> {
    let caller = if message.caller.is_empty() {
        "an unknown caller"
    } else {
        &message.caller
    };
    let text = format!(
        "Mailbox: {}\nFrom: {caller}\nReceived: {}\nLength: {} s\n",
        message.user,
        time::utc(message.received),
        message.seconds()
    );
    let attachment = Attachment::new("voicemail.wav".to_owned()).body(audio, ContentType::parse("audio/wav")?);
    let from: lettre::message::Mailbox = from.parse()?;
    Ok(Message::builder()
        .message_id(Some(format!("<{id}@{}>", from.email.domain())))
        .from(from)
        .to(to.parse()?)
        .subject(format!("Voicemail from {caller}"))
        .multipart(
            MultiPart::mixed()
                .singlepart(SinglePart::plain(text))
                .singlepart(attachment),
        )?)
}

/// Blocks.
fn submit(server: &SmtpServer, mail: &Message) -> Result {
    let mut transport = match server.tls.as_str() {
        "none" => SmtpTransport::builder_dangerous(&server.host),
        "implicit" => SmtpTransport::relay(&server.host)?,
        _ => SmtpTransport::starttls_relay(&server.host)?,
    };
    if let Some(port) = server.port {
        transport = transport.port(port.try_into()?);
    }
    if let (Some(username), Some(password)) = (&server.username, &server.password) {
        transport = transport.credentials(Credentials::new(username.clone(), password.clone()));
    }
    // Some relays refuse the default, `[127.0.0.1]`.
    if let Some(sender) = mail.envelope().from() {
        transport = transport.hello_name(ClientId::Domain(sender.domain().to_owned()));
    }
    let sent = transport.timeout(Some(SMTP_TIMEOUT)).build().send(mail);
    sent.map(drop)
        .map_err(|error| format!("{}: {error}", server.host).into())
}
