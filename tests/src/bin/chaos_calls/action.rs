//! The people of an office, and what they do. An action's text is an instruction that a person can follow.

use std::fmt;

use serde::Deserialize;

pub(crate) const SERVERS: usize = 3;

/// A phone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Party {
    Ann,
    /// In the group.
    Bob,
    /// In the group, and the agent of both queues.
    Cat,
    /// Has a mailbox, and may not call outside.
    Dan,
    /// Ann's second phone: a desk at which Ann is logged in, if the servers have hot desking.
    Mobile,
    /// Behind the provider.
    Outsider,
}

impl Party {
    pub(crate) const ALL: [Self; 6] = [Self::Ann, Self::Bob, Self::Cat, Self::Dan, Self::Mobile, Self::Outsider];
    pub(crate) const USERS: [Self; 4] = [Self::Ann, Self::Bob, Self::Cat, Self::Dan];
    pub(crate) const GROUP: [Self; 2] = [Self::Bob, Self::Cat];
    pub(crate) const AGENT: Self = Self::Cat;
    pub(crate) const PAGED: [Self; 3] = [Self::Bob, Self::Cat, Self::Dan];
    /// Who can block whom.
    pub(crate) const BLOCKS: (Self, Self) = (Self::Dan, Self::Bob);
    /// Those whose calls are recorded, as are those of the trunk and of the first queue.
    pub(crate) const RECORDED: [Self; 2] = [Self::Ann, Self::Bob];

    /// Whose name and number it has.
    pub(crate) fn user(self) -> Self {
        if self == Self::Mobile { Self::Ann } else { self }
    }

    /// Whether the phone is at the site whose prefix the numbers have.
    pub(crate) fn is_at_main_site(self) -> bool {
        matches!(self, Self::Ann | Self::Bob | Self::Dan)
    }

    pub(crate) fn display_name(self) -> &'static str {
        match self {
            Self::Ann | Self::Mobile => "Ann O'Neil-Ünal",
            Self::Bob => "Smith, Bob (Sales)",
            Self::Cat => "李 明",
            Self::Dan => "Данил & Co. №1",
            Self::Outsider => "Bernard Turner",
        }
    }
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// What can be dialled. Queues, rooms and slots are numbered 0 and 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Person(Party),
    Group,
    Queue(usize),
    Room(usize),
    Menu,
    /// Retrieves a parked call.
    Slot(usize),
    /// Parks in the first free slot.
    Park,
    /// Answers the call that rings at a user.
    Pickup(Party),
    /// Takes over the call of the user's other phone.
    Pull,
    /// Reaches the outsider, with the callback number of the phone's site.
    Emergency,
    /// The page group, whose phones answer by themselves.
    Page,
    Intercom(Party),
}

impl Target {
    /// Where the menu's keys lead.
    pub(crate) const KEYS: [(char, Self); 2] = [('1', Self::Person(Party::Bob)), ('2', Self::Queue(0))];

    /// Where the exit key of the queues leads.
    pub(crate) const EXIT: (char, Self) = ('0', Self::Person(Party::Dan));
    /// What the second queue shows before a caller's name.
    pub(crate) const NAME_PREFIX: &'static str = "Q2: ";

    fn all() -> impl Iterator<Item = Self> {
        let people = Party::USERS.into_iter().chain([Party::Outsider]).map(Self::Person);
        let pairs = [Self::Queue, Self::Room, Self::Slot].map(|kind| [kind(0), kind(1)]);
        (people.chain(pairs.concat()).chain(Party::USERS.map(Self::Pickup)))
            .chain(Party::USERS.map(Self::Intercom))
            .chain([
                Self::Group,
                Self::Menu,
                Self::Park,
                Self::Pull,
                Self::Emergency,
                Self::Page,
            ])
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Person(party) => write!(f, "{party}"),
            Self::Group => f.write_str("the group"),
            Self::Queue(index) => write!(f, "queue {}", index + 1),
            Self::Room(index) => write!(f, "room {}", index + 1),
            Self::Menu => f.write_str("the menu"),
            Self::Slot(index) => write!(f, "parking slot {}", index + 1),
            Self::Park => f.write_str("the parking code"),
            Self::Pickup(party) => write!(f, "the pickup code for {party}"),
            Self::Pull => f.write_str("the pull code"),
            Self::Emergency => f.write_str("the emergency number"),
            Self::Page => f.write_str("the page group"),
            Self::Intercom(party) => write!(f, "the intercom code for {party}"),
        }
    }
}

/// What happens to a server. It has recovered before the next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    NodeRestarts,
    NodeCrashes,
    /// SIP and RTP still pass.
    NodeIsCutOff,
    /// Its phones still reach it.
    ServerIsCutOff,
    AsteriskCrashes,
    HostDies,
}

