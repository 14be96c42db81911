//! Isolates a rehearsed restore from production. The changes are in the restored map, so they also hold at nodes that
//! join it, whatever their configuration.

use fed_core::command::{Command, Expect};
use fed_core::kinds::{RecordCommand, Schema, SmtpServer, Trunk};
use fed_core::map::MapView;

/// The setting that marks a rehearsal.
const MARK: &str = "rehearsal";
/// The only zone of every trunk. No node is in it, so no Asterisk gets the trunk.
const NOWHERE: &str = "none: this is a rehearsal";

pub(super) fn is_marked(view: &MapView<'_>) -> bool {
    matches!(view.setting(MARK), Ok(Some(_)))
}

/// The commands that keep trunks from running, mail from being sent, and scheduled backups from being made.
pub fn isolate(view: &MapView<'_>) -> Result<Vec<Command>, Box<dyn std::error::Error>> {
    let mut commands = vec![Command::PutSetting {
        key: MARK.to_owned(),
        value: "on".to_owned().into(),
        expect: Expect::Any,
    }];
    let trunks = Schema::of::<Trunk>();
    for (id, record) in view.record_bodies(trunks, "", usize::MAX)? {
        let mut body = record.value.clone();
        body.remove("node");
        body.insert("zone".to_owned(), serde_json::json!([NOWHERE]));
        trunks.redact(&mut body);
        let mut put = trunks.put(&id, &serde_json::to_string(&body)?, Expect::Any)?;
        put.keep_secrets(Some(&record))?;
        commands.push(put.into());
    }
    for (id, _) in view.record_bodies(Schema::of::<SmtpServer>(), "", usize::MAX)? {
        commands.push(RecordCommand::delete::<SmtpServer>(&id, Expect::Any).into());
    }
    Ok(commands)
}
