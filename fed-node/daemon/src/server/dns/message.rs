//! Turns a DNS request into its response.

use std::net::SocketAddr;

use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::{Edns, MessageType, Metadata, OpCode, ResponseCode};
use hickory_server::proto::rr::{DNSClass, RecordType};
use hickory_server::proto::serialize::binary::BinEncoder;
use hickory_server::server::Request;
use hickory_server::zone_handler::MessageResponseBuilder;

use super::zone::{Answer, Catalog};

/// The largest datagram that needs no IP fragmentation.
pub(super) const MAX_DATAGRAM: u16 = 1232;

/// `None` for anything but a well-formed request, which gets no response.
pub(super) fn parse(bytes: &[u8], client: SocketAddr, protocol: Protocol) -> Option<Request> {
    let request = Request::from_bytes(bytes.to_vec(), client, protocol).ok()?;
    (request.metadata.message_type == MessageType::Query).then_some(request)
}

pub(super) fn respond(catalog: &Catalog, request: &Request) -> Option<Vec<u8>> {
    let mut answer: Answer = match request.queries.queries() {
        _ if request.metadata.op_code != OpCode::Query => ResponseCode::NotImp.into(),
        _ if request.version() > 0 => ResponseCode::BADVERS.into(),
        [query] => match (query.query_class(), query.query_type()) {
            (_, RecordType::AXFR | RecordType::IXFR) => ResponseCode::Refused.into(),
            (DNSClass::IN, wanted) => catalog.answer(query.original().name(), wanted, request.src().ip()),
            _ => ResponseCode::Refused.into(),
        },
        _ => ResponseCode::FormErr.into(),
    };
    let limit = match request.protocol() {
        Protocol::Udp => request.max_payload().min(MAX_DATAGRAM),
        _ => u16::MAX,
    };
    let fitting = |answer: &Answer| encode(request, answer, false).filter(|bytes| bytes.len() <= usize::from(limit));
    fitting(&answer).or_else(|| {
        // Omitting additional records is no truncation (RFC 2181), and not every phone can retry over TCP.
        answer.additionals.clear();
        fitting(&answer).or_else(|| truncated(request))
    })
}

/// An empty response, no larger than the request, that makes the client retry over TCP.
pub(super) fn truncated(request: &Request) -> Option<Vec<u8>> {
    encode(request, &Answer::default(), true)
}

fn encode(request: &Request, answer: &Answer, truncation: bool) -> Option<Vec<u8>> {
    let mut metadata = Metadata::response_from_request(&request.metadata);
    metadata.response_code = answer.code;
    metadata.authoritative = matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain);
    metadata.truncation = truncation;
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_DATAGRAM);
    let builder = MessageResponseBuilder::new(&request.queries, request.edns.is_some().then_some(&edns));
    let response = builder.build(metadata, &answer.records, [], &answer.soa, &answer.additionals);
    let mut bytes = Vec::new();
    response.destructive_emit(&mut BinEncoder::new(&mut bytes)).ok()?;
    Some(bytes)
}
