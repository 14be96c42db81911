//! Tries a bridge, a sound, a queue and a mailbox at this server, on a Local channel whose other half plays a tone.

use std::{sync::Arc, time::Duration};

use fed_core::edge::is_edge;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{sync::oneshot, time::timeout};

use super::call::play_tone;
use crate::{
    ami::{Action, Ami, AmiError},
    call::{Context, Ending, Result, Step},
    digest::random_hex,
    features::{
        findings::dialplan::{Taker, taker},
        voicemail,
    },
    live::Change,
    names::{DEVICES_CONTEXT, QUEUES_FILE},
    runtime::{Services, config_file::ConfigFile},
};

/// The stock prompts that the features play.
const PROMPTS: &str = "activated agent-loggedoff agent-loginok auth-thankyou beep conf-getpin conf-invalidpin \
    conf-now-recording de-activated digits/0 digits/1 digits/9 digits/pound digits/star \
    feature-not-avail-line followme/no-recording followme/options im-sorry pbx-invalid \
    pbx-invalidpark pbx-parkingfailed please-try-call-later silence/1 ss-noservice vm-INBOX vm-Old \
    vm-and vm-delete vm-deleted vm-enter-num-to-call vm-extension vm-from vm-goodbye vm-helpexit \
    vm-incorrect vm-intro vm-invalid-password vm-isonphone vm-isunavail vm-mailboxfull vm-message \
    vm-messages vm-mismatch vm-msgsaved vm-newpassword vm-next vm-no vm-nobodyavail vm-nomore \
    vm-onefor vm-options vm-opts vm-passchanged vm-password vm-press vm-prev vm-rec-busy vm-rec-name \
    vm-rec-temp vm-rec-unv vm-received vm-reenterpassword vm-repeat vm-review vm-saved \
    vm-savemessage vm-sorry vm-starmain vm-tempgreeting2 vm-tempremoved vm-theperson vm-tohearenv \
    vm-unknown-caller vm-youhave";

/// Without the prefix of the federation's queues.
const QUEUE: &str = "fed_check";
const WITHIN: Duration = Duration::from_secs(10);
const REWRITE: &str = "run `fed-node asterisk-config --write`";

/// A cause and its remedy.
pub(super) type Fault = (String, String);

/// `None` for a service that this server does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tried {
    pub(super) bridge: Option<std::result::Result<(), Fault>>,
    pub(super) sound: Option<std::result::Result<(), Fault>>,
    pub(super) queue: Option<std::result::Result<(), Fault>>,
    pub(super) mailbox: Option<std::result::Result<(), Fault>>,
}

type Attempt = Result<std::result::Result<(), Fault>>;

#[derive(Default)]
struct Local {
    /// The probes have fixed names.
    running: tokio::sync::Mutex<()>,
    waiting: Mutex<Option<(String, oneshot::Sender<Tried>)>>,
}

fn fault(cause: impl Into<String>, remedy: impl Into<String>) -> Attempt {
    Ok(Err((cause.into(), remedy.into())))
}

pub(super) async fn try_services(services: Arc<Services>) -> Result<Tried> {
    let (local, id, (sender, tried)) = (services.state::<Local>(), random_hex(), oneshot::channel());
    let _running = timeout(WITHIN, local.running.lock()).await?;
    let ari = services.ari.as_ref().ok_or("this node has no ARI")?;
    let variables = json!({"CDR_PROP(disable)": "1", "__FED_SERVICE": format!("fed-check/local/{id}/")});
    *local.waiting.lock() = Some((id.clone(), sender));
    let (ami, extension) = (services.ami().ok_or("AMI is not connected")?, format!("fedcheck{id}"));
    let context = services.port.local().view().dialplan_context()?;
    let step = |action| {
        let step = Action::new(action).with("Context", DEVICES_CONTEXT);
        step.with("Extension", &extension).with("Priority", 1)
    };
    // A pattern of the administrator's could send the call to a provider. The findings judge such a context.
    let add = step("DialplanExtensionAdd").with("Application", "Goto");
    let is_through_context = taker(&ami, &context, &extension).await? == Taker::Federation
        && ami.send(add.with("ApplicationData", "fed-service,s,1")).await.is_ok();
    let dial = match is_through_context {
        true => format!("Local/{extension}@{context}/n"),
        false => "Local/s@fed-service/n".to_owned(),
    };
    let tried = async {
        ari.originate_test(&dial, Some("ulaw"), WITHIN, variables).await?;
        let tried = timeout(WITHIN, tried).await.ok().and_then(|tried| tried.ok());
        Ok(tried.ok_or("the test call did not reach fed-node, or was hung up")?)
    };
    let tried = tried.await;
    if is_through_context {
        // A reload may have removed it.
        let _ = ami.send(step("DialplanExtensionRemove")).await;
    }
    tried
}

