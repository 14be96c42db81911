//! Asterisk's `recording` folder, from which voicemail and recordings are collected, and why that fails.

use crate::metrics::Metric;
use std::{collections::BTreeMap, io::ErrorKind, path::Path};

use parking_lot::Mutex;

use super::{Fault, Services};

/// What waits in the spool.
const CONTENTS: [&str; 2] = ["recordings", "voicemail"];

#[derive(Default)]
struct Faults(Mutex<BTreeMap<&'static str, String>>);

#[doc(hidden)]
impl Services {
    /// The names of the files in the spool. `is_used`: Asterisk is known to have recorded there.
    ///
    /// # Errors
    /// If it cannot be listed.
    pub async fn spooled(&self, is_used: bool) -> Result<Vec<String>, Fault> {
        let ari = self.ari.as_ref().ok_or("this node has no Asterisk")?;
        if self.is_simulated() {
            return Ok(Vec::new());
        }
        if let Some(names) = ari.list_recordings().await? {
            return Ok(names);
        }
        // Asterisk fails in the same way before the first recording has created the folder.
        let folder = Path::new(&ari.get_global("ASTSPOOLDIR").await?).join("recording");
        let exists = match folder.metadata().map_err(|error| error.kind()) {
            Ok(_) => true,
            Err(ErrorKind::NotFound) if folder.parent().is_some_and(Path::exists) => false,
            // Asterisk may have a file system of its own.
            Err(_) => is_used,
        };
        let why = format!(
            "Asterisk cannot list {}: let its account read every folder there, also lost+found",
            folder.display()
        );
        if exists { Err(why.into()) } else { Ok(Vec::new()) }
    }

    /// Notes why `voicemail` or `recordings` stay in the spool, or that they no longer do.
    pub fn set_spool_fault(&self, content: &'static str, fault: Option<String>) {
        let faults = self.state::<Faults>();
        match fault {
            Some(fault) => faults.0.lock().insert(content, fault),
            None => faults.0.lock().remove(content),
        };
    }

    /// Why something stays in the spool.
    pub fn spool_faults(&self) -> Vec<String> {
        let describe = |(content, why)| format!("{content} cannot be collected: {why}");
        self.state::<Faults>().0.lock().iter().map(describe).collect()
    }

    /// The same in the OpenMetrics text format.
    pub fn spool_metrics(&self) -> String {
        let is_stuck = |content| u8::from(self.state::<Faults>().0.lock().contains_key(content));
        Metric::gauge(
            "fed_node_spool_stuck",
            "1 while files cannot be collected from Asterisk's spool.",
        )
        .by("content", CONTENTS.map(|content| (content, is_stuck(content))))
    }
}
