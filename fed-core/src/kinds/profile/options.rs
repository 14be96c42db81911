//! The PJSIP endpoint and aor options of Asterisk 16 to 23. Which of them a server has is for its bridge to find out.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::AOR;
use super::syntax::Syntax::{self, *};
use crate::kinds::field::suggestion;

const MAX: u32 = i32::MAX.unsigned_abs();

/// Options that a profile may not set, separated by spaces, with the reason or the alternative.
const OWNED: &[(&str, &str)] = &[
    ("type aors auth aor.type aor.contact", "it defines the device's objects"),
    (
        "identify_by",
        "devices are identified by their SIP user; see --auth-name",
    ),
    ("contact_user redirect_method", "calls between servers depend on it"),
    ("callerid", "use `user set --name` and `--number`"),
    ("mailboxes", "use `user set --mailbox`"),
    ("webrtc", "use `device set --transport webrtc`"),
    ("disallow", "`allow` replaces the whole list of codecs"),
    ("aor.max_contacts", "use `device set --max-contacts`"),
    (
        "aor.remove_existing aor.support_path",
        "moving a registration between servers depends on it",
    ),
];

/// All other options, separated by spaces, by the syntax of their values.
const OPTIONS: &[(Syntax, &str)] = &[
    (
        OneOf("yes no"),
        "accept_multiple_sdp_answers aggregate_mwi allow_overlap allow_subscribe allow_transfer \
         allow_unauthenticated_options aor.authenticate_qualify aor.qualify_2xx_only aor.remove_unavailable \
         asymmetric_rtp_codec bind_rtp_to_media_address bundle direct_media disable_direct_media_on_nat \
         dtls_auto_generate_cert fax_detect follow_early_media_fork force_avp force_rport g726_non_standard \
         ice_support ignore_183_without_sdp inband_progress media_encryption_optimistic \
         media_use_received_transport moh_passthrough mwi_subscribe_replaces_unsolicited notify_early_inuse_ringing \
         one_touch_recording preferred_codec_only refer_blind_progress rewrite_contact rpid_immediate rtcp_mux \
         rtp_ipv6 rtp_symmetric send_aoc send_connected_line send_diversion send_history_info send_pai send_rpid \
         srtp_tag_32 suppress_moh_on_sendonly suppress_q850_reason_headers t38_bind_udptl_to_media_address \
         t38_udptl t38_udptl_ipv6 t38_udptl_nat trust_connected_line trust_id_inbound trust_id_outbound use_avpf \
         use_ptime user_eq_phone",
    ),
    (
        Integer(0, MAX),
        "aor.minimum_expiration device_state_busy_at dtls_rekey fax_detect_timeout max_audio_streams \
         max_video_streams rtp_keepalive rtp_timeout rtp_timeout_hold sub_min_expiry",
    ),
    (
        Name(79),
        "aor.voicemail_extension from_user geoloc_incoming_call_profile geoloc_outgoing_call_profile \
         incoming_mwi_mailbox moh_suggest mwi_from_user record_off_feature record_on_feature rtp_engine sdp_owner \
         stir_shaken_profile transport voicemail_extension",
    ),
    (OneOf("no yes required peer_supported"), "100rel"),
    (
        OneOf(
            "allowed_not_screened allowed_passed_screen allowed_failed_screen allowed prohib_not_screened \
            prohib_passed_screen prohib_failed_screen prohib unavailable",
        ),
        "callerid_privacy",
    ),
    (
        OneOf("invite reinvite update"),
        "connected_line_method direct_media_method",
    ),
    (OneOf("none outgoing incoming"), "direct_media_glare_mitigation"),
    (OneOf("SHA-256 SHA-1 sha-256 sha-1"), "dtls_fingerprint"),
    (OneOf("active passive actpass"), "dtls_setup"),
    (OneOf("no yes fingerprint certificate"), "dtls_verify"),
    (OneOf("rfc4733 inband info auto auto_info none"), "dtmf_mode"),
    (
        OneOf("local local_first remote remote_first"),
        "incoming_call_offer_pref",
    ),
    (
        OneOf("local local_merge local_first remote remote_merge remote_first"),
        "outgoing_call_offer_pref",
    ),
    (OneOf("no sdes dtls"), "media_encryption"),
    (OneOf("no mediasec"), "security_negotiation"),
    (OneOf("no yes off on attest verify"), "stir_shaken"),
    (OneOf("none fec redundancy"), "t38_udptl_ec"),
    (OneOf("no yes required always forced"), "timers"),
    (Integer(0, 7), "cos_audio cos_video"),
    (Integer(0, 65_535), "rtp_port_start rtp_port_end t38_udptl_maxdatagram"),
    (Integer(0, 86_400), "aor.qualify_frequency"),
    (Integer(90, MAX), "timers_min_se timers_sess_expires"),
    (Integer(1, MAX), "aor.default_expiration aor.maximum_expiration"),
    (Seconds, "aor.qualify_timeout"),
    (Context, "context message_context overlap_context subscribe_context"),
    (Name(39), "language"),
    (Name(15), "tone_zone"),
    (Text(79), "accountcode callerid_tag sdp_session tenantid"),
    (
        Text(255),
        "codec_prefs_incoming_answer codec_prefs_incoming_offer codec_prefs_outgoing_answer \
         codec_prefs_outgoing_offer dtls_ca_file dtls_ca_path dtls_cert_file dtls_cipher dtls_private_key \
         from_domain security_mechanisms",
    ),
    (
        List(&Name(79)),
        "acl aor.mailboxes contact_acl follow_redirect_methods named_call_group named_pickup_group outbound_auth",
    ),
    (List(&Codec), "allow"),
    (List(&Network), "contact_deny contact_permit deny permit"),
    (List(&Group), "call_group pickup_group"),
    (Address, "media_address"),
    (Tos, "tos_audio tos_video"),
    (SipUri, "aor.outbound_proxy outbound_proxy"),
    (Variables, "set_var"),
];

static BY_NAME: LazyLock<BTreeMap<&str, Syntax>> = LazyLock::new(|| {
    OPTIONS
        .iter()
        .flat_map(|&(syntax, names)| names.split(' ').map(move |name| (name, syntax)))
        .collect()
});

pub(super) fn static_name(option: &str) -> Option<&'static str> {
    BY_NAME.get_key_value(option).map(|(name, _)| *name)
}

pub(super) fn is_owned(option: &str) -> bool {
    OWNED
        .iter()
        .any(|(names, _)| names.split(' ').any(|name| name == option))
}

/// The syntax of an option's value, or why a profile cannot hold the option.
pub(super) fn syntax_of(option: &str) -> Result<Syntax, String> {
    if let Some(syntax) = BY_NAME.get(option) {
        return Ok(*syntax);
    }
    if let Some((_, why)) = OWNED
        .iter()
        .find(|(names, _)| names.split(' ').any(|name| name == option))
    {
        return Err(format!("the federation sets it: {why}"));
    }
    let groups = OPTIONS
        .iter()
        .map(|(_, names)| names)
        .chain(OWNED.iter().map(|(names, _)| names));
    let known = groups.flat_map(|names| names.split(' '));
    let bare = option.rsplit('.').next().unwrap_or(option);
    let hint = match known.clone().find(|name| name.trim_start_matches(AOR) == bare) {
        Some(name) => format!("; did you mean {name}?"),
        None => suggestion(option, known),
    };
    Err(format!("Asterisk 16 to 23 have no such option{hint}"))
}
