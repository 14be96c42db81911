//! Reads the values of AMI headers that describe a channel.

use fed_core::ids::NodeId;

/// `None` for the ways in which AMI writes an absent value.
pub fn present(text: &str) -> Option<&str> {
    Some(text).filter(|text| !["", "<unknown>", "(null)"].contains(text))
}

/// The id of a call that began at `node`. The contexts `fed-leg` and `fed-trunk` compute the same text.
pub fn call_id(node: NodeId, linked_id: &str) -> String {
    let id = resumed_call(linked_id).map_or_else(|| format!("{node}-{linked_id}"), str::to_owned);
    id.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "")
}

const RESUMED: &str = "fed-resumed-";

/// A unique id for a channel that continues a call of a floating address's previous holder. It holds that call's id.
pub(crate) fn resuming_id(call: &str) -> String {
    format!("{RESUMED}{:.12}-{call}", crate::digest::random_hex())
}

/// The call that the channel with this unique id continues.
#[doc(hidden)]
pub fn resumed_call(unique_id: &str) -> Option<&str> {
    Some(unique_id.strip_prefix(RESUMED)?.split_once('-')?.1)
}

/// An extension or channel name without the capability or ticket that follows a `~`.
pub fn redacted(text: &str) -> Option<String> {
    let (before, secret) = crate::names::unmarked(present(text)?)
        .split_once('~')
        .unwrap_or((text, ""));
    Some(format!("{before}{}", secret.rfind('@').map_or("", |at| &secret[at..])))
}

/// A party's name without the C escapes that AMI adds. Control characters become spaces.
pub fn unescaped(name: &str) -> Option<String> {
    let mut chars = present(name)?.chars();
    let unescaped = std::iter::from_fn(|| match chars.next()? {
        '\\' => chars.next().map(|c| if "abfnrtv".contains(c) { ' ' } else { c }),
        c => Some(c),
    });
    Some(unescaped.collect())
}

/// The endpoint or peer of a channel such as `PJSIP/alice-0000002a`.
pub fn endpoint(channel: &str) -> Option<&str> {
    let (technology, rest) = channel.split_once('/')?;
    let (endpoint, _) = rest.rsplit_once('-')?;
    ["PJSIP", "SIP", "IAX2"].contains(&technology).then_some(endpoint)
}
