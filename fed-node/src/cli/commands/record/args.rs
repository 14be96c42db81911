//! The commands and flags of each record kind, derived from its schema.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use fed_core::features::{ban::Ban, floating::FloatingAddress, phone::Phone};
use fed_core::kinds::{self, Body, Field, FieldType, Input, Kind, Schema};
use fed_node_admin::client::records;
use fed_node_base::config::read_secret_file;
use fed_node_base::{Failure, Outcome};
use serde_json::Value;

use super::import;
use crate::cli::commands::sound;

/// Further flags of a kind appear only with `--help`.
const SHORT_HELP_FLAGS: usize = 11;

/// `<kind> <verb> ...`
#[derive(Debug)]
pub(crate) struct RecordArgs {
    pub(super) schema: &'static Schema,
    pub(super) verb: Verb,
}

#[derive(Debug)]
pub(super) enum Verb {
    Add(String, Edits),
    Set(String, Edits),
    Show(String),
    List,
    Remove(String),
    Import(PathBuf, import::Flags),
    Export { with_secrets: bool },
}

/// `None` if the command is not that of a kind.
pub(in crate::cli) fn select(matches: &ArgMatches) -> Option<RecordArgs> {
    let (kind, matches) = matches.subcommand()?;
    let schema = kinds::named(kind)?;
    let (verb, matches) = matches.subcommand()?;
    let id = || matches.get_one::<String>("id").cloned();
    let verb = match verb {
        "add" => Verb::Add(id()?, Edits(matches.clone())),
        "set" => Verb::Set(id()?, Edits(matches.clone())),
        "show" => Verb::Show(id()?),
        "list" => Verb::List,
        "remove" => Verb::Remove(id()?),
        "import" => Verb::Import(matches.get_one::<PathBuf>("file")?.clone(), import::Flags::of(matches)),
        "export" => Verb::Export {
            with_secrets: schema.has_secrets() && matches.get_flag("with-secrets"),
        },
        _ => return None,
    };
    Some(RecordArgs { schema, verb })
}

pub(crate) fn command(schema: &'static Schema) -> Command {
    let kind = schema.name;
    let (id_name, id_help) = match schema.owner {
        Some(owner) => (owner.name().to_uppercase(), format!("Id of the {}", owner.name())),
        None if kind == Phone::NAME => ("MAC".to_owned(), "MAC address of the phone".to_owned()),
        None if [Ban::NAME, FloatingAddress::NAME].contains(&kind) => ("ADDRESS".to_owned(), "IP address".to_owned()),
        None => ("NAME".to_owned(), format!("Name of the {kind}")),
    };
    let id = Arg::new("id").value_name(id_name.clone()).help(id_help).required(true);
    let file = Arg::new("file")
        .value_name("FILE")
        .required(true)
        .value_parser(value_parser!(PathBuf))
        .help(match schema.name {
            "blocklist" => {
                "CSV file as `export` prints it, or numbers, which replace those of the list with the file's name"
            }
            "inbound-route" => "CSV file as `export` prints it, or a list of DIDs with their destinations",
            "phone" => "CSV file as `export` prints it, or a list of MAC addresses with vendors and extensions",
            _ => "CSV file as `export` prints it; fields without a column keep their values",
        });
    let unset = Arg::new("unset")
        .long("unset")
        .value_name("KEY")
        .action(ArgAction::Append)
        .help("Remove what --set added; repeat for several");
    let keep_going = Arg::new("keep-going")
        .long("keep-going")
        .action(ArgAction::SetTrue)
        .help("Skip invalid and conflicting entries, and import the others");
    let with_secrets = Arg::new("with-secrets")
        .long("with-secrets")
        .action(ArgAction::SetTrue)
        .help("Print passwords and PINs in clear text, for an import into another federation; needs the role admin");
    let has_map = schema.fields.iter().any(|field| field.ty == FieldType::Map);
    let flags = || {
        let all = schema.fields.iter().map(flag).enumerate();
        all.map(|(index, arg)| arg.hide_short_help(index >= SHORT_HELP_FLAGS))
    };
    let edits: Vec<Arg> = flags().chain(has_map.then_some(unset)).collect();
    let any_edit = ArgGroup::new("edits")
        .args(edits.iter().map(Arg::get_id))
        .multiple(true)
        .required(true);
    let verb = |name: &'static str, about: &str| {
        let example = format!("Example:\n  fed-node {kind} {name}{}", example_arguments(schema, name));
        Command::new(name)
            .about(about.replace("KIND", kind))
            .after_help(example)
    };
    let command = Command::new(kind)
        .about(schema.help)
        .hide(schema.internal)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([
            verb("add", "Add one KIND record").arg(&id).args(flags()),
            verb("set", "Change one KIND record; omitted fields keep their values")
                .override_usage(format!("fed-node {kind} set [OPTIONS] <{id_name}>"))
                .arg(&id)
                .args(edits)
                .group(any_edit),
            verb("show", "Show one KIND record").arg(&id),
            verb("list", "List all KIND records"),
            verb("remove", "Remove one KIND record, unless it is in use").arg(&id),
            verb(
                "import",
                "Add or change KIND records from a CSV file, if every row is valid",
            )
            .arg(file)
            .arg(keep_going),
            verb("export", "Print all KIND records as CSV").args(schema.has_secrets().then_some(with_secrets)),
        ]);
    import::augment(command)
}

