//! Validates codec names, which the map would accept and Asterisk would later reject.

use fed_core::records::CODECS;

/// The codecs that carry no speech.
const WITHOUT_SPEECH: &[&str] = &[
    "h261", "h263", "h263p", "h264", "h265", "jpeg", "mpeg4", "png", "red", "t140", "vp8", "vp9",
];

/// Whether one of them carries speech.
pub fn speak(codecs: &[String]) -> bool {
    codecs.iter().any(|codec| !WITHOUT_SPEECH.contains(&codec.as_str()))
}

/// What is wrong with the first name that no Asterisk knows, or that comes twice; `None` where all are fine.
pub fn wrong(codecs: &[String]) -> Option<String> {
    let twice = codecs
        .iter()
        .enumerate()
        .find(|(at, codec)| codecs[..*at].contains(codec));
    if let Some((_, codec)) = twice {
        return Some(format!("{} is listed twice", codec.escape_debug()));
    }
    let wrong = codecs.iter().find(|codec| !CODECS.contains(&codec.as_str()))?;
    let nearest = CODECS
        .iter()
        .map(|known| (strsim::damerau_levenshtein(known, wrong), known))
        .min()
        .filter(|(distance, _)| *distance <= 2)
        .map(|(_, known)| format!("; did you mean {known}?"));
    Some(format!(
        "Asterisk has no codec {}{}",
        wrong.escape_debug(),
        nearest.unwrap_or_else(|| "; `asterisk -rx 'core show codecs'` lists them".to_owned())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_codec_that_no_asterisk_knows_is_named_with_its_neighbour() {
        assert_eq!(wrong(&["alaw".into(), "opus".into()]), None);
        assert_eq!(
            wrong(&["alaw".into(), "ulwa".into()]).as_deref(),
            Some("Asterisk has no codec ulwa; did you mean ulaw?")
        );
        assert_eq!(
            wrong(&["alaw".into(), "ulaw".into(), "alaw".into()]).as_deref(),
            Some("alaw is listed twice")
        );
        assert!(wrong(&["nonexistent".into()]).is_some_and(|why| why.contains("core show codecs")));
    }
}
