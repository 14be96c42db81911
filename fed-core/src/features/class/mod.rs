//! Applies service classes. A user whose class is not defined has no restrictions.

mod record;

pub use record::Class;

use super::codes::Code;
use super::{AtEdges, Declaration, Permission};
use crate::call::actor::user_of;
use crate::call::pattern::Patterns;
use crate::call::{Call, Entry, Origin, Reach};
use crate::ids::{DeviceId, Number};
use crate::kinds::Schema;
use crate::kinds::UserOptions;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;
use crate::route::{Dialled, resolve};

pub(crate) const TRANSFER: Permission = Permission::new("transfer", 6);

pub(super) const FEATURE: Declaration =
    Declaration::new(&[|| Schema::new::<Class>(AtEdges::All)]).with_permissions(&[TRANSFER]);

/// The setting with the comma-separated patterns that no class bars.
pub const EMERGENCY_NUMBERS: &str = "emergency_numbers";
/// Its default.
pub const DEFAULT_EMERGENCY_NUMBERS: &str = "000,110,112,911,999";
/// The setting with the seconds after which an emergency call that does not ring tries the next trunk.
pub const EMERGENCY_PROGRESS_TIMEOUT: &str = "emergency_progress_timeout";
/// Its default.
pub const DEFAULT_EMERGENCY_PROGRESS_TIMEOUT: &str = "10";

/// Something that a class can withhold, for callers outside this crate. Each feature declares its own permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// The call waiting codes.
    CallWaiting,
    /// The do-not-disturb codes.
    Dnd,
    /// Forwards, however they were set.
    Forward,
    /// Sending text messages.
    Message,
    /// Parking and retrieving calls.
    Park,
    /// Group and directed pickup.
    Pickup,
    /// Call pull.
    Pull,
    /// The queue login and pause codes.
    Queue,
    /// Conference rooms.
    Room,
    /// Transfers.
    Transfer,
    /// The voicemail menu.
    Voicemail,
    /// The night switch code.
    NightSwitch,
    /// Logging in at a desk, and having others log in at the user's own.
    HotDesk,
    /// Paging and intercom.
    Page,
    /// The blocklist codes.
    Block,
    /// The codes that start and pause a recording.
    Record,
}

/// In the order of the variants.
pub(super) const FEATURES: [&str; 16] = [
    "call-waiting",
    "dnd",
    "forward",
    "message",
    "park",
    "pickup",
    "pull",
    "queue",
    "room",
    "transfer",
    "voicemail",
    "night-switch",
    "hot-desk",
    "page",
    "block",
    "record",
];

impl Feature {
    /// Its name in a class.
    #[must_use]
    pub fn name(self) -> &'static str {
        FEATURES[self as usize]
    }
}

/// What a class says about a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    /// Whether the call may proceed.
    pub allowed: bool,
    /// The rule that decided.
    pub reason: String,
}

/// The user's class, if it is defined.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn class_of(view: &MapView<'_>, user: &User) -> Result<Option<Class>, StoreError> {
    let Some(name) = &user.service_class else {
        return Ok(None);
    };
    Ok(view.record::<Class>(name)?.map(|class| class.value))
}

/// Whether routing depends on the calls of a device: its user has call waiting off, or a class with `max_calls`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has_call_limit(view: &MapView<'_>, device: &DeviceId) -> Result<bool, StoreError> {
    let Some(user) = user_of(view, Some(device))? else {
        return Ok(false);
    };
    Ok(!view.record_or_default::<UserOptions>(user.id.as_str())?.call_waiting
        || class_of(view, &user)?.is_some_and(|class| class.max_calls > 0))
}

/// Whether the user may use the feature.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn permits(view: &MapView<'_>, user: &User, feature: Feature) -> Result<bool, StoreError> {
    Ok(class_of(view, user)?.is_none_or(|class| class.has(feature)))
}

pub(crate) fn allows(view: &MapView<'_>, user: &User, permission: Permission) -> Result<bool, StoreError> {
    Ok(class_of(view, user)?.is_none_or(|class| class.lists(permission.name)))
}

/// The numbers that no class bars.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn emergency_numbers(view: &MapView<'_>) -> Result<Patterns, StoreError> {
    let set = view.setting(EMERGENCY_NUMBERS)?;
    Ok(Patterns::of(
        set.as_ref()
            .map_or(DEFAULT_EMERGENCY_NUMBERS, |set| set.value.as_str())
            .split(','),
    ))
}

