//! What the documents point at exists, and the commands in them are commands.

use std::path::{Path, PathBuf};

use clap::error::ErrorKind;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The folder of the book.
pub(crate) fn book() -> PathBuf {
    root().join("docs")
}

/// Every Markdown file of the book at any depth, as its path from the book's folder.
pub(crate) fn pages() -> Vec<String> {
    let book = book();
    let mut found = Vec::new();
    let mut folders = vec![book.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                found.push(path.strip_prefix(&book).unwrap().to_string_lossy().into_owned());
            }
        }
    }
    assert!(found.len() > 50, "only {} pages were found", found.len());
    found
}

/// Every page of the book, and every Markdown file of the repository's own folders.
fn documents() -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = pages().iter().map(|page| book().join(page)).collect();
    for folder in [
        "", "fed-core", "fed-raft", "fed-ari", "fed-node", "proto", "tests", "chaos",
    ] {
        for entry in std::fs::read_dir(root().join(folder)).into_iter().flatten().flatten() {
            if entry.path().extension().is_some_and(|extension| extension == "md") {
                found.push(entry.path());
            }
        }
    }
    found
}

/// The targets of `[text](target)`, with their anchors; without those elsewhere on the network and without code.
fn links(text: &str) -> Vec<String> {
    let prose: String = text.split('`').step_by(2).collect();
    let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets
        .filter(|target| !target.contains("://"))
        .map(str::to_owned)
        .collect()
}

/// What the headings of a text are linked to by, in the book and where the repository is looked at.
pub(crate) fn anchors(text: &str) -> Vec<String> {
    let mut fenced = false;
    let headings = text.lines().filter(|line| {
        fenced ^= line.trim_start().starts_with("```");
        !fenced && line.starts_with('#')
    });
    let anchor = |heading: &str| {
        let kept = heading.trim_start_matches('#').trim().chars();
        let kept = kept.filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    headings.map(anchor).collect()
}

/// Code spans that are paths into a crate's source, up to the first wildcard.
fn sources(text: &str) -> Vec<&str> {
    let spans = text.split('`').skip(1).step_by(2);
    let paths = spans.filter(|span| span.contains("/src/") && !span.contains(char::is_whitespace));
    paths.map(|span| span.split('*').next().unwrap_or_default()).collect()
}

#[test]
fn every_link_of_every_document_leads_somewhere() {
    let documents = documents();
    let book = book().canonicalize().unwrap();
    for must in ["README.md", "ARCHITECTURE.md", "fed-node/DESIGN.md"] {
        assert!(documents.contains(&root().join(must)), "{must} is looked at");
    }
    for document in documents {
        let text = std::fs::read_to_string(&document).unwrap();
        for link in links(&text) {
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = match file {
                "" => document.clone(),
                file => document.parent().unwrap().join(file),
            };
            assert!(target.exists(), "{}: {link} leads nowhere", document.display());
            let is_there = || anchors(&std::fs::read_to_string(&target).unwrap()).contains(&anchor.to_owned());
            assert!(
                anchor.is_empty() || is_there(),
                "{}: {link}: that page has no such heading",
                document.display()
            );
            // The book is read without the repository around it.
            let in_book = |path: &Path| path.canonicalize().unwrap().starts_with(&book);
            assert!(
                !in_book(&document) || in_book(&target),
                "{}: {link} leads out of the book",
                document.display()
            );
        }
    }
}

#[test]
fn every_design_says_why_each_dependency_is_there_and_names_no_other() {
    for part in [
        "fed-core",
        "fed-raft",
        "fed-ari",
        "fed-node",
        "chaos",
        "proto",
        "proto/client",
        "tests",
    ] {
        let read = |name: &str| std::fs::read_to_string(root().join(part).join(name)).unwrap();
        let manifest: toml::Table = read("Cargo.toml").parse().unwrap();
        let of = |section: &str| {
            manifest
                .get(section)
                .and_then(toml::Value::as_table)
                .cloned()
                .unwrap_or_default()
        };
        let mut used: Vec<String> = of("dependencies").keys().cloned().collect();
        if part == "fed-node" {
            for private in ["admin", "base", "daemon"] {
                let manifest: toml::Table = read(&format!("{private}/Cargo.toml")).parse().unwrap();
                used.extend(manifest["dependencies"].as_table().unwrap().keys().cloned());
            }
        }
        if part == "proto" {
            used.extend(of("build-dependencies").keys().cloned());
        }
        used.retain(|name| !name.starts_with("fed-"));
        used.sort();
        used.dedup();
        let design = read("DESIGN.md");
        let (_, table) = design.split_once("\n## Dependencies\n").expect(part);
        let rows = table
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
        let told: Vec<String> = rows
            .filter(|(_, why)| why.len() > 5)
            .map(|(name, _)| name.to_owned())
            .collect();
        assert_eq!(told, used, "{part}/DESIGN.md, its table of dependencies");
    }
}

#[test]
fn the_sources_that_the_architecture_names_are_there() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let named = sources(&text);
    assert!(named.len() >= 4, "{named:?}");
    for path in named {
        let path = root().join(path);
        let (folder, begin) = (
            path.parent().unwrap(),
            path.file_name().unwrap().to_string_lossy().into_owned(),
        );
        let mut there = std::fs::read_dir(folder)
            .unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
            .flatten();
        assert!(
            there.any(|entry| entry.file_name().to_string_lossy().starts_with(&begin)),
            "{} is not there",
            path.display()
        );
    }
}

