//! Tells a realtime database that is down from one whose rows were deleted. Sorcery finds no object in either.

use crate::{
    ami::{Action, Ami},
    call::Result,
    runtime::config_file::unless_refused,
};

/// The realtime families that hold the administrator's endpoints, auths and aors.
pub(super) struct Families(Vec<String>);

impl Families {
    pub(super) async fn read(ami: &Ami) -> Result<Self> {
        let read = Action::new("GetConfig").with("Filename", "sorcery.conf");
        let section = unless_refused(ami.send(read.with("Category", "res_pjsip")).await)?.unwrap_or_default();
        let families = section.headers().filter_map(|(_, line)| family(line));
        Ok(Self(families.map(str::to_owned).collect()))
    }

    /// Makes Asterisk list the endpoints that it has not used since it started.
    pub(super) async fn load(&self, ami: &Ami) -> Result {
        if !self.0.is_empty() {
            self.check(ami).await?;
            ami.command("pjsip list endpoints like ^").await?;
        }
        Ok(())
    }

    /// Fails unless each one answers.
    pub(super) async fn check(&self, ami: &Ami) -> Result {
        for family in &self.0 {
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

/// The family of a mapping such as `endpoint=realtime,ps_endpoints`, unless it is fed-node's.
pub(super) fn family(mapping: &str) -> Option<&str> {
    let (object, wizard) = mapping.split_once("=realtime,")?;
    let family = wizard.split(',').next()?;
    let is_word = !family.is_empty() && family.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-.".contains(&c));
    (["endpoint", "auth", "aor"].contains(&object) && is_word && !family.starts_with("fed_")).then_some(family)
}
