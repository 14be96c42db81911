//! Configuration, the data folder, and the start and end of a node.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::ConfigUnreadable,
        "The configuration file is unreadable or is not valid TOML.",
        &[
            "a wrong path in --config or FED_CONFIG",
            "a quote or bracket is missing",
        ],
        &["fed-node example-config", "fed-node --config FILE doctor"],
    ),
    row(
        Code::ConfigUnknownKey,
        "The configuration key is unknown.",
        &["a misspelt key, in the file or as a FED_ variable"],
        &["fed-node example-config   (lists every key)"],
    ),
    row(
        Code::ConfigBadValue,
        "A configuration value is invalid.",
        &["a number out of range, an address without a port"],
        &["fed-node example-config   (shows each key's values)"],
    ),
    row(
        Code::ConfigContradiction,
        "Two keys contradict each other.",
        &[
            "the same port twice",
            "election timeouts that are too short for the heartbeat interval",
            "a password and a password file",
        ],
        &["change one of the listed keys"],
    ),
    row(
        Code::SettingUnusable,
        "A cluster setting is invalid.",
        &["inconsistent timeouts"],
        &["fed-node example-config"],
    ),
    row(
        Code::FolderEmpty,
        "The data folder is not initialized.",
        &["this host is new", "data_dir points to the wrong folder"],
        &[
            "fed-node init   (the first node)",
            "fed-node setup --join TOKEN   (every other; `fed-node token join` on a running node prints the token)",
        ],
    ),
    row(
        Code::FolderOccupied,
        "The data folder is already initialized.",
        &["init or join was run before"],
        &["fed-node run", "fed-node init --data-dir OTHER"],
    ),
    row(
        Code::FolderOfOtherNode,
        "The data folder does not match node.id.",
        &["a copied folder or configuration"],
        &["correct node.id or data_dir"],
    ),
    row(
        Code::FolderMixed,
        "The parts of the data folder come from different nodes.",
        &["single files were copied or restored"],
        &[
            "restore the whole folder",
            "or empty it and: fed-node setup --join TOKEN",
        ],
    ),
    row(
        Code::FolderWiped,
        "The node's data is missing. It cannot rejoin under its old id, because acknowledged changes could be lost.",
        &["a new or emptied disk"],
        &[
            "fed-node leave ID --yes   (at another node)",
            "empty the folder",
            "fed-node setup --join TOKEN",
        ],
    ),
    row(
        Code::FolderInUse,
        "Another process has the data folder open.",
        &["fed-node is already running"],
        &["systemctl status fed-node"],
    ),
    row(
        Code::FormatNewer,
        "The data folder was written by a newer fed-node.",
        &["a downgrade"],
        &["install the version given in the error, or a later one"],
    ),
    row(
        Code::LevelNewer,
        "The map uses features that require a newer fed-node.",
        &["a downgrade after all nodes had been upgraded"],
        &["install the version that wrote it, or a later one"],
    ),
    row(
        Code::FolderDamaged,
        "A file is damaged in a way that a crash cannot explain.",
        &["a failing disk", "the file was modified"],
        &[
            "remove and rejoin the node: fed-node leave ID --yes at another node, empty the folder, fed-node setup --join \
             TOKEN",
            "or, if it is the only node left: fed-node backup restore FILE into an empty folder",
            "or, without a backup: fed-node recover shows what is readable, and recovers it with --yes",
            "never restore an older copy of the folder: it lacks votes and entries that the node acknowledged",
        ],
    ),
    row(
        Code::PeerAddressTaken,
        "The node cannot listen on its peer address.",
        &[
            "another program, or another fed-node, uses the port",
            "the address is not this host's",
        ],
        &["ss -ltnp | grep PORT", "change peer.listen"],
    ),
    row(
        Code::FolderUnusable,
        "A file or folder cannot be read or written.",
        &["wrong owner or permissions", "the disk is full or read-only"],
        &["ls -ld DIR", "chown -R fed-node: DIR", "df -h DIR"],
    ),
    row(
        Code::JoinRefused,
        "The federation did not admit this node.",
        &[
            "the seed cannot be reached, or there is no quorum there",
            "the seed belongs to another federation",
        ],
        &[
            "fed-node status   (on the node that issued the token)",
            "fed-node token join   (issues a new token)",
        ],
    ),
    row(
        Code::RecoveryUnfinished,
        "A recovery of this folder was interrupted.",
        &["a crash during `recover --yes`"],
        &["fed-node recover --yes   (resumes the recovery)"],
    ),
    row(
        Code::NothingToRecover,
        "The folder contains no replicated data.",
        &["the node had just joined"],
        &["run recover on another survivor"],
    ),
    row(
        Code::CoreFailed,
        "The consensus core did not start.",
        &["previously undetected corruption", "a defect"],
        &[
            "fed-node doctor",
            "empty the folder and join again, after `fed-node leave ID` elsewhere",
        ],
    ),
    row(
        Code::ClientAddressTaken,
        "The node cannot listen on its client API address.",
        &["another program uses the port"],
        &["ss -ltnp | grep PORT", "change client.listen"],
    ),
    row(
        Code::RedirectAddressTaken,
        "The SIP redirect server cannot listen on its address.",
        &[
            "another program uses the port, over UDP or TCP",
            "the port is below 1024, and fed-node lacks CAP_NET_BIND_SERVICE",
        ],
        &[
            "ss -lunp | grep PORT",
            "change redirect.listen and: fed-node asterisk-config --write",
        ],
    ),
    row(
        Code::AgiAddressTaken,
        "The FastAGI server cannot listen on its address.",
        &[
            "another program uses the port",
            "the port is below 1024, and fed-node lacks CAP_NET_BIND_SERVICE",
        ],
        &[
            "ss -ltnp | grep PORT",
            "change agi.listen and: fed-node asterisk-config --write",
        ],
    ),
    row(
        Code::AriPasswordMissing,
        "There is no password for Asterisk's ARI.",
        &["asterisk-config --write was not run yet"],
        &[
            "fed-node asterisk-config --write",
            "asterisk.enabled = false   (a node without an Asterisk)",
        ],
    ),
    row(
        Code::NodeStopped,
        "The node stopped after a fatal error.",
        &["its disk failed or hung", "the consensus core stopped"],
        &["journalctl -u fed-node -n 50", "fed-node doctor", "fed-node run"],
    ),
    row(
        Code::NodeRemoved,
        "This node was removed from the federation.",
        &["fed-node leave, at another node, while this one was down"],
        &[
            "empty the data folder",
            "fed-node setup --join TOKEN   (it gets a new id)",
        ],
    ),
    row(
        Code::DiskOrLogFailed,
        "The disk or the log failed, and run exited with status 70 to avoid acknowledging writes that are not \
         durable.",
        &["a failed fsync", "a disk that did not answer for 10 s"],
        &["dmesg | tail", "fed-node doctor", "fed-node run"],
    ),
    row(
        Code::CertificateOfOther,
        "The certificate was issued to another node.",
        &[
            "a copied folder",
            "files of two nodes were mixed up",
            "an interrupted `fed-node recover --yes`",
        ],
        &[
            "use the certificate issued for this data folder",
            "after an interrupted recovery: fed-node recover --yes   (issues the certificate)",
        ],
    ),
    row(
        Code::CertificateUnusable,
        "The node's certificate or a key cannot be used.",
        &[
            "the node was initialized with security.plaintext, or by a version without certificates",
            "other users can read a key",
            "the certificate belongs to another node, or was not signed by the CA",
        ],
        &[
            "chmod 600 FILE",
            "fed-node setup --join TOKEN   (in an empty data folder)",
        ],
    ),
    row(
        Code::TokenUnusable,
        "The join token is invalid.",
        &[
            "only a part of it was copied",
            "an address was given instead of a token",
        ],
        &["fed-node token join   (on a running node)"],
    ),
    row(
        Code::NodeNotBelieved,
        "The server's certificate could not be verified.",
        &[
            "the current user cannot read the node's data folder",
            "a node of another federation, or a man-in-the-middle",
            "a different or removed node, or a host name that is not in the node's certificate",
            "the node has no certificates: security.plaintext",
        ],
        &[
            "fed-node --ca FILE status   (FILE: a copy of security/ca.crt of a node's data folder)",
            "fed-node --server localhost:9400 --server-name pbx1 status   (through a tunnel: the host in the node's certificate)",
            "fed-node --server http://127.0.0.1:7400 status   (a node with security.plaintext)",
        ],
    ),
    row(
        Code::FolderOutOfDate,
        "This node has lost log entries that it had acknowledged, or its replica has diverged from the others.",
        &[
            "its data folder, or the whole machine, was restored from an older copy",
            "another process runs on a copy of the folder",
            "a disk that loses synced writes",
            "a majority of the other nodes was restored from older copies",
        ],
        &[
            "stop the other process, if there is one",
            "fed-node config export --offline --with-secrets --sounds FOLDER   (saves what only this node has)",
            "if no quorum remains without it, as with two voters: fed-node recover   (at the other node)",
            "fed-node leave NODE   (at another node)",
            "move the data folder aside",
            "fed-node setup --join TOKEN   (it gets a new id)",
        ],
    ),
    row(
        Code::BackupNotMade,
        "A scheduled backup failed. The leader retries every minute and keeps the existing backups.",
        &[
            "backup.dir is full, or not writable by the node's user",
            "the folder is on a share that is not mounted",
            "the node's disk has no space for the temporary files",
        ],
        &[
            "df -h FOLDER",
            "sudo -u fed-node touch FOLDER/probe",
            "fed-node backup create FILE   (a manual backup to another location)",
        ],
    ),
    row(
        Code::MetricsNotServed,
        "The node cannot listen on its metrics address. Calls are not affected.",
        &["another program uses the port", "the address is not this host's"],
        &["ss -ltnp | grep PORT", "change metrics.listen and restart the node"],
    ),
];
