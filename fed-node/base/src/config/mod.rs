//! The configuration of a node: one table of keys ([`keys::KEYS`]) that serves the TOML file, the environment and the
//! command line alike. A flag wins over the environment, the environment over the file, the file over the default.

mod asterisk_user;
pub mod effective;
mod error;
pub mod example;
mod file;
mod flags;
mod keys;
pub mod load;
pub mod paths;
mod secret;
mod types;
mod value;
mod whole;

pub(crate) use asterisk_user::user_name;
pub use asterisk_user::{Account, AsteriskUser, asterisk_account, asterisk_group};
pub use effective::effective;
pub use error::{ConfigError, ConfigErrors, Origin};
pub use example::example;
pub use flags::{ConfigFlags, FLAGS_HEADING};
pub use keys::{KEYS, Key};
pub use load::{CONSOLE_SESSION, SIMULATED, is_simulated};
pub use load::{DEFAULT_FILE, GENERATED_PASSWORD, load, load_with};
pub use secret::refuse_open_file;
pub use secret::{Secret, read_secret_file};
pub use types::{
    AgiConfig, AsteriskConfig, BackupConfig, ClientConfig, Config, DiskConfig, LogConfig, LogFormat, MetricsConfig,
    NodeConfig, PeerConfig, RaftConfig, RedirectConfig, RedirectTransport, SipConfig,
};
