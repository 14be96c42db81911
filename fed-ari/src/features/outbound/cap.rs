//! Daily caps on outside calls and their minutes.
//!
//! The server that calls the provider counts the call in its Asterisk's database, and then adds up the counts of all
//! servers. Of two concurrent calls at least one sees the other. A server that does not answer counts as zero.

use crate::runtime::peers::{MAIL, PeerRequest, Senders};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use fed_core::{
    ids::UserId,
    kinds::{Class, Trunk},
    kv::StoreError,
    map::MapView,
    route::{Dialled, resolve},
    services::class_of,
    trunks::Servers,
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Mutex,
    time::{interval, timeout},
};

use crate::{
    ami::{Action, Ami},
    call::Context,
    runtime::{Fault, Recent, Services, retry},
};

const SERVICE: PeerRequest<Account, Usage> = PeerRequest::new("daily-usage", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_millis(700);
/// Longer than a mail server may take.
const MAIL_TIMEOUT: Duration = Duration::from_secs(40);
const FAMILY: &str = "fed-usage";
const DAY_S: u64 = 86_400;

/// The category and the name of the channel group of the calls that are counted.
const METERED: &str = "fed-metered";
/// `trunk~user` on such a channel. Asterisk cuts the name of a group at 79 bytes.
const ACCOUNTS: &str = "FED_METERED";

/// Answered calls are sampled at this interval.
const TICK: Duration = Duration::from_secs(5);

/// Whose calls are counted. Records have the same rule for ids as users.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Account {
    Trunk(UserId),
    User(UserId),
}

impl Account {
    fn name(&self) -> String {
        match self {
            Self::Trunk(id) => format!("trunk/{id}"),
            Self::User(id) => format!("user/{id}"),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Usage {
    calls: u64,
    seconds: u64,
}

impl Usage {
    /// Reads `day-calls-seconds`. That of another day is zero.
    fn parse(text: &str, today: u64) -> Self {
        match Vec::from_iter(text.split('-').map(str::parse))[..] {
            [Ok(day), Ok(calls), Ok(seconds)] if day == today => Self { calls, seconds },
            _ => Self::default(),
        }
    }

    fn plus(self, calls: i64, seconds: u64) -> Self {
        Self {
            calls: self.calls.saturating_add_signed(calls),
            seconds: self.seconds.saturating_add(seconds),
        }
    }
}

/// The caps of one account; 0 is unlimited.
struct Cap {
    account: Account,
    calls: u64,
    minutes: u64,
    alert: Vec<String>,
}

impl Cap {
    /// Those that apply to a call. Either id may be empty.
    fn all(view: &MapView<'_>, trunk: &str, user: &str) -> Result<Vec<Self>, StoreError> {
        let mut caps = Vec::new();
        let mut add = |account, calls, minutes, alert| {
            caps.extend((calls > 0 || minutes > 0).then_some(Self {
                account,
                calls,
                minutes,
                alert,
            }));
        };
        if let Ok(id) = UserId::new(user)
            && let Some(user) = view.user(&id)?
            && let Some(class) = class_of(view, &user.value)?
        {
            add(
                Account::User(id),
                class.daily_calls,
                class.daily_minutes,
                class.cap_alert,
            );
        }
        if let Ok(id) = UserId::new(trunk)
            && let Some(trunk) = view.record::<Trunk>(trunk)?.map(|trunk| trunk.value)
        {
            add(
                Account::Trunk(id),
                trunk.daily_calls,
                trunk.daily_minutes,
                trunk.cap_alert,
            );
        }
        Ok(caps)
    }

    /// The cap that `usage` is over, or for minutes at.
    fn exceeded(&self, usage: Usage) -> Option<String> {
        let calls = (self.calls > 0 && usage.calls > self.calls).then(|| format!("{} calls", self.calls));
        calls.or((self.minutes > 0 && usage.seconds >= 60 * self.minutes).then(|| format!("{} minutes", self.minutes)))
    }

    /// Whether the federation's usage and `more` calls exceed it. Alerts if so.
    async fn is_exceeded(&self, services: &Arc<Services>, more: i64) -> Result<bool, Fault> {
        let port = &*services.port;
        let others = Servers::read(&port.local().view(), port.here())?;
        let nodes = others.others().into_iter().map(|node| node.id).chain([port.here()]);
        let ask = |node| {
            let timeout = TIMEOUT + port.round_trip(node);
            services.peers.ask(node, SERVICE, &self.account, timeout)
        };
        let counts = join_all(Vec::from_iter(nodes.map(ask))).await.into_iter().flatten();
        let usage = counts.fold(Usage::default(), |sum, of| sum.plus(of.calls as i64, of.seconds));
        let cap = self.exceeded(usage.plus(more, 0));
        Ok(cap.inspect(|cap| self.raise_alert(services, cap)).is_some())
    }

    /// Once a day at each node.
    fn raise_alert(&self, services: &Arc<Services>, cap: &str) {
        let (state, key) = (services.state::<State>(), (self.account.clone(), today()));
        if state.alerted.holds(&key) {
            return;
        }
        state.alerted.note(key);
        let subject = format!(
            "{} has reached its daily cap of {cap}",
            self.account.name().replace('/', " ")
        );
        tracing::warn!("{subject}");
        let text =
            format!("{subject}.\nIts outside calls are refused until midnight UTC, or until the cap is raised.\n");
        for to in &self.alert {
            let (services, mail) = (Arc::downgrade(services), [to.clone(), subject.clone(), text.clone()]);
            tokio::spawn(async move {
                let mail = &mail;
                let send = |services: Arc<Services>| async move {
                    let sent = services.peers.ask(services.port.here(), MAIL, mail, MAIL_TIMEOUT);
                    sent.await.map_err(|error| error.to_string())
                };
                if let Err(error) = retry::deliver(services, retry::MAIL, send).await {
                    tracing::error!(to = mail[0], %error, "failed to send the alert of a daily cap");
                }
            });
        }
    }
}

struct State {
    /// Held while a count is changed.
    writing: Mutex<()>,
    alerted: Recent<(Account, u64)>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            writing: Mutex::default(),
            alerted: Recent::new(Duration::from_secs(DAY_S)),
        }
    }
}

fn today() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / DAY_S
}

