//! Declares the PJSIP objects of trunks.

use std::time::UNIX_EPOCH;

use super::line::{Line, object_name};
use crate::{
    client::{AriError, ObjectType},
    runtime::declared::{Declaration, Item, Objects, Options, Owner, Part, item},
    standby::Requests,
};

pub(super) const OWNER: Owner = Owner {
    inventory: "FED_LINES",
    name,
};

/// Asterisk resolves an identify's names only when it is created.
const RESOLVE_EVERY_S: u64 = 300;

/// Options that older versions lack, and without which a trunk still works.
const OPTIONAL: [&str; 2] = ["send_connected_line", "max_random_initial_delay"];

/// The fallback of an endpoint that lacks the administrator's options.
pub(super) const WITHOUT_OPTIONS: usize = 2;

/// The digests are salted because they cover passwords.
pub(super) fn declare(lines: &[Line], salt: &str) -> Declaration {
    let period = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / RESOLVE_EVERY_S;
    let mut wanted = Declaration::new();
    for line in lines {
        let mut add = |part, content: String, alternatives| {
            wanted.insert(item(part, &line.id, &format!("{salt}{content}")), alternatives);
        };
        let plain = line.without_options().map(|plain| endpoint(&plain, &OPTIONAL));
        add(
            Part::Endpoint,
            format!("{:?}", [line.auth(), line.aor(), line.endpoint()]),
            [endpoint(line, &[]), endpoint(line, &OPTIONAL)]
                .into_iter()
                .chain(plain)
                .collect(),
        );
        add(
            Part::Identify,
            format!(
                "{:?}",
                (line.identify(), line.provider.has_named_source().then_some(period))
            ),
            vec![vec![(Some(ObjectType::Identify), line.identify())]],
        );
        if line.registers {
            let alternatives = [&[][..], &OPTIONAL].map(|omitted| vec![(None, without(line.registration(), omitted))]);
            add(
                Part::Registration,
                format!("{:?}", [line.auth(), line.registration()]),
                alternatives.into(),
            );
        }
    }
    wanted
}

fn endpoint(line: &Line, omitted: &[&str]) -> Objects {
    let auth = line.trunk.username.as_ref().map(|_| (ObjectType::Auth, line.auth()));
    let others = [
        (ObjectType::Aor, line.aor()),
        (ObjectType::Endpoint, without(line.endpoint(), omitted)),
    ];
    Vec::from_iter(
        auth.into_iter()
            .chain(others)
            .map(|(kind, options)| (Some(kind), options)),
    )
}

/// The requests that create `lines`. Their digest is never wanted, so a returning fed-node replaces them.
///
/// In `realtime` mode the auths are still in the database, and Asterisk would log the password of a pushed one.
pub(super) fn standby(mut requests: Requests, lines: &[Line], realtime: bool) -> Requests {
    let wanted = declare(lines, "").into_iter();
    let wanted =
        Declaration::from_iter(wanted.map(|((part, id, _), objects)| ((part, id, "standby".to_owned()), objects)));
    requests.set_global(
        OWNER.inventory,
        &serde_json::json!(Vec::from_iter(wanted.keys())).to_string(),
    );
    for (item, alternatives) in &wanted {
        // The requests cannot branch. A later one changes nothing unless this version has rejected an earlier one, but
        // the administrator's options merge into an endpoint that was created without them.
        let (plain, rest) = (
            alternatives.get(WITHOUT_OPTIONS),
            alternatives.iter().take(WITHOUT_OPTIONS),
        );
        let mut sent = Vec::new();
        for object @ (kind, options) in plain.into_iter().chain(rest).flatten() {
            if !(sent.contains(&object) || realtime && *kind == Some(ObjectType::Auth)) {
                requests.put(kind.map_or("registration", ObjectType::as_str), &name(item), options);
                sent.push(object);
            }
        }
    }
    requests
}

fn without(mut options: Options, omitted: &[&str]) -> Options {
    options.retain(|(option, _)| !omitted.contains(option));
    options
}

/// An identify sorts after the administrator's and those of other nodes, which therefore win.
fn name((part, trunk, digest): &Item) -> String {
    match part {
        Part::Identify => format!("~~{}-{digest}", object_name(trunk)),
        _ => object_name(trunk),
    }
}

pub(super) fn explain(part: Part, line: &Line, error: &AriError) -> String {
    let provider = &line.trunk.provider;
    match (part, error) {
        (_, AriError::Refused { status: 403, .. } | AriError::NotFound { .. }) => {
            "Asterisk cannot store it: run `fed-node asterisk-config --write` and restart Asterisk".to_owned()
        }
        (Part::Identify, _) => format!("a name of provider {provider} does not resolve: check its host and source"),
        _ => format!("Asterisk refused it: check the transport and codecs of provider {provider}, and Asterisk's log"),
    }
}
