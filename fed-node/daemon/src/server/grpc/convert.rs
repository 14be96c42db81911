//! Converts the errors and streams of the service layer to their gRPC forms.

use fed_node_base::codes;
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::service::{ErrorKind, Replies, ServiceError};

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        let mut status = Self::new(Code::from_i32(error.kind as i32), error.message);
        if let Some(millis) = error.retry_after_ms {
            status.metadata_mut().insert("retry-after-ms", millis.into());
        }
        if let Some(index) = error.refused_change {
            status.metadata_mut().insert("refused-change", index.into());
        }
        codes::attach(status, error.code)
    }
}

/// For the HTTP API, and for [`crate::service::Leave`], whose released signature returns a status.
impl From<Status> for ServiceError {
    fn from(status: Status) -> Self {
        let kind = ErrorKind::ALL.iter().find(|kind| **kind as i32 == status.code() as i32);
        let number = |name: &str| status.metadata().get(name)?.to_str().ok()?.parse::<u32>().ok();
        Self {
            code: codes::of_status(&status),
            retry_after_ms: number("retry-after-ms").map(u64::from),
            refused_change: number("refused-change"),
            ..Self::new(*kind.unwrap_or(&ErrorKind::Internal), status.message())
        }
    }
}

/// The result of a service method as the type that the generated trait expects.
pub(crate) trait IntoReply<T> {
    fn into_reply(self) -> T;
}

impl<T: prost::Message> IntoReply<T> for T {
    fn into_reply(self) -> T {
        self
    }
}

/// Messages buffered between a service stream and the encoder, so that it can batch them.
const BUFFERED: usize = 16;

// The associated stream types are public API, so the items pass through a channel.
impl<T: Send + 'static> IntoReply<ReceiverStream<Result<T, Status>>> for Replies<T> {
    fn into_reply(mut self) -> ReceiverStream<Result<T, Status>> {
        let (sender, receiver) = mpsc::channel(BUFFERED);
        tokio::spawn(async move {
            while let Ok(slot) = sender.reserve().await {
                let item = tokio::select! {
                    item = self.next() => item,
                    () = sender.closed() => None,
                };
                let Some(item) = item else { return };
                slot.send(item.map_err(Status::from));
            }
        });
        ReceiverStream::new(receiver)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_maps_to_the_grpc_code_of_the_same_name_and_back() {
        for &kind in ErrorKind::ALL {
            let error = ServiceError::new(kind, "text");
            let status = Status::from(error.clone());
            assert_eq!(format!("{:?}", status.code()), format!("{kind:?}"));
            assert_eq!(error.code, codes::of_status(&Status::new(status.code(), "")));
            assert_eq!(ServiceError::from(status), error);
        }
    }

    #[test]
    fn details_become_metadata() {
        let status = Status::from(ServiceError {
            retry_after_ms: Some(250),
            refused_change: Some(1),
            ..ServiceError::internal("text")
        });
        assert_eq!(status.metadata().get("retry-after-ms").unwrap(), "250");
        assert_eq!(status.metadata().get("refused-change").unwrap(), "1");
    }
}
