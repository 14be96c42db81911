//! What is said about media: offers, answers, addresses.

use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use anyhow::Result;

use super::{Codec, Inner, Message, Rtp};

/// The RTP payload type of H.264, the same that Asterisk offers.
pub const H264: u8 = 99;
/// Likewise for telephone events (RFC 4733).
pub(super) const TELEPHONE_EVENT: u8 = 101;

/// The answer to a new offer inside a call (the server may move the media); `None` for a repetition of the first INVITE.
pub(super) fn answer_new_offer(phone: &Inner, offer: &Message, media: Option<&Rtp>) -> Option<Message> {
    let (rtp, _) = (media?, offer.header("To")?.find(";tag=")?);
    let codecs = match media_of(&offer.body, phone) {
        Some((remote, codec)) => {
            rtp.talk_to(remote, codec);
            vec![codec]
        }
        None => phone.codecs.lock().clone(),
    };
    let answer = offer
        .response(200, "OK", "")
        .with("Contact", format!("<{}>", phone.contact()));
    let fax = fax_sdp(phone, 2).filter(|_| offer.body.contains("m=image"));
    Some(answer.with_body("application/sdp", fax.or_else(|| sdp(phone, rtp, &codecs).ok())?))
}

/// An offer or an answer with T.38 alone; `None` unless the phone is a fax.
pub(super) fn fax_sdp(phone: &Inner, version: u32) -> Option<String> {
    let (ip, port) = (phone.advertised().ip(), (*phone.fax_port.lock())?);
    Some(format!(
        "v=0\r\no=- 1 {version} IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=image {port} udptl t38\r\n\
         a=T38FaxVersion:0\r\na=T38MaxBitRate:14400\r\na=T38FaxRateManagement:transferredTCF\r\n\
         a=T38FaxMaxDatagram:400\r\na=T38FaxUdpEC:t38UDPRedundancy\r\n"
    ))
}

/// An offer or an answer: its voice at this port, in one of these codecs.
pub(super) fn sdp(phone: &Inner, rtp: &Rtp, codecs: &[Codec]) -> Result<String> {
    let (ip, port) = (phone.advertised().ip(), rtp.port()?);
    let family = if ip.is_ipv6() { "IP6" } else { "IP4" };
    let mut text =
        format!("v=0\r\no=- 1 1 IN {family} {ip}\r\ns=-\r\nc=IN {family} {ip}\r\nt=0 0\r\nm=audio {port} RTP/AVP");
    for codec in codecs {
        write!(text, " {}", codec.payload_type())?;
    }
    if phone.has_keypad.load(Ordering::Relaxed) {
        write!(
            text,
            " {TELEPHONE_EVENT}\r\na=rtpmap:{TELEPHONE_EVENT} telephone-event/8000"
        )?;
    }
    for codec in codecs {
        write!(text, "\r\na=rtpmap:{} {}/8000", codec.payload_type(), codec.name())?;
    }
    let direction = if rtp.is_held() { "sendonly" } else { "sendrecv" };
    write!(text, "\r\na=ptime:20\r\na={direction}\r\n")?;
    if let Some(port) = *phone.video_port.lock() {
        write!(text, "m=video {port} RTP/AVP {H264}\r\na=rtpmap:{H264} H264/90000\r\n")?;
    }
    Ok(text)
}

/// A new offer that holds or resumes the call (RFC 3264). `version` must grow with each offer.
pub(super) fn hold_offer(phone: &Inner, rtp: &Rtp, is_held: bool, version: u32) -> Result<String> {
    rtp.set_held(is_held);
    Ok(sdp(phone, rtp, &phone.codecs.lock())?.replace("o=- 1 1 ", &format!("o=- 1 {version} ")))
}

/// Where the other side wants its packets, and the first of its codecs that this phone speaks.
pub(super) fn media_of(sdp: &str, phone: &Inner) -> Option<(SocketAddr, Codec)> {
    let ip = sdp
        .lines()
        .find_map(|l| l.strip_prefix("c=IN IP4 ").or_else(|| l.strip_prefix("c=IN IP6 ")))?
        .trim()
        .parse()
        .ok()?;
    let mut audio = sdp.lines().find_map(|l| l.strip_prefix("m=audio "))?.split_whitespace();
    let port = audio.next()?.parse().ok()?;
    let speaks = phone.codecs.lock();
    let mut offered = audio.skip(1).filter_map(|number| Codec::of(number.parse().ok()?));
    let codec = offered.find(|codec| speaks.contains(codec))?;
    Some((SocketAddr::new(ip, port), codec))
}
