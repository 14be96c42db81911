//! Codecs with payload types of their own (RFC 3551), as far as a phone needs them that never decodes anything.

/// How a phone speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Codec {
    /// G.711 mu-law.
    Ulaw,
    /// G.711 A-law.
    Alaw,
    /// G.722.
    G722,
    /// G.729, which a stock Asterisk passes on and cannot convert.
    G729,
}

impl Codec {
    const ALL: [Self; 4] = [Self::Ulaw, Self::Alaw, Self::G722, Self::G729];

    /// Its payload type in RTP and SDP.
    pub const fn payload_type(self) -> u8 {
        match self {
            Self::Ulaw => 0,
            Self::Alaw => 8,
            Self::G722 => 9,
            Self::G729 => 18,
        }
    }

    /// Its name in SDP.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ulaw => "PCMU",
            Self::Alaw => "PCMA",
            Self::G722 => "G722",
            Self::G729 => "G729",
        }
    }

    /// Asterisk's name for it.
    pub const fn asterisk(self) -> &'static str {
        match self {
            Self::Ulaw => "ulaw",
            Self::Alaw => "alaw",
            Self::G722 => "g722",
            Self::G729 => "g729",
        }
    }

    /// Bytes of 20 ms.
    pub const fn payload(self) -> usize {
        match self {
            Self::Ulaw | Self::Alaw | Self::G722 => 160,
            Self::G729 => 20,
        }
    }

    /// The linear value of a G.711 sample.
    pub(super) fn level(self, sample: u8) -> Option<i32> {
        let parts = |byte: u8| (byte & 0x80 != 0, (byte >> 4) & 7, i32::from(byte & 0x0f));
        let (is_negative, magnitude) = match (self, parts(!sample), parts(sample ^ 0x55)) {
            (Self::Ulaw, (sign, segment, step), _) => (sign, ((step * 8 + 132) << segment) - 132),
            (Self::Alaw, _, (sign, 0, step)) => (!sign, step * 16 + 8),
            (Self::Alaw, _, (sign, segment, step)) => (!sign, (step * 16 + 264) << (segment - 1)),
            _ => return None,
        };
        Some(if is_negative { -magnitude } else { magnitude })
    }

    /// Whose payload type this is.
    pub fn of(payload_type: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.payload_type() == payload_type)
    }
}
