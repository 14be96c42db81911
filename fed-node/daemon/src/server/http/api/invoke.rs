//! Calls a gRPC service in this process with an encoded message.

use axum::http::uri::PathAndQuery;
use bytes::{Buf, BufMut, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::service::Routes;
use tonic::{Request, Status, Streaming};

use crate::service::Caller;

/// Returns the encoded replies; a unary RPC has one.
pub(super) async fn invoke(
    services: Routes,
    path: String,
    caller: Caller,
    message: Vec<u8>,
) -> Result<Streaming<Bytes>, Status> {
    let path = PathAndQuery::try_from(path).map_err(|why| Status::internal(why.to_string()))?;
    let mut request = Request::new(message);
    request.extensions_mut().insert(caller);
    // A router is always ready.
    let mut client = Grpc::new(services).max_decoding_message_size(usize::MAX);
    Ok(client.server_streaming(request, path, Verbatim).await?.into_inner())
}

struct Verbatim;

impl Codec for Verbatim {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Verbatim {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