/// The connection that opens before Asterisk is provisioned, because outside calls work from then on.
async fn early_ami(services: &Services) -> Option<Ami> {
    timeout(TIMEOUT / 2, services.connected_for_cdr()).await.ok()
}

async fn read(ami: &Ami, account: &Account) -> Result<Usage, Fault> {
    // Asterisk refuses the function DB to AMI.
    let reply = ami
        .command(&format!("database get {FAMILY} {}", account.name()))
        .await?;
    Ok(Usage::parse(reply.trim().trim_start_matches("Value: "), today()))
}

async fn add(services: &Services, ami: &Ami, account: &Account, calls: i64, seconds: u64) -> Result<(), Fault> {
    let state = services.state::<State>();
    let _writing = state.writing.lock().await;
    let Usage { calls, seconds } = read(ami, account).await?.plus(calls, seconds);
    let put = Action::new("DBPut").with("Family", FAMILY).with("Key", account.name());
    ami.send(put.with("Val", format!("{}-{calls}-{seconds}", today())))
        .await?;
    Ok(())
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |_, account: Account| {
        let services = Arc::clone(&shared);
        async move {
            let ami = early_ami(&services).await;
            let usage = read(&ami.ok_or("AMI is not connected")?, &account).await;
            usage.map_err(|fault| fault.to_string())
        }
    });
}

/// The user with this id or number, if the user has a cap.
pub(super) fn capped_user(view: &MapView<'_>, caller: &str) -> Result<Option<UserId>, StoreError> {
    Ok(match resolve(view, caller)? {
        Some(Dialled::User(user)) if !Cap::all(view, "", user.as_str())?.is_empty() => Some(user),
        _ => None,
    })
}

/// Whether the user may make no further call. The caller's server asks this first, so that the caller hears why.
pub(super) async fn is_spent(services: &Arc<Services>, user: &UserId) -> Result<bool, Fault> {
    let cap = Cap::all(&services.port.local().view(), "", user.as_str())?.pop();
    match cap {
        Some(cap) => cap.is_exceeded(services, 1).await,
        None => Ok(false),
    }
}

