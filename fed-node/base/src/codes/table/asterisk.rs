//! Asterisk: ARI, the bridge, and its configuration files.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::AriUnreachable,
        "Asterisk's ARI cannot be reached.",
        &[
            "Asterisk is not running",
            "http.conf: enabled=no, or another port",
            "asterisk.url is wrong",
        ],
        &[
            "systemctl status asterisk",
            "fed-node asterisk-config --write",
            "asterisk -rx 'http show status'",
        ],
    ),
    row(
        Code::AriUnauthorized,
        "Asterisk does not accept the ARI user.",
        &[
            "the password differs from the one in ari.conf",
            "read_only=yes",
            "ari.conf was not reloaded",
        ],
        &[
            "fed-node asterisk-config --write",
            "asterisk -rx 'module reload res_ari.so'",
        ],
    ),
    row(
        Code::AriMissing,
        "Asterisk does not have the object.",
        &["it was deleted in Asterisk", "Asterisk was restarted"],
        &["fed-node drift --here"],
    ),
    row(
        Code::AriRefused,
        "Asterisk understood the request and refused it.",
        &[
            "an attribute that this version does not know",
            "a type without a writable sorcery wizard",
        ],
        &["fed-node asterisk-config --write", "see Asterisk's log"],
    ),
    row(
        Code::AriTimeout,
        "Asterisk did not answer in time.",
        &[
            "Asterisk is overloaded or hangs",
            "Asterisk's lookup of its host name is slow: no entry in /etc/hosts",
        ],
        &["fed-node doctor", "asterisk -rx 'core show threads'"],
    ),
    row(
        Code::AriMalformed,
        "The response is not valid ARI.",
        &[
            "ARI is off: enabled=yes is missing in [general] of ari.conf",
            "asterisk.url points to another program",
        ],
        &["curl -i ASTERISK-URL/ari/asterisk/info"],
    ),
    row(
        Code::AriStranger,
        "The ARI port is held by an account other than Asterisk's. No request or password was sent.",
        &[
            "another program took the port while Asterisk was down",
            "Asterisk runs under an account that its configuration does not name",
        ],
        &[
            "ss -ltnp   (shows the process on the port of asterisk.url)",
            "stop that program, then: systemctl restart asterisk",
            "if it is Asterisk: asterisk.user = \"ACCOUNT\" in fed-node.toml",
        ],
    ),
    row(
        Code::MappingMissing,
        "Asterisk does not accept objects of this type over ARI.",
        &[
            "sorcery.conf lacks `TYPE=memory`",
            "Asterisk was not restarted after asterisk-config",
            "Asterisk was upgraded while sorcery.conf shares the pjsip_wizard store",
        ],
        &["fed-node asterisk-config --write", "systemctl restart asterisk"],
    ),
    row(
        Code::ObjectInFile,
        "Asterisk's configuration files define an object with this name, and they take precedence.",
        &["a device that was configured by hand before"],
        &[
            "remove it from pjsip.conf and: asterisk -rx 'pjsip reload'",
            "or give the device another id",
        ],
    ),
    row(
        Code::ObjectRefused,
        "Asterisk rejected an object.",
        &[
            "an attribute that this version does not know",
            "a profile option that this Asterisk lacks or rejects",
        ],
        &[
            "see the error message",
            "fed-node profile set NAME --unset OPTION   (or upgrade Asterisk)",
            "fed-node drift --here",
        ],
    ),
    row(
        Code::SecondFedNode,
        "Another fed-node serves this Asterisk.",
        &["two services on one host", "a copied configuration"],
        &["stop the other one, or set asterisk.url"],
    ),
    row(
        Code::ApplicationTaken,
        "Another program uses the same Stasis application.",
        &["another ARI application is also named `fed`"],
        &["set asterisk.app, then: fed-node asterisk-config --write"],
    ),
    row(
        Code::NodeNotInMap,
        "This node is not in the map, so its registrations are ignored.",
        &["it has just joined", "its removal was interrupted"],
        &[
            "wait a moment",
            "fed-node leave ID   (completes an interrupted removal)",
        ],
    ),
    row(
        Code::MapTakesNoChange,
        "The bridge has pending changes, but the map is not accepting writes.",
        &["no quorum"],
        &["fed-node status"],
    ),
    row(
        Code::AsteriskSilent,
        "Asterisk is connected but unresponsive.",
        &["overload, or a deadlock"],
        &["asterisk -rx 'core show uptime'", "systemctl restart asterisk"],
    ),
    row(
        Code::SectionTaken,
        "A section that fed-node needs already exists and was not written by fed-node.",
        &["another product uses the same name"],
        &["rename or remove that section, then: fed-node asterisk-config --write"],
    ),
    row(
        Code::MappedElsewhere,
        "Asterisk keeps these objects in a database first.",
        &["sorcery.conf maps them to astdb"],
        &["map the type to memory before the database in sorcery.conf"],
    ),
    row(
        Code::UnsafeName,
        "A name or password could change the meaning of a configuration file.",
        &["it contains spaces, quotes or semicolons"],
        &["use letters, digits, - and _ only"],
    ),
    row(
        Code::BrokenMarkers,
        "The marker lines of fed-node's block are damaged.",
        &["the file was edited by hand"],
        &["remove both marker lines and what is between them, then: fed-node asterisk-config --write"],
    ),
    row(
        Code::AsteriskFileUnusable,
        "One of Asterisk's files cannot be read or written.",
        &["wrong permissions", "a dangling link"],
        &["ls -l /etc/asterisk", "the error message names the file and the cause"],
    ),
];
