//! Service methods for the audio of sounds.

use fed_core::command::Command;
use fed_core::kinds::{RecordCommand, Schema, Sound};
use fed_core::map::MapView;
use fed_core::records::Role;
use fed_node_base::audio;
use fed_proto::client as pb;
use fed_raft::ProposeError;

use crate::service::error::{damaged, not_proposed};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

/// In base64, this fits into an HTTP request.
const MAX_UPLOAD_BYTES: usize = 6_000_000;
/// About 18 hours.
const MAX_TOTAL_BYTES: u64 = 1 << 30;

impl ApiService {
    pub(crate) async fn upload_sound(
        &self,
        caller: &Caller,
        request: pb::UploadSoundRequest,
    ) -> ServiceResult<pb::UploadSoundReply> {
        let run = async {
            self.must_hold_now(caller)?;
            let (needed, current) = (Schema::of::<Sound>().level(), self.0.cluster.feature_level());
            if needed > current {
                return Err(not_proposed(&ProposeError::FeatureLevel { needed, current }));
            }
            if request.file.len() > MAX_UPLOAD_BYTES {
                return Err(ServiceError::out_of_range(
                    "the file is larger than the limit of 6 MB: use MP3, or `fed-node sound add --file`",
                ));
            }
            let staged = self.0.sounds.upload(request.file).await?;
            let (audio, seconds) = (staged.id.clone(), audio::seconds(&staged.wav));
            self.0.door.did(&caller.who, &format!("uploaded sound audio {audio}"));
            Ok(pb::UploadSoundReply { audio, seconds })
        };
        self.call(caller, "UploadSound", run).await
    }

    pub(crate) async fn download_sound(
        &self,
        caller: &Caller,
        request: pb::DownloadSoundRequest,
    ) -> ServiceResult<pb::DownloadSoundReply> {
        let run = async {
            let (sounds, id) = (&self.0.sounds, &request.audio);
            let path = sounds.store.path(id);
            path.map_err(|why| ServiceError::invalid_argument(why.to_string()))?;
            // Other audio can be an imported voicemail message.
            let all = self.read(pb::Consistency::Local as i32, false, |reader| {
                reader.view.records::<Sound>()
            });
            if all
                .await?
                .iter()
                .all(|(_, sound)| sound.value.audio.as_ref() != Some(id))
            {
                if !caller.role.holds(Role::Operator) {
                    return Err(ServiceError::not_found("no sound has this audio"));
                }
                self.0
                    .door
                    .did(&caller.who, &format!("downloaded unused sound audio {id}"));
            }
            let wav = sounds.audio(id).await;
            let wav = wav.map_err(|why| ServiceError::not_found(why.to_string()))?;
            Ok(pb::DownloadSoundReply { wav })
        };
        self.call(caller, "DownloadSound", run).await
    }

    /// Refuses a command that gives a sound audio that this node does not have.
    pub(crate) fn check_sound_audio(&self, command: &Command, view: &MapView<'_>) -> ServiceResult<()> {
        let Some(put) = RecordCommand::of(command) else {
            return Ok(());
        };
        let Some(audio) = put.value::<Sound>().and_then(|sound| sound.audio) else {
            return Ok(());
        };
        let name = &put.record.id;
        let stored = Sound::audio_of(view, name).map_err(|error| damaged(&error))?;
        let sounds = &self.0.sounds;
        if sounds.claim(&audio) && stored.as_ref() != Some(&audio) {
            let mut all = crate::backup::audio_in(view).map_err(|error| ServiceError::internal(error.to_string()))?;
            all.retain(|id, _| *id != audio && Some(id) != stored.as_ref());
            let (others, size) = (
                all.keys().map(|id| sounds.store.size(id)).sum::<u64>(),
                sounds.store.size(&audio),
            );
            // A federation that is above the limit may still replace a sound.
            if others + size > MAX_TOTAL_BYTES && size > stored.map_or(0, |id| sounds.store.size(&id)) {
                return Err(ServiceError::failed_precondition(format!(
                    "sound {name}: all sounds together may have 1 GiB, because every node stores them: remove some"
                )));
            }
            return Ok(());
        } else if stored.as_ref() == Some(&audio) {
            return Ok(());
        }
        Err(ServiceError::failed_precondition(format!(
            "the audio of sound {name} is not stored at this node: upload it first, with --file or UploadSound"
        )))
    }
}
