//! What the stanzas have to know, from the configuration; and a password where there is none yet.

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use fed_ari::classic::Drivers;
use fed_ari::client::AsteriskVersion;
use fed_ari::stanzas::{Asking, StanzaOptions};

use super::access::Reader;
use super::files::{InstallError, Plan, plan_for_version};
use super::realtime::{self, Provisioning};
use super::{drivers, standby, version};
use super::{events, files::Extras};
use crate::address::Address;
use crate::config::{Config, GENERATED_PASSWORD};
use crate::datadir::owner;
use crate::{Failure, Outcome};

/// The administrator's choices; what is left out is detected.
#[derive(Default)]
pub struct Request {
    /// The stanzas will be installed, not only printed.
    pub write: bool,
    pub version: Option<AsteriskVersion>,
    pub asking: Option<Asking>,
    pub provisioning: Option<Provisioning>,
    pub drivers: Option<Drivers>,
    pub standby: Option<bool>,
    pub reduces_events: Option<bool>,
}

/// The options, and the password file that is still to be written.
pub struct Options {
    pub stanzas: StanzaOptions,
    version: Option<AsteriskVersion>,
    /// The realtime database; `None` in push mode.
    pub database: Option<PathBuf>,
    pub drivers: Drivers,
    /// The folder of the standby configuration; `None` if it is off.
    pub standby: Option<PathBuf>,
    directory: PathBuf,
    is_edge: bool,
    reader: Reader,
    pub reduces_events: bool,
    new_password: Option<(PathBuf, String)>,
    /// How the dialplan asks and why, for a person.
    pub asking_because: String,
}

/// From the configuration. Without a password, one is made up; it is kept only by [`Options::keep_password`].
pub async fn options(config: &Config, request: &Request) -> Outcome<Options> {
    resolve(config, request, None).await
}

/// As [`options`], but an earlier `--ask` stays in effect if the Asterisk still supports it.
pub async fn keeping_ask(config: &Config, request: &Request) -> Outcome<Options> {
    resolve(config, request, super::release::asking(config)).await
}

async fn resolve(config: &Config, request: &Request, earlier: Option<Asking>) -> Outcome<Options> {
    let asterisk = &config.asterisk;
    let mut new_password = None;
    let password = if asterisk.password.is_empty() {
        let password = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 16]>());
        new_password = Some((config.data_dir.join(GENERATED_PASSWORD), password.clone()));
        if request.write {
            password
        } else {
            "MADE-UP-WHEN-INSTALLED".to_owned()
        }
    } else {
        asterisk.password.reveal().to_owned()
    };
    let version::Chosen {
        asking,
        because: asking_because,
        refresh_events,
        version,
    } = version::choose(config, request, earlier).await?;
    let drivers = match (request.drivers, drivers::read(config)) {
        (Some(drivers), _) => drivers,
        (None, Ok(installed)) => installed.map(|(drivers, _)| drivers).unwrap_or_default(),
        (None, Err(error)) => return Err(Failure::failed(format!("{}: {error}", drivers::path(config).display()))),
    };
    let provisioning = match (request.provisioning, drivers == Drivers::default()) {
        (Some(Provisioning::Push), false) => {
            return Err(Failure::usage(
                "chan_sip and IAX2 need realtime provisioning; for push, use --drivers pjsip",
            ));
        }
        (_, false) => Provisioning::Realtime,
        (chosen, true) => chosen.unwrap_or_else(|| Provisioning::installed(&asterisk.config_dir)),
    };
    let is_edge = crate::datadir::is_edge(&config.data_dir);
    if is_edge && provisioning == Provisioning::Realtime {
        return Err(Failure::usage(
            "an edge node needs --provisioning push and --drivers pjsip",
        ));
    }
    if request.standby == Some(true) && !drivers.has_pjsip() {
        return Err(Failure::usage(
            "--standby needs PJSIP; without it, devices and emergency routes are on disk anyway",
        ));
    }
    let has_standby = drivers.has_pjsip() && request.standby.unwrap_or_else(|| standby::is_default(config));
    let mut reduces_events = request
        .reduces_events
        .unwrap_or_else(|| events::are_reduced(&asterisk.config_dir));
    if reduces_events {
        let others = events::other_clients(&asterisk.config_dir).map_err(|error| Failure::usage(error.to_string()))?;
        if request.reduces_events.is_some() && !others.is_empty() {
            return Err(Failure::usage(format!(
                "--events used would withhold events from {}",
                others.join(", ")
            )));
        }
        reduces_events = others.is_empty();
    }
    Ok(Options {
        reduces_events,
        standby: has_standby.then(|| standby::folder(config)),
        directory: realtime::store(config).directory_file(),
        is_edge,
        reader: Reader::of(config),
        drivers,
        database: (provisioning == Provisioning::Realtime).then(|| realtime::store(config).path()),
        stanzas: StanzaOptions {
            ari_user: asterisk.username.clone(),
            ari_password: password,
            http: http_address(&asterisk.url).await?,
            http_prefix: http_prefix(&asterisk.url).to_owned(),
            app: asterisk.app.clone(),
            agi: config.agi.listen.to_string(),
            asking,
            refresh_events,
        },
        asking_because,
        new_password,
        version,
    })
}