pub(super) async fn run(cx: &mut Context<'_>) -> Result<Step> {
    cx.set("CDR_PROP(disable)", "1").await?;
    cx.answer().await?;
    if cx.channel_name().ends_with(";1") {
        play_tone(cx).await?;
        cx.command("EXEC", &["Wait", &WITHIN.as_secs().to_string()]).await?;
        return Ok(Step::End(Ending::NORMAL));
    }
    let waiting = cx
        .services
        .state::<Local>()
        .waiting
        .lock()
        .take_if(|(id, _)| *id == cx.argument);
    let (_, sender) = waiting.ok_or("there is no such test")?;
    let own = cx.map().view().node(cx.services.port.here())?;
    let mut tried = Tried {
        sound: Some(sound(cx).await?),
        ..Tried::default()
    };
    if own.is_some_and(|own| !is_edge(&own.value)) {
        (tried.queue, tried.mailbox) = (Some(queue(cx).await?), Some(mailbox(cx).await?));
    }
    tried.bridge = Some(bridge(cx).await?);
    // The request may have timed out.
    let _ = sender.send(tried);
    Ok(Step::End(Ending::NORMAL))
}

/// Dials a second Local channel, which answers and soon hangs up.
async fn bridge(cx: &mut Context<'_>) -> Attempt {
    let follow = cx.services.follow_calls(|change| matches!(change, Change::Entered(_)));
    let (_, mut changes) = timeout(WITHIN, follow).await?;
    cx.set("__FED_SERVICE", "fed-check/callee//").await?;
    // A bridge that fails may end the call.
    let dialled = cx.command("EXEC", &["Dial", "Local/s@fed-service/n,3,g"]).await;
    let entered = async {
        while let Some(change) = changes.recv().await {
            if matches!(change, Change::Entered(name) if name == cx.channel_name()) {
                return true;
            }
        }
        false
    };
    match (timeout(Duration::from_secs(2), entered).await, dialled) {
        (Ok(true), dialled) => dialled.map(|_| Ok(())),
        _ => fault(
            "Asterisk does not bridge two channels",
            "load app_dial.so and bridge_simple.so, and read its log",
        ),
    }
}

pub(super) async fn callee(cx: &mut Context<'_>) -> Result<Step> {
    cx.set("CDR_PROP(disable)", "1").await?;
    cx.answer().await?;
    cx.command("EXEC", &["Wait", "0.3"]).await?;
    Ok(Step::End(Ending::NORMAL))
}

/// Opens a file for the channel's codec, and plays it from its end.
async fn can_play(cx: &mut Context<'_>, file: &str) -> Result<bool> {
    let is_played = cx.command("STREAM FILE", &[file, "", "9999999"]).await.is_ok();
    if !is_played {
        // Fails if the reason was a hang-up.
        cx.read(["CHANNEL(state)"]).await?;
    }
    Ok(is_played)
}

/// 20 ms of silence, in the format of uploaded sounds.
fn wav() -> Vec<u8> {
    let format = b"WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x80\x3e\0\0\x02\0\x10\0data";
    [
        b"RIFF",
        &356_u32.to_le_bytes()[..],
        format,
        &320_u32.to_le_bytes(),
        &[0; 320],
    ]
    .concat()
}

