//! Follows a call through a dialplan without placing it. Pure.
//!
//! A condition that only a real call decides is followed both ways, so the result has every way in which the call can
//! end. A path ends at the first step that calls somebody, unless nobody is to answer. Whatever the trace cannot see
//! through is a doubt.

mod expand;
mod expression;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use self::expand::{Expander, Value, Variables, call, split};
pub(super) use self::{
    expand::{ENDPOINT, UNKNOWN},
    target::Target,
};
use super::{
    dialplan::{Caller, Dialplan, Extension, Query, Search, Wanted},
    freepbx, pattern,
};
use crate::names::{DEVICES_CONTEXT, PREFIX};

/// Applications after which the call goes on with the next step, whatever happens.
const PASSING: &str = "answer celgenuserevent chanisavail dbdel dbdeltree dumpchan forkcdr jabbersend log \
    messagesend nocdr noop originate playback playtones proceeding progress resetcdr ringing sayalpha saydigits saynumber \
    sayunixtime senddtmf sendtext setamaflags setcallerpres setmusiconhold sipaddheader sipdtmfmode sipremoveheader \
    startmusiconhold stopmixmonitor stopmonitor stopmusiconhold stopplaytones system trysystem userevent verbose wait zapateller";
/// Further applications that never jump.
const SETTING: &str = "mixmonitor monitor mset set";
/// Applications that keep the caller.
const SERVING: &str = "agentlogin chanspy confbridge directory echo extenspy meetme milliwatt musiconhold park parkedcall \
    pickup pickupchan receivefax voicemail voicemailmain";

/// The variable that stands for `CALLERID(num)`, and its value for [`Caller::Other`].
const CALLER: &str = "CALLERID(num)";
const OTHER: &str = "\u{fffd}other";
/// The variable that a path has once it has taken a branch that depends on the callee, with the place of the first.
const CALLEE_BRANCH: &str = "\u{fffd}branch";
/// The variable that a path has after an unknown application that has the number, and may have set any variable from it.
const AFTER_DOUBT: &str = "\u{fffd}doubt";

const MOST_STEPS: usize = 3_000;
const DEEPEST: usize = 12;
/// Further sets of variables at one step are merged, so that branches and loops take bounded time.
const MOST_STATES: usize = 4;

/// How a path ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The targets and options of `Dial`. Local channels are replaced by what they dial.
    Dials(Vec<Target>, String),
    Queue,
    /// Another application keeps the caller.
    Served,
    HangsUp,
    /// No extension matches.
    Missing,
    /// It continues in one of the federation's contexts.
    Federation,
}

#[derive(Debug)]
pub(super) struct End<'a> {
    pub(super) outcome: Outcome,
    /// The step, as `context,extension,priority`.
    pub(super) place: String,
    /// The last extension on the path that has matched the dialled number.
    pub(super) taker: Option<&'a Extension>,
    pub(super) last_general: Option<GeneralStep<'a>>,
    /// Whether a condition about the callee has led here, such as its state, or this is the callee's mailbox.
    pub(super) depends_on_callee: bool,
    /// The number of the caller ID, with [`UNKNOWN`] for what the trace does not know.
    pub(super) caller: String,
    /// Whether the channel is one that a `Dial` of the path has made.
    pub(super) is_local: bool,
}

/// A step that a call reaches for any callee: outside all subroutines, in an extension for any caller ID that
/// matches the number, and not after a condition about the callee.
#[derive(Clone, Copy, Debug)]
pub(super) struct GeneralStep<'a> {
    pub(super) extension: &'a Extension,
    pub(super) priority: u32,
    /// Whether the call may be recorded by then.
    pub(super) is_recorded: bool,
}

impl GeneralStep<'_> {
    pub(super) fn is(&self, other: &Self) -> bool {
        std::ptr::eq(self.extension, other.extension) && self.priority == other.priority
    }
}

