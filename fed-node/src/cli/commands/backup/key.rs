//! The secret that a backup is encrypted with.

use std::io::IsTerminal;
use std::path::Path;

use fed_node_base::config::{Secret, read_secret_file};
use fed_node_base::{Failure, Outcome};

use crate::cli::prompt;

/// Shorter secrets are guessed too easily.
const SHORTEST: usize = 12;

/// The first line of `named`, or of `configured`, or typed at a terminal; typed twice and not too short for a `new` backup.
///
/// # Errors
/// When there is none, it cannot be read, or everybody may read it.
pub fn key_of(named: Option<&Path>, configured: Option<&Path>, new: bool) -> Outcome<Secret> {
    let secret = match named.or(configured) {
        Some(file) => read_secret_file(file).map_err(Failure::usage)?,
        None if std::io::stdin().is_terminal() => typed(new)?,
        None => {
            return Err(Failure::usage(
                "the backup key is missing: pass --key-file FILE, or set backup.key_file (the key is the file's \
                 first line)",
            ));
        }
    };
    if new && secret.reveal().chars().count() < SHORTEST {
        return Err(Failure::usage(format!(
            "the key is too short: use at least {SHORTEST} characters, for example from `openssl rand -hex 32`"
        )));
    }
    Ok(secret)
}

fn typed(new: bool) -> Outcome<Secret> {
    let secret = prompt("Backup key: ")?;
    if new && prompt("Repeat: ")? != secret {
        return Err(Failure::usage("the two keys differ; no backup was created"));
    }
    Ok(secret)
}
