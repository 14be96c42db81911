//! The API for the audio of sounds, which `service::sounds` stores and replicates.

use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::grpc::LARGEST_REQUEST;
use crate::server::http::api::routes::{Verb, route};

pub(super) const FEATURE: Feature = Feature::new(&[SOUNDS]).with_routes(&[
    route(Verb::Post, "/v1/sounds", "UploadSound"),
    route(Verb::Get, "/v1/sounds/{id}", "DownloadSound").id("audio"),
]);

api! {
    SOUNDS = sounds_server::{Sounds, SoundsServer} limit LARGEST_REQUEST {}
    UploadSound: upload_sound(pb::UploadSoundRequest) -> pb::UploadSoundReply, Operator, Audited;
    DownloadSound: download_sound(pb::DownloadSoundRequest) -> pb::DownloadSoundReply, Reader, Unaudited;
}
