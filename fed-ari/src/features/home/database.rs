//! Tells a realtime database that is down from one whose rows were deleted. Sorcery finds no object in either.

use crate::{
    ami::{Action, Ami, AmiError},
    call::Result,
    runtime::config_file::unless_refused,
};

const OBJECTS: [&str; 3] = ["endpoint", "auth", "aor"];

/// The realtime families that hold the administrator's endpoints, auths and aors.
#[derive(Default)]
pub(super) struct Families {
    names: Vec<String>,
    /// Sorcery may refuse to fetch all rows.
    needs_pattern: bool,
}

impl Families {
    pub(super) async fn read(ami: &Ami) -> Result<Self> {
        let mut families = Self::default();
        for line in mappings(ami).await? {
            if let Some(name) = family(&line) {
                families.names.push(name.to_owned());
                families.needs_pattern |= line.starts_with("endpoint") && line.contains("allow_unqualified_fetch");
            }
        }
        Ok(families)
    }

    /// Makes Asterisk list the endpoints that it has not used since it started.
    ///
    /// Asterisk crashes if it prints an endpoint that has just been deleted. Completing a name prints none. The pattern `%`
    /// matches all rows in SQL, and no endpoint in memory, where it is a regular expression.
    pub(super) async fn load(&self, ami: &Ami) -> Result {
        if !self.names.is_empty() {
            self.check(ami).await?;
            let command = match self.needs_pattern {
                true => "pjsip list endpoints like %",
                false => "_command matchesarray \"pjsip show endpoint %\" %",
            };
            ami.command(command).await?;
        }
        Ok(())
    }

    /// Fails unless each one answers.
    pub(super) async fn check(&self, ami: &Ami) -> Result {
        for family in &self.names {
            let row = unless_refused(ami.command(&format!("realtime load {family} \"id LIKE\" %")).await)?;
            let row = row.ok_or("a home with a realtime database needs the module res_realtime.so")?;
            // Only an update reports an error. This one matches no row.
            let update = format!("realtime update {family} id fed-probe id fed-probe");
            if !row.contains("Column Name") && unless_refused(ami.command(&update).await)?.is_none() {
                return Err(format!("the realtime family {family} is down, or empty and read-only").into());
            }
        }
        Ok(())
    }
}

/// The lines of `sorcery.conf` for PJSIP. Fails if the file exists but cannot be read.
async fn mappings(ami: &Ami) -> Result<Vec<String>> {
    let read = Action::new("GetConfig").with("Filename", "sorcery.conf");
    match ami.send(read.with("Category", "res_pjsip")).await {
        Ok(section) => return Ok(section.headers().map(|(_, line)| line.to_owned()).collect()),
        Err(AmiError::Refused { message, .. }) if message.contains("not found") => return Ok(Vec::new()),
        // `GetConfig` takes no file that links out of the configuration folder.
        Err(AmiError::Refused { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let mut lines = Vec::new();
    for object in OBJECTS {
        for index in 0.. {
            let wizard = format!("AST_CONFIG(sorcery.conf,res_pjsip,{object},{index})");
            match ami.variable("", &wizard).await? {
                wizard if wizard.is_empty() => break,
                wizard => lines.push(format!("{object}={wizard}")),
            }
        }
    }
    // Every member maps these objects.
    Ok(Some(lines)
        .filter(|lines| !lines.is_empty())
        .ok_or("failed to read sorcery.conf: if it is a link, load the module func_config.so")?)
}

/// The family of a mapping such as `endpoint=realtime,ps_endpoints`, unless it is fed-node's.
pub(super) fn family(mapping: &str) -> Option<&str> {
    let (object, wizard) = mapping.split_once("=realtime,")?;
    let family = wizard.split(',').next()?;
    let is_word = !family.is_empty() && family.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-.".contains(&c));
    (OBJECTS.contains(&object) && is_word && !family.starts_with("fed_")).then_some(family)
}