/// Checks a call against its actor's class, before any dialplan sees it. `None`: the actor has no class.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn admit(view: &MapView<'_>, call: &Call<'_>) -> Result<Option<Verdict>, StoreError> {
    let Some(user) = user_of(view, call.actor.as_ref())? else {
        return Ok(None);
    };
    let calls = call
        .live
        .filter(|_| call.origin == Origin::Dialled)
        .map_or(0, |live| live.calls(&user.id));
    let full = super::site::expand(view, call)?;
    check(view, &user, full.as_deref().unwrap_or(call.dialled), call.origin, calls)
}

/// `Err` holds the reason for which the user's class bars this forward.
pub(crate) fn may_forward(view: &MapView<'_>, user: &User, to: &Number) -> Result<Result<(), String>, StoreError> {
    let barred = check(view, user, to.as_str(), Origin::Forwarded, 0)?.filter(|verdict| !verdict.allowed);
    Ok(barred.map_or(Ok(()), |verdict| Err(verdict.reason)))
}

fn check(
    view: &MapView<'_>,
    user: &User,
    number: &str,
    origin: Origin,
    calls: usize,
) -> Result<Option<Verdict>, StoreError> {
    let Some(name) = &user.service_class else {
        return Ok(None);
    };
    let (allowed, rule) = match class_of(view, user)? {
        Some(class) => apply(view, &class, number, origin, calls)?,
        None => (true, "is not defined, so it restricts nothing".to_owned()),
    };
    Ok(Some(Verdict {
        allowed,
        reason: format!("class {name} of user {} {rule}", user.id),
    }))
}

fn apply(
    view: &MapView<'_>,
    class: &Class,
    number: &str,
    origin: Origin,
    calls: usize,
) -> Result<(bool, String), StoreError> {
    let shown = number.escape_debug();
    if emergency_numbers(view)?.find(number).is_some() {
        return Ok((true, format!("does not apply to the emergency number {shown}")));
    }
    let code = Code::parse(view, number)?;
    let holder = view.record_of_number(&Number::stored(number.to_owned()))?;
    let entry = holder.as_ref().and_then(Entry::of);
    // For these, the feature decides instead of the patterns.
    let internal = entry.filter(|entry| entry.reach == Reach::Internal);
    let invoked = code
        .and_then(|(code, _)| code.feature)
        .or(internal.and_then(|entry| entry.feature));
    let needed = match origin {
        Origin::Forwarded => Some(super::codes::FORWARD),
        // Phones park by a transfer.
        Origin::Transferred if invoked != Some(super::parking::PERMISSION) => Some(TRANSFER),
        _ => None,
    };
    if let Some(missing) = [needed, invoked, entry.and_then(|entry| entry.feature)]
        .into_iter()
        .flatten()
        .find(|feature| !class.lists(feature.name))
    {
        return Ok((false, format!("lacks the feature {}", missing.name)));
    }
    // Pulling a call or changing a setting adds no conversation.
    if invoked.is_none_or(|feature| feature.adds_call) && class.is_at_limit(calls) {
        return Ok((
            false,
            format!(
                "limits simultaneous calls to {}, and the user has {calls}",
                class.max_calls
            ),
        ));
    }
    if let Some(feature) = invoked {
        return Ok((true, format!("has the feature {}", feature.name)));
    }
    // A code without a feature counts as a call to the number that follows it.
    let names = names_of(view, code.map_or(number, |(_, rest)| rest))?;
    let find = |patterns: &[String]| {
        let patterns = Patterns::of(patterns);
        names.iter().find_map(|name| patterns.find(name)).map(str::to_owned)
    };
    Ok(match (find(&class.deny), find(&class.allow)) {
        (Some(pattern), _) => (false, format!("bars {shown} by the pattern {pattern}")),
        (None, Some(pattern)) => (true, format!("allows {shown} by the pattern {pattern}")),
        (None, None) => (false, format!("has no pattern that allows {shown}")),
    })
}

/// What the patterns are matched against. A name stands for its user's numbers, so it cannot bypass a rule.
fn names_of(view: &MapView<'_>, dialled: &str) -> Result<Vec<String>, StoreError> {
    let is_name = dialled.contains(|c: char| c.is_ascii_alphabetic());
    let user = match resolve(view, dialled)?.filter(|_| is_name) {
        Some(Dialled::User(id)) => view.user(&id)?.map(|user| user.value),
        Some(Dialled::Device(id)) => user_of(view, Some(&id))?,
        None => None,
    };
    let numbers = user.into_iter().flat_map(|user| user.numbers).map(String::from);
    Ok(numbers.chain([dialled.to_owned()]).collect())
}
