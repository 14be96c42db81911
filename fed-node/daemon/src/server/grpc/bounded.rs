//! Wraps a request body so that tonic decodes a message only after a scan of its wire format has found it within the
//! [`Quota`].

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::{Body as HttpBody, Frame};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};
use tonic::Status;
use tonic::body::Body;

use super::{DESCRIPTORS, LARGEST_REQUEST};
use crate::server::quota::{Excess, Quota};
use crate::service::ServiceError;

/// A full batch of users with 100 numbers each fits, and so do the ids of the largest import.
const MAX_VALUES: usize = 1 << 19;
/// The compression flag and the length.
const PREFIX: usize = 5;

pub(super) struct Bounded {
    /// `None` after the end or an error.
    inner: Option<Body>,
    message: MessageDescriptor,
    buffer: BytesMut,
}

impl Bounded {
    /// Leaves other paths than the client RPCs alone: they are reflection, whose requests have no lists, or unknown.
    pub(super) fn around(inner: Body, path: &str) -> Body {
        let input = || {
            let (service, name) = path.strip_prefix('/')?.split_once('/')?;
            let service = DESCRIPTORS.get_service_by_name(service)?;
            service.methods().find(|rpc| rpc.name() == name).map(|rpc| rpc.input())
        };
        match input() {
            Some(message) => Body::new(Self {
                inner: Some(inner),
                message,
                buffer: BytesMut::new(),
            }),
            None => inner,
        }
    }

    /// Takes the next message with its prefix, once it is complete.
    fn take(&mut self) -> Result<Option<Bytes>, ServiceError> {
        let Some(&[compressed, length @ ..]) = self.buffer.first_chunk::<PREFIX>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(length) as usize;
        if length > LARGEST_REQUEST {
            let why = format!("the request is too large: {length} bytes, and the limit is {LARGEST_REQUEST}");
            return Err(ServiceError::out_of_range(why));
        }
        let Some(encoded) = self.buffer.get(PREFIX..PREFIX + length) else {
            return Ok(None);
        };
        // No compression is enabled, so tonic refuses such a message.
        if compressed == 0 {
            scan(&self.message, encoded, &mut Quota::new(MAX_VALUES), 0)
                .map_err(|why| ServiceError::invalid_argument(why.to_string()))?;
        }
        Ok(Some(self.buffer.split_to(PREFIX + length).freeze()))
    }
}

impl HttpBody for Bounded {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            match self.take() {
                Ok(Some(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
                Ok(None) => {}
                Err(error) => {
                    (self.inner, self.buffer) = (None, BytesMut::new());
                    return Poll::Ready(Some(Err(error.into())));
                }
            }
            let Some(inner) = &mut self.inner else {
                // tonic reports a truncated message.
                let rest = self.buffer.split().freeze();
                return Poll::Ready((!rest.is_empty()).then(|| Ok(Frame::data(rest))));
            };
            match ready!(Pin::new(inner).poll_frame(cx))
                .transpose()?
                .map(Frame::into_data)
            {
                Some(Ok(data)) => self.buffer.extend_from_slice(&data),
                // No RPC reads a request's trailers.
                Some(Err(_)) | None => self.inner = None,
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Excess(#[from] Excess),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// Not left to prost, which would decode the field before it notices.
    #[error("failed to decode Protobuf message: a field is longer than its message")]
    Overrun,
}

fn scan(message: &MessageDescriptor, mut rest: &[u8], quota: &mut Quota, depth: usize) -> Result<(), Refusal> {
    quota.object()?;
    while !rest.is_empty() {
        quota.value(depth)?;
        let (number, wire_type) = decode_key(&mut rest)?;
        let Some(field) = message
            .get_field(number)
            .filter(|_| wire_type == WireType::LengthDelimited)
        else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
            continue;
        };
        let length = usize::try_from(decode_varint(&mut rest)?).unwrap_or(usize::MAX);
        let contents = rest.split_off(..length).ok_or(Refusal::Overrun)?;
        match field.kind() {
            Kind::Message(inner) => scan(&inner, contents, quota, depth + 1)?,
            Kind::String => Quota::string(length)?,
            Kind::Bytes => {}
            // A packed list has at most one number in each byte.
            _ => contents.iter().try_for_each(|_| quota.value(depth))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod fuzz {
    use fed_proto::client as pb;
    use futures::FutureExt;
    use prost::Message;

    use super::*;
    use crate::fuzzing::fuzz;

    fn example() -> Vec<u8> {
        let user = pb::User {
            id: "alice".to_owned(),
            numbers: vec!["1001".to_owned(), "1002".to_owned()],
            preferred_nodes: vec![1, 300],
            ..Default::default()
        };
        let what = Some(pb::change::What::PutUser(pb::PutUserRequest {
            user: Some(user),
            expect: None,
        }));
        let request = pb::WriteManyRequest {
            changes: vec![pb::Change { what }; 2],
            dry_run: true,
            ..Default::default()
        };
        request.encode_to_vec()
    }

    #[test]
    fn the_scan_accepts_every_small_message_that_prost_decodes() {
        let name = "federated.client.v1.WriteManyRequest";
        let message = DESCRIPTORS.get_message_by_name(name).unwrap();
        fuzz("protobuf scan", &[example()], &["\n\0", "{", "|"], |bytes| {
            let scanned = scan(&message, bytes, &mut Quota::new(MAX_VALUES), 0);
            assert!(
                scanned.is_ok() || pb::WriteManyRequest::decode(bytes).is_err(),
                "{scanned:?}"
            );
            scanned.is_ok()
        });
    }

    /// Delivers its bytes in frames of one size.
    struct Chunks(Bytes, usize);

    impl HttpBody for Chunks {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            let size = self.1.min(self.0.len());
            Poll::Ready((size > 0).then(|| Ok(Frame::data(self.0.split_to(size)))))
        }
    }

    #[test]
    fn a_stream_passes_unchanged_however_it_is_cut() {
        let message = example();
        let framed = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()][..], &message].concat();
        let stream = Bytes::from([&framed[..], &[0; PREFIX], &framed, &framed[..9]].concat());
        for size in 1..=stream.len() {
            let chunks = Body::new(Chunks(stream.clone(), size));
            let body = Bounded::around(chunks, "/federated.client.v1.Federation/Write");
            let passed = axum::body::to_bytes(axum::body::Body::new(body), usize::MAX);
            assert_eq!(passed.now_or_never().unwrap().unwrap(), stream, "{size}");
        }
    }
}
