//! `init` bootstraps a one-node federation and `join` adds a member. Both only write the data folder.

use std::path::{Path, PathBuf};

use fed_core::map::FederationMap;
use fed_node_base::address::Address;
use fed_node_base::codes::Code;
use fed_node_base::config::Config;
use fed_node_base::config::paths::made_by;
use fed_node_base::datadir::staging::StagingDir;
use fed_node_base::datadir::{self, cluster_dir, raft_config, realm_file};
use fed_node_base::{Exit, Failure, Outcome, identity, talk};
use fed_raft::{Cluster, Identity, StartError};
use serde::Serialize;

use crate::cli::{Intent, Output, emit, table, tell_made};

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &["join"], |command| {
        let flag = clap::Arg::new("edge")
            .long("edge")
            .action(clap::ArgAction::SetTrue)
            .help_heading(None::<&str>);
        command.arg(flag.help("Join as an edge node, which holds only its own users and is not a cluster member"))
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<crate::cli::JoinArgs> {
    table::arguments(table::below(matches, &["join"]).filter(|own| own.get_flag("edge"))?).ok()
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, args: crate::cli::JoinArgs) -> Outcome {
    join_edge(&call.config(&args.flags)?, &args.with, call.intent).await
}

/// `init`
///
/// # Errors
/// When the folder is taken, cannot be written, or the realm cannot be one.
pub fn init(config: &Config, realm: &str, output: Output) -> Outcome {
    fed_node_base::records::settings::check_realm(realm).map_err(Failure::usage)?;
    refuse_occupied(config)?;
    refuse_expected_id(config)?;
    let folder_made = NewFolder::make(&config.data_dir)?;
    let workplace = begin(&config.data_dir)?;
    let identity = Cluster::<FederationMap>::init(&workplace.raft_config(config));
    let identity = identity.map_err(|error| start_failure(&error))?;
    let key = identity::make_cluster_key(&config.data_dir).map_err(Failure::usage)?;
    identity::found(config, &identity).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let file = realm_file(&config.data_dir);
    write_durably(&file, &format!("{realm}\n")).map_err(|error| folder(&file, &error))?;
    finish(workplace, &config.data_dir)?;
    folder_made.stays()?;
    talk!(
        "created federation {} with node {} in {}; start it with `systemctl start fed-node`, or `fed-node run`",
        identity.cluster,
        identity.node,
        config.data_dir.display()
    );
    talk!("keep a safe copy of security/cluster.key (key {key}): credentials cannot be decrypted without it");
    talk!("to add nodes: {}", how_to_join(config));
    made(config, &identity, output)
}

/// What brings further nodes into the federation of this one.
pub(crate) fn how_to_join(config: &Config) -> String {
    if config.security.plaintext {
        format!("run `fed-node join {}` on each", config.peer_advertised())
    } else {
        "start this node, run `fed-node token join` here for each new node, then `fed-node setup --join TOKEN` there"
            .to_owned()
    }
}

/// `join`
///
/// # Errors
/// When the folder is taken, or nobody takes this node in.
pub async fn join(config: &Config, with: &str, output: Output) -> Outcome {
    refuse_edge(config)?;
    refuse_expected_id(config)?;
    let invitation = Invitation::read(config, with)?;
    let folder_made = NewFolder::make(&config.data_dir)?;
    let raft = raft_config(config);
    let identity = match invitation {
        Invitation::Seed(seed) => {
            let joined = Cluster::<FederationMap>::join(&raft, &seed.to_string()).await;
            joined.map_err(|error| start_failure(&error))?
        }
        Invitation::Token(token) => identity::join(config, &raft, &token).await.map_err(not_joined)?,
    };
    folder_made.stays()?;
    talk!(
        "this is node {} of federation {}, in {}; start it with `systemctl start fed-node`, or `fed-node run`",
        identity.node,
        identity.cluster,
        config.data_dir.display()
    );
    made(config, &identity, output)
}

/// `join --edge`
pub(crate) async fn join_edge(config: &Config, with: &str, intent: Intent) -> Outcome {
    if !config.asterisk.enabled {
        return Err(Failure::usage(
            "an edge node needs an Asterisk: set asterisk.enabled, or omit --edge",
        ));
    }
    if !intent.dry_run {
        datadir::owner::act_as_owner(&config.data_dir)?;
    }
    let Invitation::Token(token) = Invitation::read(config, with)? else {
        return Err(Failure::usage(
            "an edge node needs TLS and a join token: turn security.plaintext off",
        ));
    };
    if intent.dry_run {
        return would_make(
            config,
            "a new edge node, with an id from the federation,",
            intent.output,
        );
    }
    refuse_occupied(config)?;
    refuse_expected_id(config)?;
    let folder_made = NewFolder::make(&config.data_dir)?;
    let identity = identity::edge::join(config, &token).await.map_err(not_joined)?;
    folder_made.stays()?;
    talk!(
        "this is edge node {} of federation {}, in {}; run `fed-node asterisk-config --write`, restart Asterisk, then \
         start `fed-node run`",
        identity.node,
        identity.cluster,
        config.data_dir.display()
    );
    made(config, &identity, intent.output)
}

fn not_joined(error: identity::JoinError) -> Failure {
    match error {
        identity::JoinError::File(error) => Failure::of(Exit::Usage, &error),
        identity::JoinError::Refused(error) => start_failure(&error),
    }
}

fn refuse_edge(config: &Config) -> Outcome {
    if !datadir::is_edge(&config.data_dir) {
        return Ok(());
    }
    let edge =
        identity::edge::EdgeIdentity::read(&config.data_dir).map_err(|error| Failure::of(Exit::Usage, &error))?;
    Err(start_failure(&StartError::Occupied {
        path: config.data_dir.clone(),
        node: edge.name.node,
    }))
}

/// What one who joins was given.
enum Invitation {
    /// Where a node is, with security.plaintext.
    Seed(Address),
    Token(identity::JoinToken),
}

impl Invitation {
    /// From the argument, or from stdin for `-`.
    fn read(config: &Config, with: &str) -> Outcome<Self> {
        let with = match with {
            "-" => std::io::read_to_string(std::io::stdin().lock())?,
            with => with.to_owned(),
        };
        if config.security.plaintext {
            return with.trim().parse().map(Self::Seed).map_err(Failure::usage);
        }
        let token = with.parse().map(Self::Token);
        token.map_err(|error: identity::BadToken| Failure::of(Exit::Usage, &error))
    }
}

/// Whether somebody could join with that, as far as it can be told without asking the node that it names.
///
/// # Errors
/// When it is no token, or no address.
pub fn check_invitation(config: &Config, with: &str) -> Outcome {
    Invitation::read(config, with).map(drop)
}

/// A node that was made, for a script.
#[derive(Debug, Serialize)]
struct Made {
    federation: String,
    node: u64,
    data_dir: PathBuf,
}

/// Prints the node that was made as data; people have been told in words.
fn made(config: &Config, identity: &Identity, output: Output) -> Outcome {
    if output != Output::Json {
        return Ok(());
    }
    let made = Made {
        federation: identity.cluster.to_string(),
        node: identity.node.0,
        data_dir: config.data_dir.clone(),
    };
    emit(&serde_json::to_string_pretty(&made).map_err(Failure::failed)?)
}

/// Begins a node's folder in its data folder, which is there.
///
/// # Errors
/// When nothing can be made in it.
pub(crate) fn begin(data_dir: &Path) -> Outcome<StagingDir> {
    StagingDir::begin(data_dir).map_err(|error| folder(data_dir, &error))
}

/// Makes the data folder a node's.
///
/// # Errors
/// When that cannot be done; it is nobody's then.
pub(crate) fn finish(workplace: StagingDir, data_dir: &Path) -> Outcome {
    workplace.finish().map_err(|error| folder(data_dir, &error))
}

/// Puts the key that seals credentials, which a backup brought along, where the new federation's first node finds it.
///
/// # Errors
/// When it cannot be written.
pub fn adopt_cluster_key(data_dir: &Path, key: Option<&[u8]>) -> Outcome {
    use std::io::Write;
    use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
    let Some(key) = key else { return Ok(()) };
    let (security, file) = (data_dir.join("security"), data_dir.join("security/cluster.key"));
    let write = || -> std::io::Result<()> {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&security)?;
        let mut out = std::fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&file)?;
        out.write_all(key)?;
        out.sync_all()?;
        sync_names(&file)?;
        sync_names(&security)
    };
    write().map_err(|error| folder(&file, &error))
}

