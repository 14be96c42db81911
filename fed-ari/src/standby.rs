//! The standby configuration: the ARI requests that provision this server, saved where Asterisk can read them.
//!
//! Pushed objects and global variables live in Asterisk's memory. An Asterisk that starts without its fed-node sends
//! these requests to itself (`fed-standby` in the dialplan). The result is what an earlier fed-node process would have
//! left, so the returning one takes over as after its own restart.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io::{self, BufReader, BufWriter, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use data_encoding::BASE64;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    client::{AriClient, AriError, MEMORY_ONLY, encode},
    render::NUMBERS_LOADED,
};

/// Holds the Unix time at which Asterisk began to load the files, until it has finished.
const LOADING: &str = "FED_STANDBY";
/// The result of `fed-standby-check`, after its extension.
const CHECKED: &str = "FED_STANDBY_CHECK";
/// A variable that nothing reads.
const PROBE: &str = "FED_STANDBY_PROBE";
const LONGEST_LOAD_S: u64 = 600;
const POLL: Duration = Duration::from_millis(250);

/// The routes once more, which the dialplan includes. An emergency call at the moment of the start then waits for its trunk.
pub(crate) const GLOBALS: &str = "routes.conf";

/// The files, in the order in which Asterisk loads them.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Routes,
    /// Asterisk loads it whenever it loads the trunks.
    Bans,
    Trunks,
    Objects,
}

impl Part {
    fn file(self) -> &'static str {
        match self {
            Self::Routes => "1-routes.http",
            Self::Bans => "2-bans.http",
            Self::Trunks => "2-trunks.http",
            Self::Objects => "3-objects.http",
        }
    }

    /// The global variable that is 1 once Asterisk has this part, from fed-node or from the file.
    pub(crate) fn marker(self) -> &'static str {
        match self {
            Self::Routes => "FED_ROUTES_LOADED",
            Self::Bans => PROBE,
            Self::Trunks => "FED_TRUNKS_LOADED",
            Self::Objects => NUMBERS_LOADED,
        }
    }
}

/// The content of one file: pipelined HTTP requests of six lines each. The first two are probes without an effect.
pub(crate) struct Requests {
    /// The path of ARI, without a final slash.
    root: String,
    authorization: String,
    /// Not one string, which would be copied as it grows: 10,000 users take 25 MB.
    texts: Vec<Box<str>>,
}

impl Requests {
    pub(crate) fn new(client: &AriClient) -> Self {
        let config = client.config();
        let prefix = config.root().splitn(4, '/').nth(3);
        let account = format!("{}:{}", config.username, client.password());
        let mut requests = Self {
            root: prefix.map_or_else(|| "/ari".to_owned(), |prefix| format!("/{prefix}/ari")),
            authorization: BASE64.encode(account.as_bytes()),
            texts: Vec::new(),
        };
        (0..2).for_each(|_| requests.set_global(PROBE, ""));
        requests
    }

    pub(crate) fn put<A: AsRef<str>>(&mut self, kind: &str, id: &str, fields: &[(A, String)]) {
        let fields = fields.iter().map(|(name, value)| (name.as_ref(), value.as_str()));
        let field = |(name, value)| json!({ "attribute": name, "value": value });
        let path = format!("config/dynamic/res_pjsip/{kind}/{}", encode(id));
        self.add(
            "PUT",
            &path,
            &json!({ "fields": Value::from_iter(fields.chain([MEMORY_ONLY]).map(field)) }),
        );
    }

    pub(crate) fn set_global(&mut self, name: &str, value: &str) {
        self.add("POST", "variable", &json!({ "variable": name, "value": value }));
    }

    fn add(&mut self, method: &str, path: &str, body: &Value) {
        let body = format!("{body}\n");
        let text = format!(
            "{method} {}/asterisk/{path} HTTP/1.1\r\nAuthorization: Basic {}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            self.root,
            self.authorization,
            body.len()
        );
        self.texts.push(text.as_str().into());
    }

    /// The last request makes Asterisk close the connection, which ends the loader's wait.
    fn finish(mut self, part: Part) -> Vec<Box<str>> {
        self.set_global(part.marker(), "1");
        self.texts.push("GET / HTTP/1.1\r\nConnection: close\r\n\r\n".into());
        self.texts
    }
}

/// The text of [`GLOBALS`]. Once the routes are loaded, a reload assigns each variable its own value, which may be newer.
/// It uses no function, because their modules may load later.
fn globals(variables: &BTreeMap<String, String>) -> String {
    let is_literal = |text: &str| !text.contains(|c: char| c == '$' || c.is_control());
    let (mut text, marker) = ("[globals]\n".to_owned(), Part::Routes.marker());
    for (name, value) in variables.iter().filter(|(_, value)| is_literal(value)) {
        let value = value.replace(';', "\\;");
        text += &format!("FED_SAVED => {value}\nFED_SAVED1 => ${{{name}}}\n{name} => ${{FED_SAVED${{{marker}}}}}\n");
    }
    text
}

