//! The audio that changed sounds need.

use std::collections::HashMap;
use std::path::PathBuf;

use fed_core::kinds::{Kind, Sound};
use fed_node_base::records::shape::text;
use fed_node_base::{Exit, Failure, Outcome};

use super::{Change, Problem};
use crate::client::{Client, sounds};

/// Audio that the node must get before the record that names it.
pub(super) enum Upload {
    File(PathBuf),
    /// Another sound's, perhaps at another node.
    Stored(String),
}

impl Upload {
    pub(super) async fn audio(&self, client: &Client) -> Outcome<Vec<u8>> {
        match self {
            Self::File(path) => {
                sounds::convert(path).map_err(|why| Failure::usage(format!("{}: {why}", path.display())))
            }
            Self::Stored(id) => sounds::download(client, id).await,
        }
    }
}

pub(super) async fn uploads(
    client: &Client,
    changes: &[Change],
    files: &HashMap<String, PathBuf>,
    problems: &mut Vec<Problem>,
) -> Outcome<Vec<Upload>> {
    let mut uploads = Vec::new();
    for change in changes.iter().filter(|change| change.shape.name == Sound::NAME) {
        let audio = change.after.as_ref().map_or("", |body| text(body, "audio"));
        if audio.is_empty()
            || change
                .before
                .as_ref()
                .is_some_and(|stored| text(&stored.body, "audio") == audio)
        {
            continue;
        }
        match files.get(audio) {
            Some(path) => uploads.push(Upload::File(path.clone())),
            None => match sounds::download(client, audio).await {
                Ok(_) => uploads.push(Upload::Stored(audio.to_owned())),
                Err(failure) if failure.exit == Exit::NotFound => {
                    let why = "no node has this audio: write {file: PATH}, or export with --sounds";
                    problems.push(Problem::invalid(
                        change.line,
                        &change.id,
                        format!("sound {}: {why}", change.id),
                    ));
                }
                Err(failure) => return Err(failure),
            },
        }
    }
    Ok(uploads)
}
