//! Both ends of a test call between two servers.
//!
//! The caller plays a tone and presses a key. The callee stays silent at first, so that the caller still sends to the
//! address in the SDP answer. It then plays a tone, measures, and presses a key, after which the caller measures and
//! hangs up.

use std::time::Duration;

use fed_core::ids::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until, timeout, timeout_at},
};

use crate::{
    call::{Context, Ending, Result, Router, Step},
    features::findings::peers,
    live::Change,
    runtime::{Recent, Services},
};

/// Long enough for the announcement with which a server refuses a call.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);
const SILENT: Duration = Duration::from_millis(700);
const TONE: Duration = Duration::from_secs(1);
/// Both from the answer.
const KEY_WITHIN: Duration = Duration::from_secs(4);
const HANG_UP_WITHIN: Duration = Duration::from_secs(9);
pub(super) const KEY: char = '5';
/// More packets than a key takes, and a third of those of the tone.
pub(super) const AUDIO_PACKETS: u32 = 17;
/// Asterisk can generate a tone in each of these.
const CODECS: [&str; 4] = ["ulaw", "alaw", "g722", "gsm"];

/// What one end has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Measured {
    /// RTP packets.
    pub(super) sent: u32,
    pub(super) received: u32,
    pub(super) has_sent_key: bool,
    pub(super) has_key: bool,
    /// Its own RTP address.
    pub(super) local: String,
    /// Where it sent audio at first, and in the end.
    pub(super) announced: String,
    pub(super) actual: String,
    /// Where it sends requests within the call.
    pub(super) contact: String,
    /// Of the callee: whether audio arrived before it sent any, and whether the caller's BYE arrived.
    pub(super) has_early_audio: bool,
    pub(super) has_bye: bool,
    /// Whether a phone has reported over RTCP on the audio that it receives.
    pub(super) has_report: bool,
}

impl Measured {
    pub(super) fn has_audio(&self) -> bool {
        self.received >= AUDIO_PACKETS
    }
}

/// What the caller's server has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Placed {
    /// With the milliseconds until the answer. `None` if the channel did not reach this node.
    Answered(u32, Option<Measured>),
    /// With the Q.850 cause.
    Refused(u8),
    Unanswered,
}

struct Tests {
    /// By the id of the test; complete once it is `Some`.
    results: Recent<String, watch::Sender<Option<Measured>>>,
    channels: Recent<String>,
}

impl Default for Tests {
    fn default() -> Self {
        let lifetime = Duration::from_secs(60);
        Self {
            results: Recent::new(lifetime),
            channels: Recent::new(lifetime),
        }
    }
}

/// Whether a channel belongs to a test call.
pub(in crate::features) fn is_test(services: &Services, channel: &str) -> bool {
    services.state::<Tests>().channels.holds(channel)
}

pub(super) async fn place(services: &Services, router: &Router, node: NodeId, id: &str) -> Result<Placed> {
    // The call would pass a stateful firewall as a reply to the call in the other direction.
    if !peers::answers(services, node).await {
        return Ok(Placed::Unanswered);
    }
    let [leg, target] = router.leg_to(node, "fed-check", id, None).await?;
    let codecs = services.port.local().view().trunk_codecs()?;
    let codec = codecs.split(',').find(|codec| CODECS.contains(codec));
    let variables = json!({
        "CDR_PROP(disable)": "1",
        "PJSIP_MEDIA_OFFER(audio)": format!("!all,{}", codec.unwrap_or(&codecs)),
        "PJSIP_HEADER(add,X-Fed-Service)": target,
        "FED_SERVICE": format!("fed-check/caller/{id}/"),
    });
    Ok(
        match originate(services, (&leg, codec), ANSWER_WITHIN, id, variables).await? {
            // The router cancels the calls to a server that does not answer its probes.
            Placed::Refused(_) if router.silent().contains(&node) => Placed::Unanswered,
            placed => placed,
        },
    )
}

/// Dials in a codec, and waits for the end of the call.
pub(super) async fn originate(
    services: &Services,
    (dial, codec): (&str, Option<&str>),
    answer_within: Duration,
    id: &str,
    variables: serde_json::Value,
) -> Result<Placed> {
    let ari = services.ari.as_ref().ok_or("this node has no ARI")?;
    let result = watch::Sender::new(None);
    services.state::<Tests>().results.insert(id.to_owned(), result.clone());
    let is_news = |change: &_| matches!(change, Change::Answered(_) | Change::Ended(..));
    let (_, mut changes) = timeout(ANSWER_WITHIN, services.follow_calls(is_news)).await?;
    let started = Instant::now();
    let channel = ari.originate_test(dial, codec, answer_within, variables).await?;
    let mut setup = None;
    let ended = async {
        while let Some(change) = changes.recv().await {
            match change {
                Change::Answered(name) if name == channel.name => setup = Some(started.elapsed()),
                Change::Ended(name, ended) if name == channel.name => return Some(ended.reported_cause),
                _ => {}
            }
        }
        None
    };
    let cause = timeout(answer_within + 2 * HANG_UP_WITHIN, ended).await.ok().flatten();
    Ok(match (setup, cause) {
        (Some(setup), _) => Placed::Answered(setup.as_millis() as u32, result.borrow().clone()),
        (None, Some(cause)) if started.elapsed() < answer_within => Placed::Refused(cause),
        (None, _) => Placed::Unanswered,
    })
}

