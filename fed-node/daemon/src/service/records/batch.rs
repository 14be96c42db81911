//! Batches one client's concurrent writes so that they can be [merged](super::merge). A lone write never waits, and
//! cancelling one write does not affect the others.

use std::collections::HashMap;

use fed_core::audit::Actor;
use fed_core::command::{Command, Reply};
use fed_raft::{ProposeError, Proposed};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::merge::may_join;
use crate::service::ApiService;
use crate::service::auth::caller::Caller;

/// Groups of one client under way at once: one gathers answers while the next is written.
const UNDER_WAY: usize = 2;
/// Changes that go together.
const TOGETHER: usize = 256;

type Answer = Result<Proposed<Reply>, ProposeError>;

/// Who waits at this node. The number of those who may is that of calls that a client may have under way.
#[derive(Default)]
pub(crate) struct Batcher(Mutex<HashMap<Actor, ClientQueue>>);

/// The changes of one client.
#[derive(Default)]
struct ClientQueue {
    under_way: usize,
    waiting: Vec<Waiting>,
}

struct Waiting {
    command: Command,
    answer: oneshot::Sender<Answer>,
}

/// What somebody who comes is to do.
enum Entered {
    Go(Box<Command>),
    Wait(oneshot::Receiver<Answer>),
}

impl Batcher {
    fn enter(&self, who: &Actor, command: Command) -> Entered {
        let mut crowds = self.0.lock();
        let crowd = crowds.entry(who.clone()).or_default();
        if crowd.under_way < UNDER_WAY {
            crowd.under_way += 1;
            return Entered::Go(Box::new(command));
        }
        let (answer, answered) = oneshot::channel();
        crowd.waiting.push(Waiting { command, answer });
        Entered::Wait(answered)
    }

    /// A group is done: those who go next, in its place.
    fn leave(&self, who: &Actor) -> Vec<Waiting> {
        let mut crowds = self.0.lock();
        let Some(crowd) = crowds.get_mut(who) else {
            return Vec::new();
        };
        // Nobody waits for the others' answers any more.
        crowd.waiting.retain(|waiting| !waiting.answer.is_closed());
        let next = crowd.waiting.len().min(TOGETHER);
        let next: Vec<_> = crowd.waiting.drain(..next).collect();
        if next.is_empty() {
            crowd.under_way -= 1;
            if crowd.under_way == 0 {
                crowds.remove(who);
            }
        }
        next
    }
}

/// The turn of one of the groups under way. Whatever becomes of who has it, it goes on to those who wait.
struct Turn {
    service: ApiService,
    caller: Caller,
}

impl Drop for Turn {
    fn drop(&mut self) {
        let next = self.service.0.batcher.leave(&self.caller.who);
        if next.is_empty() {
            return;
        }
        let turn = Self::of(&self.service, &self.caller);
        // Without a runtime the node has ended, and with it all who wait.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(turn.go(next));
        }
    }
}

impl Turn {
    fn of(service: &ApiService, caller: &Caller) -> Self {
        Self {
            service: service.clone(),
            // The call that had the turn first may be over: it holds no place among those of its client.
            caller: Caller {
                permit: None,
                list: None,
                ..caller.clone()
            },
        }
    }

    async fn go(self, group: Vec<Waiting>) {
        let (commands, answers): (Vec<_>, Vec<_>) = group
            .into_iter()
            .map(|Waiting { command, answer }| (command, answer))
            .unzip();
        let proposed = self.service.propose_named(&self.caller, commands).await;
        // The next ones set out before these are told.
        drop(self);
        match proposed {
            Ok(proposed) => {
                for (answer, done) in answers.into_iter().zip(proposed) {
                    // Whoever asked may have gone.
                    let _ = answer.send(Ok(done));
                }
            }
            Err(error) => {
                for answer in answers {
                    let _ = answer.send(Err(error.clone()));
                }
            }
        }
    }
}

impl ApiService {
    /// Has one command done in the caller's name, together with others of theirs where there is a crowd.
    ///
    /// # Errors
    /// As [`fed_raft::Cluster::propose`].
    pub(crate) async fn propose_in_turn(&self, caller: &Caller, command: Command) -> Answer {
        let lost = || ProposeError::OutcomeUnknown {
            why: "the write got no reply".to_owned(),
        };
        if !may_join(&command) {
            let done = self.propose_named(caller, vec![command]).await?.pop();
            return done.ok_or_else(lost);
        }
        match self.0.batcher.enter(&caller.who, command) {
            Entered::Go(command) => {
                let _turn = Turn::of(self, caller);
                let done = self.propose_named(caller, vec![*command]).await?.pop();
                done.ok_or_else(lost)
            }
            Entered::Wait(answered) => {
                // Time in the queue counts towards the write timeout.
                let answer = tokio::time::timeout(self.0.cluster.propose_timeout(), answered).await;
                answer.ok().and_then(Result::ok).unwrap_or_else(|| Err(lost()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use fed_core::command::Expect;
    use fed_core::ids::UserId;
    use fed_core::records::User;

    use super::*;

    fn put(id: &str) -> Command {
        Command::PutUser {
            user: User::new(UserId::new(id).unwrap()),
            expect: Expect::Any,
        }
    }

    fn commands(group: &[Waiting]) -> Vec<&Command> {
        group.iter().map(|waiting| &waiting.command).collect()
    }

    #[test]
    fn who_comes_alone_goes_and_a_crowd_goes_together_in_its_order() {
        let crowds = Batcher::default();
        let waits = |who: &Actor, id| match crowds.enter(who, put(id)) {
            Entered::Go(_) => None,
            Entered::Wait(answer) => Some(answer),
        };
        assert!(waits(&Actor::Local, "a").is_none() && waits(&Actor::Local, "b").is_none());
        let mut waiting: Vec<_> = ["c", "d", "e"].map(|id| waits(&Actor::Local, id)).into_iter().collect();
        assert!(waiting.iter().all(Option::is_some));
        assert!(waits(&Actor::Anyone, "x").is_none(), "another client is another crowd");
        // Who has gone is not done for.
        drop(waiting.remove(1));
        assert_eq!(commands(&crowds.leave(&Actor::Local)), [&put("c"), &put("e")]);
        // They took the place of the first.
        let waiting = waits(&Actor::Local, "f");
        assert!(waiting.is_some());
        assert_eq!(commands(&crowds.leave(&Actor::Local)), [&put("f")]);
        for who in [&Actor::Local, &Actor::Local, &Actor::Anyone] {
            assert!(crowds.leave(who).is_empty());
        }
        assert!(crowds.0.lock().is_empty(), "nobody is remembered");
    }
}
