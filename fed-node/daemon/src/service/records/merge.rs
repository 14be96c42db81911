//! Merges independent commands into one log command. Each succeeds or fails separately, but they share one request id
//! and one audit entry, which cost more than the changes themselves.

use fed_core::command::{Command, Reply};
use fed_raft::Proposed;

/// Every member knows [`Command::Each`] from this feature level on.
pub(crate) const FROM_LEVEL: u32 = 4;
/// Most changes in one command: so many of the largest fit into a log entry.
const MOST: usize = 32;
/// Of more numbers the map takes no user, and the command could be too large for a log entry.
const MOST_NUMBERS: usize = 100;
/// Bytes of text that nobody limits before the map does.
const MOST_TEXT: usize = 1024;

/// The commands in their order, neighbours joined where they may be; and how many each of them stands for.
///
/// What is joined has one revision, so no two changes of one object are: a revision that somebody was given names one state of it.
pub(crate) fn join(commands: Vec<Command>) -> (Vec<Command>, Vec<usize>) {
    let mut joined = Vec::new();
    let mut sizes = Vec::new();
    let mut together = Vec::new();
    for command in commands {
        let alone = !may_join(&command);
        if alone || together.len() == MOST || together.iter().any(|other| is_of_the_same(other, &command)) {
            close(&mut together, &mut joined, &mut sizes);
        }
        if alone {
            joined.push(command);
            sizes.push(1);
        } else {
            together.push(command);
        }
    }
    close(&mut together, &mut joined, &mut sizes);
    (joined, sizes)
}

fn close(together: &mut Vec<Command>, joined: &mut Vec<Command>, sizes: &mut Vec<usize>) {
    let size = together.len();
    match size {
        0 => return,
        1 => joined.append(together),
        _ => joined.push(Command::Each(std::mem::take(together))),
    }
    sizes.push(size);
}

/// The answers to what was joined, one for each command there was before.
pub(crate) fn part(proposed: Vec<Proposed<Reply>>, sizes: &[usize]) -> Vec<Proposed<Reply>> {
    let mut parted = Vec::with_capacity(sizes.iter().sum());
    for (answer, &size) in proposed.into_iter().zip(sizes) {
        let Proposed {
            reply,
            revision,
            duplicate,
        } = answer;
        let one = |reply| Proposed {
            reply,
            revision,
            duplicate,
        };
        match reply {
            Reply::Batch(replies) if size > 1 => parted.extend(replies.into_iter().map(one)),
            // What is refused as a whole is so for each.
            reply => parted.extend(std::iter::repeat_n(reply, size).map(one)),
        }
    }
    parted
}

fn is_of_the_same(one: &Command, other: &Command) -> bool {
    match (one, other) {
        (Command::PutUser { user: one, .. }, Command::PutUser { user: other, .. }) => one.id == other.id,
        (Command::PutDevice { device: one, .. }, Command::PutDevice { device: other, .. }) => one.id == other.id,
        _ => false,
    }
}

/// Whether a command changes one object, whose size is bounded here.
pub(crate) fn may_join(command: &Command) -> bool {
    match command {
        Command::PutUser { user, .. } => {
            user.numbers.len() <= MOST_NUMBERS
                && user.preferred_nodes.len() <= MOST_NUMBERS
                && [
                    Some(&user.display_name),
                    user.service_class.as_ref(),
                    user.mailbox.as_ref(),
                ]
                .into_iter()
                .flatten()
                .all(|text| text.len() <= MOST_TEXT)
        }
        Command::PutDevice { device, .. } => {
            let codecs: usize = device.codecs.iter().map(String::len).sum();
            codecs + device.credentials.md5_ha1.len() + device.credentials.realm.len() <= MOST_TEXT
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use fed_core::command::{Expect, Refusal};
    use fed_core::ids::{Revision, UserId};
    use fed_core::records::User;

    use super::*;

    fn put(id: usize, display_name: &str) -> Command {
        let mut user = User::new(UserId::new(format!("u{id}")).unwrap());
        user.display_name = display_name.to_owned();
        Command::PutUser {
            user,
            expect: Expect::Any,
        }
    }

    #[test]
    fn neighbours_are_joined_and_nothing_changes_its_turn() {
        let alone = Command::DeleteUser {
            id: UserId::new("gone").unwrap(),
            expect: Expect::Any,
        };
        let too_long = put(99, &"x".repeat(MOST_TEXT + 1));
        let mut commands: Vec<_> = (0..MOST + 1).map(|n| put(n, "")).collect();
        commands.extend([alone, put(70, ""), put(71, ""), too_long]);
        let (joined, sizes) = join(commands.clone());
        assert_eq!(sizes, [MOST, 1, 1, 2, 1]);
        let again: Vec<_> = joined
            .into_iter()
            .flat_map(|command| match command {
                Command::Each(commands) => commands,
                one => vec![one],
            })
            .collect();
        assert_eq!(again, commands);
    }

    #[test]
    fn two_changes_of_one_object_have_two_revisions() {
        let (joined, sizes) = join(vec![put(1, "a"), put(2, "a"), put(1, "b"), put(3, "a")]);
        assert_eq!(sizes, [2, 2]);
        assert_eq!(joined[1], Command::Each(vec![put(1, "b"), put(3, "a")]));
    }

    #[test]
    fn every_command_gets_its_own_answer_and_the_refusal_of_all_of_them() {
        let answer = |reply, revision| Proposed {
            reply,
            revision: Revision(revision),
            duplicate: false,
        };
        let done = |revision| Reply::Done {
            revision: Revision(revision),
        };
        let forgotten = || Reply::Refused(Refusal::Forgotten);
        let proposed = vec![
            answer(Reply::Batch(vec![done(7), forgotten()]), 7),
            answer(done(8), 8),
            answer(forgotten(), 8),
        ];
        let parted = part(proposed, &[2, 1, 2]);
        let expected = [
            answer(done(7), 7),
            answer(forgotten(), 7),
            answer(done(8), 8),
            answer(forgotten(), 8),
            answer(forgotten(), 8),
        ];
        assert_eq!(parted, expected);
    }
}
