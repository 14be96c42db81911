//! The events of calls, and the story of one.

use tokio::time::sleep;
use tonic::Streaming;

use crate::client::FIRST_BACKOFF;
use crate::error::Attempt;
use crate::{Client, Error, Result, pb};

/// The events of calls at all servers. If its node fails, it resumes at another, and yields a `gap` only for what is lost.
#[derive(Debug)]
pub struct CallWatch {
    client: Client,
    request: pb::WatchCallsRequest,
    /// Whether the program has asked for `progress` events, which the watch always gets.
    wants_progress: bool,
    stream: Option<Streaming<pb::CallEvent>>,
    /// Why the last stream ended, until the next has shown whether its node can resume.
    interruption: Option<String>,
    /// The event that follows a gap.
    queued: Option<pb::CallEvent>,
}

impl Client {
    /// Watches the calls that the request selects; by default all. It begins with those in progress.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn watch_calls(&self, mut request: pb::WatchCallsRequest) -> Result<CallWatch> {
        Ok(CallWatch {
            wants_progress: std::mem::replace(&mut request.progress, true),
            interruption: None,
            queued: None,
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
        loop {
            let event = match self.queued.take() {
                Some(event) => event,
                None => self.receive().await?,
            };
            if !event.id.is_empty() {
                self.request.after.clone_from(&event.id);
            }
            if self.wants_progress || event.kind != "progress" {
                return Ok(event);
            }
        }
    }

    async fn receive(&mut self) -> Result<pb::CallEvent> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                absent => {
                    // A stopping node may accept the request and close it at once.
                    sleep(FIRST_BACKOFF).await;
                    absent.insert(self.client.open_calls(&self.request).await?)
                }
            };
            let why = match stream.message().await {
                Ok(Some(event)) => {
                    // A node of an earlier release has ignored the id, and sends none.
                    let Some(why) = self.interruption.take().filter(|_| event.id.is_empty()) else {
                        return Ok(event);
                    };
                    self.queued = Some(event);
                    self.request.after.clear();
                    return Ok(gap(why));
                }
                Ok(None) => "the node has stopped".to_owned(),
                Err(status) if Attempt::of(&status) == Attempt::Refused => {
                    self.stream = None;
                    return Err(Error::Refused(status));
                }
                Err(status) => status.message().to_owned(),
            };
            self.stream = None;
            self.client.rotate();
            if self.request.after.is_empty() {
                return Ok(gap(why));
            }
            self.interruption = Some(why);
        }
    }
}

fn gap(why: String) -> pb::CallEvent {
    let mut gap = pb::CallEvent::default();
    (gap.kind, gap.detail) = ("gap".to_owned(), why);
    gap.at_unix_ms = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    gap
}