/// `init` and `join` with `--dry-run`.
///
/// # Errors
/// When the folder is taken.
pub fn would_make(config: &Config, what: &str, output: Output) -> Outcome {
    refuse_occupied(config)?;
    refuse_expected_id(config)?;
    let data_dir = config.data_dir.display().to_string();
    tell_made(output, what.to_owned(), vec![("data_dir", data_dir)])
}

/// A node that is being made gets its id from the federation: `run` would refuse the folder of one that is to have another.
fn refuse_expected_id(config: &Config) -> Outcome {
    let Some(id) = config.node.id else { return Ok(()) };
    Err(Failure::usage(format!(
        "node.id ({id}) only verifies an existing data folder; a new node gets its id from the federation: omit \
         node.id, and set it afterwards to the assigned id"
    )))
}

fn refuse_occupied(config: &Config) -> Outcome {
    refuse_edge(config)?;
    let owner = fed_raft::inspect(&cluster_dir(&config.data_dir)).map_err(|error| start_failure(&error))?;
    let Some(owner) = owner else { return Ok(()) };
    Err(start_failure(&StartError::Occupied {
        path: config.data_dir.clone(),
        node: owner.node,
    }))
}

/// The exit code of a node that cannot be made or looked at.
#[must_use]
pub fn start_failure(error: &StartError) -> Failure {
    let exit = match error {
        StartError::Join { refused: true, .. } => Exit::Refused,
        StartError::Join { .. } => Exit::Unavailable,
        StartError::Config(_)
        | StartError::Empty(_)
        | StartError::Occupied { .. }
        | StartError::OtherNode { .. }
        | StartError::OtherName { .. }
        | StartError::Mixed { .. }
        | StartError::NewerFormat { .. }
        | StartError::InUse(_)
        | StartError::Listen { .. } => Exit::Usage,
        _ => Exit::Failed,
    };
    Failure::of(exit, error)
}

