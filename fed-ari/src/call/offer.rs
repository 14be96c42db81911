//! The audio codecs that an administrator's own `Dial` offers, which a `b()` handler can change.

/// Each codec's encoding in SDP and its name in Asterisk.
const CODECS: [(&str, &str); 10] = [
    ("PCMU/8000", "ulaw"),
    ("PCMA/8000", "alaw"),
    ("G722/8000", "g722"),
    ("G723/8000", "g723"),
    ("G726-32/8000", "g726"),
    ("G729/8000", "g729"),
    ("GSM/8000", "gsm"),
    ("iLBC/8000", "ilbc"),
    ("opus/48000/2", "opus"),
    ("speex/8000", "speex"),
];

/// Asterisk's names of the audio codecs in an SDP offer, in its order. Empty if one of them is not in [`CODECS`].
pub(super) fn audio_codecs(sdp: &str) -> Vec<&'static str> {
    let audio = sdp.split("\nm=").find(|media| media.starts_with("audio "));
    let encodings = audio
        .unwrap_or_default()
        .lines()
        .filter_map(|line| line.strip_prefix("a=rtpmap:")?.split_whitespace().nth(1))
        .filter(|encoding| !encoding.starts_with("telephone-event/"));
    let names = encodings.map(|encoding| {
        CODECS
            .iter()
            .find(|(known, _)| *known == encoding)
            .map(|(_, name)| *name)
    });
    names.collect::<Option<_>>().unwrap_or_default()
}

/// Whether an endpoint with this `allow` list would offer other codecs by itself.
pub(super) fn differs(offer: &[&str], allow: &str) -> bool {
    let is_allowed = |name| allow.split(',').any(|allowed| allowed == name);
    !offer.is_empty() && CODECS.iter().any(|(_, name)| offer.contains(name) != is_allowed(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offer_of_known_audio_codecs_is_read() {
        let sdp = "v=0\r\nm=audio 1 RTP/AVP 8 0 101\r\na=rtpmap:8 PCMA/8000\r\na=rtpmap:0 PCMU/8000\r\n\
                   a=rtpmap:101 telephone-event/8000\r\nm=video 2 RTP/AVP 99\r\na=rtpmap:99 H264/90000\r\n";
        assert_eq!(audio_codecs(sdp), ["alaw", "ulaw"]);
        assert!(audio_codecs(&sdp.replace("PCMU", "AMR")).is_empty());
        assert!(audio_codecs("").is_empty());
    }

    #[test]
    fn an_offer_differs_by_its_audio_codecs_and_not_by_their_order() {
        assert!(!differs(&["alaw", "ulaw"], "!all,ulaw,alaw,h264"));
        assert!(!differs(&[], "!all,ulaw"));
        assert!(differs(&["alaw"], "!all,ulaw,alaw"));
        assert!(differs(&["ulaw", "g722"], "!all,ulaw"));
    }

    mod fuzz {
        #[test]
        fn a_damaged_offer_names_known_codecs_or_none() {
            let corpus = [b"v=0\r\nm=audio 1 RTP/AVP 8\r\na=rtpmap:8 PCMA/8000\r\nm=video 2 RTP/AVP 99\r\n".to_vec()];
            crate::fuzzing::fuzz("SDP offer", &corpus, &["\nm=", "a=rtpmap:", " "], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                !super::audio_codecs(&text).is_empty()
            });
        }
    }
}