/// Arguments for the example in a verb's help: of [`Schema::example`], the first field and those that `add` needs.
fn example_arguments(schema: &'static Schema, verb: &str) -> String {
    let id = match schema.name {
        Phone::NAME => "00:15:65:aa:bb:cc",
        Ban::NAME => "203.0.113.7",
        FloatingAddress::NAME => "192.0.2.10",
        _ if schema.owner.is_some() => "alice",
        _ => "office",
    };
    let mut body: Body = serde_json::from_str(schema.example).unwrap_or_default();
    // Twice, since a field may be needed only by one that goes later.
    let others = schema.fields.iter().skip(1);
    for field in others.clone().rev().chain(others) {
        if let Some(value) = body.remove(field.name)
            && verb == "add"
            && records::put(schema, id, &body, None).is_err()
        {
            body.insert(field.name.to_owned(), value);
        }
    }
    let flags = schema.fields.iter().flat_map(|field| {
        field.entries(&body).into_iter().map(|(key, value)| match field.ty {
            FieldType::Map => format!(" --set {key}={value}"),
            _ if field.is_secret() => format!(" --{} {}.txt", flag(field).get_long().unwrap_or_default(), field.name),
            _ => format!(" --{} {value}", flag(field).get_long().unwrap_or_default()),
        })
    });
    match verb {
        "add" | "set" => format!(" {id}{}", flags.collect::<String>()),
        "show" | "remove" => format!(" {id}"),
        "import" => format!(" {}.csv --dry-run", schema.name),
        _ => String::new(),
    }
}

fn flag(field: &Field) -> Arg {
    let long = field.name.replace('_', "-");
    let choices = match field.input {
        Input::Choice(all) if all.iter().any(|choice| !field.help.contains(choice)) => {
            format!("; out of {}", all.join(", "))
        }
        _ => String::new(),
    };
    let arg = |usage: &str| {
        Arg::new(field.name)
            .long(long.clone())
            .value_name(field.name.to_uppercase())
            .help(format!("{}{choices}{usage}", field.help))
    };
    match field.ty {
        // Other users of the machine can read arguments.
        _ if field.is_secret() => arg("; read from a file that only you can read; empty clears")
            .long(format!("{long}-file"))
            .value_name("FILE"),
        FieldType::Integer => arg("").value_parser(value_parser!(u64)),
        FieldType::Boolean => arg("")
            .value_parser(crate::cli::args::boolean)
            .value_name("true|false")
            .num_args(0..=1)
            .default_missing_value("true"),
        FieldType::List => arg("; repeat for several. Replaces the list; empty clears")
            .action(ArgAction::Append)
            // A floating address always has several.
            .num_args(1..=if field.name == "candidate" { usize::MAX } else { 1 })
            .alias(long.strip_suffix('s').map_or_else(|| format!("{long}s"), str::to_owned)),
        FieldType::Map => arg("; repeat for several")
            .long("set")
            .value_name("KEY=VALUE")
            .action(ArgAction::Append),
        _ => arg("; empty clears"),
    }
}

/// The field flags of `add` or `set`.
#[derive(Debug)]
pub(super) struct Edits(ArgMatches);

