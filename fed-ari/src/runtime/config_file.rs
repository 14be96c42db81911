//! Edits a configuration file through AMI, because fed-node may not write Asterisk's files itself.

use crate::ami::{Action, Ami, AmiError};

/// An AMI action has at most 128 headers, and a line takes four.
const LINES_PER_ACTION: usize = 28;

/// A file in Asterisk's configuration folder, by name.
#[derive(Clone, Copy)]
pub(crate) struct ConfigFile(pub(crate) &'static str);

impl ConfigFile {
    /// The names of its sections; none if it does not exist.
    pub(crate) async fn sections(self, ami: &Ami) -> Result<Vec<String>, AmiError> {
        let listed = unless_refused(ami.send(Action::new("ListCategories").with("Filename", self.0)).await)?;
        let headers = listed.iter().flat_map(|packet| packet.headers());
        Ok(headers
            .filter(|(key, _)| key.starts_with("Category-"))
            .map(|(_, name)| name.to_owned())
            .collect())
    }

    /// Replaces a section, or deletes it if `options` is empty.
    pub(crate) async fn replace(
        self,
        ami: &Ami,
        name: &str,
        options: &[(&'static str, String)],
    ) -> Result<(), AmiError> {
        let update = || {
            Action::new("UpdateConfig")
                .with("SrcFilename", self.0)
                .with("DstFilename", self.0)
        };
        let category = |verb: &str| update().with("Action-000000", verb).with("Cat-000000", name);
        unless_refused(ami.send(Action::new("CreateConfig").with("Filename", self.0)).await)?;
        unless_refused(ami.send(category("DelCat")).await)?;
        if !options.is_empty() {
            ami.send(category("NewCat")).await?;
        }
        for lines in options.chunks(LINES_PER_ACTION) {
            let mut action = update();
            for (index, (option, value)) in lines.iter().enumerate() {
                for (key, text) in [("Action", "Append"), ("Cat", name), ("Var", option), ("Value", value)] {
                    action = action.with(format!("{key}-{index:06}"), text);
                }
            }
            ami.send(action).await?;
        }
        Ok(())
    }
}

/// For actions that Asterisk refuses when there is nothing to do.
pub(crate) fn unless_refused<T>(result: Result<T, AmiError>) -> Result<Option<T>, AmiError> {
    match result {
        Err(AmiError::Refused { .. }) => Ok(None),
        other => other.map(Some),
    }
}
