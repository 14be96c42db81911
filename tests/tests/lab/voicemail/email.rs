//! Voicemail by e-mail, against a mock SMTP server on each host's loopback.

use std::fs;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::smtp::{MailServers, PORT};

use super::{audio_file, leave, secret_file, stored};
use crate::support::{DEADLINE, Roles};

pub(super) fn a_message_is_mailed_once_a_server_accepts_it(lab: &mut Lab) -> Result<()> {
    let servers = MailServers::start(lab)?;
    let t = Roles::new(lab, 1, 0);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    let password = secret_file(&t, "smtp-secret")?;
    t.run(&format!(
        "smtp add mock --host 127.0.0.1 --port {PORT} --username pbx --password-file {password}"
    ))?;
    t.run(&format!("voicemail add {} --email bob@example.com", bob.id))?;
    leave(&ann, &bob)?;
    let without_tls = servers.next_session()?;
    ensure!(
        !without_tls.contains("AUTH") && !without_tls.contains("MAIL"),
        "{without_tls}"
    );
    let message = stored(t.far, &bob, &["new"])?.remove(0);
    assert_eq!(message["email_due"], true);

    t.run("smtp set mock --tls none --from pbx@example.com")?;
    let mail = servers.next_session()?;
    for part in [
        "EHLO example.com".to_owned(),
        format!("AUTH PLAIN {}", BASE64_STANDARD.encode("\0pbx\0smtp-secret")),
        "MAIL FROM:<pbx@example.com>RCPT TO:<bob@example.com>".to_owned(),
        format!("Subject: Voicemail from {}", ann.number),
        BASE64_STANDARD.encode(fs::read(audio_file(t.near, &message)?)?),
    ] {
        ensure!(mail.contains(&part), "no {part:.100} in {mail:.1200}");
    }
    eventually(DEADLINE, || {
        ensure!(
            stored(t.far, &bob, &["new"])?[0]["email_due"] == false,
            "the e-mail is still due"
        );
        Ok(())
    })
}
