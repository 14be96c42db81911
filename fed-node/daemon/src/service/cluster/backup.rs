//! Streams a backup to a client, which compresses and encrypts it.

use std::io::{self, Write};

use fed_proto::client as pb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::backup::Source;
use crate::service::ServiceError;

/// What a client reads.
pub(crate) type Stream = ReceiverStream<Result<pb::BackupPart, ServiceError>>;

/// Bytes in one message.
const PART: usize = 64 << 10;
/// Messages that wait for a slow client.
const WAITING: usize = 16;

/// Makes a backup and sends it.
pub(crate) async fn start(source: &Source) -> Result<Stream, ServiceError> {
    let made = source.make().await.map_err(ServiceError::internal)?;
    let (sender, receiver) = mpsc::channel(WAITING);
    tokio::task::spawn_blocking(move || {
        let out = io::BufWriter::with_capacity(PART, Parts(sender.clone()));
        if let Err(error) = made.pack(out) {
            // A client that went away is told nothing.
            let _ = sender.blocking_send(Err(ServiceError::internal(format!(
                "the backup was interrupted: {error}"
            ))));
        }
    });
    Ok(ReceiverStream::new(receiver))
}

struct Parts(mpsc::Sender<Result<pb::BackupPart, ServiceError>>);

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(PART)];
        let part = pb::BackupPart { data: bytes.to_vec() };
        let sent = self.0.blocking_send(Ok(part));
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