/// Counts the call, unless that would exceed a cap.
pub(super) async fn admit(cx: &mut Context<'_>, trunk: &str, user: &str) -> Result<bool, Fault> {
    let (services, caps) = (cx.services, Cap::all(&cx.map().view(), trunk, user)?);
    if caps.is_empty() {
        return Ok(true);
    }
    cx.set(ACCOUNTS, &format!("{trunk}~{user}")).await?;
    cx.set(&format!("GROUP({METERED})"), METERED).await?;
    let Some(ami) = early_ami(services).await else {
        return Ok(true);
    };
    let mut is_exceeded = false;
    for cap in &caps {
        add(services, &ami, &cap.account, 1, 0).await?;
        is_exceeded |= cap.is_exceeded(services, 0).await?;
    }
    for cap in caps.iter().filter(|_| is_exceeded) {
        add(services, &ami, &cap.account, -1, 0).await?;
    }
    Ok(!is_exceeded)
}

/// Takes back a user's call that a trunk has failed, because the next trunk counts it again.
pub(super) async fn refund(services: &Services, user: &str) -> Result<(), Fault> {
    if let Ok(user) = UserId::new(user)
        && let Some(ami) = early_ami(services).await
    {
        add(services, &ami, &Account::User(user), -1, 0).await?;
    }
    Ok(())
}

fn caps_minutes(view: &MapView<'_>) -> Result<bool, StoreError> {
    Ok(view
        .records::<Class>()?
        .iter()
        .any(|(_, of)| of.value.daily_minutes > 0)
        || view
            .records::<Trunk>()?
            .iter()
            .any(|(_, of)| of.value.daily_minutes > 0))
}

/// Adds the time of the answered calls at this server, and ends those whose minutes are used up.
pub(super) async fn meter(services: &Arc<Services>) -> Result<(), Fault> {
    let (ami, mut ticks) = (services.connected_for_cdr().await, interval(TICK));
    while !ami.is_closed() {
        ticks.tick().await;
        if !caps_minutes(&services.port.local().view())? {
            continue;
        }
        let mut calls = BTreeMap::<Account, (Cap, Vec<String>)>::new();
        for line in ami.command(&format!("group show channels ^{METERED}")).await?.lines() {
            let mut words = line.split_whitespace();
            let (channel, group) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
            if group == METERED
                && let Ok(accounts) = ami.variable(channel, ACCOUNTS).await
                && let Some((trunk, user)) = accounts.split_once('~')
                && ami
                    .variable(channel, "CHANNEL(state)")
                    .await
                    .is_ok_and(|state| state == "Up")
            {
                for cap in Cap::all(&services.port.local().view(), trunk, user)? {
                    let (_, channels) = calls.entry(cap.account.clone()).or_insert((cap, Vec::new()));
                    channels.push(channel.to_owned());
                }
            }
        }
        let charge = async |(mut cap, channels): (Cap, Vec<String>)| {
            add(services, &ami, &cap.account, 0, TICK.as_secs() * channels.len() as u64).await?;
            // The number of calls never ends one.
            cap.calls = 0;
            if cap.minutes > 0 && cap.is_exceeded(services, 0).await? {
                for channel in channels {
                    // It may have ended meanwhile.
                    let _ = ami.send(Action::new("Hangup").with("Channel", channel)).await;
                }
            }
            Ok::<_, Fault>(())
        };
        let charged = join_all(Vec::from_iter(calls.into_values().map(charge))).await;
        charged.into_iter().collect::<Result<(), Fault>>()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_call_is_allowed_the_last_minute_ends_and_a_new_day_starts_at_zero() {
        let cap = Cap {
            account: Account::User(UserId::new("ann").expect("an id")),
            calls: 3,
            minutes: 2,
            alert: Vec::new(),
        };
        for (stored, expected) in [
            ("7-3-119", None),
            ("7-4-0", Some("3 calls")),
            ("7-1-120", Some("2 minutes")),
            ("6-9-999", None),
            ("7-x-", None),
            ("", None),
        ] {
            assert_eq!(cap.exceeded(Usage::parse(stored, 7)).as_deref(), expected, "{stored}");
        }
    }

    mod fuzz {
        #[test]
        fn damaged_usage_is_zero_or_can_grow() {
            let corpus = [b"20000-12-3600".to_vec()];
            crate::fuzzing::fuzz("daily usage", &corpus, &["-", "+", "18446744073709551615"], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let usage = super::Usage::parse(&text, 20_000);
                assert!(usage.plus(1, 60).seconds >= usage.seconds);
                usage != super::Usage::default()
            });
        }
    }
}
