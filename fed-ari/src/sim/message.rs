//! Builds the simulator's SIP responses.

use std::net::SocketAddr;

use super::cause;
use crate::sip::Message;

/// User part of the URI in a header or a first line.
pub(crate) fn user(text: &str) -> &str {
    let uri = text.split_once("sip:").map_or("", |(_, rest)| rest);
    uri.split_once('@')
        .map_or("", |(user, _)| user.split(';').next().unwrap_or_default())
}

/// A response to `request`.
pub(crate) fn response(request: &Message, status: u16, to_tag: &str, contact: Option<SocketAddr>) -> String {
    let mut text = format!("SIP/2.0 {status} {}\r\n", cause::words(status));
    for via in request.all("Via") {
        text += &format!("Via: {via}\r\n");
    }
    let to = request.get("To");
    let tag = if to.contains(";tag=") || status == 100 {
        String::new()
    } else {
        format!(";tag={to_tag}")
    };
    text += &format!(
        "From: {}\r\nTo: {to}{tag}\r\nCall-ID: {}\r\nCSeq: {}\r\n",
        request.get("From"),
        request.get("Call-ID"),
        request.get("CSeq")
    );
    if let Some(contact) = contact {
        text += &format!("Contact: <sip:{contact}>\r\n");
    }
    text + "Content-Length: 0\r\n\r\n"
}
