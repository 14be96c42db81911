//! Translates `queues.conf`, and the dialplan's calls of `Queue`, to queues.

use std::collections::{BTreeSet, HashMap, HashSet};

use fed_ari::stanzas::{ConfigFile, ConfigObject};
use fed_core::ids::Number;
use fed_core::kinds::Body;
use fed_node_base::records::fields::flag;

use super::found::{Entry, Found};
use crate::dialplan::Step;
use crate::import::directory::Directory;

/// Each option with its field, its default in Asterisk, and our range.
const NUMERIC: [(&str, &str, &str, u64, u64); 3] = [
    ("timeout", "ring_timeout", "15", 1, 300),
    ("wrapuptime", "wrap_up", "0", 0, 3_600),
    ("maxlen", "max_callers", "0", 0, 10_000),
];

/// Where the numbers of queues come from, in order of precedence.
pub(super) struct Numbers<'a> {
    /// `--number`
    pub(super) given: &'a [(String, String)],
    /// The queues that are in the map. They keep their numbers.
    pub(super) existing: HashSet<&'a str>,
    pub(super) dialplan: &'a [Step<'a>],
}

/// The sections that define the administrator's queues.
pub(super) fn sections(file: &ConfigFile) -> impl Iterator<Item = ConfigObject<'_>> {
    file.objects()
        .filter(|queue| !queue.name().eq_ignore_ascii_case("general") && !queue.name().starts_with("fed-"))
}

pub(super) fn translate(file: &ConfigFile, directory: &Directory, numbers: &Numbers<'_>) -> Found {
    let (mut found, mut names, entrances) = (Found::default(), HashSet::new(), entrances(numbers.dialplan));
    for queue in sections(file) {
        let (name, key) = (queue.name(), queue.name().to_ascii_lowercase());
        let calls = entrances.get(&key).map_or(&[][..], Vec::as_slice);
        if !names.insert(key) {
            found.notes.add("not imported, the second definition of", name);
            continue;
        }
        let own = own_numbers(name, numbers, calls, directory, &mut found);
        if own.is_empty() && !numbers.existing.contains(name) {
            found.skip("queues without a number (give one with --number QUEUE=NUMBER)", name);
            continue;
        }
        match body(queue, calls, directory, &mut found) {
            Ok(mut body) => {
                body.extend((!own.is_empty()).then(|| ("number".to_owned(), own.into())));
                let (name, id) = (name.to_owned(), name.to_owned());
                found.entries.push(Entry { name, id, body });
            }
            Err(why) => found.errors.push(format!("queue {name:.80}: {why}")),
        }
    }
    found
}

/// The calls of each queue, by its name in lower case. Later calls of an extension are overflows, and are left out.
fn entrances<'a>(dialplan: &[Step<'a>]) -> HashMap<String, Vec<Step<'a>>> {
    let (mut calls, mut extensions) = (HashMap::<_, Vec<_>>::new(), HashSet::new());
    for step in dialplan {
        if step.application.eq_ignore_ascii_case("Queue") && extensions.insert((step.context, step.extension)) {
            let queue = step.arguments.split(',').next().unwrap_or_default();
            calls.entry(queue.trim().to_ascii_lowercase()).or_default().push(*step);
        }
    }
    calls
}

