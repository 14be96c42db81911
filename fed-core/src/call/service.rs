//! The ways in which a call enters a feature.

use std::fmt;

use crate::ids::UserId;

macro_rules! services {
    ($($name:ident = $entry:literal, $text:literal;)*) => {
        /// Something that takes a call instead of a phone.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Service {
            $(#[doc = $text] $name,)*
        }

        impl Service {
            /// The name of its handler, which is also its value in `FED_SERVICE`.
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
    Closed = "fed-announce/closed", "announce that nobody is available";
    Announcement = "fed-feature/announce", "play an announcement";
    NightSwitch = "fed-feature/night-switch", "toggle the night switch";
    Record = "fed-feature/enter", "enter";
    DeskLogin = "fed-feature/desk-login", "log in at this phone";
    DeskLogout = "fed-feature/desk-logout", "log out of this phone";
    QueueToggle = "fed-feature/queue-toggle", "log in to queues or out of them";
    PauseToggle = "fed-feature/pause-toggle", "pause or resume queue calls";
    Block = "fed-feature/block", "block a caller";
    Unblock = "fed-feature/unblock", "unblock a caller";
    Blocked = "fed-feature/blocked", "refuse a blocked caller";
    StartRecording = "fed-feature/record", "start or resume recording the other call";
    PauseRecording = "fed-feature/record-pause", "pause recording the other call";
    Page = "fed-page/one-way", "page";
    Intercom = "fed-page/two-way", "open an intercom call";
    Home = "fed-home/s", "continue in the dialplan of the home";
    Echo = "fed-check/echo", "play the caller's audio back";
}

/// A service with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceCall {
    /// The service.
    pub service: Service,
    /// An id or a number; may be empty. For [`Service::Record`], `kind~id`.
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
}

impl fmt::Display for ServiceCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.argument.as_str() {
            "" => f.write_str(self.service.text()),
            record if self.service == Service::Record => write!(f, "enter {}", record.replace('~', " ")),
            argument => write!(f, "{} ({})", self.service.text(), argument.replace('~', " ")),
        }
    }
}
