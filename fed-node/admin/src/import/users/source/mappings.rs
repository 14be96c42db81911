//! The CSV exports of other phone systems, as mappings to our columns.

use Rule::{Column, Except, First, If, Join, Mailbox, Text, Without};
use Skip::{Flag, NoneOf};

use super::Format;

pub(super) struct Mapping {
    pub(super) format: Format,
    pub(super) title: &'static str,
    /// The column that the format cannot do without.
    pub(super) key: &'static str,
    /// Any of these beside the key identifies the format. Lists of names are separated by spaces.
    pub(super) marks: &'static str,
    /// Our column, and how to compute it.
    pub(super) rules: &'static [(&'static str, Rule)],
    /// Columns that hold Asterisk options, in the order in which they apply.
    pub(super) options: &'static str,
    /// Rows to leave out: column, condition and reason.
    pub(super) skips: &'static [(&'static str, Skip, &'static str)],
}

#[derive(Clone, Copy)]
pub(super) enum Rule {
    Column(&'static str),
    Text(&'static str),
    /// The first value that is not empty.
    First(&'static [Rule]),
    /// The values of these columns, joined by this separator.
    Join(&'static str, &'static str),
    /// The value, if this column is true.
    If(&'static str, &'static Rule),
    /// The column, unless it has one of these values.
    Except(&'static str, &'static str),
    /// The column, unless it ends like this.
    Without(&'static str, &'static str),
    /// `column@context`, if both are set.
    Mailbox(&'static str, &'static Rule),
}

pub(super) enum Skip {
    Flag(bool),
    /// The column is set, but to none of these values.
    NoneOf(&'static str),
}

impl Rule {
    pub(super) fn columns(&self) -> Vec<&'static str> {
        match *self {
            Text(_) => Vec::new(),
            Column(column) | Except(column, _) | Without(column, _) => vec![column],
            First(rules) => rules.iter().flat_map(Self::columns).collect(),
            Join(columns, _) => columns.split(' ').collect(),
            If(column, rule) | Mailbox(column, rule) => [vec![column], rule.columns()].concat(),
        }
    }
}

const EXTENSION: Rule = Column("extension");

/// In the order of detection.
pub(super) const MAPPINGS: &[Mapping] = &[
    Mapping {
        format: Format::Freepbx,
        title: "an export of FreePBX's Bulk Extensions",
        key: "extension",
        marks: "devinfo_secret",
        rules: &[
            ("user", EXTENSION),
            ("device", EXTENSION),
            ("numbers", Join("extension sipname", " & ")),
            ("name", First(&[Column("name"), Column("description")])),
            ("password", Column("devinfo_secret")),
            ("ring_timeout_s", Column("ringtimer")),
            ("mailbox", Without("devinfo_mailbox", "@device")),
        ],
        options: "devinfo_disallow devinfo_allow devinfo_deny devinfo_permit devinfo_accountcode devinfo_callgroup \
            devinfo_pickupgroup devinfo_canreinvite devinfo_context devinfo_dtmfmode",
        skips: &[
            ("tech", NoneOf("pjsip sip"), "not SIP"),
            ("action", NoneOf("add edit"), "neither added nor edited"),
        ],
    },
    Mapping {
        format: Format::Issabel,
        title: "an Issabel or Elastix batch",
        key: "user_extension",
        marks: "secret tech",
        rules: &[
            ("user", Column("user_extension")),
            ("device", Column("user_extension")),
            ("numbers", Column("user_extension")),
            ("name", Column("display_name")),
            ("password", Column("secret")),
            (
                "mailbox",
                If("voicemail_status", &Mailbox("user_extension", &Text("default"))),
            ),
        ],
        options: "context disallow allow deny permit callgroup pickupgroup",
        skips: &[("tech", NoneOf("pjsip sip"), "not SIP")],
    },
    Mapping {
        format: Format::Switchvox,
        title: "a Switchvox export",
        key: "ext",
        marks: "phone_password",
        rules: &[
            ("user", Column("ext")),
            ("device", Column("ext")),
            ("numbers", Column("ext")),
            ("name", Join("fname lname", " ")),
            // Its `password` is for the web interface.
            ("password", Column("phone_password")),
        ],
        options: "",
        skips: &[],
    },
    Mapping {
        format: Format::Freepbx,
        title: "a FreePBX export",
        key: "extension",
        marks: "secret tech ringtimer",
        rules: &[
            ("user", EXTENSION),
            ("device", EXTENSION),
            ("numbers", Join("extension sipname", " & ")),
            ("name", First(&[Column("name"), Column("description")])),
            // Its `password` is for logging in to a shared device.
            ("password", Column("secret")),
            ("ring_timeout_s", Column("ringtimer")),
            ("max_contacts", Column("max_contacts")),
            // Its `mailbox` is often an alias in the context `device`, even without voicemail.
            ("mailbox", Mailbox("extension", &Except("voicemail", "novm disabled"))),
        ],
        options: "disallow allow deny permit accountcode aggregate_mwi avpf bundle callgroup canreinvite context \
            device_state_busy_at direct_media dtmfmode encryption force_avp force_rport icesupport max_audio_streams \
            max_video_streams maximum_expiration media_encryption media_encryption_optimistic \
            media_use_received_transport message_context minimum_expiration namedcallgroup namedpickupgroup \
            outbound_proxy pickupgroup qualifyfreq refer_blind_progress rewrite_contact rtcp_mux rtp_symmetric \
            rtp_timeout rtp_timeout_hold send_connected_line sendrpid timers timers_min_se trustrpid user_eq_phone \
            vmexten webrtc",
        skips: &[("tech", NoneOf("pjsip sip"), "not SIP")],
    },
    Mapping {
        format: Format::ThreeCx,
        title: "a 3CX export",
        key: "Number",
        marks: "AuthID AuthPassword VMEmailOptions",
        rules: &[
            ("user", Column("Number")),
            ("device", Column("Number")),
            ("numbers", Join("Number SIPID", " & ")),
            ("name", Join("FirstName LastName", " ")),
            ("auth_name", Column("AuthID")),
            ("password", Column("AuthPassword")),
            ("do_not_disturb", Column("DND")),
            ("mailbox", If("EnableVoicemail", &Mailbox("Number", &Text("default")))),
        ],
        options: "",
        skips: &[("Disabled", Flag(true), "disabled")],
    },
    Mapping {
        format: Format::Wazo,
        title: "a Wazo export",
        key: "sip_username",
        marks: "sip_secret line_protocol",
        rules: &[
            ("user", First(&[Column("exten"), Column("sip_username")])),
            ("device", Column("sip_username")),
            ("numbers", Column("exten")),
            ("name", Join("firstname lastname", " ")),
            ("password", Column("sip_secret")),
            ("ring_timeout_s", Column("ring_seconds")),
            (
                "mailbox",
                Mailbox(
                    "voicemail_number",
                    &First(&[Column("voicemail_context"), Text("default")]),
                ),
            ),
            ("transport", Except("line_protocol", "sip")),
        ],
        options: "language",
        skips: &[
            ("enabled", Flag(false), "disabled"),
            ("line_protocol", NoneOf("sip webrtc"), "not SIP"),
        ],
    },
    Mapping {
        format: Format::Vitalpbx,
        title: "a VitalPBX export",
        key: "extension",
        marks: "ext_name device_user device_password",
        rules: &[
            ("user", EXTENSION),
            ("device", First(&[Column("device_user"), EXTENSION])),
            ("numbers", EXTENSION),
            ("name", Column("ext_name")),
            ("password", Column("device_password")),
            ("max_contacts", Column("max_contacts")),
            ("mailbox", If("vm_enabled", &Mailbox("extension", &Text("default")))),
            ("transport", If("vitxi_client", &Text("webrtc"))),
        ],
        options: "codecs language accountcode",
        skips: &[
            ("technology", NoneOf("pjsip sip"), "not SIP"),
            (
                "mode",
                NoneOf("add add_device update edit"),
                "neither added nor updated",
            ),
        ],
    },
    Mapping {
        format: Format::Fusionpbx,
        title: "a FusionPBX export",
        key: "extension",
        marks: "extension_uuid domain_uuid number_alias effective_caller_id_name directory_first_name user_context \
            call_timeout forward_all_enabled forward_busy_enabled forward_no_answer_enabled",
        rules: &[
            ("user", EXTENSION),
            ("device", EXTENSION),
            ("numbers", Join("number_alias extension", " & ")),
            (
                "name",
                First(&[
                    Column("effective_caller_id_name"),
                    Join("directory_first_name directory_last_name", " "),
                ]),
            ),
            ("password", Column("password")),
            ("ring_timeout_s", Column("call_timeout")),
            ("do_not_disturb", Column("do_not_disturb")),
            (
                "forward_always",
                If("forward_all_enabled", &Column("forward_all_destination")),
            ),
            (
                "forward_busy",
                If("forward_busy_enabled", &Column("forward_busy_destination")),
            ),
            (
                "forward_no_answer",
                If("forward_no_answer_enabled", &Column("forward_no_answer_destination")),
            ),
            (
                "forward_offline",
                If(
                    "forward_user_not_registered_enabled",
                    &Column("forward_user_not_registered_destination"),
                ),
            ),
        ],
        options: "accountcode cidr",
        skips: &[("enabled", Flag(false), "disabled")],
    },
    Mapping {
        format: Format::Extensions,
        title: "a list of extensions",
        key: "extension",
        marks: "password",
        rules: &[
            ("user", EXTENSION),
            ("device", EXTENSION),
            ("numbers", EXTENSION),
            ("name", First(&[Column("name"), Join("first_name last_name", " ")])),
            ("password", Column("password")),
        ],
        options: "",
        skips: &[("enabled", Flag(false), "disabled")],
    },
];
