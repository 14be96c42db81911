//! Prompts and key presses over AGI.

use super::Menu;
use crate::service::voicemail::Result;

const KEYS: &str = "0123456789*#";
const KEY_TIMEOUT_MS: &str = "6000";
/// How often a question or a PIN prompt is played.
pub(super) const ATTEMPTS: usize = 3;

/// The call is over: the caller hung up, pressed `#` or does not react.
#[derive(Debug, thiserror::Error)]
#[error("the call has ended")]
pub(super) struct Ended;

impl Menu<'_, '_> {
    pub(super) async fn command(&mut self, verb: &str, arguments: &[&str]) -> Result<String> {
        match self.session.command(verb, arguments).await {
            Ok(reply) if reply.result != "-1" => Ok(reply.result),
            _ => Err(Ended.into()),
        }
    }

    /// Runs a command that a key interrupts, unless an earlier key has not been handled yet.
    async fn interruptible(&mut self, verb: &str, arguments: &[&str]) -> Result {
        if self.key.is_none() {
            let code = self.command(verb, arguments).await?.parse::<u8>();
            self.key = code.ok().filter(|code| *code != 0).map(char::from);
        }
        Ok(())
    }

    /// Plays prompts that are joined by `&`. A key skips everything up to the next question, and answers it.
    pub(super) async fn say(&mut self, prompts: &str) -> Result {
        for prompt in prompts.split_terminator('&') {
            self.interruptible("STREAM FILE", &[prompt, KEYS]).await?;
        }
        Ok(())
    }

    pub(super) async fn say_number(&mut self, number: usize) -> Result {
        self.interruptible("SAY NUMBER", &[&number.to_string(), KEYS]).await
    }

    pub(super) async fn say_time(&mut self, unix_seconds: u64) -> Result {
        self.interruptible("SAY DATETIME", &[&unix_seconds.to_string(), KEYS, "QIMp"])
            .await
    }

    /// Plays prompts that the caller must not miss.
    pub(super) async fn announce(&mut self, prompts: &str) -> Result {
        self.key = None;
        self.command("EXEC", &["Playback", prompts]).await.map(drop)
    }

    /// Plays prompts until the caller presses a key other than `#`, which ends the call.
    pub(super) async fn ask(&mut self, prompts: &str) -> Result<char> {
        let (leading, last) = prompts.rsplit_once('&').unwrap_or(("", prompts));
        for _ in 0..ATTEMPTS {
            self.say(leading).await?;
            self.interruptible("GET OPTION", &[last, KEYS, KEY_TIMEOUT_MS]).await?;
        }
        Ok(self.key.take().filter(|key| *key != '#').ok_or(Ended)?)
    }

    /// Reads digits up to `#` or a pause. Unlike `Read`, this does not write them into Asterisk's verbose log.
    pub(super) async fn read_digits(&mut self, prompt: &str) -> Result<String> {
        self.command("GET DATA", &[prompt, KEY_TIMEOUT_MS, "20"]).await
    }
}
