//! Asterisk's files as text, and back to the very bytes: an old comment or somebody's name may be in Latin-1.

/// The last characters of Unicode, which mean nothing, stand for bytes that are no UTF-8: this one for the byte 0.
const KEPT: u32 = 0x10_FF00;

pub(super) fn of_bytes(bytes: &[u8]) -> String {
    let keep = |byte: &u8| char::from_u32(KEPT + u32::from(*byte)).unwrap_or(char::REPLACEMENT_CHARACTER);
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            // A file that has one of these characters itself gets it back as well.
            if u32::from(char) < KEPT {
                text.push(char);
            } else {
                text.extend(char.encode_utf8(&mut [0; 4]).as_bytes().iter().map(keep));
            }
        }
        text.extend(chunk.invalid().iter().map(keep));
    }
    text
}

pub(super) fn to_bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for char in text.chars() {
        match u32::from(char).checked_sub(KEPT).map(u8::try_from) {
            Some(Ok(byte)) => bytes.push(byte),
            _ => bytes.extend(char.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_comes_back_byte_by_byte() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [
            b"; J\xf6rg\n[a]\nb=1\n".as_slice(),
            "; J\u{f6}rg \u{10ff41}\n".as_bytes(),
            b"cut off \xe2\x82",
            &all,
        ] {
            assert_eq!(to_bytes(&of_bytes(bytes)), bytes);
        }
        assert_eq!(of_bytes(b"[general]\n"), "[general]\n");
        assert_eq!(of_bytes(b"; J\xf6rg\n[a]\n").lines().nth(1), Some("[a]"));
    }
}
