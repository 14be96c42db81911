//! Decides which phone a request is for, and whether it may have its files.

use std::net::IpAddr;
use std::time::SystemTime;

use fed_ari::port::MapSnapshot;
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::map::MapView;
use subtle::ConstantTimeEq;

use super::account::{self, Account};
use super::{Fault, template};

/// `/MAC-TOKEN/FILE`, or at first contact `/FILE`.
pub(super) struct Request {
    pub(super) mac: String,
    token: Option<String>,
    /// In lower case.
    file: String,
    source: IpAddr,
}

/// The last run of exactly twelve hex digits, which may have colons between them.
fn mac_in(text: &str) -> Option<String> {
    let text = text.replace(':', "").to_ascii_lowercase();
    // Grandstream's files begin with `cfg`.
    let mut runs = text.rsplit(|c: char| !c.is_ascii_hexdigit());
    runs.find(|run| run.len() == 12).map(str::to_owned)
}

impl Request {
    pub(super) fn parse(path: &str, user_agent: &str, source: IpAddr) -> Option<Self> {
        let (mac, token, file) = match Vec::from_iter(path.split('/').filter(|part| !part.is_empty()))[..] {
            // Cisco's phones ask for a file of their model.
            [file] => (mac_in(file).or_else(|| mac_in(user_agent))?, None, file),
            [folder, file] => {
                let (mac, token) = folder.split_once('-')?;
                (mac_in(mac)?, Some(token.to_owned()), file)
            }
            _ => return None,
        };
        let file = file.to_ascii_lowercase();
        Some(Self {
            mac,
            token,
            file,
            source,
        })
    }

    pub(super) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// `None` both for an unknown phone and for one whose files this request may not have.
    pub(super) fn authorize(
        &self,
        view: &MapView<'_>,
        now: SystemTime,
    ) -> Result<Option<(Provisioning, Phone)>, Fault> {
        let (Some(service), Some(phone)) = (account::service(view)?, view.record::<Phone>(&self.mac)?) else {
            return Ok(None);
        };
        let is_allowed = match (&self.token, &phone.value.url_token) {
            (Some(given), Some(own)) => given.as_bytes().ct_eq(own.as_bytes()).into(),
            (Some(_), None) => false,
            (None, _) => phone.value.enrols(now) && service.enrols_from(self.source),
        };
        Ok(is_allowed.then_some((service, phone.value)))
    }

    /// The file, if the request may have it.
    pub(super) fn answer(&self, snapshot: &MapSnapshot, now: SystemTime) -> Result<Option<String>, Fault> {
        let Some((service, phone)) = self.authorize(&snapshot.view(), now)? else {
            return Ok(None);
        };
        let account = Account::read(&snapshot.view(), &service, (&self.mac, phone), Some(self.source))?;
        template::render(&account, &self.file, snapshot)
    }
}
