//! Reads Asterisk's configuration files and installs the stanzas that fed-ari generates.
//!
//! Other lines are preserved byte for byte, installing is idempotent, each changed file is backed up first, and each
//! file is replaced atomically.

mod access;
pub mod additions;
mod compat;
pub mod drivers;
pub mod events;
mod files;
pub mod floating;
pub mod freepbx;
pub mod modules;
pub mod options;
pub mod realtime;
pub mod release;
pub mod second_node;
pub mod sections;
pub mod sounds;
mod staged;
pub mod standby;
mod text;
mod tls_folder;
mod transport;
mod transport_files;
mod version;
pub mod written_by_ami;

use fed_ari::stanzas::{OpenLine, OwnTrunk, Refreshes, http_warning, open_lines, own_trunks};

use crate::config::Config;

pub use access::{Access, Reader, acl};
pub use compat::{close, open_to_all_of};
pub use files::{InstallError, Plan, plan};
pub use files::{append, included_paths, parsed, plan_removal};
pub use staged::{Installed, holds_password};
pub use tls_folder::TlsFolder;
pub use transport::{chan_sip, has_transport, redirect_transport, udp_transport, udp_transports};
pub use transport_files::plan_floating;

/// How Asterisk's files stand to what fed-node needs.
pub struct Wiring {
    /// Each file that fed-node adds to, and whether something is missing there.
    pub files: Vec<(String, bool)>,
    /// How `pjsip.conf` stands to telling of refreshed registrations; none where it was not read.
    pub refreshes: Option<Refreshes>,
    /// What is to be known of the HTTP server's address.
    pub http_warning: Option<String>,
    /// Trunks of the administrator's own that send no call on to the federation.
    pub own_trunks: Vec<OwnTrunk>,
    /// Ways out that ask this server for no password.
    pub open_lines: Vec<OpenLine>,
    /// The contexts of its `extensions.conf`; none where it was not read, or programs add to it.
    pub contexts: Option<Vec<String>>,
}

/// Looks at Asterisk's files; changes nothing.
///
/// # Errors
/// When a file cannot be read, or stands against what is needed.
pub async fn wiring(config: &Config) -> Result<Wiring, String> {
    let options = options::keeping_ask(config, &options::Request::default()).await;
    let options = options.map_err(|failure| failure.to_string())?;
    let plan = options
        .plan(&config.asterisk.config_dir)
        .map_err(|error| error.to_string())?;
    let http = plan.read("http.conf");
    let mut files = plan.missing();
    for (file, is_missing) in &mut files {
        *is_missing = *is_missing && !release::explains_difference(config, &plan, file);
    }
    Ok(Wiring {
        files,
        refreshes: plan.read("pjsip.conf").map(Refreshes::of),
        http_warning: http.and_then(|file| http_warning(&options.stanzas, file)),
        open_lines: plan.read("pjsip.conf").map_or_else(Vec::new, open_lines),
        own_trunks: plan
            .read("pjsip.conf")
            .zip(plan.read("extensions.conf"))
            .map_or_else(Vec::new, |(pjsip, extensions)| own_trunks(pjsip, extensions)),
        contexts: plan
            .read("extensions.conf")
            .filter(|file| !file.runs_programs())
            .map(|file| file.objects().map(|context| context.name().to_owned()).collect()),
    })
}
