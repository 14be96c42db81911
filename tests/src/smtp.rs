//! A mock SMTP server on each host's loopback.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::eventually;
use crate::lab::Lab;

/// Where it listens.
pub const PORT: u16 = 2525;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Accepts everything, but offers no STARTTLS.
#[derive(Debug)]
pub struct MailServers(Vec<TcpListener>);

impl MailServers {
    /// Listens at every host.
    ///
    /// # Errors
    /// If the port is in use.
    pub fn start(lab: &Lab) -> Result<Self> {
        let mut listeners = Vec::new();
        for host in &lab.hosts {
            let listener = host.namespace.enter(|| TcpListener::bind(("127.0.0.1", PORT)))??;
            listener.set_nonblocking(true)?;
            listeners.push(listener);
        }
        Ok(Self(listeners))
    }

    /// Serves the next client, and returns what it sent, without line ends.
    ///
    /// # Errors
    /// If none connects.
    pub fn next_session(&self) -> Result<String> {
        eventually(TIMEOUT, || Ok(serve(&self.accept()?)?))
    }

    /// Tells the next client to try again later.
    ///
    /// # Errors
    /// If none connects.
    pub fn defer_next_session(&self) -> Result<()> {
        Ok(eventually(TIMEOUT, || self.accept())?.write_all(b"421 try again later\r\n")?)
    }

    fn accept(&self) -> Result<TcpStream> {
        let accepted = self.0.iter().find_map(|listener| listener.accept().ok());
        Ok(accepted.context("no SMTP client")?.0)
    }
}

fn serve(mut stream: &TcpStream) -> io::Result<String> {
    stream.set_read_timeout(Some(TIMEOUT))?;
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
