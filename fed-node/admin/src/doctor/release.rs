//! Reports the stanzas of an earlier release. An upgrade alone must not change the exit code.

use fed_core::kinds;
use fed_node_base::install::release::{self, Release};

use super::{Grade, Known, REWRITE, Row, records_exist};

/// Advice that is newer than those stanzas. It counts once they have been rewritten.
const NEWER_ADVICE: [&str; 3] = ["standby configuration", "dialplan applications", "service wiring"];

pub(super) async fn amend(rows: &mut Vec<Row>, known: &Known) {
    let Some((config, _)) = known.asterisk() else {
        return;
    };
    let mut unserved = Vec::new();
    match release::of(config) {
        Release::This => return,
        Release::Earlier => {}
        Release::UpToLevel(level) => {
            let is_newer = |row: &&mut Row| row.grade == Grade::Warn && NEWER_ADVICE.contains(&row.check);
            rows.iter_mut()
                .filter(is_newer)
                .for_each(|row| row.grade = Grade::Skipped);
            if let Some(client) = &known.client {
                // Bans appear by themselves.
                let newer = kinds::all()
                    .iter()
                    .filter(|kind| kind.level() > level && !kind.internal && kind.name != "ban");
                for kind in newer {
                    unserved.extend(records_exist(client, kind.name).await.then_some(kind.name));
                }
            }
        }
    }
    let (grade, seen) = match unserved.is_empty() {
        true => (
            Grade::Skipped,
            format!("they are an earlier release's, and keep working; to update them: {REWRITE}"),
        ),
        false => (
            Grade::Warn,
            format!("they are an earlier release's, which lack: {}", unserved.join(", ")),
        ),
    };
    rows.push(Row {
        check: "stanzas",
        why: "new features and corrections of the dialplan need this release's stanzas at every server",
        grade,
        seen,
        mend: if unserved.is_empty() {
            String::new()
        } else {
            REWRITE.to_owned()
        },
    });
}
