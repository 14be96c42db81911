//! Submits e-mail to the configured servers.

use std::sync::Arc;
use std::time::Duration;

use fed_ari::services::Services;
use fed_core::kinds::SmtpServer;
use lettre::message::MessageBuilder;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::extension::ClientId;
use lettre::{Message, SmtpTransport, Transport};
use tokio::sync::oneshot;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const SMTP_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends plain text for this node's own features, such as the alerts of emergency calls.
pub(crate) fn serve(services: &Arc<Services>) {
    let port = Arc::clone(&services.port);
    services.peers.handle(
        fed_ari::services::MAIL,
        move |from, [to, subject, text]: [String; 3]| {
            let (is_own, servers) = (from == port.here(), port.local().view().records::<SmtpServer>());
            let sent = async move {
                if !is_own {
                    return Err("a node sends only its own mail".into());
                }
                let servers = Vec::from_iter(servers?.into_iter().map(|(_, record)| record.value));
                let compose = |mail: MessageBuilder, domain: &str| {
                    let mail = mail.message_id(Some(format!("<{:032x}@{domain}>", rand::random::<u128>())));
                    Ok(mail
                        .subject(&subject)
                        .header(ContentType::TEXT_PLAIN)
                        .body(text.clone())?)
                };
                send(&servers, &to, compose).await
            };
            async move { sent.await.map_err(|error| error.to_string()) }
        },
    );
}

/// Tries the servers in order. `compose` gets a message with its addresses, and the sender's domain.
pub(crate) async fn send(
    servers: &[SmtpServer],
    to: &str,
    compose: impl Fn(MessageBuilder, &str) -> Result<Message>,
) -> Result {
    let mut result: Result = Err("there is no mail server".into());
    for server in servers {
        let from: lettre::message::Mailbox = server.from.as_deref().unwrap_or(to).parse()?;
        let mail = compose(
            Message::builder().from(from.clone()).to(to.parse()?),
            from.email.domain(),
        )?;
        let (server, (done, outcome)) = (server.clone(), oneshot::channel());
        // Not `spawn_blocking`: a silent server would delay the node's shutdown.
        std::thread::Builder::new().spawn(move || drop(done.send(submit(&server, &mail))))?;
        result = outcome.await?;
        if result.is_ok() {
            break;
        }
    }
    result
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
