//! What a handler returns, and the variables by which `fed-service` performs it.

use fed_core::{
    call::{Destination, Origin},
    ids::NodeId,
};

use super::{Context, Result, Source, Variables};

/// Consecutive forwards, overflows and menu timeouts of one call; see `fed-outside`.
pub(crate) const MOST_PASSES: usize = 5;

/// What a call does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Runs another handler, with an argument.
    Enter(String, String),
    /// Runs the handler `<context>/here` at a node. If that is another node, `then` follows when the leg ends.
    Send {
        node: NodeId,
        context: &'static str,
        argument: String,
        then: Then,
    },
    /// Runs a dialplan application such as `Queue(sales)`, after this request has ended.
    Execute(String, Then),
    /// Routes the call to a destination that a record chose. No service class applies to that destination.
    Route(Destination, Origin),
    /// Continues in the dialplan: at a label of the extension that made the request, or at `context,extension,priority`.
    Goto(String),
    End(Ending),
}

/// What follows an application that returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Then {
    /// Empty for none.
    pub(crate) handler: &'static str,
    /// Applies without a handler or without fed-node, unless the application was a `Dial` that was answered.
    pub(crate) ending: Ending,
    /// Whether it also follows a [`Step::Send`] that was answered.
    pub(crate) follows_answer: bool,
}

impl Then {
    pub(crate) const fn ask(handler: &'static str, ending: Ending) -> Self {
        Self {
            handler,
            ending,
            follows_answer: true,
        }
    }

    /// An answered call ends with its leg. Any further step would begin a second call record.
    pub(crate) const fn unless_answered(mut self) -> Self {
        self.follows_answer = false;
        self
    }

    pub(crate) const fn end(ending: Ending) -> Self {
        Self::ask("", ending)
    }
}

/// How a call ends. After a blind transfer, the causes 21 and 34 ring the transferrer again instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    /// Stock prompts, joined by `&`.
    pub(crate) prompts: &'static str,
    /// Whether an unanswered call hears them as early media.
    pub(crate) is_early: bool,
    /// Q.850.
    pub(crate) cause: u8,
}

impl Ending {
    pub(crate) const NORMAL: Self = Self::cause(16);
    pub(crate) const UNKNOWN: Self = Self::cause(1);
    pub(crate) const BUSY: Self = Self::cause(17);
    pub(crate) const BARRED: Self = Self::cause(21);
    pub(crate) const FAILED: Self = Self::cause(34);
    pub(crate) const UNAVAILABLE: Self = Self {
        prompts: "im-sorry&please-try-call-later",
        ..Self::FAILED
    };
    pub(crate) const CLOSED: Self = Self {
        prompts: "vm-nobodyavail&please-try-call-later",
        ..Self::cause(19)
    };

    pub(crate) const fn cause(cause: u8) -> Self {
        Self {
            prompts: "",
            is_early: true,
            cause,
        }
    }

    /// Answers the call, plays prompts and hangs up.
    pub(crate) const fn say(prompts: &'static str) -> Self {
        Self {
            prompts,
            is_early: false,
            cause: 16,
        }
    }

    fn variables(self) -> Variables {
        let early = if self.is_early { "noanswer" } else { "" };
        owned(&[
            ("FED_PROMPT", self.prompts),
            ("FED_EARLY", early),
            ("FED_CAUSE", &self.cause.to_string()),
        ])
    }
}

impl Step {
    pub(crate) fn enter(handler: impl Into<String>, argument: impl Into<String>) -> Self {
        Self::Enter(handler.into(), argument.into())
    }

    /// `FED_NEXT` comes last, so that a request that breaks off changes nothing. `Enter` and `Send` never get here.
    pub(super) async fn variables(self, cx: &mut Context<'_>) -> Result<Variables> {
        let (mut set, next) = match self {
            // `Exec` expands its arguments once more.
            Self::Execute(application, then) if !application.contains('$') => {
                let user = cx.user.as_ref().map_or("", |user| user.as_str());
                let state = [
                    ("FED_HANDLER", then.handler),
                    ("FED_ARG", &cx.argument),
                    ("FED_USER", user),
                ];
                let run = owned(&[("FED_APP", &application), ("DIALSTATUS", "")]);
                (
                    [run, owned(&state), then.ending.variables()].concat(),
                    "fed-service,s,execute".to_owned(),
                )
            }
            Self::Route(to, origin) => {
                let [home, silent] = cx.read(["FED_HOME", "GLOBAL(FED_SILENT)"]).await?;
                // After a timeout the dialplan would skip the request, and it cannot plan a destination itself.
                if !silent.is_empty() {
                    cx.set("GLOBAL(FED_SILENT)", "").await?;
                }
                let values = ["", "", "", Source::name_of(origin)];
                let context = if home.is_empty() { "fed-users" } else { &home };
                let source: Vec<_> = Source::VARIABLES.into_iter().zip(values).collect();
                (owned(&source), format!("{context},{},fed-route", to.text()))
            }
            Self::Goto(place) => (Vec::new(), place),
            Self::End(ending) => (ending.variables(), "fed-service,s,end".to_owned()),
            other => return Err(format!("the dialplan cannot perform {other:?}").into()),
        };
        set.push(("FED_NEXT".to_owned(), next));
        Ok(set)
    }
}

impl Context<'_> {
    /// Sends the call where the caller has chosen to go, which ends a row of forwards.
    pub(crate) async fn follow_choice(&mut self, to: Destination) -> Result<Step> {
        self.set("__FED_FORWARDS", "").await?;
        Ok(Step::Route(to, Origin::Inbound))
    }

    /// Sends the call on without the caller's doing, unless that has happened too often in a row.
    pub(crate) async fn pass_on(&mut self, to: Destination, origin: Origin, otherwise: Ending) -> Result<Step> {
        let [passes] = self.read(["FED_FORWARDS"]).await?;
        if passes.len() >= MOST_PASSES {
            return Ok(Step::End(otherwise));
        }
        self.set("__FED_FORWARDS", &(passes + "1")).await?;
        Ok(Step::Route(to, origin))
    }
}

fn owned(variables: &[(&str, &str)]) -> Variables {
    variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}
