//! What the live tables and call records derive from Asterisk's description of a channel.

use fed_ari::ami::text::endpoint;
pub(crate) use fed_ari::ami::text::{call_id, present, redacted, unescaped};
use fed_core::ids::DeviceId;
use fed_core::map::MapView;

/// Also true for the leg by which a home reaches a phone that is away.
pub(super) fn is_between_nodes(channel: &str) -> bool {
    endpoint(channel).is_some_and(|endpoint| endpoint.starts_with("fed-node-") || endpoint == "fed-visit")
}

/// A channel that is no call: it handles text messages, plays announcements, or loads the standby configuration.
pub(super) fn is_helper(channel: &str) -> bool {
    match channel.split_once('/') {
        Some(("Message" | "CBAnn" | "CBRec", _)) => true,
        Some(("Local", name)) => name
            .rsplit_once('@')
            .and_then(|(_, rest)| rest.rsplit_once('-'))
            .is_some_and(|(context, _)| matches!(context, "fed-standby" | "fed-standby-check" | "fed-recording")),
        _ => false,
    }
}

/// The far half of a Local channel, whose record repeats that of the near half.
pub(super) fn is_inner(channel: &str) -> bool {
    channel.ends_with(";2")
        && [
            "@fed-line-",
            "@fed-agent-",
            "@fed-member-",
            "@fed-forwarded-",
            "@fed-mobile-",
            "@fed-paged-",
        ]
        .iter()
        .any(|context| channel.contains(context))
}

/// The federation's device on that channel.
pub(super) fn device<'a>(view: &MapView<'_>, channel: &'a str) -> Option<&'a str> {
    let endpoint = endpoint(channel)?;
    let id = DeviceId::try_from(endpoint.to_owned()).ok()?;
    view.device(&id).ok()?.map(|_| endpoint)
}

/// The name in a call record's `"Name" <number>`.
pub(super) fn caller_name(caller_id: &str) -> Option<String> {
    let (quoted, _) = caller_id.strip_prefix('"')?.rsplit_once("\" <")?;
    unescaped(quoted)
}

#[cfg(test)]
mod tests {
    #[test]
    fn helper_channels_are_told_from_calls() {
        for (channel, is_helper) in [
            ("Message/ast_msg_queue", true),
            ("Local/s@fed-standby-00000000;1", true),
            ("Local/17@fed-standby-check-0000000a;2", true),
            ("Local/spy@fed-recording-00000003;1", true),
            ("Local/s@fed-standby-1@fed-users-00000001;1", false),
            ("PJSIP/fed-standby-00000001", false),
        ] {
            assert_eq!(super::is_helper(channel), is_helper, "{channel}");
        }
    }
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn names_survive_quoting_and_capabilities_never_show() {
        let corpus = [Vec::from(r#""A \"B\" <1>" <100>"#)];
        crate::fuzzing::fuzz("caller IDs", &corpus, &["\"", "\\", "\" <", "~", "@"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let quoted = format!("\"{}\" <1>", text.replace('\\', "\\\\").replace('"', "\\\""));
            assert_eq!(caller_name(&quoted).as_deref(), present(&text));
            let channel = redacted(&format!("Local/ann~{text}@fed-trunk-01;1"));
            assert_eq!(channel.as_deref(), Some("Local/ann@fed-trunk-01;1"));
            caller_name(&text).is_some()
        });
    }
}
