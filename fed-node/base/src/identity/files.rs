//! The folder of secrets in the data folder, and files in it that only their owner may read.

use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use fed_core::sealing::SealKey;

/// The file of the key that seals the map's secrets: 64 hexadecimal digits. Further lines are keys that open and do not seal.
pub const CLUSTER_KEY: &str = "cluster.key";
/// Whoever makes a file of this name, at the node that leads, has a new key made.
pub const NEW_KEY_WANTED: &str = "new-cluster-key";

/// The folder of secrets, made if it is not there; nobody but its owner may look into it, nor change what is beside it.
///
/// # Errors
/// When it cannot be made, or others may look into it, or change the data folder.
pub fn folder(data_dir: &Path) -> Result<PathBuf, String> {
    // Whoever may change what is in there puts a node of his own in the place of this one.
    refuse_loose(data_dir, 0o022)?;
    let cluster = data_dir.join("cluster");
    if cluster.exists() {
        refuse_loose(&cluster, 0o022)?;
        refuse_anothers(&cluster)?;
    }
    let folder = data_dir.join("security");
    let shown = folder.display();
    match std::fs::DirBuilder::new().mode(0o700).create(&folder) {
        Ok(()) => sync(data_dir).map_err(|why| format!("{shown}: {why}"))?,
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
        Err(why) => return Err(format!("{shown}: {why}")),
    }
    refuse_loose(&folder, 0o077)?;
    refuse_anothers(&folder)?;
    Ok(folder)
}

/// What is in a file that only its owner may read; `None` where there is no file.
///
/// # Errors
/// When it cannot be read, or others may read or change it: the text says what to do, and nothing of what is in it.
pub(crate) fn read_private(file: &Path) -> Result<Option<String>, String> {
    let shown = file.display();
    let text = match std::fs::read_to_string(file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(why) => return Err(format!("{shown}: {why}")),
    };
    refuse_loose(file, 0o077)?;
    Ok(Some(text))
}

/// Writes a file that only its owner may read; whole and durable, or not at all.
///
/// # Errors
/// When it cannot be written.
pub fn write_private(file: &Path, text: &str) -> std::io::Result<()> {
    write_private_bytes(file, text.as_bytes())
}

pub fn write_private_bytes(file: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let beside = file.with_extension("new");
    let _ = std::fs::remove_file(&beside);
    let mut new = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&beside)?;
    new.write_all(bytes)?;
    new.sync_all()?;
    std::fs::rename(&beside, file)?;
    sync(file.parent().unwrap_or(Path::new(".")))
}

/// Makes the key of a new federation, unless there is one; its id.
///
/// # Errors
/// When it cannot be written, or the one that is there cannot be read.
pub fn make_cluster_key(data_dir: &Path) -> Result<String, String> {
    let file = folder(data_dir)?.join(CLUSTER_KEY);
    if let Some(key) = read_key(&file)? {
        return Ok(key.id().to_owned());
    }
    let key = SealKey::new(rand::random());
    write_private(&file, &format!("{}\n", key.to_hex())).map_err(|why| format!("{}: {why}", file.display()))?;
    Ok(key.id().to_owned())
}

/// The key in that file, if there is one.
pub fn read_key(file: &Path) -> Result<Option<SealKey>, String> {
    let Some(text) = read_private(file)? else {
        return Ok(None);
    };
    refuse_anothers(file)?;
    let key = SealKey::from_hex(&text).ok_or_else(|| {
        format!(
            "{} is not a key of 64 hexadecimal digits: copy it from another node, or restore it",
            file.display()
        )
    })?;
    Ok(Some(key))
}

/// Refuses what has one of the `forbidden` permissions.
pub(crate) fn refuse_loose(path: &Path, forbidden: u32) -> Result<(), String> {
    let (shown, right) = (path.display(), if path.is_dir() { "700" } else { "600" });
    let mode = std::fs::metadata(path)
        .map_err(|why| format!("{shown}: {why}"))?
        .permissions()
        .mode();
    if mode & forbidden == 0 {
        return Ok(());
    }
    Err(format!(
        "{shown} holds secrets and is accessible to other users: chmod {right} {shown}"
    ))
}

