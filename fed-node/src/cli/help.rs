//! Lays out the help of every command and adds the common aliases.
//!
//! A command's help shows its own options, an example, and the names of the global options. `-h` fits 40 lines.

use clap::{Arg, ArgAction, Command};
use fed_node_base::EXIT_CODES;
use fed_node_base::config::FLAGS_HEADING;

/// A command shows the first example that begins with its name, unless it sets `after_help` itself.
const EXAMPLES: &[&str] = &[
    "init --realm pbx.example.com",
    "join -",
    "setup --join fed1j.TOKEN",
    "run --config /etc/fed-node/fed-node.toml",
    "leave pbx3",
    "recover --dry-run",
    "status -o json",
    "health",
    "version",
    "explain FED-0080",
    "doctor",
    "check perf --here",
    "check replicas",
    "check calls",
    "check phone alice",
    "events --follow",
    "logs --node pbx2 --level warn --last 50",
    "debug bundle --file support.tar.gz",
    "top --every 5",
    "user add alice --name Alice --number 100",
    "user set alice --forward-busy 101",
    "user show alice",
    "user list",
    "user remove alice",
    "user import users.csv --dry-run",
    "user export",
    "device add alice-desk --user alice",
    "device set alice-desk --codec g722 --codec alaw",
    "device show alice-desk",
    "device list --user alice",
    "device remove alice-desk",
    "where 100",
    "node list",
    "node show pbx2",
    "node lead pbx2",
    "node set-addresses 192.0.2.2:7401 192.0.2.3:7401",
    "node trust fed1j.TOKEN",
    "plan leave pbx3",
    "plan lead pbx2",
    "plan replace pbx3 pbx4",
    "apply leave-3@57.3",
    "route 100 --from bob --explain",
    "watch --after 42",
    "drift --here",
    "setting list",
    "setting get realm",
    "setting set hop_limit 6",
    "setting unset hop_limit",
    "backup create pbx.backup --key-file backup.key",
    "backup verify pbx.backup --key-file backup.key",
    "backup inspect pbx.backup --key-file backup.key",
    "backup restore pbx.backup --key-file backup.key",
    "token create --role reader --name monitoring --ttl 30d",
    "token join --ttl 2h",
    "token list",
    "token revoke mtls0123456789ab",
    "audit list --since 42",
    "audit verify",
    "config export --sounds sounds",
    "config diff office.yaml",
    "config apply office.yaml --prune",
    "config schema",
    "asterisk-config --write",
    "example-config",
    "generate man ./man",
    "dev --nodes 3",
];

/// Groups of top-level commands, in the order in which they are shown. The group without names has all the others.
const GROUPS: &[(&str, &str)] = &[
    ("Start here", "setup token adopt user status doctor web dev"),
    ("Users and calls", ""),
    (
        "Setup by hand",
        "init join asterisk-config run config example-config version",
    ),
    ("Cluster", "node capacity domain leave plan apply backup recover audit"),
    (
        "Diagnostics",
        "call check health top events logs watch drift explain debug",
    ),
];

/// Configuration flags that the help describes. `--help` only names the others.
const COMMON_KEYS: &[&str] = &[
    "data_dir",
    "node.name",
    "peer.listen",
    "peer.advertise",
    "client.listen",
];

const WIDTH: usize = 100;

fn aliases(verb: &str) -> &'static [&'static str] {
    match verb {
        "list" => &["ls"],
        "show" => &["get"],
        "remove" | "unset" | "revoke" => &["rm", "delete"],
        _ => &[],
    }
}

/// Applies the layout and the aliases to the whole command tree.
pub(super) fn decorate(root: Command) -> Command {
    let globals = wrapped(root.get_arguments().map(flag));
    let globals = format!("Global options (see `fed-node -h`):\n{globals}");
    let options: String = root.get_arguments().map(global_option).collect();
    let options = format!("Global options:\n{options}\nExample:\n  fed-node user add --help");
    let short = format!(
        "{}{options}\n\n`fed-node --help` describes the commands and exit codes.",
        overview(&root, false)
    );
    let long = format!("{}{options}\n\n{EXIT_CODES}", overview(&root, true));
    root.help_template("{about}\n\n{usage-heading} {usage}{after-help}")
        .after_help(short)
        .after_long_help(long)
        .mut_args(unlisted)
        .mut_subcommands(|command| subcommand(command, "", &globals))
}