#[derive(Debug, Default)]
pub(super) struct Trace<'a> {
    pub(super) ends: Vec<End<'a>>,
    /// Each step that the trace cannot see through, with its place.
    pub(super) doubts: Vec<String>,
    /// The contexts that are searched for the number before any condition about the callee, in order.
    pub(super) searched: Vec<&'a str>,
    /// An extension that is named after the number, or has it in a condition.
    pub(super) named: Option<&'a Extension>,
    /// The caller IDs with which the call would take another way.
    pub(super) callers: BTreeSet<&'a str>,
    /// Where a path records the call.
    pub(super) recording: Option<String>,
    /// If a search passes `fed-users`: the context behind it that has the number, if any.
    pub(super) behind_federation: Option<Option<&'a str>>,
}

impl Trace<'_> {
    pub(super) fn targets(&self) -> impl Iterator<Item = &Target> {
        self.ends.iter().flat_map(End::targets)
    }

    /// Where the trace stops, or else how the call ends, for a message.
    pub(super) fn story(&self) -> String {
        if let Some(doubt) = self.doubts.first() {
            return format!("the trace stops at {doubt}");
        }
        let mut ends = Vec::from_iter(self.ends.iter().map(End::to_string));
        ends.dedup();
        ends.truncate(3);
        if ends.is_empty() {
            "it loops".to_owned()
        } else {
            format!("it {}", ends.join(", or "))
        }
    }
}

impl End<'_> {
    pub(super) fn calls(&self) -> bool {
        self.outcome == Outcome::Queue || !self.targets().is_empty()
    }

    /// Whether the call ends here because of who calls, or when.
    pub(super) fn refuses_caller(&self) -> bool {
        self.outcome == Outcome::HangsUp && !self.depends_on_callee
    }

    pub(super) fn targets(&self) -> &[Target] {
        match &self.outcome {
            Outcome::Dials(targets, _) => targets,
            _ => &[],
        }
    }
}

impl std::fmt::Display for End<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (place, shown) = (
            &self.place,
            Vec::from_iter(self.targets().iter().take(3).map(Target::shown)),
        );
        match self.outcome {
            Outcome::Dials(..) if shown.is_empty() => write!(f, "dials nobody at {place}"),
            Outcome::Dials(..) => write!(f, "dials {} at {place}", shown.join("&")),
            Outcome::Queue => write!(f, "enters a queue at {place}"),
            Outcome::Served => write!(f, "stays in an application at {place}"),
            Outcome::HangsUp => write!(f, "ends at {place}"),
            Outcome::Missing => write!(f, "finds no extension {place}"),
            Outcome::Federation => write!(f, "goes to the federation at {place}"),
        }
    }
}

/// A call to trace.
#[derive(Clone, Copy)]
pub(super) struct Call<'t> {
    pub(super) context: &'t str,
    pub(super) number: &'t str,
    pub(super) caller: Caller<'t>,
    /// The channel variables that are known.
    pub(super) variables: &'t [(String, String)],
    /// See [`Query::asks_switches`].
    pub(super) asks_switches: bool,
    /// Also follows the steps after each `Dial`.
    pub(super) is_unanswered: bool,
}

impl<'t> Call<'t> {
    pub(super) const fn new(context: &'t str, number: &'t str, caller: Caller<'t>) -> Self {
        Self {
            context,
            number,
            caller,
            variables: &[],
            asks_switches: true,
            is_unanswered: false,
        }
    }

    pub(super) const fn unanswered(mut self) -> Self {
        self.is_unanswered = true;
        self
    }
}

pub(super) fn trace<'a>(dialplan: &'a Dialplan, call: Call<'_>) -> Trace<'a> {
    let caller = match call.caller {
        Caller::Number(number) => number,
        Caller::Any => UNKNOWN,
        Caller::Other => OTHER,
    };
    let mut start = State {
        at: (call.context.to_owned(), call.number.to_owned(), 1),
        variables: [(CALLER.to_owned(), Value::of(caller))].into(),
        ..State::default()
    };
    for (name, value) in call.variables {
        start.set(name, Value::of(value));
    }
    let mut tracer = Tracer {
        dialplan,
        call,
        trace: Trace::default(),
        steps: 0,
    };
    tracer.channel(start, 0);
    tracer.trace
}

