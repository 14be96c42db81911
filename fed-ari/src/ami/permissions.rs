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
    pub(crate) async fn missing_permissions(&self) -> Result<Vec<Permission>, String> {
        missing(self.command(&format!("manager show user {AMI_USER}")).await)
    }
}

fn missing(response: Result<String, AmiError>) -> Result<Vec<Permission>, String> {
    let shown = match response {
        Err(AmiError::Refused { message, .. }) if message == "Permission denied" => return Ok(vec![COMMAND]),
        response => response.map_err(|error| error.to_string())?,
    };
    let mut missing = Vec::new();
    for (key, needed) in [("read", READ), ("write", WRITE)] {
        let label = format!("{key} perm:");
        let granted = shown.lines().find_map(|line| line.trim_start().strip_prefix(&label));
        let granted = granted.ok_or_else(|| format!("`manager show user` printed no `{label}` line"))?;
        let is_missing = |class: &&str| granted.split(',').all(|granted| granted.trim() != *class);
        missing.extend(needed.split(',').filter(is_missing).map(|class| (key, class)));
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(read: &str, write: &str) -> String {
        format!("  secret: <Set>\n  read perm: {read}\n write perm: {write}\n")
    }

    #[test]
    fn exactly_the_classes_left_out_of_each_line_are_missing() {
        let all = [("read", READ), ("write", WRITE)].map(|(key, classes)| classes.split(',').map(move |c| (key, c)));
        let all = Vec::from_iter(all.into_iter().flatten());
        for left_out in 0..1_u32 << all.len() {
            let part = |bit| Vec::from_iter((0..all.len()).filter(|n| left_out >> n & 1 == bit).map(|n| all[n]));
            let line = |key| Vec::from_iter(part(0).into_iter().filter(|p| p.0 == key).map(|p| p.1)).join(",");
            assert_eq!(missing(Ok(shown(&line("read"), &line("write")))), Ok(part(1)));
        }
    }

    #[test]
    fn only_a_denied_permission_means_that_command_is_missing() {
        let refused = |message: &str| {
            missing(Err(AmiError::Refused {
                action: "Command",
                message: message.to_owned(),
            }))
        };
        assert_eq!(refused("Permission denied"), Ok(vec![COMMAND]));
        assert!(refused("Command output follows").is_err());
        assert!(missing(Ok("There is no manager called fed-node".to_owned())).is_err());
    }

    mod fuzz {
        use super::*;

        #[test]
        fn damaged_output_is_read_or_rejected() {
            let corpus = [shown(READ, WRITE).into_bytes()];
            crate::fuzzing::fuzz("AMI permissions", &corpus, &["read perm:", ",", "\n"], |bytes| {
                missing(Ok(String::from_utf8_lossy(bytes).into_owned())).is_ok()
            });
        }
    }
}