#[test]
fn the_drop_in_for_another_data_directory_has_each_folder_of_the_unit() {
    let writable = |path: &str| {
        let text = std::fs::read_to_string(root().join(path)).unwrap();
        let paths = text.lines().filter_map(|line| line.strip_prefix("ReadWritePaths="));
        Vec::from_iter(
            paths
                .flat_map(str::split_whitespace)
                .map(|path| path.trim_start_matches('-').to_owned()),
        )
    };
    let drop_in = writable("docs/getting-started/installation.md");
    for path in writable("packaging/systemd/fed-node.service") {
        if let Some(suffix) = path.strip_prefix("/var/lib/fed-node") {
            assert!(drop_in.contains(&format!("/srv/fed-node{suffix}")), "{path}");
        }
    }
}

#[test]
fn links_and_sources_are_found_in_a_text() {
    let text = "See [a](b.md#c), not `x](+)`, [x](https://example.org) and `fed-raft/src/session*`, `fed_core::route`.";
    assert_eq!(links(text), ["b.md#c"]);
    assert_eq!(
        anchors("# A damaged disk\n```sh\n# no heading\n```\n## `Bind`, and more\n"),
        ["a-damaged-disk", "bind-and-more"]
    );
    assert_eq!(sources(text), ["fed-raft/src/session"]);
}

/// The commands of this program in a text: in lines of blocks, and in code spans. Whether it is a span is said, for those may leave
/// out what is required.
fn commands(text: &str) -> Vec<(bool, String)> {
    let (mut found, mut fenced, mut prose) = (Vec::new(), false, String::new());
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if fenced || line.starts_with("    ") {
            found.extend(in_line(line).map(|command| (false, command)));
        } else {
            prose.push_str(line);
            prose.push('\n');
        }
    }
    let spans = prose.split('`').skip(1).step_by(2);
    found.extend(spans.flat_map(in_line).map(|command| (true, command)));
    found
}

/// The commands of a line of shell, without what the shell does about them.
fn in_line(line: &str) -> impl Iterator<Item = String> {
    // A quoted phrase, such as an SQL statement, is one argument.
    let pieces = line.trim_end_matches('\\').split('"').enumerate();
    let is_phrase = |index: usize, piece: &str| index % 2 == 1 && piece.contains(' ') && !piece.contains('$');
    let line: String = pieces
        .map(|(index, piece)| if is_phrase(index, piece) { "text" } else { piece })
        .collect();
    let line = line.split(" #").next().unwrap_or_default();
    let parts = line
        .split(['|', ';', '>', '<', '(', ')'])
        .flat_map(|part| part.split("&&"));
    // A drawing is none, and what a variable holds is known when it is run.
    let is_one = |part: &&str| part.starts_with("fed-node ") && !part.contains("==") && !part.contains('$');
    let commands = parts.map(str::trim).filter(is_one);
    commands
        .map(|command| command.replace('\'', ""))
        .collect::<Vec<_>>()
        .into_iter()
}

#[test]
fn every_command_of_every_document_is_one() {
    let parser = fed_node::cli::command();
    let (mut count, mut wrong) = (0, Vec::new());
    for document in documents() {
        let text = std::fs::read_to_string(&document).unwrap();
        for (is_span, command) in commands(&text) {
            count += 1;
            let Err(error) = parser.clone().try_get_matches_from(command.split_whitespace()) else {
                continue;
            };
            let fine = match error.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
                ErrorKind::InvalidSubcommand => command == "fed-node help COMMAND",
                ErrorKind::MissingRequiredArgument
                | ErrorKind::MissingSubcommand
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_span,
                _ => false,
            };
            if !fine {
                wrong.push(format!("{}: {command}: {error}", document.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count > 100, "{count} commands were found");
}

#[test]
fn commands_are_found_in_blocks_and_spans() {
    let text = "Say `fed-node leave NODE`, not `fed-node`.\n\n    x | fed-node user add a --number 1 >f   # why\n\n```sh\na=$(fed-node status); fed-node drift && fed-node run\n```\n";
    let found: Vec<(bool, String)> = commands(text);
    let expected = [
        (false, "fed-node user add a --number 1"),
        (false, "fed-node status"),
        (false, "fed-node drift"),
        (false, "fed-node run"),
        (true, "fed-node leave NODE"),
    ];
    assert_eq!(found, expected.map(|(span, command)| (span, command.to_owned())));
}
