//! Converts, uploads and downloads audio.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use fed_node_base::{Exit, Failure, Outcome, audio};
use fed_proto::client as pb;
use fed_proto::client::sounds_client::SoundsClient;
use tonic::Code;

use super::Client;

const BUSY_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_FILE_BYTES: u64 = 100_000_000;

/// Uploads converted audio, and returns its id.
pub async fn send(client: &Client, file: Vec<u8>) -> Outcome<String> {
    let (request, started) = (pb::UploadSoundRequest { file }, Instant::now());
    let reply = loop {
        match SoundsClient::new(client.channel())
            .max_decoding_message_size(fed_client::LARGEST_REPLY)
            .upload_sound(request.clone())
            .await
        {
            // The node takes only a few uploads at a time.
            Err(status) if status.code() == Code::ResourceExhausted && started.elapsed() < BUSY_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            reply => break reply,
        }
    };
    let reply = reply.map_err(|status| match status.code() {
        Code::Unimplemented => Failure::new(Exit::Refused, "this node has no sounds: upgrade every node first"),
        // An upload changes nothing in the map, so its outcome is never unknown.
        _ => Failure::of_read(status),
    });
    Ok(reply?.into_inner().audio)
}

/// The audio of a file, as nodes store it.
pub fn convert(path: &Path) -> Result<Vec<u8>, String> {
    let source = read(path).map_err(|error| error.to_string())?;
    audio::convert(&audio::labelled(path, source)).map_err(|error| error.to_string())?
}

pub async fn download(client: &Client, audio: &str) -> Outcome<Vec<u8>> {
    let request = pb::DownloadSoundRequest {
        audio: audio.to_owned(),
    };
    let reply = SoundsClient::new(client.channel())
        .max_decoding_message_size(fed_client::LARGEST_REPLY)
        .download_sound(request)
        .await;
    Ok(reply.map_err(Failure::of_read)?.into_inner().wav)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other("the file is larger than the limit of 100 MB"));
    }
    Ok(bytes)
}
