//! Serves the dialplans of earlier releases, which pass their arguments by position and contain each feature's steps.
//!
//! The same handlers decide. This file only translates the requests and the results.

use std::io;

use fed_core::call::Destination;

use super::{
    Ask, Context, Ending, Question, Result, Router, Source, Step, Turn, channel::Channel, context::Timer, routing,
    talk::Talk,
};
use crate::port::MapSnapshot;

/// Answers `agi://HOST/QUESTION,NAME,RANG,SOURCE`.
pub(super) async fn route(
    router: &Router,
    question: (Question, bool),
    talk: &mut Talk,
    asked: impl FnOnce() + Send,
) -> io::Result<()> {
    let reading = async { talk.read_environment().await.inspect(|()| asked()) };
    let ((), snapshot) = tokio::try_join!(reading, async { Ok(router.look(question.0).await) })?;
    let arguments = ["agi_arg_1", "agi_arg_2", "agi_arg_3"].map(|name| talk.get(name));
    let (ask, source) = request(router, question, talk.name(), talk.get("agi_callerid"), arguments);
    answer(router, talk, &ask, &source, snapshot).await
}

/// The third argument holds the [`Source::VARIABLES`], joined by `|`. The first release sends none.
pub(super) fn request(
    router: &Router,
    (question, again): (Question, bool),
    channel: &str,
    number: Option<&str>,
    [dialled, rang, source]: [Option<&str>; 3],
) -> (Ask, Source) {
    let ask = Ask {
        question,
        dialled: dialled.unwrap_or_default().to_owned(),
        device: router.device_of_channel(channel),
        number: number
            .filter(|number| !["", "unknown"].contains(number))
            .map(str::to_owned),
        rang: Turn::read(rang.unwrap_or_default()),
        again,
    };
    let source = source.map(|text| {
        let mut values = text.split('|');
        Source::new(channel, [(); 4].map(|()| values.next().unwrap_or_default()), router)
    });
    (
        ask,
        source.unwrap_or_else(|| Source {
            channel: channel.to_owned(),
            ..Source::default()
        }),
    )
}

pub(super) async fn answer(
    router: &Router,
    channel: &mut dyn Channel,
    ask: &Ask,
    source: &Source,
    snapshot: MapSnapshot,
) -> io::Result<()> {
    let variables = routing::decide(router, channel, ask, source, snapshot, |_, _, _| Vec::new()).await?;
    channel.finish(variables).await
}

/// Answers `agi://HOST/service/NAME/USER/ARGUMENT/PARAMETER...`.
pub(super) async fn serve(router: &Router, talk: &mut Talk) -> Result {
    let [name, user, argument, first, second, third, fourth] =
        [1, 2, 3, 4, 5, 6, 7].map(|at| talk.segment(at).to_owned());
    let (handler, argument) = match (name.as_str(), first.as_str()) {
        ("arrival", _) => {
            let target = [second, third, fourth].join("/");
            let is_admitted = router.admits(&first, &target).await?;
            return Ok(talk.set("FED_SERVICE", if is_admitted { &target } else { "" }).await?);
        }
        ("lost", _) => {
            return Ok(talk
                .set("FED_LOST", if router.is_lost(&first) { "1" } else { "" })
                .await?);
        }
        ("class", _) => ("fed-class/check".to_owned(), third),
        ("feature", action) => (format!("fed-feature/{action}"), argument),
        ("host", kind) => (format!("fed-{kind}/join"), second),
        ("room", _) => ("fed-room/s".to_owned(), argument),
        ("pickup", "pull") => ("fed-pull/s".to_owned(), argument),
        ("pickup", which) => (format!("fed-pickup/{which}"), argument),
        ("parking", which) => (format!("fed-park/{which}"), argument),
        ("outbound", _) if ["trusted", "configured"].contains(&second.as_str()) => {
            ("fed-outbound/s".to_owned(), argument)
        }
        ("outbound", _) => ("fed-out/s".to_owned(), argument),
        ("line", _) => ("fed-line/here".to_owned(), argument),
        ("inbound", _) => ("fed-in/s".to_owned(), argument),
        ("voicemail-greeting", _) => ("fed-voicemail/greeting".to_owned(), argument),
        ("voicemail-menu", _) | ("voicemail-host", "menu") => ("fed-voicemail/menu".to_owned(), argument),
        ("voicemail-host", _) => ("fed-voicemail/relay".to_owned(), format!("{first}~{argument}")),
        _ => return Err(format!("the dialplan requested the unknown service {name:?}").into()),
    };
    let mut cx = Context::new(router, talk, [handler, argument, user], Timer::Absent)?;
    let step = cx.step(&mut false).await?;
    if let Step::Send {
        node,
        context,
        argument,
        ..
    } = &step
    {
        let [leg, target] = router.leg_to(*node, context, argument, cx.user.as_ref()).await?;
        cx.set("FED_REMOTE_LEG", &leg).await?;
        cx.set("FED_REMOTE", &target).await?;
    }
    for (variable, value) in results(&name, &step) {
        cx.set(variable, value).await?;
    }
    Ok(())
}

/// The variables by which those dialplans learn of a step. Without any, they announce a failure.
fn results<'s>(request: &str, step: &'s Step) -> Vec<(&'static str, &'s str)> {
    let verdict = |verdict: &'s str| vec![("FED_VERDICT", verdict)];
    let goes_to = |verdict, argument: &'s str| vec![("FED_ARG", argument), ("FED_VERDICT", verdict)];
    match (request, step) {
        ("class", Step::Goto(label)) => verdict(label),
        ("feature", Step::End(ending)) if !ending.prompts.is_empty() => vec![("FED_PROMPT", ending.prompts)],
        ("room", Step::Enter(..)) => verdict("allowed"),
        ("room" | "outbound", Step::End(Ending::BARRED)) => verdict("barred"),
        ("outbound" | "inbound", Step::End(Ending::UNKNOWN)) => verdict("unknown"),
        ("outbound", Step::Execute(..)) => verdict("local"),
        ("outbound", Step::Send { .. }) => verdict("remote"),
        ("inbound", Step::End(Ending::BUSY)) => verdict("full"),
        ("inbound", Step::Route(Destination::Internal(name), _)) => goes_to("internal", name),
        ("inbound", Step::Route(Destination::Mailbox(user), _)) => goes_to("mailbox", user),
        ("inbound", Step::Route(Destination::Forward(number), _)) => goes_to("forward", number),
        ("inbound", Step::Route(Destination::Closed, _)) => verdict("closed"),
        ("voicemail-greeting", Step::End(ending)) => vec![("FED_VM_REFUSAL", ending.prompts)],
        ("voicemail-menu", Step::End(_)) => vec![("FED_VM_DONE", "1")],
        _ => Vec::new(),
    }
}
