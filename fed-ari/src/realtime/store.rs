//! The lifecycle of the file: creation, permissions, transactions and deletion.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::PathBuf,
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use rusqlite::{Connection, OpenFlags, TransactionBehavior, config::DbConfig};

const DATABASE: &str = "devices.db";

/// Asterisk is in the files' group. A reader needs to write the WAL index, or lookups fail during a commit.
const FILES: [(&str, u32); 3] = [(DATABASE, 0o640), ("devices.db-wal", 0o640), ("devices.db-shm", 0o660)];

/// Present after a switch to push, until Asterisk has been restarted.
const RETIRED: &str = "retired";

const SCHEMA_VERSION: u32 = 1;

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}; check the folder's owner and free space, or empty the folder, run `fed-node asterisk-config --write` and \
     restart Asterisk"
)]
pub struct DatabaseError(String);

impl From<rusqlite::Error> for DatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<io::Error> for DatabaseError {
    fn from(error: io::Error) -> Self {
        Self(error.to_string())
    }
}

/// The realtime database of one server. It need not exist.
pub struct Store {
    folder: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// With the inode of its file.
    connection: Option<(u64, Connection)>,
    /// How many files have been opened.
    generation: u64,
    withdrawn: bool,
}

impl Store {
    /// The database in `folder`. Opens nothing yet.
    pub fn new(folder: PathBuf) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { folder, state })
    }

    /// The path of the database.
    pub fn path(&self) -> PathBuf {
        self.folder.join(DATABASE)
    }

    /// The folder from which Asterisk plays sounds, each as `<audio>.wav`.
    pub fn sound_folder(&self) -> PathBuf {
        self.folder.join("sounds")
    }

    /// The folder of the standby configuration, which Asterisk reads with the same permissions as the database.
    pub fn standby_folder(&self) -> PathBuf {
        self.folder.join("standby")
    }

    /// The file with what the dialplan of a home gains.
    #[doc(hidden)]
    pub fn directory_file(&self) -> PathBuf {
        self.folder.join("directory.conf")
    }

    /// Creates the database for the folder's owner, or corrects the permissions of the existing one.
    ///
    /// # Errors
    /// If the folder is not writable, or the file is damaged.
    pub fn create(&self) -> Result<(), DatabaseError> {
        self.remove(RETIRED)?;
        if !self.path().exists() {
            self.delete()?;
            let mut options = fs::OpenOptions::new();
            let file = options.write(true).create_new(true).mode(0o640).open(self.path())?;
            fchown(&file, Some(fs::metadata(&self.folder)?.uid()), None)?;
        }
        let mut connection = self.connect()?;
        connection.pragma_update(None, "journal_mode", "WAL")?;
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if version(&transaction)? == 0 {
            transaction.execute_batch(include_str!("schema.sql"))?;
        }
        transaction.commit()?;
        self.validate(&connection)
    }

    /// Has the node delete the database as soon as Asterisk runs without it.
    ///
    /// # Errors
    /// If the folder is not writable.
    pub fn retire(&self) -> io::Result<()> {
        let marker = self.folder.join(RETIRED);
        if self.path().exists() && !marker.exists() {
            fs::File::create_new(marker)?;
        }
        Ok(())
    }

    /// Deletes the database. A running Asterisk keeps reading the file that it has open.
    ///
    /// # Errors
    /// If the folder is not writable.
    pub fn delete(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.connection = None;
        FILES.iter().try_for_each(|(name, _)| self.remove(name))?;
        self.remove(RETIRED)
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.folder.join(RETIRED).exists()
    }

    /// True also for a file that was unlinked while open, because Asterisk may still read it.
    pub(crate) fn exists(&self) -> bool {
        self.path().exists() || self.state.lock().connection.is_some()
    }

    /// A number that changes when the file is replaced. Blocks.
    pub(crate) fn generation(&self) -> Result<u64, DatabaseError> {
        let mut state = self.state.lock();
        self.open(&mut state)?;
        Ok(state.generation)
    }

    /// Runs `work` in a transaction. Blocks.
    pub(crate) fn transact<T>(
        &self,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, DatabaseError> {
        let mut state = self.state.lock();
        if state.withdrawn {
            return Err(DatabaseError("this node has left the federation".into()));
        }
        let transaction = self
            .open(&mut state)?
            .transaction_with_behavior(TransactionBehavior::Immediate)?;
        let result = work(&transaction)?;
        transaction.commit()?;
        // An import must not starve a registration.
        MutexGuard::unlock_fair(state);
        Ok(result)
    }

    /// As [`Store::transact`], on the blocking pool.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let store = Arc::clone(self);
        let task = tokio::task::spawn_blocking(move || store.transact(work));
        task.await.map_err(io::Error::from)?
    }

    /// Erases all devices and refuses further writes. Returns the number of endpoints. Blocks.
    pub(crate) fn withdraw(&self) -> Result<usize, DatabaseError> {
        let mut state = self.state.lock();
        let connection = self.open(&mut state)?;
        let endpoints = super::tables::clear(connection)?;
        connection.pragma_update(None, "wal_checkpoint", "TRUNCATE")?;
        state.withdrawn = true;
        Ok(endpoints)
    }

    fn open<'a>(&self, state: &'a mut State) -> Result<&'a mut Connection, DatabaseError> {
        if let Ok(file) = fs::metadata(self.path())
            && state.connection.as_ref().is_none_or(|(inode, _)| *inode != file.ino())
        {
            state.connection = None;
            let connection = self.connect()?;
            self.validate(&connection)?;
            state.connection = Some((file.ino(), connection));
            state.generation += 1;
        }
        let connection = state.connection.as_mut().map(|(_, connection)| connection);
        connection.ok_or_else(|| DatabaseError("the file does not exist".into()))
    }

    fn connect(&self) -> Result<Connection, DatabaseError> {
        // Root runs `create` in a folder that the node's account can write.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NOFOLLOW;
        let connection = Connection::open_with_flags(self.folder.canonicalize()?.join(DATABASE), flags)?;
        // Keeps the WAL and its index, which Asterisk needs but cannot create.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        connection.set_prepared_statement_cache_capacity(64);
        // Commits lost in a power failure are restored from the map.
        connection.pragma_update(None, "synchronous", "NORMAL")?;
        connection.pragma_update(None, "secure_delete", "ON")?;
        Ok(connection)
    }

    fn validate(&self, connection: &Connection) -> Result<(), DatabaseError> {
        let found = version(connection)?;
        if found != SCHEMA_VERSION {
            return Err(DatabaseError(format!("unsupported schema version {found}")));
        }
        for (name, mode) in FILES {
            // By path: closing another descriptor of these files would release SQLite's locks.
            let path = self.folder.join(name);
            let file = fs::symlink_metadata(&path)?;
            if file.is_file() && file.mode() & 0o777 != mode {
                fs::set_permissions(path, Permissions::from_mode(mode))?;
            }
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.folder.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn version(connection: &Connection) -> rusqlite::Result<u32> {
    connection.pragma_query_value(None, "user_version", |row| row.get(0))
}
