//! What a handler works with: the channel, the map, and prompts and keys.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fed_core::{
    features::site::expand_at,
    ids::{DeviceId, UserId},
    kinds::Kind,
};
use parking_lot::Mutex;

use super::{
    Router, Source,
    channel::{Channel, read},
    guesses::{Guesser, Guesses, Verdict},
};
use crate::{
    live::Note,
    port::MapSnapshot,
    runtime::{Fault, Services},
};

pub(crate) type Result<T = ()> = std::result::Result<T, Fault>;

const KEYS: &str = "0123456789*#";
const KEY_TIMEOUT: Duration = Duration::from_secs(6);

/// How often a PIN prompt is played in one call.
const PIN_ATTEMPTS: usize = 3;

/// The caller has hung up, or has left a menu.
#[derive(Debug, thiserror::Error)]
#[error("the call has ended")]
pub(crate) struct Ended;

/// PINs, with the prompts that ask for one and reject it.
pub(crate) struct Pin {
    /// An empty one admits a caller who enters none.
    pub(crate) valid: Vec<String>,
    pub(crate) prompts: [&'static str; 2],
}

/// The dialplan ends a request after three seconds, unless the handler answers the call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timer {
    Running,
    Stopped,
    /// Older stanzas decide that themselves.
    Absent,
}

/// One request for a feature.
pub(crate) struct Context<'a> {
    pub(super) channel: &'a mut dyn Channel,
    pub(crate) router: &'a Router,
    pub(crate) services: &'a Arc<Services>,
    /// The name under which the handler was called.
    pub(crate) handler: String,
    /// An id or a number.
    pub(crate) argument: String,
    /// The user in whose name the feature runs.
    pub(crate) user: Option<UserId>,
    /// A key that interrupted a prompt and has not been handled yet.
    pub(crate) key: Option<char>,
    pub(super) timer: Timer,
}

