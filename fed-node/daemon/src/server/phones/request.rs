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

type Verdict = Result<(Provisioning, Phone), &'static str>;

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

    /// The file's name, safe to print.
    pub(super) fn file(&self) -> String {
        self.file.chars().take(60).flat_map(char::escape_debug).collect()
    }

    /// `None` for an unknown phone; otherwise the records, or why this request may not have its files.
    pub(super) fn authorize(&self, view: &MapView<'_>, now: SystemTime) -> Result<Option<Verdict>, Fault> {
        let (Some(service), Some(phone)) = (account::service(view)?, view.record::<Phone>(&self.mac)?) else {
            return Ok(None);
        };
        let is_own = |given: &String, own: &String| bool::from(given.as_bytes().ct_eq(own.as_bytes()));
        Ok(Some(match (&self.token, &phone.value.url_token) {
            (Some(given), Some(own)) if is_own(given, own) => Ok((service, phone.value)),
            (Some(_), _) => Err("the token in its URL is wrong; enter what `fed-node phone url` prints"),
            (None, _) if !service.enrols_from(self.source) => {
                Err("it has no token, and its address is in no --enrol-network of the provisioning record")
            }
            (None, _) if !phone.value.enrols(now) => {
                Err("it has no token, and its enrolment window is closed; open that with --enrol 1h")
            }
            (None, _) => Ok((service, phone.value)),
        }))
    }

    /// The file, if the request may have it.
    pub(super) fn answer(&self, snapshot: &MapSnapshot, now: SystemTime) -> Result<Option<String>, Fault> {
        let Some(Ok((service, phone))) = self.authorize(&snapshot.view(), now)? else {
            return Ok(None);
        };
        let account = Account::read(&snapshot.view(), &service, (&self.mac, phone), Some(self.source))?;
        template::render(&account, &self.file, snapshot)
    }
}