/// Where the handler of an originated channel leaves what it has measured.
pub(super) fn result_of(cx: &Context<'_>) -> Result<watch::Sender<Option<Measured>>> {
    let result = cx.services.state::<Tests>().results.get(&cx.argument);
    Ok(result.ok_or("there is no such test")?)
}

pub(super) async fn answered(services: &Services, id: &str) -> Option<Measured> {
    let mut result = services.state::<Tests>().results.get(id)?.subscribe();
    let complete = timeout(HANG_UP_WITHIN, result.wait_for(Option::is_some)).await;
    Some(
        complete
            .ok()
            .and_then(|result| result.ok()?.clone())
            .unwrap_or_default(),
    )
}

pub(super) async fn caller(cx: &mut Context<'_>) -> Result<Step> {
    let [announced] = cx.read(["CHANNEL(rtp,dest)"]).await?;
    let result = result_of(cx)?;
    let (mut keys, answered) = begin(cx).await?;
    play_tone(cx).await?;
    sleep(TONE).await;
    let has_sent_key = press_key(cx).await?;
    let has_key = has_key(cx, &mut keys, answered + KEY_WITHIN + 2 * TONE).await;
    let measured = Measured {
        announced,
        has_sent_key,
        has_key,
        ..measure(cx).await?
    };
    result.send_replace(Some(measured));
    Ok(Step::End(Ending::NORMAL))
}

pub(super) async fn callee(cx: &mut Context<'_>) -> Result<Step> {
    cx.set("CDR_PROP(disable)", "1").await?;
    let result = watch::Sender::new(None);
    cx.services
        .state::<Tests>()
        .results
        .insert(cx.argument.clone(), result.clone());
    let (mut keys, answered) = begin(cx).await?;
    let mut has_early_audio = false;
    while !has_early_audio && answered.elapsed() < SILENT {
        sleep(Duration::from_millis(50)).await;
        has_early_audio = cx
            .read(["CHANNEL(rtcp,rxcount)"])
            .await?
            .concat()
            .parse()
            .is_ok_and(|count: u32| count > 0);
    }
    play_tone(cx).await?;
    let played = Instant::now() + TONE;
    let has_key = has_key(cx, &mut keys, answered + KEY_WITHIN).await;
    sleep_until(played).await;
    let measured = measure(cx).await?;
    // From here on, an error is the caller's hang-up.
    let has_sent_key = press_key(cx).await.unwrap_or(true);
    let left = HANG_UP_WITHIN
        .saturating_sub(answered.elapsed())
        .as_secs_f32()
        .to_string();
    let waited = cx.command("EXEC", &["Wait", &left]).await;
    result.send_replace(Some(Measured {
        has_early_audio,
        has_sent_key,
        has_key,
        has_bye: waited.is_err(),
        ..measured
    }));
    waited.map(|_| Step::End(Ending::NORMAL))
}

/// Answers. AGI would miss a key that arrives between two commands, so keys come from the live model.
pub(super) async fn begin(cx: &mut Context<'_>) -> Result<(mpsc::Receiver<Change>, Instant)> {
    cx.services.state::<Tests>().channels.note(cx.channel_name().to_owned());
    let (_, keys) = timeout(
        TONE,
        cx.services.follow_calls(|change| matches!(change, Change::Key(..))),
    )
    .await?;
    cx.answer().await?;
    Ok((keys, Instant::now()))
}

/// The tone goes on until the call ends. Without a translator for the codec, it would end the call.
pub(super) async fn play_tone(cx: &mut Context<'_>) -> Result {
    let [format] = cx.read(["CHANNEL(audionativeformat)"]).await?;
    if CODECS.iter().any(|codec| format.contains(codec)) {
        cx.command("EXEC", &["PlayTones", "440"]).await?;
    }
    Ok(())
}

/// Returns false if Asterisk lacks the application.
async fn press_key(cx: &mut Context<'_>) -> Result<bool> {
    Ok(cx.command("EXEC", &["SendDTMF", &KEY.to_string()]).await? == "0")
}

pub(super) async fn has_key(cx: &Context<'_>, keys: &mut mpsc::Receiver<Change>, deadline: Instant) -> bool {
    while let Ok(Some(change)) = timeout_at(deadline, keys.recv()).await {
        if matches!(change, Change::Key(name, KEY) if name == cx.channel_name()) {
            return true;
        }
    }
    false
}

pub(super) async fn measure(cx: &mut Context<'_>) -> Result<Measured> {
    let names = [
        "CHANNEL(rtcp,txcount)",
        "CHANNEL(rtcp,rxcount)",
        "CHANNEL(rtp,src)",
        "CHANNEL(rtp,dest)",
        "CHANNEL(pjsip,target_uri)",
    ];
    let [sent, received, local, actual, contact] = cx.read(names).await?;
    let measured = Measured {
        sent: sent.parse().unwrap_or(0),
        received: received.parse().unwrap_or(0),
        local,
        actual,
        contact,
        ..Measured::default()
    };
    if measured.has_audio() {
        cx.services.note_audio(cx.channel_name(), true);
    }
    Ok(measured)
}
