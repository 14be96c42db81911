//! What FreePBX needs beyond the general mechanism. `home.conf` names two more of its variables.

use fed_core::features::home::is_digits;

use super::{
    dialplan::{Dialplan, Extension, Query},
    trace::UNKNOWN,
};
use crate::call::{Context, Result};

/// Holds the extensions and their mailboxes. Menus and inbound routes reach it without the phones' context.
pub(super) const EXTENSIONS: &str = "ext-local";

/// List the devices with their users, and the users' names.
pub(super) const DATABASE: [&str; 2] = ["database show DEVICE", "database showkey cidname"];

/// Takes option `T` out of every `Dial`, also behind a Local channel, so that the caller cannot transfer.
pub(super) const CANNOT_TRANSFER: (&str, &str) = ("__DIRECTION", "INBOUND");

/// Marks a call from outside, whose caller ID is no extension's: no phone answers it by itself.
pub(super) const FROM_OUTSIDE: &str = "__FROM_DID";

pub(super) fn manages(dialplan: &Dialplan) -> bool {
    dialplan.has("from-internal-additional") && dialplan.has(EXTENSIONS)
}

/// Its users with their mailboxes, and its ring groups and queues, which ring through scripts. Beside them are feature codes.
pub(super) fn published<'a>(dialplan: &'a Dialplan, context: &str) -> impl Iterator<Item = &'a str> {
    let all = [EXTENSIONS, "ext-group", "ext-queues"]
        .into_iter()
        .flat_map(|context| dialplan.extensions_of(context));
    let is_mailbox = |of: &Extension| {
        let owner = of.name.strip_prefix('*').filter(|_| of.context == EXTENSIONS);
        owner.is_some_and(|owner| has_user(dialplan, owner))
    };
    // `*112` is also the code `*11` with an argument.
    let is_shadowed = move |of: &Extension| {
        let first = dialplan.search(context, &Query::first_step(&of.name)).steps;
        first
            .iter()
            .any(|(taker, _)| !taker.is_literal() && taker.context.starts_with("app-"))
    };
    all.filter(move |of| !of.steps.is_empty() && (is_digits(&of.name) || is_mailbox(of)) && !is_shadowed(of))
        .map(|of| of.name.as_str())
}

fn has_user(dialplan: &Dialplan, number: &str) -> bool {
    let matching = dialplan.matching(EXTENSIONS, number);
    is_digits(number) && matching.iter().any(|of| of.is_literal() && !of.steps.is_empty())
}

pub(super) fn is_emergency_route(extension: &Extension) -> bool {
    let mut steps = extension.steps.iter();
    steps.any(|step| step.application == "Set" && step.data == "EMERGENCYROUTE=YES")
}

/// The extension of an endpoint, if it is a device. `Err` tells why it has none.
pub(super) fn number_of<'a>(dialplan: &'a Dialplan, endpoint: &'a str) -> Option<std::result::Result<&'a str, String>> {
    let entry = |key| {
        dialplan
            .database
            .get(&format!("DEVICE/{endpoint}/{key}"))
            .map(String::as_str)
    };
    let is_fixed = entry("type") != Some("adhoc");
    match (entry("user").filter(|_| is_fixed).unwrap_or(endpoint), entry("user")) {
        (number, _) if has_user(dialplan, number) => Some(Ok(number)),
        (_, None) => None,
        _ if is_fixed => Some(Err("it is a FreePBX device without a user".to_owned())),
        _ => Some(Err(
            "it is a FreePBX device at which users log in, and which their numbers reach; as a fixed \
                       device it could roam"
                .to_owned(),
        )),
    }
}

/// The name of an extension's user.
pub(super) fn name_of<'a>(dialplan: &'a Dialplan, number: &str) -> Option<&'a String> {
    dialplan.database.get(&format!("AMPUSER/{number}/cidname"))
}

/// The dial string for a number on a trunk.
fn trunk(dialplan: &Dialplan, id: &str, number: &str) -> String {
    let global = |name: String| dialplan.globals.get(&name).map_or("", String::as_str);
    let (line, number) = (
        global(format!("OUT_{id}")),
        global(format!("OUTPREFIX_{id}")).to_owned() + number,
    );
    match line.strip_prefix("AMP:") {
        Some(custom) => custom.replace("$OUTNUM$", &number),
        None => format!("{line}/{number}{}", global(format!("OUT_{id}_SUFFIX"))),
    }
}

/// The dial string of each trunk, also of one that no route uses.
pub(super) fn trunks(dialplan: &Dialplan) -> impl Iterator<Item = String> {
    let ids = dialplan
        .globals
        .keys()
        .filter_map(|name| name.strip_prefix("OUT_")?.strip_suffix("_SUFFIX"));
    ids.filter(|_| manages(dialplan)).map(|id| trunk(dialplan, id, UNKNOWN))
}

