//! Authentication, certificates and sealed secrets.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::NotAuthenticated,
        "The request has no token, or an invalid one.",
        &[
            "the current user cannot read the node's data folder",
            "a remote node was contacted without --token-file",
            "the token was revoked or has expired",
            "the client did not present the certificate that the token is bound to",
            "the node restarted, which replaces its local token",
        ],
        &[
            "sudo -u fed-node fed-node status   (on the node's own machine)",
            "fed-node --token-file FILE status",
            "fed-node token create --role ROLE   (as an administrator)",
        ],
    ),
    row(
        Code::RoleTooSmall,
        "The token's role does not permit this operation.",
        &[
            "the operation requires a higher role",
            "the token is restricted to another node",
        ],
        &[
            "fed-node help token   (describes the roles)",
            "fed-node token create --role ROLE",
        ],
    ),
    row(
        Code::TooManyCalls,
        "The client exceeded its request limit.",
        &[
            "a loop without a pause",
            "client.calls_per_s is too small for what the client does",
            "more open watches and other streams than client.calls_at_once",
        ],
        &[
            "wait for the time given in the error, or close some streams",
            "raise client.calls_per_s or client.calls_at_once",
        ],
    ),
    row(
        Code::CredentialSealed,
        "This node cannot decrypt a sealed credential.",
        &[
            "security/cluster.key is missing and could not be fetched from another node",
            "the file holds another federation's key",
        ],
        &[
            "fed-node status   (the key is fetched as soon as another node is up)",
            "copy security/cluster.key from another node, chmod 600, and start this one again",
        ],
    ),
    row(
        Code::SecretsUnusable,
        "A file or folder of secrets cannot be used.",
        &[
            "other users can read it",
            "it was changed by hand, or only half restored",
        ],
        &[
            "chmod 700 DATA-FOLDER/security; chmod 600 DATA-FOLDER/security/*",
            "chown -R fed-node: DATA-FOLDER/security",
        ],
    ),
    row(
        Code::CertificateNotRenewed,
        "Certificate renewal failed. The node keeps its current certificate and retries every 10 s.",
        &[
            "no voter is reachable to sign it",
            "the folder security/ of the data folder cannot be written",
            "the files from an external CA do not match",
        ],
        &["fed-node status", "fed-node doctor   (shows when it expires)"],
    ),
];