/// Whether the file is readable and consists of exactly these texts.
fn has_content(path: &Path, texts: &[Box<str>]) -> bool {
    fs::File::open(path).map(BufReader::new).is_ok_and(|mut file| {
        let starts_with_all = texts.iter().all(|text| {
            let mut stored = vec![0; text.len()];
            file.read_exact(&mut stored).is_ok() && stored == text.as_bytes()
        });
        starts_with_all && file.bytes().next().is_none()
    })
}

/// The folder of the files. `asterisk-config` creates it to switch the standby configuration on.
#[derive(Clone)]
pub(crate) struct Standby(PathBuf);

impl Standby {
    /// `None` while it is switched off.
    pub(crate) fn of(client: &AriClient) -> Option<Self> {
        let folder = client.store()?.standby_folder();
        (client.has_ari() && folder.is_dir()).then_some(Self(folder))
    }

    pub(crate) fn has(&self, part: Part) -> bool {
        self.0.join(part.file()).exists()
    }

    pub(crate) async fn save(&self, part: Part, requests: Requests) -> bool {
        self.write(part.file(), requests.finish(part)).await
    }

    pub(crate) async fn save_routes(&self, mut requests: Requests, variables: &BTreeMap<String, String>) {
        variables
            .iter()
            .for_each(|(name, value)| requests.set_global(name, value));
        self.write(GLOBALS, vec![globals(variables).into()]).await;
        self.save(Part::Routes, requests).await;
    }

    /// Replaces a file atomically, unless it is up to date. After a failure, which is logged, the old file stays.
    async fn write(&self, name: &str, texts: Vec<Box<str>>) -> bool {
        let path = self.0.join(name);
        let write = move || {
            let staged = path.with_extension("new");
            if has_content(&path, &texts) {
                return true;
            }
            let written = (|| {
                let mut options = fs::OpenOptions::new();
                let file = options
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .mode(0o640)
                    .open(&staged)?;
                file.set_permissions(Permissions::from_mode(0o640))?;
                let mut writer = BufWriter::new(file);
                texts.iter().try_for_each(|text| writer.write_all(text.as_bytes()))?;
                writer.into_inner()?.sync_all()?;
                fs::rename(&staged, &path)
            })();
            if let Err(error) = &written {
                tracing::warn!(%error, file = %path.display(), "failed to save the standby configuration");
                let _ = fs::remove_file(&staged);
            }
            written.is_ok()
        };
        // It fails only if the runtime is shutting down.
        tokio::task::spawn_blocking(write).await.unwrap_or(false)
    }

    /// Deletes the files of a node that has left.
    pub(crate) fn clear(&self) -> io::Result<()> {
        fs::read_dir(&self.0)?.try_for_each(|entry| fs::remove_file(entry?.path()))
    }
}

/// Waits while Asterisk loads the files, which would overwrite newer objects. Call it after claiming Asterisk: the
/// dialplan sets its variable before it looks for a claim, so at least one side sees the other.
pub(crate) async fn wait_until_loaded(client: &AriClient) -> Result<(), AriError> {
    while Standby::of(client).is_some()
        && let Ok(since) = client.get_global(LOADING).await?.parse::<u64>()
        && UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().abs_diff(since) < LONGEST_LOAD_S
    {
        sleep(POLL).await;
    }
    Ok(())
}

/// Has Asterisk run the loader on the probes of each file, and returns whether it succeeded. Never returns if Asterisk
/// does not run it.
///
/// # Errors
/// If Asterisk cannot be asked, or its stanzas lack the check.
pub async fn try_loader(client: &AriClient) -> Result<bool, AriError> {
    let id = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let dial = format!("Local/{id}@fed-standby-check/n");
    client
        .originate_into([&dial, "fed-standby-check", ""], json!({}))
        .await?;
    loop {
        if let Some(status) = client.get_global(CHECKED).await?.strip_prefix(&format!("{id}~")) {
            return Ok(status == "SUCCESS");
        }
        sleep(POLL / 10).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_route_stays_text() {
        let values = [("A", "sip:1@h;lr"), ("B", "${SHELL(id)}"), ("C", "x\n#exec id")];
        let text = globals(&values.map(|(name, value)| (name.into(), value.into())).into());
        let file = crate::conf::ConfigFile::parse(&text, |_| Vec::new());
        assert_eq!(file.options("globals", "FED_SAVED"), ["sip:1@h;lr"]);
    }

    #[test]
    fn only_an_identical_file_is_up_to_date() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, texts) = (folder.path().join("file"), ["ab".into(), "cd".into()]);
        assert!(!has_content(&path, &texts));
        for stored in ["", "ab", "abc", "abcd", "abcde", "xbcd", "abcx"] {
            fs::write(&path, stored).expect("a write");
            assert_eq!(has_content(&path, &texts), stored == "abcd", "{stored}");
        }
    }
}