/// The one step that a subroutine amounts to for the way of a call. `to` is `context,extension,priority`.
pub(super) fn summary(dialplan: &Dialplan, to: &str, arguments: &[&str]) -> Option<(&'static str, String)> {
    let is_disabled = |id| {
        dialplan
            .globals
            .get(&format!("OUTDISABLE_{id}"))
            .is_some_and(|is| is == "on")
    };
    let step = |application| Some((application, String::new()));
    match (to.strip_suffix(",s,1").filter(|_| manages(dialplan))?, arguments) {
        ("macro-user-callerid" | "sub-record-check" | "sub-diversion-header" | "sub-send-obroute-email", _) => {
            step("NoOp")
        }
        ("macro-outisbusy" | "macro-hangupcall", _) => step("Hangup"),
        ("macro-exten-vm", [_, number, ..]) => Some(("Dial", format!("PJSIP/{number}"))),
        ("macro-dialout-trunk", [id, ..]) if is_disabled(id) => step("NoOp"),
        ("macro-dialout-trunk", [_, _, password, ..]) if !password.is_empty() => step("Authenticate"),
        ("macro-dialout-trunk", [id, number, ..]) => Some(("Dial", trunk(dialplan, id, number))),
        _ => None,
    }
}

/// How a FreePBX calls the subroutines that have `macro-` in their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edition {
    /// Up to 16.
    Macro,
    Gosub,
}

impl Edition {
    pub(super) fn of(dialplan: &Dialplan) -> Option<Self> {
        let mut steps = dialplan
            .extensions_of("macro-user-callerid")
            .iter()
            .flat_map(|of| &of.steps);
        let has_macros = steps.any(|step| step.application == "Macro");
        manages(dialplan).then_some(if has_macros { Self::Macro } else { Self::Gosub })
    }

    /// Runs a subroutine, unless its module is missing.
    async fn run(self, cx: &mut Context<'_>, context: &str, arguments: &str) -> Result {
        if cx.read([&format!("DIALPLAN_EXISTS({context},s,1)")]).await? != ["1"] {
            return Ok(());
        }
        match context.strip_prefix("macro-").filter(|_| self == Self::Macro) {
            Some(name) => cx.command("EXEC", &["Macro", &format!("{name},{arguments}")]).await,
            None => cx.command("GOSUB", &[context, "s", "1", arguments]).await,
        }
        .map(drop)
    }

    /// Does what FreePBX does for the caller of an extension. Returns the options of its `Dial`.
    pub(super) async fn prepare_caller(self, cx: &mut Context<'_>, number: &str) -> Result<String> {
        // A device at which nobody is logged in hears an announcement.
        cx.stop_timer().await?;
        self.run(cx, "macro-user-callerid", "").await?;
        // Over a trunk, the policy for external calls would apply. Either is enough.
        for kind in ["exten", "out"] {
            if kind == "exten" || cx.read(["REC_STATUS"]).await? != ["RECORDING"] {
                self.run(cx, "sub-record-check", &format!("{kind},{number},dontcare"))
                    .await?;
            }
        }
        let [options, direction] = cx.read(["DIAL_OPTIONS", "DIRECTION"]).await?;
        Ok(if direction == CANNOT_TRANSFER.1 {
            String::new()
        } else {
            options
        })
    }

    /// FreePBX spares a user the mailbox PIN only on a channel that is named after the device. Returns the place
    /// behind that check, if a visitor has dialled the code and would pass it at home.
    pub(super) async fn past_pin(self, cx: &mut Context<'_>, device: &str, place: &str) -> Result<Option<String>> {
        let [is_code, user] = cx
            .read([
                &format!("DIALPLAN_EXISTS({place},vmpwskip)"),
                &format!("DB(DEVICE/{device}/user)"),
            ])
            .await?;
        if is_code != "1" || !is_digits(&user) {
            return Ok(None);
        }
        if cx.read([&format!("DB(AMPUSER/{user}/novmpw)")]).await? == [""] {
            return Ok(None);
        }
        cx.stop_timer().await?;
        self.run(cx, "macro-user-callerid", "").await?;
        self.run(cx, "macro-get-vmcontext", &user).await?;
        Ok(Some(format!("{place},vmpwskip")))
    }
}

/// FreePBX shows the carrier the number of a forwarded caller whom it does not know. For another server's extension,
/// that must be the public number of the callee instead, or else the trunk's.
pub(super) async fn hide_extension_from_carrier(cx: &mut Context<'_>, callee: &str) -> Result {
    let [public] = cx.read([&format!("DB(AMPUSER/{callee}/outboundcid)")]).await?;
    cx.set("__CIDMASQUERADING", "TRUE").await?;
    cx.set("__TRUNKCIDOVERRIDE", &public).await
}

/// Keeps every mailbox from answering this call, as a ring group does.
pub(super) async fn block_mailboxes(cx: &mut Context<'_>) -> Result {
    let channel = cx.channel_name().to_owned();
    cx.set("__BLKVM_CHANNEL", &channel).await?;
    cx.set("SHARED(BLKVM)", "TRUE").await?;
    // An answer then lifts the block, so that a later transfer can reach a mailbox.
    cx.set("__NODEST", "fed").await
}
