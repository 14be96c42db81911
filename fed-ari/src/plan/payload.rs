//! The fields to PUT for one object, given what Asterisk accepts and what it holds.
//!
//! A PUT on an existing object merges into a copy that Asterisk makes from the object's read-back. Merging is preferred,
//! because the object never disappears, but it is only correct if that copy is faithful and can be overwritten.

use std::collections::BTreeSet;

use crate::{
    client::{Fields, ObjectType},
    render::{
        Object,
        annotation::{OUTCOME, Outcome, PROFILE, WRITTEN, written_names},
        is_redirect_aor,
    },
};

/// What Asterisk made of an object's fields on a scratch object.
#[derive(Clone, Debug, Default)]
pub(crate) struct Probed {
    /// The profile options that it rejects.
    pub(crate) rejected: BTreeSet<&'static str>,
    /// The scratch object with all other options. Attributes that were not set show their defaults.
    pub(crate) read_back: Fields,
}

/// True for an option without which a device would be less protected than its profile demands.
pub(crate) fn is_security_option(name: &str) -> bool {
    matches!(
        name.trim_start_matches("contact_"),
        "acl" | "deny" | "permit" | "media_encryption"
    ) || name.starts_with("dtls_")
}

/// True if the payload depends on a probe: the object has profile options, or an attribute must return to its default.
pub(crate) fn needs_probe(object: &Object, before: Option<&Fields>) -> bool {
    object.get(PROFILE).is_some()
        || before
            .into_iter()
            .flat_map(written_names)
            .any(|name| object.get(name).is_none())
}

/// The fields that create the object, without the rejected options.
pub(crate) fn to_create(object: &Object, probed: &Probed) -> Fields {
    let (base, options) = object.base_and_options();
    let accepted = object.fields[base.len()..]
        .iter()
        .filter(|(name, _)| !probed.rejected.contains(name));
    let mut fields: Vec<_> = base
        .iter()
        .chain(accepted)
        .map(|(name, value)| (name.to_string(), value.clone()))
        .collect();
    if !options.is_empty() {
        let outcome = Outcome {
            rejected: probed.rejected.iter().map(ToString::to_string).collect(),
            read_back: options
                .iter()
                .map(|(name, _)| (name.to_string(), probed.read_back.joined(name)))
                .collect(),
        };
        fields.push((OUTCOME.into(), serde_json::json!(outcome).to_string()));
    }
    Fields(fields)
}

/// The fields that turn `before` into the object by merging, or `None` if it must be deleted and created.
pub(crate) fn to_merge(object: &Object, probed: &Probed, before: &Fields) -> Option<Fields> {
    if !can_merge(object, before) {
        return None;
    }
    let wanted = to_create(object, probed);
    let never_set = Outcome::of(before).rejected;
    let mut fields = Vec::new();
    for name in written_names(before).filter(|name| wanted.get(name).is_none() && !never_set.contains(*name)) {
        fields.push((name.to_owned(), probed.read_back.get(name)?.to_owned()));
    }
    // An unset caller ID reads back as `<unknown>`, which the copy would take for a number.
    for name in ["callerid", WRITTEN, PROFILE, OUTCOME] {
        if before.get(name).is_some() && wanted.get(name).is_none() {
            fields.push((name.to_owned(), String::new()));
        }
    }
    fields.extend(wanted.0);
    Some(Fields(fields))
}

