//! Translates `voicemail.conf` to the mailboxes of users.

use std::collections::{HashMap, HashSet};

use fed_ari::stanzas::ConfigFile;
use fed_core::command::Expect;
use fed_core::kinds::{Body, Mailbox, RecordCommand};

use super::found::{Entry, Found};
use crate::import::directory::Directory;

/// Options that are imported, or that do not describe a mailbox.
const CONSUMED: [&str; 6] = [
    "maxmsg",
    "maxsecs",
    "maxmessage",
    "passwordlocation",
    "format",
    "aliasescontext",
];
const NO_USER: &str = "mailboxes without a user (name one with `user set USER --mailbox BOX@CONTEXT`)";

/// Reads the PIN that a mailbox keeps in the spool, if there is one.
pub(super) type SpoolPin<'a> = &'a dyn Fn(&str) -> Result<Option<String>, String>;

/// `box => PIN,name,e-mail,pager,options`
struct Line<'a> {
    /// `box@context`
    name: String,
    number: &'a str,
    value: &'a str,
}

pub(super) fn translate(file: &ConfigFile, directory: &Directory, spool_pin: SpoolPin<'_>) -> Found {
    let mut found = Found::default();
    let lines = lines(file, &mut found);
    let general = file
        .objects()
        .filter(|section| section.name().eq_ignore_ascii_case("general"));
    let general: Vec<_> = general.flat_map(|section| section.entries()).collect();
    for (line, owner) in lines.iter().zip(owners(&lines, directory)) {
        let name = line.name.clone();
        match owner {
            Err(reason) => found.skip(reason, &name),
            Ok(id) => match body(line, &general, spool_pin, &mut found) {
                Ok(body) => found.entries.push(Entry { name, id, body }),
                Err(why) => found.errors.push(format!("mailbox {name}: {why}")),
            },
        }
    }
    found
}

/// The names of all mailboxes, imported or not.
pub(super) fn names(file: &ConfigFile) -> HashSet<String> {
    let lines = lines(file, &mut Found::default());
    lines.into_iter().map(|line| line.name).collect()
}

fn lines<'a>(file: &'a ConfigFile, found: &mut Found) -> Vec<Line<'a>> {
    let aliases = file.option("general", "aliasescontext").unwrap_or_default();
    let (mut lines, mut names) = (Vec::new(), HashSet::new());
    for section in file.objects() {
        let context = section.name();
        let special = ["general", "zonemessages", aliases.as_str()];
        if special.iter().any(|name| name.eq_ignore_ascii_case(context)) {
            continue;
        }
        for (position, (number, value)) in (1..).zip(section.entries()) {
            let name = format!("{number}@{context}");
            if number.contains('@') && value.contains('@') && !value.contains(',') {
                found.notes.add("not imported, aliases in", context);
            } else if !is_plain(number) || !is_plain(context) {
                let why = "write MAILBOX => PIN,NAME,EMAIL, with letters, digits and _-.+*# in mailbox and context";
                found.errors.push(format!("entry {position} of [{context:.80}]: {why}"));
            } else if names.insert(name.clone()) {
                lines.push(Line { name, number, value });
            } else {
                found.notes.add("not imported, the second definition of", &name);
            }
        }
    }
    lines
}

/// Whether a name is safe in a message and as a folder of the spool.
fn is_plain(name: &str) -> bool {
    let allowed = |c: char| c.is_alphanumeric() || "_-.+*#".contains(c);
    !name.is_empty() && !name.starts_with('.') && name.chars().all(allowed)
}

/// For each line, the user who names that mailbox, or else the one with its number; or why there is none.
fn owners(lines: &[Line<'_>], directory: &Directory) -> Vec<Result<String, &'static str>> {
    let mut namesakes: HashMap<&str, usize> = HashMap::new();
    for line in lines {
        *namesakes.entry(line.number).or_default() += 1;
    }
    let mut taken: HashSet<&String> = directory.by_mailbox.values().flatten().collect();
    let owner = |line: &Line<'_>| {
        let numbered = directory.by_number.get(line.number);
        match (directory.by_mailbox.get(&line.name).map(Vec::as_slice), numbered) {
            (Some([user]), _) => Ok(user.clone()),
            (Some(users), Some(user)) if users.contains(user) => Ok(user.clone()),
            (Some(_), _) => Err("mailboxes that several users share"),
            (None, Some(user)) if namesakes[line.number] == 1 && taken.insert(user) => Ok(user.clone()),
            (None, _) => Err(NO_USER),
        }
    };
    lines.iter().map(owner).collect()
}

fn body(line: &Line<'_>, general: &[(&str, &str)], spool_pin: SpoolPin<'_>, found: &mut Found) -> Result<Body, String> {
    let mut fields = line.value.splitn(5, ',').map(str::trim);
    let [pin, _, emails, pager, own] = std::array::from_fn(|_| fields.next().unwrap_or_default());
    let own = own.split('|').filter(|option| !option.trim().is_empty());
    let own = own.map(|option| option.split_once('=').unwrap_or((option, "")));
    let (name, mut body) = (line.name.as_str(), Body::new());
    // The mailbox's own options come last, and so override those of `[general]`.
    let options = general.iter().copied().chain(own);
    let options: HashMap<_, _> = options
        .map(|(key, value)| (key.trim().to_ascii_lowercase(), value.trim()))
        .collect();
    let option = |key: &str| options.get(key).copied().filter(|value| !value.is_empty());
    for key in options.keys().filter(|key| !CONSUMED.contains(&key.as_str())) {
        found.ignore(key);
    }
    match option("maxmsg") {
        Some("0") => found
            .notes
            .add("not imported, maxmsg=0 (these now take messages)", name),
        Some(value) => {
            let quota = found.number(name, "maxmsg", value, 1..=500)?;
            body.insert("max_messages".to_owned(), quota.into());
        }
        None => {}
    }
    if let Some(value) = option("maxsecs").or(option("maxmessage")) {
        body.insert(
            "max_seconds".to_owned(),
            found.number(name, "maxsecs", value, 2..=600)?.into(),
        );
    }
    let pin_in_spool = option("passwordlocation").is_some_and(|place| place.eq_ignore_ascii_case("spooldir"));
    let changed = if pin_in_spool { spool_pin(name)? } else { None };
    // A leading `-` only forbids changing the PIN by phone.
    let pin = changed.as_deref().unwrap_or(pin).trim_start_matches('-');
    if Mailbox::is_pin(pin) {
        body.insert("pin".to_owned(), pin.into());
    } else {
        let label = "not imported, PINs that are not 4 to 12 digits (set one with `voicemail set USER --pin-file`)";
        found.notes.add(label, name);
    }
    let (email, further) = emails.split_once('|').unwrap_or((emails, ""));
    if is_address(email.trim()) {
        body.insert("email".to_owned(), email.trim().into());
    } else if !email.is_empty() {
        found.notes.add("not imported, invalid e-mail address of", name);
    }
    if !further.is_empty() || !pager.is_empty() {
        found
            .notes
            .add("not imported, pager and further e-mail addresses of", name);
    }
    Ok(body)
}

fn is_address(email: &str) -> bool {
    let mut mailbox = Mailbox::default();
    mailbox.email = Some(email.to_owned());
    RecordCommand::put("any", &mailbox, Expect::Any).is_ok()
}