/// The endpoints through which some `Dial` calls a number, as far as globals tell.
pub(super) fn trunks(dialplan: &Dialplan) -> BTreeSet<String> {
    let steps = dialplan.extensions().flat_map(|of| &of.steps);
    let dials = steps.filter(|step| step.application.eq_ignore_ascii_case("Dial"));
    let mut anywhere = State::default();
    anywhere.at.1 = UNKNOWN.to_owned();
    anywhere
        .variables
        .extend((1..=9).map(|index| (format!("ARG{index}"), Value::of(UNKNOWN))));
    let dialled = dials.map(|step| step.data.clone()).chain(freepbx::trunks(dialplan));
    let all = dialled.flat_map(|data| targets(&anywhere.value(dialplan, &data).text));
    let is_trunk = |of: &Target| of.endpoint().is_some() && of.number.as_ref().is_some_and(|number| *number != of.name);
    all.filter(is_trunk).map(|of| of.name).collect()
}

fn is_among(list: &str, application: &str) -> bool {
    list.split_whitespace().any(|known| known == application)
}

fn targets(arguments: &str) -> Vec<Target> {
    let all = split(arguments, ',', 2)[0].split('&').map(str::trim);
    // A hint also lists states that are no channels.
    Vec::from_iter(
        all.filter(|text| !text.is_empty() && !text.starts_with("Custom:"))
            .map(Target::parse),
    )
}

#[derive(Clone, Default)]
struct State<'a> {
    /// Context, extension and priority.
    at: (String, String, u32),
    variables: Variables,
    taker: Option<&'a Extension>,
    last_general: Option<GeneralStep<'a>>,
    is_local: bool,
    /// See [`End::place`]; that of the last step.
    place: String,
}

impl State<'_> {
    fn value(&mut self, dialplan: &Dialplan, text: &str) -> Value {
        let expander = Expander {
            dialplan,
            context: &self.at.0,
            exten: &self.at.1,
            variables: &mut self.variables,
            result: Value::default(),
        };
        expander.value(text)
    }

    fn set(&mut self, name: &str, value: Value) {
        let (name, local) = (name.trim().trim_start_matches('_'), format!("LOCAL({})", name.trim()));
        let (name, value) = match call(name) {
            ("CALLERID", "num" | "number") => (CALLER.to_owned(), value),
            ("CALLERID", "all") => {
                let number = value.text.rsplit_once('<').and_then(|(_, rest)| rest.split_once('>'));
                let text = number.map_or(UNKNOWN, |(number, _)| number).to_owned();
                (CALLER.to_owned(), Value { text, ..value })
            }
            ("GLOBAL", name) => (name.to_owned(), value),
            ("ARRAY", names) => return self.forget(names),
            _ if self.variables.contains_key(&local) => (local, value),
            _ => (name.to_owned(), value),
        };
        self.variables.insert(name, value);
    }

    /// An application may set the variables that its arguments name.
    fn forget(&mut self, arguments: &str) {
        for name in arguments.split(|c: char| !c.is_alphanumeric() && c != '_') {
            for name in [name.to_owned(), format!("LOCAL({name})")] {
                self.variables
                    .entry(name)
                    .and_modify(|value| *value = Value::of(UNKNOWN));
            }
        }
    }

    fn note_callee_branch(&mut self) {
        let place = Value::of(&self.place);
        self.variables.entry(CALLEE_BRANCH.to_owned()).or_insert(place);
    }

    fn depends_on_callee(&self) -> bool {
        self.variables.contains_key(CALLEE_BRANCH)
    }

    fn next(mut self) -> Self {
        self.at.2 = self.at.2.saturating_add(1);
        self
    }

    /// Returns whether this step has yet to be followed with these variables, which may become less precise.
    fn is_new(&mut self, seen: &mut Vec<Variables>) -> bool {
        if seen.len() >= MOST_STATES && !seen.contains(&self.variables) {
            for other in &*seen {
                let names = self.variables.keys().chain(other.keys());
                let differing = names.filter(|name| self.variables.get(*name) != other.get(*name));
                let unknown = Vec::from_iter(differing.map(|name| (name.clone(), Value::of(UNKNOWN))));
                self.variables.extend(unknown);
            }
        }
        !seen.contains(&self.variables) && {
            seen.push(self.variables.clone());
            true
        }
    }
}

/// The paths of one subroutine.
#[derive(Default)]
struct Frame<'a> {
    depth: usize,
    open: Vec<State<'a>>,
    returned: Vec<State<'a>>,
}