impl Context<'_> {
    /// The local replica, which is available without a quorum.
    pub(crate) fn map(&self) -> MapSnapshot {
        self.services.port.local()
    }

    /// The parts of the argument, which `~` separates.
    pub(crate) fn arguments<const N: usize>(&self) -> [String; N] {
        let mut parts = self.argument.split('~');
        [(); N].map(|()| parts.next().unwrap_or_default().to_owned())
    }

    /// The record whose id is the argument.
    pub(crate) fn record<K: Kind>(&self) -> Result<K> {
        let record = self.map().view().record::<K>(&self.argument)?;
        Ok(record
            .ok_or_else(|| format!("{} {:?} does not exist", K::NAME, self.argument))?
            .value)
    }

    /// Puts the party of another channel into the answer. Asterisk drops an update that comes between an answer and its ACK.
    pub(crate) async fn show_party_of(&mut self, channel: &str) -> Result {
        for part in ["name", "num", "pres"] {
            let [value] = self.read([&format!("IMPORT({channel},CALLERID({part}))")]).await?;
            if !value.is_empty() {
                self.set(&format!("CONNECTEDLINE({part},i)"), &value).await?;
            }
        }
        Ok(())
    }

    pub(crate) fn channel_name(&self) -> &str {
        self.channel.name()
    }

    /// Tells the live model what happens to the channel.
    pub(crate) fn note(&self, note: Note) {
        self.services.note(self.channel.name(), note);
    }

    pub(crate) fn unique_id(&self) -> &str {
        self.channel.unique_id()
    }

    /// The device on whose endpoint the channel runs.
    pub(crate) fn device(&self) -> Option<DeviceId> {
        self.router.device_of_channel(self.channel.name())
    }

    pub(crate) async fn source(&mut self) -> Result<Source> {
        let values = self.read(Source::VARIABLES).await?;
        let mut source = Source::new(self.channel.name(), values.each_ref().map(String::as_str), self.router);
        source.read_address(self.channel, &self.services.port.local()).await?;
        Ok(source)
    }

    /// Reads channel variables and functions by name, in one round trip.
    pub(crate) async fn read<const N: usize>(&mut self, names: [&str; N]) -> Result<[String; N]> {
        Ok(read(self.channel, names).await?)
    }

    pub(crate) async fn set(&mut self, name: &str, value: &str) -> Result {
        Ok(self.channel.set(name, value).await?)
    }

    /// Runs an AGI command and returns its result. Fails with [`Ended`].
    pub(crate) async fn command(&mut self, verb: &str, arguments: &[&str]) -> Result<String> {
        match self.channel.command(verb, arguments).await {
            Ok(reply) if reply.result != "-1" => Ok(reply.result),
            _ => Err(Ended.into()),
        }
    }

    /// Answers the call. From then on the handler may take its time.
    pub(crate) async fn answer(&mut self) -> Result {
        self.stop_timer().await?;
        self.command("ANSWER", &[]).await.map(drop)
    }

    /// Lets the handler take its time.
    pub(crate) async fn stop_timer(&mut self) -> Result {
        if self.timer == Timer::Running {
            let [own_limit] = self.read(["FED_LIMIT"]).await?;
            self.set("TIMEOUT(absolute)", &own_limit).await?;
            self.timer = Timer::Stopped;
        }
        Ok(())
    }

    /// The name by which Asterisk plays a sound. `None`, with a warning, if this server lacks the audio.
    pub(crate) fn sound(&self, id: &str) -> Result<Option<String>> {
        let path = self.services.sound_file(&self.map().view(), id)?;
        if path.is_none() {
            tracing::warn!(
                sound = id,
                "this server lacks the audio of a sound; see `fed-node doctor`"
            );
        }
        Ok(path)
    }

    /// Runs a command that a key interrupts, unless an earlier key has not been handled yet.
    pub(crate) async fn interruptible(&mut self, verb: &str, subject: &str, more: &[&str]) -> Result {
        if self.key.is_none() {
            self.key = key_of(&self.command(verb, &[&[subject, KEYS], more].concat()).await?);
        }
        Ok(())
    }

    /// Plays stock prompts that are joined by `&`. A key skips everything up to the next question, and answers it.
    pub(crate) async fn say(&mut self, prompts: &str) -> Result {
        for prompt in prompts.split_terminator('&') {
            self.interruptible("STREAM FILE", prompt, &[]).await?;
        }
        Ok(())
    }

    /// Plays stock prompts that the caller must not miss.
    pub(crate) async fn announce(&mut self, prompts: &str) -> Result {
        self.key = None;
        self.command("EXEC", &["Playback", prompts]).await.map(drop)
    }

    /// Plays a file, if any, and then waits for a key. A key that is pressed meanwhile counts.
    pub(crate) async fn wait_for_key(&mut self, file: Option<&str>, wait: Option<Duration>) -> Result<Option<char>> {
        let wait_ms = wait.unwrap_or(KEY_TIMEOUT).as_millis().to_string();
        match file {
            Some(file) => self.interruptible("GET OPTION", file, &[&wait_ms]).await?,
            None if self.key.is_none() => self.key = key_of(&self.command("WAIT FOR DIGIT", &[&wait_ms]).await?),
            None => {}
        }
        Ok(self.key.take())
    }

    /// Reads digits up to `#` or a pause. Unlike `Read`, this does not write them into Asterisk's verbose log.
    pub(crate) async fn read_digits(&mut self, prompt: &str) -> Result<String> {
        self.command("GET DATA", &[prompt, "8000", "40"]).await
    }

    /// Reads a number, which may be a short one of the caller's site.
    pub(crate) async fn read_number(&mut self, prompt: &str) -> Result<String> {
        let (digits, here) = (self.read_digits(prompt).await?, self.services.port.here());
        let address = self.source().await?.address;
        let full = self
            .device()
            .map(|device| expand_at(&self.map().view(), (&device, address), here, &digits));
        Ok(full.transpose()?.flatten().unwrap_or(digits))
    }

    /// Asks for a PIN of the record in the argument, and returns it if it is valid. Wrong guesses are limited across calls.
    pub(crate) async fn read_pin(
        &mut self,
        Pin {
            valid,
            prompts: [ask, wrong],
        }: Pin,
    ) -> Result<Option<String>> {
        // The name of any endpoint looks like a device id, also a trunk's.
        let device = match self.device() {
            Some(id) => self.map().view().device(&id)?.map(|_| id),
            None => None,
        };
        let guesser = Guesser {
            record: format!("{ask} {}", self.argument),
            pins: valid,
            device,
        };
        for _ in 0..PIN_ATTEMPTS {
            let guess = self.read_digits(ask).await?;
            let verdict = match guess.as_str() {
                "" if guesser.pins.contains(&guess) => Verdict::Correct,
                // Silence is no guess.
                "" => Verdict::Wrong,
                guess => self
                    .services
                    .state::<Mutex<Guesses>>()
                    .lock()
                    .check(&guesser, guess, Instant::now()),
            };
            match verdict {
                Verdict::Correct => return Ok(Some(guess)),
                Verdict::Wrong => self.announce(wrong).await?,
                Verdict::Locked => {
                    tracing::warn!(id = self.argument, channel = self.channel.name(), "too many wrong PINs");
                    return self.announce("please-try-call-later").await.map(|()| None);
                }
            }
        }
        tracing::info!(id = self.argument, channel = self.channel.name(), "wrong PIN");
        Ok(None)
    }
}

fn key_of(result: &str) -> Option<char> {
    result.parse::<u8>().ok().filter(|code| *code != 0).map(char::from)
}