impl Options {
    /// What has to change in Asterisk's configuration folder.
    pub fn plan(&self, folder: &Path) -> Result<Plan, InstallError> {
        let extras = Extras {
            database: self.database.as_deref(),
            standby_folder: self.standby.as_deref(),
            directory: (self.drivers.has_pjsip() && !self.is_edge).then_some(self.directory.as_path()),
            drivers: self.drivers,
            is_edge: self.is_edge,
            reduces_events: self.reduces_events,
        };
        plan_for_version(folder, &self.stanzas, self.version, &extras, &self.reader)
    }

    /// Saves a generated password where `run` finds it, with mode 0600, and returns that path.
    pub fn keep_password(&self) -> Outcome<Option<&Path>> {
        let Some((path, password)) = &self.new_password else {
            return Ok(None);
        };
        let write = || -> std::io::Result<()> {
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder)?;
            }
            let mut file = std::fs::OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            writeln!(file, "{password}")?;
            if let Some(folder) = path.parent() {
                owner::give_to_owner(folder, path)?;
            }
            file.sync_all()
        };
        write().map_err(|error| {
            Failure::failed(format!("{}: {error}; failed to save the ARI password", path.display()))
        })?;
        Ok(Some(path))
    }
}

/// Where Asterisk's HTTP server is to listen.
async fn http_address(url: &str) -> Outcome<SocketAddr> {
    let bad = |why: String| Failure::usage(format!("asterisk.url {url}: {why}"));
    let rest = url.strip_prefix("http://").unwrap_or(url);
    let authority = rest.split('/').next().unwrap_or_default();
    let has_port = authority
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let authority = if has_port {
        authority.to_owned()
    } else {
        format!("{authority}:8088")
    };
    let address: Address = authority.parse().map_err(|error| bad(format!("{error}")))?;
    address.resolve_one().await.map_err(|error| bad(error.to_string()))
}

/// What stands between the address and `/ari`.
fn http_prefix(url: &str) -> &str {
    let rest = url.strip_prefix("http://").unwrap_or(url).trim_end_matches('/');
    let path = rest.split_once('/').map_or("", |(_, path)| path);
    if path == "ari" {
        ""
    } else {
        path.strip_suffix("/ari").unwrap_or(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_stands_between_the_address_and_ari() {
        for (url, expected) in [
            ("http://127.0.0.1:8088", ""),
            ("http://127.0.0.1:8088/ari/", ""),
            ("http://[::1]:8088/asterisk", "asterisk"),
            ("http://pbx/a/b/ari", "a/b"),
        ] {
            assert_eq!(http_prefix(url), expected, "{url}");
        }
    }
}