struct Tracer<'a, 't> {
    dialplan: &'a Dialplan,
    call: Call<'t>,
    trace: Trace<'a>,
    steps: usize,
}

impl<'a> Tracer<'a, '_> {
    /// Follows a channel to its ends.
    fn channel(&mut self, start: State<'a>, depth: usize) {
        for state in self.run(vec![start], depth) {
            self.end(&state, Outcome::HangsUp);
        }
    }

    /// Returns the paths that return.
    fn run(&mut self, open: Vec<State<'a>>, depth: usize) -> Vec<State<'a>> {
        let (mut frame, mut seen) = (Frame::default(), HashMap::<_, Vec<_>>::new());
        (frame.open, frame.depth) = (open, depth);
        // The lowest priority first, so that the branches of a condition meet again.
        while let Some(first) = (0..frame.open.len()).min_by_key(|at| frame.open[*at].at.2) {
            let mut state = frame.open.remove(first);
            self.steps += 1;
            if self.steps > MOST_STEPS || depth > DEEPEST {
                self.doubt(&state, "too many steps");
                break;
            } else if state.at.0.starts_with(PREFIX) {
                self.end(&state, Outcome::Federation);
            } else if state.is_new(seen.entry(state.at.clone()).or_default()) {
                self.visit(state, &mut frame);
            }
        }
        frame.returned
    }

    fn search(&self, state: &State<'a>, wanted: Wanted<'_>) -> Search<'a> {
        let caller = match state.variables.get(CALLER) {
            Some(caller) if caller.text == OTHER => Caller::Other,
            Some(caller) if caller.holds().is_some() => Caller::Number(&caller.text),
            _ => Caller::Any,
        };
        let query = Query {
            exten: &state.at.1,
            wanted,
            caller,
            asks_switches: self.call.asks_switches,
        };
        self.dialplan.search(&state.at.0, &query)
    }

    fn visit(&mut self, state: State<'a>, frame: &mut Frame<'a>) {
        let (search, (context, exten, priority)) = (self.search(&state, Wanted::Priority(state.at.2)), &state.at);
        self.trace.callers.extend(&search.callers);
        let is_number = exten == self.call.number;
        let is_general = is_number && frame.depth == 0 && !state.depends_on_callee();
        if is_number && *priority == 1 {
            self.note_search(&search, is_general);
        }
        if let Some(context) = search.switch {
            let switch = self.dialplan.switch(context).and_then(|of| of.split('/').next());
            self.trace
                .doubts
                .push(format!("the switch {} in {context}", switch.unwrap_or_default()));
        }
        match priority {
            _ if search.is_found => {}
            1 => self.end(
                &State {
                    place: format!("{context},{exten},1"),
                    ..state.clone()
                },
                Outcome::Missing,
            ),
            _ if context.starts_with("macro-") => frame.returned.push(state.clone()),
            _ => self.end(&state, Outcome::HangsUp),
        }
        for (extension, step) in search.steps {
            let mut state = state.clone();
            state.place = format!("{},{},{}", extension.context, extension.name, step.priority);
            state.taker = is_number.then_some(extension).or(state.taker);
            if is_general {
                state.last_general = extension.caller.is_none().then_some(GeneralStep {
                    extension,
                    priority: step.priority,
                    is_recorded: self.trace.recording.is_some(),
                });
            }
            let is_compared = step.application.to_ascii_lowercase().ends_with("if")
                && pattern::numbers_in(split(&step.data, '?', 2)[0]).any(|number| number == self.call.number);
            if is_number && extension.is_literal() || is_compared {
                self.trace.named.get_or_insert(extension);
            }
            self.execute(state, &step.application, &step.data, frame);
        }
    }

    /// Notes a search for the first step of the dialled number.
    fn note_search(&mut self, search: &Search<'a>, is_general: bool) {
        if search.searched.contains(&DEVICES_CONTEXT) {
            let behind = search.switch.or(search.steps.last().map(|(of, _)| of.context.as_str()));
            self.trace.behind_federation = Some(behind.or(self.trace.behind_federation.flatten()));
        }
        if is_general {
            self.trace.searched.extend(&search.searched);
        }
    }

    fn end(&mut self, state: &State<'a>, outcome: Outcome) {
        self.trace.ends.push(End {
            outcome,
            place: state.place.clone(),
            taker: state.taker,
            last_general: state.last_general,
            depends_on_callee: state.depends_on_callee(),
            caller: state.variables.get(CALLER).map_or(UNKNOWN, |of| &of.text).to_owned(),
            is_local: state.is_local,
        });
    }

    fn doubt(&mut self, state: &State<'a>, what: &str) {
        self.trace.doubts.push(format!("{what} at {}", state.place));
    }

    fn execute(&mut self, mut state: State<'a>, application: &str, data: &str, frame: &mut Frame<'a>) {
        let (name, dialplan) = (application.to_ascii_lowercase(), self.dialplan);
        self.steps += 1;
        match name.as_str() {
            _ if self.steps > MOST_STEPS => return self.doubt(&state, "too many steps"),
            "set" | "mset" => {
                for assignment in split(data, ',', if name == "set" { 1 } else { usize::MAX }) {
                    if let [name, value] = split(assignment, '=', 2)[..] {
                        let (name, mut value) = (state.value(dialplan, name).text, state.value(dialplan, value));
                        if application.len() == "mset".len() {
                            value.text = value.text.trim_matches('"').to_owned();
                        }
                        state.set(&name, value);
                    }
                }
            }
            "gotoif" | "gosubif" | "macroif" | "execif" | "gotoiftime" | "execiftime" => {
                return self.branch(state, &name, data, frame);
            }
            "exec" | "tryexec" => return self.execute(state, call(data).0, call(data).1, frame),
            "goto" => {
                let to = state.value(dialplan, data).text;
                return frame.open.extend(self.jump(state, &to));
            }
            "gosub" => {
                let (to, arguments) = call(data);
                return self.subroutine(state, to, arguments, frame);
            }
            "macro" => {
                let parts = split(data, ',', 2);
                for name in ["EXTEN", "CONTEXT"] {
                    let value = state.value(dialplan, &format!("${{{name}}}"));
                    state.variables.insert(format!("LOCAL(MACRO_{name})"), value);
                }
                return self.subroutine(
                    state,
                    &format!("macro-{},s,1", parts[0]),
                    parts.get(1).unwrap_or(&""),
                    frame,
                );
            }
            "return" | "macroexit" => {
                let value = state.value(dialplan, data);
                state.set("GOSUB_RETVAL", value);
                return frame.returned.push(state);
            }
            "dial" if self.call.is_unanswered => {
                self.dial(state.clone(), data, frame.depth);
                state.set("DIALSTATUS", Value::of(UNKNOWN));
            }
            "dial" => return self.dial(state, data, frame.depth),
            "queue" => return self.end(&state, Outcome::Queue),
            "hangup" | "busy" | "congestion" => return self.end(&state, Outcome::HangsUp),
            "mixmonitor" | "monitor" => drop(self.trace.recording.get_or_insert(state.place.clone())),
            _ if is_among(SERVING, &name) => {
                if state.value(dialplan, data).is_of_callee {
                    state.note_callee_branch();
                }
                return self.end(&state, Outcome::Served);
            }
            _ if is_among(PASSING, &name) => {}
            _ => {
                self.doubt(&state, application);
                if name.ends_with("agi") || state.value(dialplan, data).is_of_callee {
                    state.variables.insert(AFTER_DOUBT.to_owned(), Value::default());
                }
                state.forget(data);
            }
        }
        frame.open.push(state.next());
    }

    /// `condition?yes:no`.
    fn branch(&mut self, mut state: State<'a>, name: &str, data: &str, frame: &mut Frame<'a>) {
        let [condition, both] = split(data, '?', 2)[..] else {
            return self.doubt(&state, "a computed condition");
        };
        let condition = state.value(self.dialplan, condition);
        let holds = condition.holds().filter(|_| !name.ends_with("time"));
        let both = split(both, ':', 2);
        let stays = |text: &&str| {
            let application = call(text).0.to_ascii_lowercase();
            name.starts_with("exec") && (is_among(PASSING, &application) || is_among(SETTING, &application))
        };
        let is_of_callee = condition.is_of_callee || state.variables.contains_key(AFTER_DOUBT);
        if holds.is_none() && is_of_callee && !both.iter().all(stays) {
            state.note_callee_branch();
        }
        for (index, _) in [true, false]
            .into_iter()
            .enumerate()
            .filter(|(_, way)| holds != Some(!way))
        {
            match (name, both.get(index).map_or("", |text| text.trim())) {
                (_, "") => frame.open.push(state.clone().next()),
                ("execif" | "execiftime", text) => self.execute(state.clone(), "Exec", text, frame),
                (_, text) => self.execute(state.clone(), name.split("if").next().unwrap_or(name), text, frame),
            }
        }
    }

    /// The states after a jump to `[[context,]extension,]priority`.
    fn jump(&mut self, mut state: State<'a>, to: &str) -> Vec<State<'a>> {
        let mut parts = to.rsplit([',', '|']).map(str::trim);
        let priority = parts.next().unwrap_or_default();
        for (part, place) in parts
            .zip([&mut state.at.1, &mut state.at.0])
            .filter(|(part, _)| !part.is_empty())
        {
            part.clone_into(place);
        }
        if to.contains([':', '(']) || to.contains(UNKNOWN) || priority.starts_with(['+', '-']) {
            self.doubt(&state, "a computed jump");
            return Vec::new();
        }
        let priorities = match priority.parse() {
            Ok(priority) => vec![priority],
            Err(_) => Vec::from_iter(
                self.search(&state, Wanted::Label(priority))
                    .steps
                    .iter()
                    .map(|(_, of)| of.priority),
            ),
        };
        if priorities.is_empty() {
            self.doubt(&state, "a jump to an unknown label");
        }
        let at = |priority| (state.at.0.clone(), state.at.1.clone(), priority);
        Vec::from_iter(priorities.into_iter().map(|priority| State {
            at: at(priority),
            ..state.clone()
        }))
    }

    fn subroutine(&mut self, mut state: State<'a>, to: &str, arguments: &str, frame: &mut Frame<'a>) {
        let to = state.value(self.dialplan, to).text;
        let arguments = Vec::from_iter(
            split(arguments, ',', usize::MAX)
                .into_iter()
                .map(|of| state.value(self.dialplan, of)),
        );
        let texts = Vec::from_iter(arguments.iter().map(|of| of.text.as_str()));
        if let Some((application, data)) = freepbx::summary(self.dialplan, &to, &texts) {
            return self.execute(state, application, &data, frame);
        }
        let mut inner = state.clone();
        inner.variables.retain(|name, _| !name.starts_with("LOCAL(ARG"));
        (inner.variables).extend(
            (1..)
                .zip(arguments)
                .map(|(index, value)| (format!("LOCAL(ARG{index})"), value)),
        );
        let open = self.jump(inner, &to);
        for mut returned in self.run(open, frame.depth + 1) {
            let is_local = |name: &str| name.starts_with("LOCAL(");
            returned.variables.retain(|name, _| !is_local(name));
            (returned.variables).extend(state.variables.clone().into_iter().filter(|(name, _)| is_local(name)));
            (returned.at, returned.taker) = (state.at.clone(), state.taker);
            frame.open.push(returned.next());
        }
    }

    fn dial(&mut self, mut state: State<'a>, data: &str, depth: usize) {
        let arguments = state.value(self.dialplan, data).text;
        let options = split(&arguments, ',', 4)
            .get(2)
            .map_or("", |options| options)
            .to_owned();
        let (locals, mut all): (Vec<_>, Vec<_>) =
            targets(&arguments).into_iter().partition(|of| of.technology == "LOCAL");
        let (is_alone, before) = (locals.len() == 1 && all.is_empty(), self.trace.ends.len());
        for local in locals {
            let to = format!("{},{},1", local.name, local.number.unwrap_or(UNKNOWN.to_owned()));
            for mut start in self.jump(state.clone(), &to) {
                start.is_local = true;
                self.channel(start, depth + 1);
            }
        }
        if !is_alone {
            all.extend(self.trace.ends.drain(before..).flat_map(|end| end.targets().to_vec()));
            if all.iter().any(Target::is_unknown) {
                self.doubt(&state, "a computed Dial");
            }
            self.end(&state, Outcome::Dials(all, options));
        }
    }
}
