//! Whether the loaded dialplan leads the phones' calls to the federation.

use fed_core::services::{DEFAULT_EMERGENCY_NUMBERS, EMERGENCY_NUMBERS};

use super::{Check, Finding};
use crate::{
    ami::{Ami, AmiError},
    call::Result,
    names::{DEVICES_CONTEXT, PREFIX},
    runtime::{Services, config_file::unless_refused},
};

const MOST_NUMBERS: usize = 8;
/// Applications behind which the call may go anywhere.
const JUMPS: [&str; 5] = ["goto", "gosub", "macro", "agi", "local/"];

/// What takes a number first.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::features) enum Taker {
    Federation,
    /// An extension of the administrator's.
    Own {
        context: String,
        extension: String,
        steps: String,
    },
    Nobody,
}

/// Reads the output of `dialplan show NUMBER@CONTEXT`, which lists the matches in the order of the search.
fn first_match(shown: &str) -> Taker {
    let (mut context, mut lines) = ("", shown.lines().map(str::trim));
    while let Some(line) = lines.next() {
        if line.starts_with("[ ") {
            context = line.split('\'').nth(1).unwrap_or_default();
            if context == "fed-call" {
                return Taker::Federation;
            }
        } else if !context.starts_with(PREFIX) && line.split_whitespace().take(4).any(|word| word == "1.") {
            let rest = lines.take_while(|line| !line.starts_with(['\'', '-']) && !line.starts_with("[ "));
            return Taker::Own {
                context: context.to_owned(),
                extension: line.split('\'').nth(1).unwrap_or_default().to_owned(),
                steps: String::from_iter([line].into_iter().chain(rest)).to_lowercase(),
            };
        }
    }
    Taker::Nobody
}

pub(in crate::features) async fn taker(ami: &Ami, context: &str, number: &str) -> std::result::Result<Taker, AmiError> {
    let shown = unless_refused(ami.command(&format!("dialplan show {number}@{context}")).await)?;
    Ok(first_match(&shown.unwrap_or_default()))
}

pub(super) async fn inspect(services: &Services, ami: &Ami) -> Result<Vec<Finding>> {
    let (context, sample, emergency) = {
        let snapshot = services.port.local();
        let view = snapshot.view();
        let users = view.users(None, MOST_NUMBERS)?;
        let sample = users
            .iter()
            .find_map(|user| user.value.numbers.first().map(ToString::to_string));
        let setting = view.setting(EMERGENCY_NUMBERS)?;
        let emergency = setting.map_or(DEFAULT_EMERGENCY_NUMBERS.to_owned(), |set| {
            set.value.as_str().to_owned()
        });
        (view.dialplan_context()?, sample, emergency)
    };
    let is_plain = |number: &&str| !number.is_empty() && number.bytes().all(|c| c.is_ascii_digit());
    let mut numbers = Vec::from_iter(sample.map(|number| (number, false)));
    for number in emergency.split(',').map(str::trim).filter(is_plain).take(MOST_NUMBERS) {
        let legs = unless_refused(ami.variable("", &format!("FED_SOS_{number}")).await)?;
        numbers.extend(legs.filter(|legs| !legs.is_empty()).map(|_| (number.to_owned(), true)));
    }
    let mut found = Vec::new();
    for (number, is_emergency) in numbers {
        let taker = taker(ami, &context, &number).await?;
        // The listing does not run switches, such as that of a realtime dialplan.
        let exists = format!("DIALPLAN_EXISTS({context},{number},1)");
        found.push(match taker {
            Taker::Nobody if unless_refused(ami.variable("", &exists).await)?.as_deref() == Some("1") => {
                Check::DIALPLAN.skipped(format!("a switch in [{context}] takes {number}"))
            }
            taker => judge(&context, &number, is_emergency, taker).about(number),
        });
    }
    found.dedup_by(|later, first| later.is_problem() && later.remedy == first.remedy);
    Ok(found)
}

fn judge(root: &str, number: &str, is_emergency: bool, taker: Taker) -> Finding {
    let reached = Check::DIALPLAN.ok(format!("[{root}] leads {number} to the federation"));
    let (context, extension, steps) = match taker {
        Taker::Federation => return reached,
        Taker::Own { steps, .. } if steps.contains(PREFIX) => return reached,
        Taker::Own {
            context,
            extension,
            steps,
        } => (context, extension, steps),
        Taker::Nobody => {
            let seen = format!("the loaded context [{root}] does not have the federation's numbers, such as {number}");
            let remedy =
                format!("give [{root}] the line include => {DEVICES_CONTEXT}, then: asterisk -rx 'dialplan reload'");
            return Check::DIALPLAN.fail(seen, remedy);
        }
    };
    let kind = if is_emergency {
        "the emergency number"
    } else {
        "the user's number"
    };
    let seen = format!("your extension {extension} in [{context}] takes {kind} {number}");
    let jumps = JUMPS.iter().any(|application| steps.contains(application));
    let dials = steps
        .split("dial(")
        .skip(1)
        .map(|rest| rest.split(',').next().unwrap_or_default());
    let (outside, inside): (Vec<_>, Vec<_>) = dials.partition(|to| to.contains('@') || to.matches('/').count() > 1);
    let reload = "then: asterisk -rx 'dialplan reload'";
    let remedy = match is_emergency {
        true => format!("add exten => {number},1,Goto({DEVICES_CONTEXT},{number},1) to [{context}], {reload}"),
        false => format!("move that pattern into a context that [{root}] includes after {DEVICES_CONTEXT}, {reload}"),
    };
    match is_emergency {
        true if jumps || !outside.is_empty() => Check::DIALPLAN.warn(seen + ", and not its outbound route", remedy),
        true => Check::DIALPLAN.fail(seen + ", and calls no trunk", remedy),
        // A plain Dial finds a phone at any server.
        false if jumps || !inside.is_empty() || !extension.starts_with('_') => {
            Check::DIALPLAN.skipped(seen + "; dial it to see where it leads")
        }
        false => Check::DIALPLAN.warn(seen + ", and calls no phone", remedy),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Grade, *};

    const FEDERATION: &str = "[ Included context 'fed-call' created by 'pbx_config' ]\n  '_X!' => 9001. NoOp() [a:1]\n";

    fn own(step: &str) -> String {
        format!(
            "[ Context 'own' created by 'pbx_config' ]\n  '_X.' => 1. NoOp() [a:1]\n     [ring]  2. {step} [a:2]\n\n"
        )
    }

    #[test]
    fn the_first_match_decides() {
        use Grade::*;
        let hint = "[ Context 'own' created by 'pbx_config' ]\n  '911' => hint: PJSIP/a [a:1]\n";
        for (shown, expected) in [
            (String::new(), [Fail, Fail]),
            (hint.to_owned() + FEDERATION + &own("Hangup()"), [Ok, Ok]),
            (own("Goto(fed-users,${EXTEN},1)"), [Ok, Ok]),
            (own("Dial(PJSIP/${EXTEN},30)") + FEDERATION, [Skipped, Fail]),
            (own("Dial(PJSIP/${EXTEN}@line)") + FEDERATION, [Warn, Warn]),
            (own("Gosub(out,s,1)"), [Skipped, Warn]),
            (own("Playback(invalid)") + FEDERATION, [Warn, Fail]),
        ] {
            let grades = [false, true].map(|is_emergency| judge("own", "911", is_emergency, first_match(&shown)).grade);
            assert_eq!(grades, expected, "{shown}");
        }
    }
}
