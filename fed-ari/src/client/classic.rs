//! The client's access to AMI, and to the [classic](crate::classic) drivers.

use std::{error::Error, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::AriClient;
use crate::{
    ami::Ami,
    classic::{Classic, Drivers},
};

impl AriClient {
    /// Makes the bridge serve these drivers, through AMI at `address`. It needs [`AriClient::with_realtime`] as well.
    #[must_use]
    pub fn with_drivers(mut self, drivers: Drivers, address: SocketAddr) -> Self {
        let (connection, reported) = (Mutex::default(), Mutex::default());
        self.classic = (drivers != Drivers::default()).then(|| {
            Arc::new(Classic {
                drivers,
                address,
                connection,
                reported,
            })
        });
        self
    }

    /// False on a server without PJSIP, where the bridge and the services make no ARI requests.
    pub fn has_ari(&self) -> bool {
        self.drivers().has_pjsip()
    }

    pub(crate) fn drivers(&self) -> Drivers {
        self.classic().map(|classic| classic.drivers).unwrap_or_default()
    }

    pub(crate) fn classic(&self) -> Option<&Arc<Classic>> {
        self.classic.as_ref()
    }

    /// Logs in with the ARI password, provided that Asterisk's account holds the port.
    pub(crate) async fn ami_login(&self, address: SocketAddr, user: &str) -> Result<Ami, Box<dyn Error + Send + Sync>> {
        let stream = TcpStream::connect(address).await;
        let stream = stream.map_err(|error| format!("cannot connect to AMI at {address}: {error}"))?;
        stream.set_nodelay(true)?;
        let owner = self.check_port_owner(address).await;
        owner.map_err(|owner| format!("the AMI port {address} is held by {owner}"))?;
        let password = self.password();
        // The next attempt uses the password file as it is now.
        let login = Ami::login(stream, user, &password).await;
        Ok(login.inspect_err(|_| drop(self.password_instead_of(&password)))?)
    }
}
