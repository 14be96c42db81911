//! Recognizes and reads one of Asterisk's configuration files for an import.

use std::path::Path;

use encoding_rs::Encoding;
use fed_ari::stanzas::ConfigFile;
use fed_node_base::install::included_paths;

use super::{input, is_json};

/// Whether the text has a section with an option, or only directives, or is a `.conf` file that sets nothing.
pub fn is_config(name: &str, text: &str) -> bool {
    let lines = || text.lines().map(str::trim_ascii);
    let directive = |line: &str| {
        let word = line.split([' ', '\t']).next().unwrap_or_default();
        ["#include", "#tryinclude", "#exec"].contains(&word)
    };
    let mut below_section = lines().skip_while(|line| !line.starts_with('['));
    let option = |line: &str| {
        line.split_once('=')
            .is_some_and(|(name, _)| !name.contains([',', ';', '|']) && name.split_whitespace().count() == 1)
    };
    // In a CSV file, `#include the night shift` is a comment.
    let only_directives = lines().all(|line| line.is_empty() || line.starts_with([';', '#', '[']));
    !is_json(text)
        && (below_section.any(option) || (only_directives && (name.ends_with(".conf") || lines().any(directive))))
}

/// The file with its includes, which are relative to `folder`, and whether an encoding is [`input::GUESSED`].
pub fn parse(
    name: &str,
    text: &str,
    folder: &Path,
    encoding: Option<&'static Encoding>,
) -> Result<(ConfigFile, bool), String> {
    let (mut size, mut failure, mut any_guessed) = (text.len(), None, false);
    let mut include = |pattern: &str| {
        input::refuse_upload("#include")?;
        let mut files = Vec::new();
        for path in included_paths(folder, pattern).map_err(|error| error.to_string())? {
            // Asterisk ignores everything but regular files.
            if path.is_file() {
                let name = path.display().to_string();
                let bytes = input::read(&path).map_err(|error| format!("{name}: {error}"))?;
                size += bytes.len();
                if size as u64 > input::MAX_BYTES {
                    return Err(format!("with its includes it is {}", input::TOO_LARGE));
                }
                let (text, guessed) = input::text(&bytes, encoding).map_err(|error| format!("{name}: {error}"))?;
                any_guessed |= guessed;
                files.push((name, text));
            }
        }
        Ok(files)
    };
    let file = ConfigFile::parse_named(name, text, |pattern| match failure {
        Some(_) => Vec::new(),
        None => include(pattern).map_err(|why| failure = Some(why)).unwrap_or_default(),
    });
    failure.map_or(Ok((file, any_guessed)), Err)
}