/// Refuses what belongs neither to this process's user, nor to the owner of the folder that it is in, nor to root: whatever its permissions are, its
/// owner may read and change it. Root asks about the folder of the node's user as well.
pub(crate) fn refuse_anothers(path: &Path) -> Result<(), String> {
    let owner = |path: &Path| std::fs::metadata(path).map(|found| found.uid());
    let shown = path.display();
    let found = owner(path).map_err(|why| format!("{shown}: {why}"))?;
    let right = path
        .parent()
        .map_or(Ok(0), owner)
        .map_err(|why| format!("{shown}: {why}"))?;
    if [0, right, rustix::process::geteuid().as_raw()].contains(&found) {
        return Ok(());
    }
    Err(format!(
        "{shown} holds secrets but belongs to user {found}: verify its contents, then chown {right} {shown}"
    ))
}

fn sync(folder: &Path) -> std::io::Result<()> {
    std::fs::File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_made_once_and_only_its_owner_may_read_it() {
        let data = tempfile::tempdir().unwrap();
        let id = make_cluster_key(data.path()).unwrap();
        assert_eq!(make_cluster_key(data.path()).unwrap(), id);
        let file = data.path().join("security").join(CLUSTER_KEY);
        let mode = std::fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(read_key(&file).unwrap().unwrap().id(), id);
    }

    #[test]
    fn loose_permissions_are_refused_without_a_word_of_the_secret() {
        let data = tempfile::tempdir().unwrap();
        make_cluster_key(data.path()).unwrap();
        let folder = data.path().join("security");
        let file = folder.join(CLUSTER_KEY);
        let secret = std::fs::read_to_string(&file).unwrap();
        let (above, cluster) = (data.path().to_owned(), data.path().join("cluster"));
        std::fs::create_dir(&cluster).unwrap();
        for (path, mode) in [
            (&file, 0o640),
            (&file, 0o604),
            (&folder, 0o750),
            (&above, 0o720),
            (&above, 0o702),
            (&cluster, 0o777),
        ] {
            let before = std::fs::metadata(path).unwrap().permissions();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
            let error = make_cluster_key(data.path()).unwrap_err();
            assert!(error.contains("chmod") && !error.contains(secret.trim()), "{error}");
            std::fs::set_permissions(path, before).unwrap();
        }
    }

    #[test]
    fn what_belongs_to_another_user_is_refused_with_the_remedy() {
        if !rustix::process::geteuid().is_root() {
            return crate::skip::skip("changing the owner of a file needs root");
        }
        let give = |path: &Path, user| std::os::unix::fs::chown(path, Some(user), None).unwrap();
        let data = tempfile::tempdir().unwrap();
        make_cluster_key(data.path()).unwrap();
        let folder = data.path().join("security");
        let file = folder.join(CLUSTER_KEY);
        for path in [&file, &folder] {
            give(path, 65_534);
            let error = make_cluster_key(data.path()).unwrap_err();
            assert!(error.contains(&format!("chown 0 {}", path.display())), "{error}");
            give(path, 0);
        }
        // The package's folder belongs to the service's user, and root asks there too.
        for path in [data.path(), &folder, &file] {
            give(path, 65_534);
        }
        make_cluster_key(data.path()).unwrap();
    }

    #[test]
    fn a_damaged_key_is_named_and_not_made_anew() {
        let data = tempfile::tempdir().unwrap();
        let file = folder(data.path()).unwrap().join(CLUSTER_KEY);
        write_private(&file, "canary\n").unwrap();
        let error = make_cluster_key(data.path()).unwrap_err();
        assert!(error.contains("64 hexadecimal") && !error.contains("canary"), "{error}");
    }
}