fn subcommand(command: Command, parents: &str, globals: &str) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    let example = EXAMPLES.iter().find(|example| format!("{example} ").starts_with(&path));
    let example = match (command.get_after_help(), example) {
        (Some(own), _) => format!("{own}\n\n"),
        (None, Some(example)) => format!("Example:\n  fed-node {example}\n\n"),
        (None, None) => String::new(),
    };
    let keys = wrapped(command.get_arguments().filter(|arg| is_rare_key(arg)).map(flag));
    // clap's long layout takes three lines per option, so use it only where it has more to say.
    let help = Arg::new("help").short('h').long("help");
    let has_more = command.get_long_about().is_some() || command.get_arguments().any(Arg::is_hide_short_help_set);
    let help = if keys.is_empty() && !has_more {
        help.action(ArgAction::HelpShort).help("Print help")
    } else {
        help.action(ArgAction::Help)
            .help("Print help (--help shows more than -h)")
    };
    let aliases = aliases(command.get_name()).iter().copied();
    let mut command = command.visible_aliases(aliases).disable_help_flag(true).arg(help);
    if !keys.is_empty() {
        let heading = "More configuration (`fed-node example-config` describes each key)";
        command = command.after_long_help(format!("{heading}:\n{keys}\n\n{example}{globals}"));
    }
    command
        .after_help(format!("{example}{globals}"))
        .mut_args(|arg| if is_rare_key(&arg) { unlisted(arg) } else { arg })
        .mut_subcommands(|command| subcommand(command, &path, globals))
}

/// The top-level commands by group.
fn overview(root: &Command, described: bool) -> String {
    let listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split_whitespace()));
    let is_other = |command: &&Command| !command.is_hide_set() && !listed.contains(&command.get_name());
    let mut text = String::new();
    for (title, names) in GROUPS {
        let named = names.split_whitespace().filter_map(|name| root.find_subcommand(name));
        let commands = named.chain(root.get_subcommands().filter(is_other).filter(|_| names.is_empty()));
        let list = if described {
            let line = |command: &Command| {
                format!(
                    "  {:16} {}",
                    command.get_name(),
                    command.get_about().unwrap_or_default()
                )
            };
            commands.map(line).collect::<Vec<_>>().join("\n")
        } else {
            wrapped(commands.map(|command| command.get_name().to_owned()))
        };
        text += &format!("{title}:\n{list}\n\n");
    }
    text
}

fn global_option(arg: &Arg) -> String {
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values());
    let usage = flag(arg) + &value.map_or_else(String::new, |names| format!(" <{}>", names[0]));
    let env = arg
        .get_env()
        .map_or_else(String::new, |name| format!(" [env: {}]", name.to_string_lossy()));
    format!("  {usage:21} {}{env}\n", arg.get_help().unwrap_or_default())
}

fn flag(arg: &Arg) -> String {
    let short = arg.get_short().map_or_else(String::new, |short| format!("-{short}/"));
    format!("{short}--{}", arg.get_long().unwrap_or_default())
}

fn is_rare_key(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(FLAGS_HEADING) && !COMMON_KEYS.contains(&arg.get_id().as_str())
}

/// Omits an argument from clap's option list, but not from completions and man pages.
fn unlisted(arg: Arg) -> Arg {
    arg.hide_short_help(true).hide_long_help(true)
}