impl Fault {
    pub(crate) const ALL: [Self; 6] = [
        Self::NodeRestarts,
        Self::NodeCrashes,
        Self::NodeIsCutOff,
        Self::ServerIsCutOff,
        Self::AsteriskCrashes,
        Self::HostDies,
    ];

    pub(crate) fn loses_calls(self) -> bool {
        matches!(self, Self::AsteriskCrashes | Self::HostDies)
    }

    fn text(self) -> &'static str {
        match self {
            Self::NodeRestarts => "restarts its fed-node",
            Self::NodeCrashes => "loses its fed-node",
            Self::NodeIsCutOff => "has its fed-node cut off",
            Self::ServerIsCutOff => "is cut off",
            Self::AsteriskCrashes => "loses its Asterisk",
            Self::HostDies => "dies",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Call(Target),
    Answer,
    Reject,
    HangUp,
    Hold,
    Resume,
    Blind(Target),
    /// Joins the held call and the active one.
    Attended,
    Press(char),
    /// Registers at this server.
    Move(usize),
    /// Set on the phone, which then responds with 302.
    Forward(Option<Party>),
    /// Ann logs in at the desk, or out.
    Login(bool),
    /// Dan blocks Bob, or stops.
    Block(bool),
    /// Cat's mobile, which is the outsider's phone, rings too, or no longer.
    Mobile(bool),
    /// Presses the code that resumes or pauses a recording.
    Record(bool),
    /// An administrator removes the party from a room.
    Removed,
    /// Happens to this server. The action's party is always Ann.
    Suffer(usize, Fault),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Action(pub(crate) Party, pub(crate) Verb);

impl Action {
    /// Every action, possible or not.
    pub(crate) fn all() -> Vec<Self> {
        use Verb::{Answer, Attended, Blind, Call, Forward, HangUp, Hold, Move, Press, Reject, Resume};
        let mut verbs = vec![Answer, Reject, HangUp, Hold, Resume, Attended, Forward(None)];
        verbs.extend(Target::all().flat_map(|target| [Call(target), Blind(target)]));
        verbs.extend(Target::KEYS.map(|(key, _)| Press(key)));
        verbs.extend((0..SERVERS).map(Move));
        verbs.extend(
            [Verb::Login, Verb::Block, Verb::Mobile, Verb::Record]
                .map(|verb| [true, false].map(verb))
                .concat(),
        );
        verbs.extend([Press(Target::EXIT.0), Verb::Removed]);
        verbs.extend(Party::ALL.map(|party| Forward(Some(party))));
        let of = |party| verbs.iter().map(move |verb| Self(party, *verb));
        let faults = (0..SERVERS).flat_map(|server| Fault::ALL.map(|fault| Self::fault(server, fault)));
        Party::ALL.into_iter().flat_map(of).chain(faults).collect()
    }

    pub(crate) fn fault(server: usize, fault: Fault) -> Self {
        Self(Party::Ann, Verb::Suffer(server, fault))
    }

    pub(crate) fn is_fault(self) -> bool {
        matches!(self.1, Verb::Suffer(..))
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_fault() {
            write!(f, "{} ", self.0)?;
        }
        match self.1 {
            Verb::Suffer(server, fault) => write!(f, "server {} {}", server + 1, fault.text()),
            Verb::Call(target) => write!(f, "calls {target}"),
            Verb::Answer => f.write_str("answers"),
            Verb::Reject => f.write_str("rejects the call"),
            Verb::HangUp => f.write_str("hangs up"),
            Verb::Hold => f.write_str("holds"),
            Verb::Resume => f.write_str("resumes"),
            Verb::Blind(target) => write!(f, "transfers blindly to {target}"),
            Verb::Attended => f.write_str("completes the transfer"),
            Verb::Press(key) => write!(f, "presses {key}"),
            Verb::Move(server) => write!(f, "registers at server {}", server + 1),
            Verb::Forward(Some(to)) => write!(f, "sets the phone to forward to {to}"),
            Verb::Block(true) => write!(f, "blocks {}", Party::BLOCKS.1),
            Verb::Block(false) => write!(f, "unblocks {}", Party::BLOCKS.1),
            Verb::Mobile(true) => f.write_str("gets a mobile"),
            Verb::Mobile(false) => f.write_str("gives up the mobile"),
            Verb::Record(true) => f.write_str("resumes the recording"),
            Verb::Record(false) => f.write_str("pauses the recording"),
            Verb::Removed => f.write_str("is removed from the room"),
            Verb::Login(true) => f.write_str("logs in"),
            Verb::Login(false) => f.write_str("logs out"),
            Verb::Forward(None) => f.write_str("stops forwarding"),
        }
    }
}

impl TryFrom<String> for Action {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let found = Self::all().into_iter().find(|action| action.to_string() == text);
        found.ok_or_else(|| format!("unknown step {text:?}: see the plans in chaos/plans/calls"))
    }
}
