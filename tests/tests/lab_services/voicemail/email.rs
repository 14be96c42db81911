//! Voicemail by e-mail, against a mock SMTP server on each host's loopback.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use fed_tests::eventually;
use fed_tests::lab::Lab;

use super::{audio_file, leave, secret_file, stored};
use crate::support::{DEADLINE, Roles};

const PORT: u16 = 2525;

/// Accepts everything but offers no STARTTLS. Returns what the client sent, without line ends.
fn serve(mut stream: &TcpStream) -> io::Result<String> {
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.write_all(b"220 mock\r\n")?;
    let (mut transcript, mut in_data) = (String::new(), false);
    for line in BufReader::new(stream).lines().map_while(io::Result::ok) {
        transcript += &line;
        let reply = match line.split(' ').next() {
            _ if in_data && line != "." => continue,
            Some("EHLO") => "250-mock\r\n250 AUTH PLAIN",
            Some("AUTH") => "235 accepted",
            Some("DATA") => "354 go on",
            Some("QUIT") => break,
            _ => "250 ok",
        };
        in_data = line == "DATA";
        write!(stream, "{reply}\r\n")?;
    }
    Ok(transcript)
}

pub(super) fn a_message_is_mailed_once_a_server_accepts_it(lab: &mut Lab) -> Result<()> {
    let mut listeners = Vec::new();
    for host in &lab.hosts {
        let listener = host.namespace.enter(|| TcpListener::bind(("127.0.0.1", PORT)))??;
        listener.set_nonblocking(true)?;
        listeners.push(listener);
    }
    let next_session = || {
        eventually(DEADLINE, || {
            let (stream, _) = listeners
                .iter()
                .find_map(|listener| listener.accept().ok())
                .context("no SMTP client")?;
            Ok(serve(&stream)?)
        })
    };
    let t = Roles::new(lab, 1, 0);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    let password = secret_file(&t, "smtp-secret")?;
    t.run(&format!(
        "smtp add mock --host 127.0.0.1 --port {PORT} --username pbx --password-file {password}"
    ))?;
    t.run(&format!("voicemail add {} --email bob@example.com", bob.id))?;
    leave(&ann, &bob)?;
    let without_tls = next_session()?;
    ensure!(
        !without_tls.contains("AUTH") && !without_tls.contains("MAIL"),
        "{without_tls}"
    );
    let message = stored(t.far, &bob, &["new"])?.remove(0);
    assert_eq!(message["email_due"], true);

    t.run("smtp set mock --tls none --from pbx@example.com")?;
    let mail = next_session()?;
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
