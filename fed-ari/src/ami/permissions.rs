//! The permissions of fed-node's AMI user. Asterisk copies them into a session at login, and a reload changes no session.

use super::{Ami, AmiError};
use crate::names::AMI_USER;

pub(crate) const READ: &str = "system,call,agent,user,cdr,security,dtmf";
pub(crate) const WRITE: &str = "system,call,agent,config,command,reporting";

/// A key of `manager.conf`, and a class in its value.
pub(crate) type Permission = (&'static str, &'static str);

/// Without it, a session cannot see the other permissions.
pub(crate) const COMMAND: Permission = ("write", "command");

impl Ami {
    /// What the configuration now lacks, or only [`COMMAND`] if this session lacks that.
    pub(crate) async fn missing_permissions(&self) -> Result<Vec<Permission>, AmiError> {
        match self.command(&format!("manager show user {AMI_USER}")).await {
            Ok(shown) => Ok(missing(&shown)),
            Err(AmiError::Refused { .. }) => Ok(vec![COMMAND]),
            Err(error) => Err(error),
        }
    }
}

/// Output without the expected lines proves nothing to be missing.
fn missing(shown: &str) -> Vec<Permission> {
    let lacking = |(key, classes): (&'static str, &'static str)| {
        let line = shown.lines().find(|line| line.contains(&format!("{key} perm:")));
        let is_missing = move |class: &&str| line.is_some_and(|line| !line.contains(class));
        classes.split(',').filter(is_missing).map(move |class| (key, class))
    };
    Vec::from_iter([("read", READ), ("write", WRITE)].into_iter().flat_map(lacking))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_is_missing_only_from_its_own_line() {
        let shown = |read: &str, write: &str| format!("  secret: <Set>\n  read perm: {read}\n write perm: {write}\n");
        assert_eq!(missing(&shown(READ, WRITE)), []);
        assert_eq!(
            missing(&shown(
                &READ.replace("security,", ""),
                &WRITE.replace("call,", "security,")
            )),
            [("read", "security"), ("write", "call")]
        );
        assert_eq!(missing("There is no manager called fed-node"), []);
    }
}
