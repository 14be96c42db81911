//! Moves the recordings of a node that leaves to the other members.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use fed_core::ids::NodeId;
use tokio::{fs, io::AsyncWriteExt};

use super::{
    name::Recording,
    store::{self, Staged},
};
use crate::{call::Result, runtime::Services};

/// Carries a name and a size. The receiver reads that recording from the sender, and replies when it is on disk.
const SERVICE: PeerRequest<(String, u64), ()> = PeerRequest::new("recording-handover", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Default)]
struct IsLeaving(AtomicBool);

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |from, (name, size): (String, u64)| {
            let services = Arc::clone(&shared);
            async move {
                accept(&services, from, &name, size)
                    .await
                    .map_err(|why| why.to_string())
            }
        });
}

async fn accept(services: &Services, from: NodeId, name: &str, size: u64) -> Result {
    let mut recording = Recording::parse(name).ok_or("invalid name")?;
    recording.node = from;
    // A handover of this node may have missed the file, so the sender must keep it.
    let check_staying = || match services.is_leaving() {
        true => Err("it is leaving".into()),
        false => Ok(()),
    };
    check_staying()?;
    let (mut staged, mut offset) = (Staged::create(services, size).await?, 0);
    while offset < size {
        let chunk = services.read_recording(&recording, offset).await?;
        if chunk.is_empty() {
            return Err("the recording is shorter than announced".into());
        }
        staged.file.write_all(&chunk).await?;
        offset += chunk.len() as u64;
    }
    staged.keep(services, &recording).await?;
    check_staying()
}

#[doc(hidden)]
impl Services {
    /// While this is set, the node accepts no recordings or call records of others.
    pub fn set_leaving(&self, is_leaving: bool) {
        self.state::<IsLeaving>().0.store(is_leaving, SeqCst);
    }

    /// What [`Services::set_leaving`] has set.
    pub fn is_leaving(&self) -> bool {
        self.state::<IsLeaving>().0.load(SeqCst)
    }

    /// Whether a call is being recorded here.
    pub async fn is_recording(&self) -> bool {
        !self.state::<super::Recorder>().is_idle().await
    }

    /// Moves each finished recording to another member.
    ///
    /// # Errors
    /// If none accepts one. Those that have been moved stay there.
    pub async fn hand_over_recordings(&self) -> Result {
        let mut members = self.members();
        members.retain(|member| *member != self.port.here());
        let mut why = "no other node is up".to_owned();
        let mut held = self.recordings().await?;
        while let Some((recording, _)) = held.pop() {
            let file = store::path(self, &recording);
            // It may have expired meanwhile.
            while let Ok(size) = fs::metadata(&file).await.map(|found| found.len()) {
                let member = *members.first().ok_or_else(|| why.clone())?;
                match self
                    .peers
                    .ask(member, SERVICE, &(recording.to_string(), size), TIMEOUT)
                    .await
                {
                    Ok(()) => {
                        fs::remove_file(&file).await?;
                        members.rotate_left(1);
                    }
                    Err(error) => why = format!("node {}: {error}", members.remove(0)),
                }
            }
            // Calls go on meanwhile.
            if held.is_empty() {
                held = self.recordings().await?;
            }
        }
        Ok(())
    }
}
