//! The settings for calls that lose a server.

/// The setting that says who is called back: `off` (calls are ended instead), `phones`, or `all` with outside parties.
pub const RECONNECT: &str = "reconnect";
/// Its default.
pub const DEFAULT_RECONNECT: &str = "phones";
/// Its values.
#[doc(hidden)]
pub const RECONNECT_CHOICES: &[&str] = &["off", "phones", "all"];
/// The setting with the seconds for which the remaining party waits.
pub const RECONNECT_TIMEOUT: &str = "reconnect_timeout";
/// Its default.
pub const DEFAULT_RECONNECT_TIMEOUT: &str = "30";

pub(crate) fn check_setting(key: &str, value: &str) -> Result<(), &'static str> {
    match key {
        RECONNECT if !RECONNECT_CHOICES.contains(&value) => Err("use off, phones or all"),
        RECONNECT_TIMEOUT if !(5..=300).any(|seconds: u16| seconds.to_string() == value) => {
            Err("use a number of seconds from 5 to 300")
        }
        _ => Ok(()),
    }
}
