//! Where the Asterisks come from: Debian root folders in a cache outside the checkout, made by `scripts/lab-roots`,
//! or the root folders in `FED_LAB_ASTERISKS`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::command;

/// A version of Asterisk that the lab can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// 16.28, from Debian bullseye.
    V16,
    /// 22.10, from Debian forky.
    V22,
    /// One from `FED_LAB_ASTERISKS`.
    Installed(&'static Installation),
}

/// A root folder in which an Asterisk is installed.
#[derive(Debug, PartialEq, Eq)]
pub struct Installation {
    root: PathBuf,
    release: String,
    major: u8,
}

impl Installation {
    fn at(folder: &Path) -> Result<Self> {
        for part in ["usr/sbin/asterisk", "etc/asterisk", "etc/hosts", "var/lib/asterisk"] {
            ensure!(folder.join(part).exists(), "it has no {part}");
        }
        let root = folder.canonicalize()?;
        let printed = command::finish(Command::new("chroot").arg(&root).args(["/usr/sbin/asterisk", "-V"]))?;
        let release = printed.trim().trim_start_matches("Asterisk ").to_owned();
        let major = (release.split(|c: char| !c.is_ascii_digit()))
            .find_map(|digits| digits.parse().ok())
            .with_context(|| format!("{release:?} is not a release"))?;
        Ok(Self { root, release, major })
    }
}

/// The Asterisks in `FED_LAB_ASTERISKS`, which replace those of hosts 1, 2, 3 and so on in turn.
///
/// # Errors
/// If a folder has no working Asterisk.
pub fn replacements() -> Result<Vec<Version>> {
    let list = std::env::var("FED_LAB_ASTERISKS").unwrap_or_default();
    let version = |folder: &str| {
        let found = Installation::at(Path::new(folder))
            .with_context(|| format!("FED_LAB_ASTERISKS: {folder} is not a root folder with a working Asterisk"))?;
        Ok(Version::Installed(Box::leak(Box::new(found))))
    };
    list.split(':')
        .filter(|folder| !folder.is_empty())
        .map(version)
        .collect()
}

impl Version {
    /// The major number.
    pub fn number(self) -> u8 {
        match self {
            Self::V16 => 16,
            Self::V22 => 22,
            Self::Installed(found) => found.major,
        }
    }

    /// The whole version.
    pub fn release(self) -> &'static str {
        match self {
            Self::V16 => "16.28.0",
            Self::V22 => "22.10.1",
            Self::Installed(found) => &found.release,
        }
    }

    /// The root folder, made now when it is missing (a minute or two, needs root and a Debian mirror).
    ///
    /// # Errors
    /// When it cannot be made.
    pub(super) fn root(self) -> Result<PathBuf> {
        self.root_with("")
    }

    /// The same with systemd.
    pub(super) fn bootable_root(self) -> Result<PathBuf> {
        self.root_with("-systemd")
    }

    fn root_with(self, suffix: &str) -> Result<PathBuf> {
        if let Self::Installed(found) = self {
            return Ok(found.root.clone());
        }
        let script = checkout().join("scripts/lab-roots");
        let printed = command::finish(Command::new(&script).arg(format!("{}{suffix}", self.number())))?;
        Ok(PathBuf::from(
            printed.lines().last().context("lab-roots printed no folder")?,
        ))
    }
}

/// The top folder of the checkout: of the one that cargo runs this for, where it does. Checkouts share a target folder, and what one of them has
/// built may serve another.
pub fn checkout() -> PathBuf {
    let of_a_crate = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&of_a_crate)
        .parent()
        .expect("the crate lies in the checkout")
        .to_owned()
}

/// Why no lab can run on this machine; `Ok` when it can.
///
/// # Errors
/// The reason, in words for the person who runs the tests.
pub fn available() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!("not root: network namespaces and Debian root folders need it");
    }
    for (program, package) in [
        ("ip", "iproute2"),
        ("nft", "nftables"),
        ("nsenter", "util-linux"),
        ("unshare", "util-linux"),
        ("setpriv", "util-linux"),
        ("sipp", "sip-tester"),
    ] {
        let found = std::env::var_os("PATH").is_some_and(|paths| {
            std::env::split_paths(&paths)
                .chain(["/usr/sbin".into()])
                .any(|p| p.join(program).exists())
        });
        if !found {
            bail!("{program} is missing: apt-get install {package} (scripts/prerequisites lab does it)");
        }
    }
    command::run("ip", &["netns", "list"]).context("network namespaces cannot be used here")?;
    Version::V16.root().and(Version::V22.root()).map(drop)
}
