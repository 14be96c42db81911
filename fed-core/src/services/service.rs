//! The services, and their encoding as stages of a route.

use std::fmt;

use crate::ids::{Number, UserId};
use crate::route::Outside;

macro_rules! services {
    ($($name:ident = $entry:literal, $text:literal;)*) => {
        /// Something that takes a call instead of a phone.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Service {
            $(#[doc = $text] $name,)*
        }

        impl Service {
            /// Where it begins in the dialplan, as `context/extension`.
            #[must_use]
            pub fn entry(self) -> &'static str {
                match self { $(Self::$name => $entry,)* }
            }

            /// The service with this [`entry`](Self::entry).
            #[must_use]
            pub fn at(entry: &str) -> Option<Self> {
                match entry {
                    $($entry => Some(Self::$name),)*
                    _ => None,
                }
            }

            fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

services! {
    Barred = "fed-announce/barred", "announce that the call is not allowed";
    MailboxBusy = "fed-voicemail/busy", "record a message after the busy greeting";
    MailboxUnavailable = "fed-voicemail/unavailable", "record a message";
    Voicemail = "fed-voicemail/menu", "open the voicemail menu";
    Pickup = "fed-pickup/group", "pick up a call in the pickup group";
    DirectedPickup = "fed-pickup/directed", "pick up a user's ringing call";
    Pull = "fed-pull/s", "pull the user's call to this device";
    Park = "fed-park/park", "park the call";
    Unpark = "fed-park/retrieve", "park or retrieve a call";
    Queue = "fed-queue/s", "wait in the queue";
    Room = "fed-room/s", "join the conference room";
    DndOn = "fed-feature/dnd-on", "turn do-not-disturb on";
    DndOff = "fed-feature/dnd-off", "turn do-not-disturb off";
    ForwardAlwaysOn = "fed-feature/forward-always-on", "forward all calls";
    ForwardAlwaysOff = "fed-feature/forward-always-off", "stop forwarding all calls";
    ForwardBusyOn = "fed-feature/forward-busy-on", "forward calls when busy";
    ForwardBusyOff = "fed-feature/forward-busy-off", "stop forwarding calls when busy";
    ForwardNoAnswerOn = "fed-feature/forward-no-answer-on", "forward unanswered calls";
    ForwardNoAnswerOff = "fed-feature/forward-no-answer-off", "stop forwarding unanswered calls";
    ForwardOfflineOn = "fed-feature/forward-offline-on", "forward calls when offline";
    ForwardOfflineOff = "fed-feature/forward-offline-off", "stop forwarding calls when offline";
    CallWaitingOn = "fed-feature/call-waiting-on", "turn call waiting on";
    CallWaitingOff = "fed-feature/call-waiting-off", "turn call waiting off";
    QueueLogin = "fed-feature/queue-login", "log in to queues";
    QueueLogout = "fed-feature/queue-logout", "log out of queues";
    QueuePause = "fed-feature/queue-pause", "pause queue calls";
    QueueResume = "fed-feature/queue-resume", "resume queue calls";
    Outbound = "fed-out/s", "call through a trunk";
}

/// Stands for no argument. No id or dialled number begins with this character.
const NONE: &str = "-";

/// A service with its arguments.
///
/// The route types are exhaustive, so it travels as an [`Outside`] whose context is [`Service::entry`]. An
/// administrator's context cannot contain `/`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceCall {
    /// The service.
    pub service: Service,
    /// An id or a number; may be empty.
    pub argument: String,
    /// The user who invokes it.
    pub user: Option<UserId>,
}

impl ServiceCall {
    pub(crate) fn new(service: Service, argument: &str, user: Option<UserId>) -> Self {
        Self {
            service,
            argument: argument.to_owned(),
            user,
        }
    }

    /// The service that a stage's `outside` encodes, if any.
    #[must_use]
    pub fn of(outside: &Outside) -> Option<Self> {
        let user = outside.by.as_ref().map(|id| UserId::stored(id.to_string()));
        Some(Self {
            user,
            ..Self::decode(&outside.context, outside.number.as_str())?
        })
    }

    /// The same from the context and number alone, as the client API reports them.
    #[must_use]
    pub fn decode(context: &str, number: &str) -> Option<Self> {
        Some(Self::new(
            Service::at(context)?,
            if number == NONE { "" } else { number },
            None,
        ))
    }
}

impl From<ServiceCall> for Outside {
    fn from(call: ServiceCall) -> Self {
        Self {
            number: Number::stored(if call.argument.is_empty() {
                NONE.to_owned()
            } else {
                call.argument
            }),
            context: call.service.entry().to_owned(),
            by: call.user.map(|id| Number::stored(id.into())),
        }
    }
}

impl fmt::Display for ServiceCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.argument.as_str() {
            "" => f.write_str(self.service.text()),
            argument => write!(f, "{} ({argument})", self.service.text()),
        }
    }
}