impl Edits {
    /// Writes the fields that were given over `body`.
    pub(super) fn apply(&self, fields: &[Field], body: &mut Body) -> Outcome {
        for field in fields {
            let name = field.name;
            let value = match field.ty {
                FieldType::Map => self.edit_map(name, body.get(name))?,
                _ if !self.0.contains_id(name) => continue,
                FieldType::Integer => self.0.get_one::<u64>(name).copied().into(),
                FieldType::Boolean => self.0.get_one::<bool>(name).copied().into(),
                FieldType::List => {
                    let items = self.texts(name).filter(|item| !item.is_empty());
                    items
                        .flat_map(|item| fed_node_base::records::fields::expanded(field, item))
                        .collect()
                }
                _ => match self.texts(name).find(|text| !text.is_empty()) {
                    Some(file) if field.is_secret() => {
                        read_secret_file(file.as_ref()).map_err(Failure::usage)?.reveal().into()
                    }
                    text => text.into(),
                },
            };
            body.insert(name.to_owned(), value);
        }
        Ok(())
    }

    /// The `--file` of a sound.
    pub(super) fn audio_file(&self) -> Option<&Path> {
        self.0.try_get_one::<PathBuf>(sound::FILE).ok()?.map(PathBuf::as_path)
    }

    fn edit_map(&self, field: &'static str, stored: Option<&Value>) -> Outcome<Value> {
        let mut map = stored.and_then(Value::as_object).cloned().unwrap_or_default();
        let mut named = HashSet::new();
        for key in self.texts("unset") {
            if named.insert(key) && map.remove(key).is_none() {
                return Err(Failure::usage(format!(
                    "--unset {key:?}: it is not set; nothing was changed"
                )));
            }
        }
        for entry in self.texts(field) {
            let (key, value) = entry
                .split_once('=')
                .ok_or_else(|| Failure::usage(format!("--set {entry:?}: write KEY=VALUE")))?;
            if !named.insert(key.trim()) {
                return Err(Failure::usage(format!(
                    "{key:?} is named twice: give each key once, with all its values"
                )));
            }
            map.insert(key.trim().to_owned(), value.trim().into());
        }
        Ok(map.into())
    }

    /// Nothing if the command has no such flag: `add` has no `--unset`.
    fn texts(&self, flag: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .try_get_many::<String>(flag)
            .into_iter()
            .flatten()
            .flatten()
            .map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use serde_json::json;

    use super::*;

    #[test]
    fn every_field_type_has_a_flag() {
        let fields = [
            Field::new("label", FieldType::Text, 5, ""),
            Field::new("kept", FieldType::Text, 5, ""),
            Field::new("max_seats", FieldType::Integer, 5, ""),
            Field::new("open", FieldType::Boolean, 5, ""),
            Field::new("host", FieldType::List, 5, ""),
            Field::new("options", FieldType::Map, 5, ""),
            Field::secret("pin", 5, "", |_| Ok(())),
        ];
        let mut pin = tempfile::NamedTempFile::new().unwrap();
        writeln!(pin, "1234").unwrap();
        let line = "add --label= --max-seats 3 --open --host a --host b --set k=v=w --pin-file";
        let command = Command::new("add").args(fields.iter().map(flag));
        let matches = command
            .try_get_matches_from(line.split(' ').chain(pin.path().to_str()))
            .unwrap();
        let mut body = serde_json::from_value(json!({"label": "x", "kept": "y", "options": {"a": "b"}})).unwrap();
        Edits(matches).apply(&fields, &mut body).unwrap();
        let expected = json!({
            "label": null, "kept": "y", "max_seats": 3, "open": true, "host": ["a", "b"],
            "options": {"a": "b", "k": "v=w"}, "pin": "1234",
        });
        assert_eq!(json!(body), expected);
    }

    #[test]
    fn the_example_of_every_add_is_a_valid_record() {
        let mut secret = tempfile::NamedTempFile::new().unwrap();
        writeln!(secret, "48291375").unwrap();
        for schema in kinds::all().iter().filter(|schema| !schema.internal) {
            let line = format!("{} add{}", schema.name, example_arguments(schema, "add"));
            let words = line.split(' ').map(|word| match word.strip_suffix(".txt") {
                Some(_) => secret.path().to_str().unwrap(),
                None => word,
            });
            let matches = command(schema).try_get_matches_from(words).expect(&line);
            let (add, mut body) = (matches.subcommand_matches("add").unwrap(), schema.defaults.clone());
            Edits(add.clone()).apply(schema.fields, &mut body).unwrap();
            let put = records::put(schema, add.get_one::<String>("id").unwrap(), &body, None);
            assert!(put.is_ok(), "{line}: {put:?}");
        }
    }
}