/// Joins words into indented lines.
fn wrapped(words: impl Iterator<Item = String>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut().filter(|line| line.len() + word.len() + 2 <= WIDTH) {
            Some(line) => line.extend(["  ", &word]),
            None => lines.push(format!("  {word}")),
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::ArgMatches;

    use super::*;
    use crate::cli::command;
    use crate::cli::program::{minimal, parse_arguments};

    fn check(root: &mut Command, command: &Command, path: &str) {
        let help = root.try_get_matches_from_mut(path.split(' ').chain(["-h"]));
        let help = help.unwrap_err().to_string();
        assert!(help.lines().count() <= 40, "{help}");
        assert!(help.find("\nOptions:") < help.find("\nGlobal options"), "{help}");
        assert!(
            command.has_subcommands() || help.contains(&format!("Example:\n  {path}")),
            "{help}"
        );
        for below in command
            .get_subcommands()
            .filter(|below| below.get_name() != fed_node_base::job::COMMAND)
        {
            check(root, below, &format!("{path} {}", below.get_name()));
        }
    }

    #[test]
    fn every_short_help_fits_40_lines_and_has_an_example() {
        command().debug_assert();
        check(&mut command(), &command(), "fed-node");
    }

    #[test]
    fn the_help_begins_with_setup_and_lists_each_command_once() {
        let root = command();
        let help = overview(&root, false);
        assert!(help.starts_with("Start here:\n  setup  token  adopt"), "{help}");
        let lines = help.lines().filter(|line| line.starts_with(' '));
        let mut listed = Vec::from_iter(lines.flat_map(str::split_whitespace));
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(Command::get_name));
        listed.sort_unstable();
        visible.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn a_verb_without_its_noun_is_not_taken_for_a_similar_command() {
        let error = |line| parse_arguments(&words(line)).unwrap_err().to_string();
        let restore = error("fed-node restore pbx.backup");
        assert!(
            restore.contains("'backup restore'") && !restore.contains("recover"),
            "{restore}"
        );
        assert!(error("fed-node drain pbx2").contains("'node drain'"));
        assert!(!error("fed-node list").contains("user list"));
    }

    #[test]
    fn every_example_parses() {
        let mut root = command().no_binary_name(true);
        for example in EXAMPLES {
            root.try_get_matches_from_mut(example.split(' ')).expect(example);
        }
    }

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    /// The values and their sources at every level, or the error's text.
    fn outcome(parsed: Result<ArgMatches, clap::Error>) -> Result<Vec<String>, String> {
        let matches = parsed.map_err(|error| error.to_string())?;
        let mut values = Vec::new();
        for level in std::iter::successors(Some(&matches), |level| Some(level.subcommand()?.1)) {
            values.push(format!("{:?}", level.subcommand_name()));
            values.extend(level.ids().map(clap::Id::as_str).map(|id| {
                let raw = level.get_raw(id).map(Vec::from_iter);
                format!("{id} {raw:?} {:?}", level.value_source(id))
            }));
        }
        values.sort();
        Ok(values)
    }

    #[test]
    fn the_minimal_parser_agrees_with_the_complete_one() {
        let mut complete = command();
        let (mut pending, mut examples) = (vec![&complete], Vec::new());
        while let Some(command) = pending.pop() {
            pending.extend(command.get_subcommands());
            let help = command.get_after_help().unwrap_or_default().to_string();
            let lines = help.lines().map(str::trim).filter(|line| line.starts_with("fed-node "));
            examples.extend(lines.map(words));
        }
        let mut parsed = 0;
        for example in &examples {
            let expected = outcome(complete.try_get_matches_from_mut(example)).ok();
            parsed += usize::from(expected.is_some());
            let found = outcome(minimal(example).try_get_matches_from(example)).ok();
            assert_eq!(found, expected, "{example:?}");
        }
        assert!(parsed > 200, "only {parsed} examples were parsed");
    }

    #[test]
    fn help_aliases_and_errors_are_those_of_the_complete_parser() {
        for line in [
            "fed-node",
            "fed-node --version",
            "fed-node -h",
            "fed-node help queue add",
            "fed-node run --help",
            "fed-node -o json queue ls",
            "fed-node --config queue trunk list",
            "fed-node queu list",
            "fed-node queue add q --membr a",
        ] {
            let expected = outcome(command().try_get_matches_from(words(line)));
            assert_eq!(outcome(parse_arguments(&words(line))), expected, "{line}");
        }
    }

    #[test]
    fn aliases_parse_as_their_commands() {
        let parsed = |line: &str| {
            command()
                .no_binary_name(true)
                .try_get_matches_from(line.split(' '))
                .expect(line)
        };
        for (alias, full) in [
            ("user ls", "user list"),
            ("node get n1", "node show n1"),
            ("user rm a", "user remove a"),
            ("device delete a", "device remove a"),
            ("setting rm a", "setting unset a"),
            ("token delete a", "token revoke a"),
        ] {
            assert_eq!(parsed(alias), parsed(full));
        }
    }
}