fn own_numbers(
    name: &str,
    numbers: &Numbers<'_>,
    calls: &[Step<'_>],
    directory: &Directory,
    found: &mut Found,
) -> Vec<String> {
    let given = numbers.given.iter().filter(|(queue, _)| queue == name);
    let mut own: Vec<&str> = given.map(|(_, number)| number.as_str()).collect();
    if own.is_empty() && !numbers.existing.contains(name) {
        // One digit is the key of a menu.
        let is_dialled = |text: &&str| {
            text.len() > 1
                && text.chars().all(|c| c.is_ascii_digit() || "+*#".contains(c))
                && Number::new(*text).is_ok()
        };
        own.extend(calls.iter().map(|call| call.extension).filter(is_dialled));
        if own.is_empty() {
            own.extend(Some(name).filter(is_dialled));
        }
        for number in own.extract_if(.., |number| directory.by_number.contains_key(*number)) {
            found.notes.add("not imported, numbers that belong to a user", number);
        }
    }
    own.sort_unstable();
    own.dedup();
    own.into_iter().map(str::to_owned).collect()
}

fn body(queue: ConfigObject<'_>, calls: &[Step<'_>], directory: &Directory, found: &mut Found) -> Result<Body, String> {
    let (name, mut body) = (queue.name(), Body::new());
    let set = |option| queue.option(option).filter(|value| !value.is_empty());
    let given = set("strategy").unwrap_or("ringall").to_ascii_lowercase();
    let (strategy, is_equal) = strategy(&given).ok_or("strategy is not one of Asterisk's")?;
    if !is_equal {
        found.notes.add(&format!("strategy {given} became {strategy}"), name);
    }
    body.insert("strategy".to_owned(), strategy.into());
    for (option, field, default, least, most) in NUMERIC {
        let value = found.number(name, option, set(option).unwrap_or(default), least..=most)?;
        body.insert(field.to_owned(), value.into());
    }
    let waits = calls
        .iter()
        .map(|call| call.arguments.split(',').nth(4).unwrap_or_default().trim());
    match Vec::from_iter(waits.collect::<HashSet<_>>())[..] {
        [] | [""] => {}
        [wait] if wait.parse::<u64>().is_ok() => {
            let wait = found.number(name, "the timeout of Queue()", wait, 0..=86_400)?;
            body.insert("max_wait".to_owned(), wait.into());
        }
        _ => found.notes.add(
            "not imported, varying timeouts of Queue() (use `queue set --max-wait`)",
            name,
        ),
    }
    let members = members(queue, directory, found);
    // Only the order of the penalties matters, and ours end at 9.
    let penalties = BTreeSet::from_iter(members.iter().map(|(_, penalty)| *penalty));
    let rank = |penalty: &u64| (penalties.range(..penalty).count() + 1).min(9);
    let later = members.iter().filter(|(_, penalty)| rank(penalty) > 1);
    let priorities = Vec::from_iter(later.map(|(user, penalty)| format!("{user}={}", rank(penalty))));
    body.extend((!priorities.is_empty()).then(|| ("priority".to_owned(), priorities.into())));
    body.insert("member".to_owned(), members.into_iter().map(|(user, _)| user).collect());
    // Asterisk announces the position unless that is turned off, but only with a frequency.
    let is_on = |option, default| set(option).map_or(default, |value| flag(value) != Some(false));
    if let Some(seconds) =
        set("announce-frequency").filter(|seconds| *seconds != "0" && is_on("announce-position", true))
    {
        let seconds = found.number(name, "announce-frequency", seconds, 5..=600)?;
        body.insert("announce_position".to_owned(), seconds.into());
    }
    body.extend(is_on("autopause", false).then(|| ("auto_pause".to_owned(), 1.into())));
    for (option, _) in queue.entries() {
        let mut known = NUMERIC.iter().map(|numeric| numeric.0).chain([
            "strategy",
            "member",
            "announce-position",
            "announce-frequency",
            "autopause",
        ]);
        if !known.any(|known| known.eq_ignore_ascii_case(option)) {
            found.ignore(option);
        }
    }
    Ok(body)
}

/// The nearest strategy, and whether it is the same.
fn strategy(name: &str) -> Option<(&'static str, bool)> {
    Some(match name {
        "ringall" => ("all", true),
        "linear" => ("in-order", true),
        "rrmemory" | "rrordered" | "roundrobin" => ("round-robin", true),
        "leastrecent" => ("least-recent", true),
        "fewestcalls" => ("least-recent", false),
        "random" | "wrandom" => ("round-robin", false),
        _ => return None,
    })
}

/// The users of the lines `member => interface,penalty,name,state interface,...`, in order, with their penalties.
fn members(queue: ConfigObject<'_>, directory: &Directory, found: &mut Found) -> Vec<(String, u64)> {
    let (mut users, mut named) = (Vec::new(), HashSet::new());
    for line in queue.values("member") {
        let mut fields = line.split(',').map(str::trim);
        let [interface, penalty, _, state] = std::array::from_fn(|_| fields.next().unwrap_or_default());
        match user(interface, directory).or_else(|| user(state, directory)) {
            Some(user) => users.extend(named.insert(user).then(|| (user.clone(), penalty.parse().unwrap_or(0)))),
            None => {
                // A dial string can hold a password before the `@`.
                let shown = interface.split(':').next().unwrap_or_default();
                let label = format!("not imported, members of {:.80} that are not users", queue.name());
                found.notes.add(&label, shown);
            }
        }
    }
    if users.is_empty() {
        let label = "no static member is a user (add them with `queue set --member`)";
        found.notes.add(label, queue.name());
    }
    users
}

fn user<'a>(interface: &str, directory: &'a Directory) -> Option<&'a String> {
    let (technology, resource) = interface.split_once('/')?;
    match technology.to_ascii_lowercase().as_str() {
        "pjsip" | "sip" | "iax2" => directory.by_device.get(&resource.to_ascii_lowercase()),
        "local" => directory.by_number.get(resource.split(['@', '/']).next()?),
        _ => None,
    }
}