pub(crate) fn can_merge(object: &Object, before: &Fields) -> bool {
    match object.kind {
        _ if before.is_unreadable() => false,
        // Static contacts and addresses accumulate.
        ObjectType::Aor => !is_redirect_aor(&object.id) || before.joined("contact").is_empty(),
        ObjectType::Identify | ObjectType::Contact => false,
        ObjectType::Auth => true,
        ObjectType::Endpoint => {
            let is_sticky = |(name, value): (&str, &str)| match name {
                // Rules accumulate, and the copy refers to a named ACL "deny/permit", which rejects everybody.
                "acl" | "contact_acl" => !value.is_empty(),
                // These switch on other attributes, which would stay on.
                "bundle" | "preferred_codec_only" => value == "true",
                "media_encryption" => value == "dtls",
                _ => false,
            };
            // Variables read back as attributes of their own, so the copy fails.
            !before.iter().any(is_sticky) && !written_names(before).any(|name| name == "set_var")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        client::{AsteriskVersion, Capabilities},
        plan::differing,
    };

    type Pairs<'a> = &'a [(&'static str, &'a str)];

    fn endpoint(options: Pairs<'_>) -> Object {
        let profile = (!options.is_empty()).then_some((PROFILE, "desk"));
        let fields = [("direct_media", "no")]
            .into_iter()
            .chain(profile)
            .chain(options.iter().copied());
        let fields = fields.map(|(name, value)| (name, value.to_owned())).collect();
        Object {
            kind: ObjectType::Endpoint,
            id: "alice".into(),
            fields,
        }
        .stamped()
    }

    fn probed(rejected: &[&'static str], read_back: Pairs<'_>) -> Probed {
        Probed {
            rejected: rejected.iter().copied().collect(),
            read_back: Fields(
                read_back
                    .iter()
                    .map(|&(name, value)| (name.into(), value.into()))
                    .collect(),
            ),
        }
    }

    #[test]
    fn a_removed_or_newly_rejected_option_returns_to_its_default() {
        let before = to_create(&endpoint(&[("dtmf_mode", "info")]), &Probed::default());
        for (object, rejected) in [
            (endpoint(&[]), &[][..]),
            (endpoint(&[("dtmf_mode", "x")]), &["dtmf_mode"][..]),
        ] {
            assert!(needs_probe(&object, Some(&before)));
            let merged = to_merge(&object, &probed(rejected, &[("dtmf_mode", "rfc4733")]), &before);
            assert_eq!(merged.expect("merges").joined("dtmf_mode"), "rfc4733");
        }
    }

    #[test]
    fn a_rejected_override_leaves_the_federations_value() {
        let fields = to_create(&endpoint(&[("direct_media", "x")]), &probed(&["direct_media"], &[]));
        assert_eq!(fields.joined("direct_media"), "no");
    }

    #[test]
    fn an_endpoint_that_asterisk_cannot_copy_is_recreated() {
        for (option, merges) in [
            (("language", "de"), true),
            (("media_encryption", "sdes"), true),
            (("media_encryption", "dtls"), false),
            (("acl", "deny/permit"), false),
            (("set_var", "A=b"), false),
            (("bundle", "true"), false),
        ] {
            let (object, probed) = (endpoint(&[option]), Probed::default());
            assert_eq!(
                to_merge(&object, &probed, &to_create(&object, &probed)).is_some(),
                merges,
                "{option:?}"
            );
        }
        assert_eq!(to_merge(&endpoint(&[]), &Probed::default(), &Fields::default()), None);
    }

    #[test]
    fn merging_does_not_give_a_trunk_a_caller_id() {
        let before = Fields(vec![("callerid".into(), "<unknown>".into())]);
        let merged = to_merge(&endpoint(&[]), &Probed::default(), &before).expect("merges");
        assert_eq!(merged.get("callerid"), Some(""));
    }

    #[test]
    fn options_are_compared_with_the_read_back_of_the_probe() {
        let capabilities = Capabilities::of_version(AsteriskVersion::OLDEST);
        let object = endpoint(&[("tos_audio", "ef")]);
        for (wanted, actual, expected) in [
            (&object, "184", None),
            (&object, "0", Some("tos_audio")),
            (&endpoint(&[("tos_audio", "cs3")]), "184", Some(WRITTEN)),
            (&endpoint(&[]), "184", Some(WRITTEN)),
        ] {
            let mut held = to_create(&object, &probed(&[], &[("tos_audio", "184")]));
            held.0.retain(|(name, _)| name != "tos_audio");
            held.0.push(("tos_audio".into(), actual.into()));
            assert_eq!(differing(wanted, &held, &capabilities), expected);
        }
    }
}
