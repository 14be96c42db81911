//! Writes IAX2 trunks into a file through AMI, because `chan_iax2` reads outbound registrations only from files.

use std::collections::BTreeMap;

use fed_core::kinds::Trunk;

use super::line::Line;
use crate::{
    ami::{Ami, AmiError},
    client::AriClient,
    names::{IAX_REGISTRATIONS, IAX_TRUNKS},
    runtime::link,
    runtime::{config_file::ConfigFile, declared::Options},
};

const FILE: ConfigFile = ConfigFile(IAX_TRUNKS);

/// The sections that the file is known to hold.
#[derive(Default)]
pub(super) struct IaxFile(Option<Vec<(String, Options)>>);

impl IaxFile {
    /// Makes Asterisk hold exactly `lines`, and returns the faults by trunk. With `ari`, the reload gets its own connection.
    pub(super) async fn sync(
        &mut self,
        ami: &Ami,
        ari: Option<&AriClient>,
        lines: &[Line],
    ) -> Result<BTreeMap<String, String>, AmiError> {
        let (mut faults, mut sections, mut registrations) = (BTreeMap::new(), Vec::new(), Options::new());
        for line in lines {
            if line.password().is_empty() || !Trunk::suits_iax2(line.password()) {
                faults.insert(line.id.clone(), format!("IAX2 needs {}", Trunk::IAX2_PASSWORD));
                continue;
            }
            sections.extend(line.iax_sections());
            if line.registers {
                registrations.push((
                    "register",
                    format!("{}:{}@{}", line.username(), line.password(), line.address()),
                ));
            }
        }
        if !registrations.is_empty() {
            sections.push((IAX_REGISTRATIONS.to_owned(), registrations));
        }
        if self.0.as_ref() != Some(&sections) {
            self.0 = None;
            match write(ami, ari, &sections).await {
                Ok(()) => self.0 = Some(sections),
                Err(AmiError::Closed) => return Err(AmiError::Closed),
                Err(error) => {
                    let why = format!("{error}; load chan_iax2.so, and let Asterisk write {IAX_TRUNKS}");
                    faults.extend(lines.iter().map(|line| (line.id.clone(), why.clone())));
                }
            }
        }
        Ok(faults)
    }
}

async fn write(ami: &Ami, ari: Option<&AriClient>, sections: &[(String, Options)]) -> Result<(), AmiError> {
    let old = FILE.sections(ami).await?;
    if old.is_empty() && sections.is_empty() {
        return Ok(());
    }
    for name in &old {
        FILE.replace(ami, name, &[]).await?;
    }
    for (name, options) in sections {
        FILE.replace(ami, name, options).await?;
    }
    // The reload resolves host names, and would hold back the events of calls meanwhile.
    let own = match ari {
        Some(ari) => link::connect(ari).await.ok().flatten(),
        None => None,
    };
    own.as_ref().unwrap_or(ami).command("iax2 reload").await.map(drop)
}
