//! `user import --disable-sections` and `--restore-sections`.

use std::path::Path;

use fed_node_admin::import::users::OldStanza;
use fed_node_base::config::Config;
use fed_node_base::install::sections::{self, Edit};
use fed_node_base::install::{InstallError, release};
use fed_node_base::{Exit, Failure, Outcome, talk};
use serde_json::json;

use crate::cli::commands::asterisk_config::described;
use crate::cli::output::Rendered;
use crate::cli::{Intent, print};

/// Checks that the sections can be disabled, before anything is imported.
pub(super) fn plan<'a>(
    config: Option<&Config>,
    file: &'a Path,
    old: &[OldStanza],
    namesake: Option<&OldStanza>,
) -> Outcome<Edit<'a>> {
    let refused =
        |why: String| format!("{why}; nothing was changed. Without --disable-sections, the import lists them");
    let config = config.ok_or_else(|| Failure::usage("--disable-sections needs this server's fed-node.toml"))?;
    let folder = &config.asterisk.config_dir;
    if !release::is_installed(config)? {
        return Err(Failure::usage(format!(
            "{} has no stanzas, so its Asterisk would lose the phones: run `fed-node setup` first",
            folder.display()
        )));
    }
    let headers = Vec::from_iter(old.iter().map(|old| (old.file.as_str(), old.line)));
    let edit = sections::disable(folder, file, &headers).map_err(|error| {
        let failure = Failure::of(Exit::Refused, &error);
        let message = refused(failure.message.clone());
        Failure { message, ..failure }
    })?;
    if file.ends_with("sip.conf") {
        talk!(
            "warning: if these phones move to PJSIP, unload chan_sip and give its port to PJSIP before Asterisk's next \
             reload or restart; otherwise they can neither register nor call"
        );
    }
    match namesake {
        None => Ok(edit),
        Some(OldStanza {
            file, line, section, ..
        }) => {
            let why = format!("{file}:{line}: [{section}] was not imported, but has the name of an imported device");
            Err(Failure::new(Exit::Refused, refused(why)))
        }
    }
}

pub(super) fn disable(edit: Edit<'_>) -> Outcome {
    let written = edit.commit().map_err(|error| {
        let failure = Failure::of(Exit::Failed, &error);
        let message = format!(
            "the users are imported, but no section was disabled: {}",
            failure.message
        );
        Failure { message, ..failure }
    })?;
    written.iter().for_each(|file| talk!("{}", described(file)));
    Ok(())
}

/// Needs no node, so that it also works after the server has left.
pub(super) fn restore(file: &Path, intent: Intent) -> Outcome {
    let failed = |error: InstallError| Failure::of(Exit::Failed, &error);
    let edit = sections::restore(file).map_err(failed)?;
    let files = Vec::from_iter(edit.files().map(str::to_owned));
    let text = match (files.is_empty(), intent.dry_run) {
        (true, _) => format!("{} and its includes have no disabled section", file.display()),
        (false, true) => format!("the sections in {} would be restored", files.join(", ")),
        (false, false) => {
            let written = edit.commit().map_err(failed)?;
            let lines = String::from_iter(written.iter().map(|file| described(file) + "\n"));
            lines + "restart Asterisk to use the restored sections; the imported users stay in the federation"
        }
    };
    let data = json!({"files": files, "dry_run": intent.dry_run});
    print(intent.output, &Rendered { text, data })
}
