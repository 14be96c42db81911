//! Builds what a survey reads from text in the syntax of `extensions.conf`.

use super::{dialplan::Dialplan, endpoint::Endpoint, listing::Listing};
use crate::{ami::Packet, client::Fields};

pub(super) fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    Vec::from_iter(
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    )
}

/// Patterns must stand in the order in which Asterisk tries them. The section `[database]` has entries of AstDB.
pub(super) fn dialplan(text: &str) -> Dialplan {
    let (mut rows, mut shown, mut values) = (Vec::new(), String::new(), Vec::new());
    let (mut context, mut extension, mut last) = ("", "", 0_u32);
    for line in text.lines().map(str::trim) {
        let mut row = |more: &[(&str, &str)]| rows.push(Packet(pairs(&[&[("Context", context)], more].concat())));
        let mut step = None;
        match line.split_once(" => ") {
            Some(("include", other)) => row(&[("IncludeContext", other)]),
            Some(("switch", switch)) => row(&[("Switch", switch)]),
            Some(("exten", rest)) => step = rest.split_once(','),
            Some((_, rest)) => step = Some((extension, rest)),
            None => values.extend(line.split_once('=').map(|entry| (context, entry))),
        }
        if let Some((name, step)) = step {
            let (priority, step) = step.split_once(',').unwrap_or_default();
            let (priority, label) = priority.trim_end_matches(')').split_once('(').unwrap_or((priority, ""));
            let (application, data) = step
                .strip_suffix(')')
                .and_then(|step| step.split_once('('))
                .unwrap_or((step, ""));
            (extension, last) = (name, priority.parse().unwrap_or(last.saturating_add(1)));
            let (number, (name, caller)) = (last.to_string(), name.split_once('/').unwrap_or((name, "")));
            let (priority, application) = if priority == "hint" {
                (priority, step)
            } else {
                (&*number, application)
            };
            row(&[
                ("Extension", name),
                ("Priority", priority),
                ("ExtensionLabel", label),
                ("Application", application),
                ("AppData", data),
            ]);
            if !caller.is_empty() {
                shown += &format!(
                    "[ Context '{context}' created by 'test' ]\n  '{name}' (CID match '{caller}') =>  {number}. {step}\n"
                );
            }
        }
        context = line
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .unwrap_or(context);
    }
    let mut dialplan = Dialplan::of(&rows, &shown);
    for (section, (name, value)) in values {
        match section {
            "database" => dialplan.database.insert(name.to_owned(), value.to_owned()),
            _ => dialplan.globals.insert(name.to_owned(), value.to_owned()),
        };
    }
    dialplan
}

/// Each endpoint is `name`, optionally with `<caller ID>` and `@context`. The default context is `office`.
pub(super) fn listing(endpoints: &str, text: &str) -> Listing {
    let endpoint = |word: &str| {
        let (rest, context) = word.split_once('@').unwrap_or((word, "office"));
        let (name, caller_id) = rest.split_at(rest.find('<').unwrap_or(rest.len()));
        Endpoint {
            name: name.to_owned(),
            fields: Fields(pairs(&[
                ("context", context),
                ("aors", name),
                ("allow", "(ulaw)"),
                ("callerid", caller_id),
            ])),
            auth: Some(Fields(pairs(&[
                ("auth_type", "userpass"),
                ("username", name),
                ("password", "secret"),
            ]))),
            aor: Some(Fields(pairs(&[("max_contacts", "1"), ("remove_existing", "true")]))),
            ..Endpoint::default()
        }
    };
    Listing {
        endpoints: endpoints.split_whitespace().map(endpoint).collect(),
        dialplan: dialplan(text),
        ..Listing::default()
    }
}