/// A data folder that goes again, with what was put into it, unless it is to stay. One that was there before is left as it is.
pub(crate) struct NewFolder {
    data_dir: PathBuf,
    /// The uppermost folder that was made for it.
    made: Option<PathBuf>,
}

impl NewFolder {
    /// Makes it, if it is not there.
    ///
    /// # Errors
    /// When it cannot be made.
    pub(crate) fn make(data_dir: &Path) -> Outcome<Self> {
        let missing = data_dir
            .ancestors()
            .take_while(|path| !path.as_os_str().is_empty() && !path.exists());
        let made = missing.last().map(Path::to_owned);
        let data_dir = data_dir.to_owned();
        let new = Self { data_dir, made };
        make_durably(&new.data_dir).map_err(|error| folder(&new.data_dir, &error))?;
        Ok(new)
    }

    /// It is a node's, made by this program.
    ///
    /// # Errors
    /// When that cannot be written down; it stays all the same.
    pub(crate) fn stays(mut self) -> Outcome {
        self.made = None;
        let file = made_by(&self.data_dir);
        let program = concat!("fed-node ", env!("CARGO_PKG_VERSION"), "\n");
        write_durably(&file, program).map_err(|error| folder(&file, &error))
    }
}

impl Drop for NewFolder {
    fn drop(&mut self) {
        if let Some(made) = &self.made
            && let Err(error) = std::fs::remove_dir_all(made)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            talk!("failed to remove the incomplete folder {}: {error}", made.display());
        }
    }
}

/// Makes a folder whose name a power cut does not take away, for its owner alone.
fn make_durably(folder: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    if folder.exists() {
        return Ok(());
    }
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    sync_names(folder)
}

/// Writes a file that is there, whole, after a power cut.
fn write_durably(file: &Path, text: &str) -> std::io::Result<()> {
    std::fs::write(file, text)?;
    std::fs::File::open(file)?.sync_all()?;
    sync_names(file)
}

/// The names beside this one are on the disk when it returns.
fn sync_names(path: &Path) -> std::io::Result<()> {
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    std::fs::File::open(above.unwrap_or(Path::new(".")))?.sync_all()
}

fn folder(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!(
        "{}: {error}; make it writable, or choose another with --data-dir",
        path.display()
    ))
    .coded(Code::FolderUnusable)
}
