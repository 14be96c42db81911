//! The connection to one node.

use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::pb::call_events_client::CallEventsClient;
use crate::pb::calls_client::CallsClient;
use crate::pb::dialer_client::DialerClient;
use crate::pb::federation_client::FederationClient;
use crate::pb::operations_client::OperationsClient;
use crate::pb::records_client::RecordsClient;
use crate::{Error, Result};

/// The header that carries a request id, `CLIENT.SEQUENCE`.
pub const REQUEST_ID: &str = "fed-request-id";
/// The size limit for replies, in bytes: a page of 1,000 records with room to spare.
pub const LARGEST_REPLY: usize = 16 << 20;

/// An authenticated channel, which any generated client in [`crate::pb`] accepts.
pub type Transport = InterceptedService<Channel, Headers>;

/// Adds the token and the request id to a request.
#[derive(Debug, Clone)]
pub struct Headers {
    authorization: Option<AsciiMetadataValue>,
    pub(crate) request_id: Option<AsciiMetadataValue>,
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        for (name, value) in [("authorization", &self.authorization), (REQUEST_ID, &self.request_id)] {
            if let Some(value) = value {
                request.metadata_mut().insert(name, value.clone());
            }
        }
        Ok(request)
    }
}

/// The connection to one node. It reconnects when needed, but repeats no request.
#[derive(Debug, Clone)]
pub struct Node {
    channel: Channel,
    pub(crate) headers: Headers,
}

impl Node {
    /// Wraps a channel, for programs that set up TLS themselves.
    ///
    /// # Errors
    /// If `token` is anything but the first line of a token file. The key in the rest must never be sent.
    pub fn new(channel: Channel, token: Option<&str>) -> Result<Self> {
        let bearer = |token: &str| {
            let value = format!("Bearer {token}").parse::<AsciiMetadataValue>().ok();
            let mut value = value.filter(|_| token.starts_with("fed1") && !token.contains(char::is_whitespace))?;
            value.set_sensitive(true);
            Some(value)
        };
        let malformed = || Error::Invalid("malformed token: use the output of `fed-node token create`".to_owned());
        let authorization = token.map(|token| bearer(token).ok_or_else(malformed)).transpose()?;
        Ok(Self {
            channel,
            headers: Headers {
                authorization,
                request_id: None,
            },
        })
    }

    /// The channel, for a service without a method here.
    pub fn transport(&self) -> Transport {
        InterceptedService::new(self.channel.clone(), self.headers.clone())
    }

    /// Users, devices, settings, routing and membership.
    pub fn federation(&self) -> FederationClient<Transport> {
        FederationClient::new(self.transport()).max_decoding_message_size(LARGEST_REPLY)
    }

    /// Records of every kind.
    pub fn records(&self) -> RecordsClient<Transport> {
        RecordsClient::new(self.transport()).max_decoding_message_size(LARGEST_REPLY)
    }

    /// Diagnostics.
    pub fn operations(&self) -> OperationsClient<Transport> {
        OperationsClient::new(self.transport()).max_decoding_message_size(LARGEST_REPLY)
    }

    /// Originate and hang up.
    pub fn calls(&self) -> CallsClient<Transport> {
        CallsClient::new(self.transport())
    }

    /// Originate, with the id of the call.
    pub fn dialer(&self) -> DialerClient<Transport> {
        DialerClient::new(self.transport())
    }

    /// The events and stories of calls.
    pub fn call_events(&self) -> CallEventsClient<Transport> {
        CallEventsClient::new(self.transport()).max_decoding_message_size(LARGEST_REPLY)
    }
}
