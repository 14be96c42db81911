//! The events of calls, and the story of one.

use tokio::time::sleep;
use tonic::Streaming;

use crate::client::FIRST_BACKOFF;
use crate::error::Attempt;
use crate::{Client, Error, Result, pb};

/// The events of calls at all servers. If its node fails, it yields a `gap` and continues at another.
#[derive(Debug)]
pub struct CallWatch {
    client: Client,
    request: pb::WatchCallsRequest,
    stream: Option<Streaming<pb::CallEvent>>,
}

impl Client {
    /// Watches the calls that the request selects; by default all. It begins with those in progress.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn watch_calls(&self, request: pb::WatchCallsRequest) -> Result<CallWatch> {
        Ok(CallWatch {
            client: self.clone(),
            stream: Some(self.open_calls(&request).await?),
            request,
        })
    }

    /// What happened to a call.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn call(&self, id: &str) -> Result<pb::CallStory> {
        let mut request = pb::GetCallRequest::default();
        id.clone_into(&mut request.id);
        self.read(request, |node, request| async move {
            node.call_events().get_call(request).await
        })
        .await
    }

    async fn open_calls(&self, request: &pb::WatchCallsRequest) -> Result<Streaming<pb::CallEvent>> {
        let open = |node: crate::Node, request: pb::WatchCallsRequest| async move {
            node.call_events().watch_calls(request).await
        };
        self.read(request.clone(), open).await
    }
}

impl CallWatch {
    /// Waits for the next event. It is cancel safe, and may be called again after an error.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn next(&mut self) -> Result<pb::CallEvent> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            absent => {
                // A stopping node may accept the request and close it at once.
                sleep(FIRST_BACKOFF).await;
                absent.insert(self.client.open_calls(&self.request).await?)
            }
        };
        let why = match stream.message().await {
            Ok(Some(event)) => return Ok(event),
            Ok(None) => "the node has stopped".to_owned(),
            Err(status) if Attempt::of(&status) == Attempt::Refused => {
                self.stream = None;
                return Err(Error::Refused(status));
            }
            Err(status) => status.message().to_owned(),
        };
        self.stream = None;
        self.client.rotate();
        let mut gap = pb::CallEvent::default();
        (gap.kind, gap.detail) = ("gap".to_owned(), why);
        gap.at_unix_ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        Ok(gap)
    }
}