async fn sound(cx: &mut Context<'_>) -> Attempt {
    let mut missing = Vec::new();
    for prompt in PROMPTS.split(' ') {
        missing.extend((!can_play(cx, prompt).await?).then_some(prompt));
    }
    if !missing.is_empty() {
        return fault(
            format!(
                "Asterisk cannot play {} stock prompt(s): {}",
                missing.len(),
                missing[..missing.len().min(3)].join(", ")
            ),
            "install its English core sounds where its account can read them, and load the format and codec modules \
             for them, such as format_gsm.so and codec_gsm.so",
        );
    }
    let Some(folder) = cx.services.sound_folder.clone() else {
        return Ok(Ok(()));
    };
    let (name, shown) = (folder.join("check"), folder.display());
    let file = name.with_extension("wav");
    let written = async {
        tokio::fs::write(&file, wav()).await?;
        tokio::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o640)).await
    };
    if let Err(error) = written.await {
        let remedy = format!("{REWRITE}; the folder must belong to fed-node, and be in ReadWritePaths of its unit");
        return fault(format!("fed-node cannot write sounds to {shown}: {error}"), remedy);
    }
    let is_played = can_play(cx, &name.to_string_lossy()).await;
    tokio::fs::remove_file(&file).await?;
    match is_played? {
        true => Ok(Ok(())),
        false => fault(
            format!("Asterisk cannot play the sounds in {shown}"),
            "give that folder and its parent Asterisk's group and the mode 2750, and load format_wav.so",
        ),
    }
}

/// Defines a queue as the real ones are. It has no member and refuses the caller, so Asterisk's queue log stays empty.
async fn queue(cx: &mut Context<'_>) -> Attempt {
    let ami = cx.services.ami().ok_or("AMI is not connected")?;
    let joined = async {
        define(&ami, &[("joinempty", "no".to_owned())]).await?;
        cx.command("EXEC", &["Queue", QUEUE]).await?;
        Result::Ok(cx.read(["QUEUESTATUS"]).await?.concat())
    };
    let joined = joined.await;
    // This fails as the definition has.
    let _ = define(&ami, &[]).await;
    match joined.as_deref().map_err(|error| error.downcast_ref()) {
        Ok("JOINEMPTY") => Ok(Ok(())),
        Ok(_) => fault(
            format!("Asterisk does not load {QUEUES_FILE}"),
            format!("{REWRITE}, and check that Asterisk can read queues.conf"),
        ),
        Err(Some(AmiError::Refused {
            action: "QueueReload", ..
        })) => fault(
            "app_queue.so is not running",
            "remove its noload line from modules.conf, then: asterisk -rx 'module load app_queue.so'",
        ),
        Err(Some(AmiError::Refused { message, .. })) => fault(
            format!("Asterisk cannot write {QUEUES_FILE} in its configuration folder ({message})"),
            format!("{REWRITE}, which gives that file to Asterisk's group"),
        ),
        Err(_) => joined.map(|_| Ok(())),
    }
}

async fn define(ami: &Ami, options: &[(&'static str, String)]) -> std::result::Result<(), AmiError> {
    ConfigFile(QUEUES_FILE).replace(ami, QUEUE, options).await?;
    let reload = Action::new("QueueReload").with("Queue", QUEUE);
    ami.send(reload.with("Parameters", "yes")).await.map(drop)
}

/// Records into the spool and fetches the file as for a message, under a name that belongs to no mailbox.
async fn mailbox(cx: &mut Context<'_>) -> Attempt {
    const NAME: &str = "fed/check";
    let ari = cx.services.ari.clone().ok_or("this node has no ARI")?;
    if let Some(Err(why)) = voicemail::store(cx).map(|store| store.check_space()) {
        return fault(
            format!("fed-node cannot store voicemail: {why}"),
            "free some space for its data folder",
        );
    }
    let folder = cx.read(["ASTSPOOLDIR"]).await?.concat() + "/recording";
    cx.command("EXEC", &["TryExec", &format!("Record({folder}/{NAME}.wav,0,1,q)")])
        .await?;
    let [tried, status] = cx.read(["TRYSTATUS", "RECORD_STATUS"]).await?;
    let (listed, fetched) = (ari.list_recordings().await, ari.recording(NAME).await);
    // There may be no file.
    let _ = ari.delete_recording(NAME).await;
    match (listed, fetched) {
        _ if tried == "NOAPP" => fault(
            "app_record.so is not running",
            "remove its noload line from modules.conf, then: asterisk -rx 'module load app_record.so'",
        ),
        _ if status == "ERROR" => fault(
            format!("Asterisk cannot record into {folder}/fed"),
            "let Asterisk's account write there, check the free space, and load format_wav.so",
        ),
        (Ok(None), _) => fault(
            format!("Asterisk cannot list {folder}, so messages stay there"),
            "let Asterisk's account read every folder in it",
        ),
        (Err(error), _) | (_, Err(error)) => fault(
            format!("fed-node cannot fetch a message over ARI: {error}"),
            "load res_ari_recordings.so",
        ),
        (Ok(Some(_)), Ok(_)) => Ok(Ok(())),
    }
}
