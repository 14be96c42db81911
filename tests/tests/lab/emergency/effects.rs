//! What each record kind and setting can do to a call. A new one needs a row here.

/// Commands that turn on whatever can refuse, divert, delay or play into a call; or why nothing can.
///
/// A command with `{user}` runs for every user. One that begins with `!` tries to capture the emergency number, and
/// must be refused.
pub(super) enum Effect {
    On(&'static [&'static str]),
    None(&'static str),
}

use Effect::{None, On};

const MANAGED: Effect = None("the nodes manage it");

/// In the order in which they are turned on.
#[rustfmt::skip]
pub(super) const EFFECTS: &[(&str, Effect)] = &[
    ("emergency_numbers", On(&["setting set emergency_numbers {sos}", "! setting set emergency_numbers {sos},{sink}"])),
    ("emergency_progress_timeout", On(&["setting set emergency_progress_timeout 2"])),
    ("dialplan_context", On(&["setting set dialplan_context lines"])),
    ("outside_context", On(&["setting set outside_context lines"])),
    ("sip_peers", On(&["setting set sip_peers 192.0.2.0/24"])),
    ("locate", On(&["setting set locate ask"])),
    ("hop_limit", On(&["setting set hop_limit 1"])),
    ("national_prefix", On(&["setting set national_prefix +1="])),
    ("reconnect", On(&["setting set reconnect off"])),
    ("reconnect_timeout", On(&["setting set reconnect_timeout 5"])),
    ("trunk_codecs", On(&["setting set trunk_codecs ulaw"])),
    ("trunk_media", On(&["setting set trunk_media one-hop"])),
    ("trunk_encryption", On(&["setting set trunk_encryption on"])),
    ("qualify_frequency", On(&["setting set qualify_frequency 5"])),
    ("trunk_tls_port", None("it only moves the listener of trunk_encryption")),
    ("realm", None("it cannot change once there is a device")),
    ("cdr_retention_days", None("it concerns finished calls")),
    ("sql_memory_mb", None("queries run in other processes")),
    ("seal_key", MANAGED),
    ("authorities", MANAGED),
    ("newcomers", MANAGED),
    ("capability_key", MANAGED),
    ("setup_feature_codes", MANAGED),

    ("sound", On(&["sound add notice --file {notice}", "! sound set notice --number {sos} {pin}"])),
    ("music", On(&["music add default --sound notice"])),
    ("profile", On(&["profile add strict --set device_state_busy_at=1"])),
    ("device-options", On(&["device-options add {user} --profile strict"])),
    ("class", On(&["class add strict --allow {sink} --deny {sos} --max-calls 1 --daily-calls 1 --daily-minutes 1"])),
    ("user", On(&[
        "user set {user} --service-class strict --forward-always {sink} --do-not-disturb true --ring-timeout 5",
        "! user set {user} --number {sos}",
    ])),
    ("device", On(&["! device add {sos} --user {ann} {password}"])),
    ("user-options", On(&["user-options add {user} --call-waiting false --paused"])),
    ("voicemail", On(&["voicemail add {user}"])),
    ("assignment", On(&["assignment add {user} --node h3"])),
    ("feature-codes", On(&["! feature-codes set default --set dnd-on={sos}"])),
    ("group", On(&["group add all --member {ann} --member {bob} --member {guard}", "! group set all --number {sos}"])),
    ("queue", On(&["queue add all --number 7001 --member {ann} --member {bob}", "! queue set all --number {sos}"])),
    ("room", On(&["! room add all --number {sos}"])),
    ("parking-lot", On(&["! parking-lot add all --first {sos} --last {sos}"])),
    ("pickup-group", On(&["pickup-group add all --member {ann} --member {bob} --member {guard}"])),
    ("page-group", On(&["page-group add all --number 7002 --member {ann} --member {bob}", "! page-group set all --number {sos}"])),
    ("menu", On(&["menu add main --greeting notice --fallback {sink}", "! menu set main --number {sos}"])),
    ("schedule", On(&["schedule add shut --open-to {sink} --closed-to menu:main --switch closed", "! schedule set shut --number {sos}"])),
    ("provider", On(&["provider set {trunk} --caller-id-in-from"])),
    ("trunk", On(&[
        "trunk set {trunk} --max-channels 1 --daily-calls 1 --daily-minutes 1 --rewrite-number 9=00499 --diversion",
    ])),
    ("outbound-route", On(&["outbound-route add all --pattern 9X. --strip 1 --prepend 00 --max-channels 1 --trunk {trunk}"])),
    ("inbound-route", On(&["inbound-route add back --did +{callback} --to schedule:shut"])),
    ("mobile", On(&["mobile add {user} --number 95550123"])),
    ("blocklist", On(&["blocklist add all --caller X. --caller +X. --withheld"])),
    ("user-blocklist", On(&["user-blocklist add {user} --caller X. --withheld"])),
    ("recording-policy", On(&[
        "recording-policy add line --trunk {trunk} --announcement notice",
        "recording-policy add of-{user} --user {user} --announcement notice",
    ])),
    ("smtp", On(&["smtp add mock --host 127.0.0.1 --port {smtp} --tls none"])),
    ("site", On(&[
        "site add office --emergency-trunk {trunk} --callback +{callback} --prefix 9 \
         --alert call:{guard} --alert text:{guard} --alert mail:safety@example.com",
    ])),
    ("location", On(&["location add {user} --site office"])),
    ("desk-login", On(&["desk-login add {guard} --user {visitor}", "desk-login add {bob} --user {temp}"])),
    ("ban-policy", On(&["ban-policy add strict --failures 5"])),
    ("ban", On(&["ban add {phones}", "ban add {dispatcher}"])),
    ("iax2-secret", None("it is the password of a device")),
    ("domain", None("it only chooses the server at which a phone registers")),
    ("floating-address", None("it only chooses the server that a phone's requests reach")),
    ("provisioning", None("the unit tests of the vendors' files check what a phone dials")),
    ("phone", None("the unit tests of the vendors' files check what a phone dials")),
    ("blocklist-part", None("it only continues a blocklist")),
    ("voicemail-message", MANAGED),
    ("voicemail-receipts", MANAGED),
    ("host-returns", MANAGED),
    ("home", None("the cases of `homes` place emergency calls at homes, also from visitors")),
    ("home-extension", MANAGED),
    ("home-number", MANAGED),
];
