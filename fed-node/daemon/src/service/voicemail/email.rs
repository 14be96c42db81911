//! The leader sends messages by e-mail. A message stays due until a server accepts it, so it is sent at least once.

use std::sync::Arc;
use std::time::Duration;

use fed_core::kinds::{Mailbox, Schema, SmtpServer, VoiceMessage};
use fed_node_base::time;
use lettre::Message;
use lettre::message::header::ContentType;
use lettre::message::{Attachment, MessageBuilder, MultiPart, SinglePart};
use tokio::time::{Instant, timeout};

use super::{Result, Voicemail};
use crate::service::mail;

const RETRY: Duration = Duration::from_secs(60);
const LONGEST_RETRY: Duration = Duration::from_secs(3_600);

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
            mail::send(servers, &to, |mail, domain| {
                compose(mail, domain, id, message, audio.clone())
            })
            .await?;
        }
        self.update(id, |message| message.email_due = false).await
    }
}

/// The Message-ID is constant, so that mail systems can drop a duplicate.
fn compose(mail: MessageBuilder, domain: &str, id: &str, message: &VoiceMessage, audio: Vec<u8>) -> Result<Message> {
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
    Ok(mail
        .message_id(Some(format!("<{id}@{domain}>")))
        .subject(format!("Voicemail from {caller}"))
        .multipart(
            MultiPart::mixed()
                .singlepart(SinglePart::plain(text))
                .singlepart(attachment),
        )?)
}
