//! Makes the web console of a lab host reachable from a browser on this machine.

use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::{io, thread};

use anyhow::Result;
use fed_tests::lab::{Host, Namespace};

/// The default port of `http.listen`.
const CONSOLE_PORT: u16 = 7380;

/// Forwards a loopback port to the console inside the host's namespace until the process ends. Returns its URL.
pub(crate) fn forward(host: &Host) -> Result<String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let url = format!("http://{}", listener.local_addr()?);
    enter_and_relay(&host.namespace, listener)?;
    Ok(url)
}

/// The thread inherits the namespace. Holding a `Namespace` instead would keep the lab from removing it.
fn enter_and_relay(namespace: &Namespace, listener: TcpListener) -> Result<()> {
    namespace.enter(move || {
        thread::spawn(move || {
            for browser in listener.incoming().flatten() {
                if let Err(error) = relay(&browser) {
                    eprintln!("cannot reach the web console: {error}");
                }
            }
        });
    })
}

fn relay(browser: &TcpStream) -> io::Result<()> {
    let node = TcpStream::connect((Ipv4Addr::LOCALHOST, CONSOLE_PORT))?;
    for (from, to) in [(browser, &node), (&node, browser)] {
        let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
        to.set_nodelay(true)?;
        thread::spawn(move || {
            // Either side may close the connection at any time.
            let _ = io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Write);
        });
    }
    Ok(())
}
