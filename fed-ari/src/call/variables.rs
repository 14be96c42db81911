//! A decision as channel variables, and the lookup of the contacts that Asterisk holds for its devices.

use std::collections::HashMap;

use fed_core::ids::{ContactUri, DeviceId, Number};
use fed_core::route::StageCondition;

use super::dialling::{Dialling, Does, Leg, Stage, service_text};
use crate::{
    client::harmless,
    limits::{COMMAND_VALUE, DEVICES_PER_QUERY, VARIABLE, split_list},
    names::{OUTSIDE_CONTEXT, is_stand_in},
};

/// Stands between the answers to one combined question; no contact that is dialled holds it.
const SEPARATOR: char = '|';

/// The bytes of one part of a large stage. The rest of a variable is left for the forwards that replace its legs.
const PART: usize = VARIABLE - 500;

/// Variables to set, in order.
pub type Variables = Vec<(String, String)>;

/// The dialplan expression that answers for all of them.
pub fn question(devices: &[DeviceId]) -> String {
    let each: Vec<String> = devices
        .iter()
        .map(|d| format!("${{PJSIP_DIAL_CONTACTS({d},{d})}}"))
        .collect();
    each.join(&SEPARATOR.to_string())
}

/// [`question`] in parts that each fit into one command. Their answers, concatenated, answer the whole.
pub(super) fn questions(devices: &[DeviceId]) -> Vec<String> {
    let parts = devices.chunks(DEVICES_PER_QUERY);
    parts.map(|part| format!("{}{SEPARATOR}", question(part))).collect()
}

/// The answer to [`question`], by device. A device is omitted if it has no contact, or one that `Dial` would read as more
/// than a contact. A contact that contains the separator shifts the later answers, whose devices are then omitted too.
pub fn contacts<'a>(devices: &'a [DeviceId], answer: &str) -> HashMap<&'a DeviceId, String> {
    let answers = answer.split(SEPARATOR).map(str::trim);
    let registered = devices.iter().zip(answers).filter(|(_, dial)| !dial.is_empty());
    registered
        .filter_map(|(device, dial)| {
            let own = own_contacts(device, dial);
            if own.is_none() {
                tracing::warn!(%device, "device skipped: its contact is not safe to dial");
            }
            Some((device, own.filter(|own| !own.is_empty())?))
        })
        .collect()
}

/// `PJSIP/<device>/<contact>&PJSIP/<device>/<contact>...` and nothing else, each contact as it can be dialled. Asterisk takes all that comes after the
/// second `/` for the contact: further ones, in its parameters, lead nowhere else.
fn own_contacts(device: &DeviceId, dial: &str) -> Option<String> {
    let before = format!("PJSIP/{device}/");
    let next = format!("&{before}");
    let registered = dial
        .strip_prefix(&before)?
        .split(&next)
        .filter(|contact| !is_stand_in(contact));
    let legs = registered.map(|contact| {
        let contact = harmless(contact);
        ContactUri::has_safe_syntax(&contact).then(|| format!("{before}{contact}"))
    });
    Some(legs.collect::<Option<Vec<_>>>()?.join("&"))
}

/// A decision as channel variables.
pub struct Told {
    /// What to set.
    pub set: Variables,
    /// The decision was to dial, but none of its phones is registered here any more.
    pub in_vain: bool,
}

/// `contacts` holds the dial string of each device that is registered here.
pub(super) fn render(decision: &Dialling, contacts: &HashMap<&DeviceId, String>) -> Told {
    match decision {
        Dialling::Refuse { cause, .. } => Told {
            set: refusal(*cause),
            in_vain: false,
        },
        Dialling::Dial { stages, cause, .. } => {
            let set = dialling(stages, contacts, *cause);
            // A mailbox must not take the call of a phone that has only moved.
            let rings = stages.iter().any(|stage| !legs(stage, contacts).is_empty());
            Told {
                in_vain: !dials(&set) || !(rings || decision.devices().is_empty()),
                set,
            }
        }
    }
}

pub(super) fn dials(set: &Variables) -> bool {
    set.last().is_some_and(|(_, action)| action == "dial")
}

pub(super) fn refusal(cause: u8) -> Variables {
    vec![
        ("FED_CAUSE".into(), cause.to_string()),
        ("FED_ACTION".into(), "refuse".into()),
    ]
}

/// What became of a stage of the decision.
enum Fate {
    /// It is the stage of this number, from 1, in the dialplan.
    Written(usize),
    /// Nobody in it can be reached: the stage at index `substitute` takes its place.
    Empty {
        after: Option<usize>,
        on: StageCondition,
        substitute: Option<usize>,
    },
    /// It can never be come to.
    Dropped,
}

fn dialling(stages: &[Stage], contacts: &HashMap<&DeviceId, String>, cause: u8) -> Variables {
    let mut set = Variables::new();
    let mut fates: Vec<Fate> = Vec::with_capacity(stages.len());
    let mut written = 0;
    for (index, stage) in stages.iter().enumerate() {
        let Some((after, on)) = place(index, stage, &fates) else {
            fates.push(Fate::Dropped);
            continue;
        };
        let (dial, who) = match &stage.does {
            Does::Enter(call) => (service_text(call), "-".to_owned()),
            Does::Ring(all) => (
                dial_string(&legs(stage, contacts), &mut set),
                Vec::from_iter(all.iter().map(Leg::whom)).join("&"),
            ),
        };
        if dial.is_empty() {
            fates.push(Fate::Empty {
                after,
                on,
                substitute: substitute(stages, index, after.is_some() && on == StageCondition::Always),
            });
            continue;
        }
        written += 1;
        fates.push(Fate::Written(written));
        set.push((format!("FED_DIAL_{written}"), dial));
        set.push((format!("FED_TIMEOUT_{written}"), stage.timeout_s.to_string()));
        set.push((format!("FED_WHO_{written}"), who));
        if let Some(after) = after {
            set.push((format!("FED_AFTER_{written}"), after.to_string()));
            set.push((format!("FED_ON_{written}"), statuses(on).into()));
        }
    }
    if written == 0 {
        return refusal(cause);
    }
    set.push(("FED_STAGES".into(), written.to_string()));
    if let Some((context, by)) = outside(stages) {
        // The channel that dials there inherits them.
        set.push(("__FED_OUTSIDE".into(), context.to_owned()));
        set.push(("__FED_DIVERTED".into(), by.to_owned()));
    }
    set.push(("FED_CAUSE".into(), cause.to_string()));
    // Last: a call that is cut off halfway is not dialled halfway.
    set.push(("FED_ACTION".into(), "dial".into()));
    set
}

/// Which stage replaces an empty one. If the map cannot tell whether a user is offline, the plan has the no-answer
/// forward and then the offline forward. The latter applies unless an earlier device of the sequence rang.
fn substitute(stages: &[Stage], empty: usize, rang: bool) -> Option<usize> {
    let mut followers =
        (empty + 1..stages.len()).filter(|&i| stages[i].after == empty && stages[i].on != StageCondition::Busy);
    if rang { followers.next() } else { followers.next_back() }
}

/// After which written stage, and on which of its ends, a stage comes; the one that begins comes after none.
fn place(index: usize, stage: &Stage, fates: &[Fate]) -> Option<(Option<usize>, StageCondition)> {
    if index == 0 {
        return Some((None, stage.on));
    }
    match fates.get(stage.after)? {
        Fate::Written(number) => Some((Some(*number), stage.on)),
        Fate::Empty { after, on, substitute } if *substitute == Some(index) => Some((*after, *on)),
        Fate::Empty { .. } | Fate::Dropped => None,
    }
}

fn legs<'a>(stage: &'a Stage, contacts: &'a HashMap<&DeviceId, String>) -> Vec<&'a str> {
    stage
        .legs()
        .iter()
        .filter_map(|leg| match leg {
            Leg::There { dial, .. } | Leg::Outside { dial, .. } => Some(dial.as_str()),
            Leg::Registered(device) => contacts.get(device).map(String::as_str),
        })
        .collect()
}

/// The legs of a stage. Those that the dialplan could not expand ring in parts, each behind a Local channel whose
/// variable is added to `set`.
fn dial_string(legs: &[&str], set: &mut Variables) -> String {
    // Legs to other servers go into the parts first: they need the fewest variables of the calling channel.
    let mut legs = legs.to_vec();
    let mut all = legs.join("&");
    if all.len() > VARIABLE {
        legs.sort_by_key(|leg| !leg.starts_with("Local/"));
        all = legs.join("&");
    }
    let (mut direct, mut parts) = (all.as_str(), String::new());
    while direct.len() + parts.len() > VARIABLE {
        let start = direct.len().saturating_sub(PART);
        let Some((at, _)) = direct.match_indices('&').find(|(at, _)| *at >= start) else {
            break;
        };
        // No device id begins with `fed-`.
        let name = format!("fed-{}", set.len());
        set.push((format!("_FED_MEMBER_{name}"), direct[at + 1..].to_owned()));
        parts += &format!("&Local/{name}@fed-member");
        direct = &direct[..at];
    }
    split_list(&format!("{direct}{parts}"), VARIABLE).0.to_owned()
}

/// The context that dials the first external number, and the number that diverts the call there.
fn outside(stages: &[Stage]) -> Option<(&str, &str)> {
    stages.iter().flat_map(Stage::legs).find_map(|leg| match leg {
        Leg::Outside { context, by, dial, .. } if dial.ends_with(OUTSIDE_CONTEXT) => {
            Some((context.as_str(), by.as_ref().map_or("", Number::as_str)))
        }
        _ => None,
    })
}

/// The same in one assignment, where the values allow it: each assignment is a round trip of its own. A list
/// that is too long for one command is sent in pieces.
pub fn at_once(set: Variables) -> Variables {
    let plain = |value: &str| {
        !value.is_empty() && !value.contains([',', '"', '\\']) && value.trim() == value && closes_what_it_opens(value)
    };
    let length: usize = set.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
    if length > COMMAND_VALUE || !set.iter().all(|(_, value)| plain(value)) {
        return set.iter().flat_map(|(name, value)| in_pieces(name, value)).collect();
    }
    let names: Vec<&str> = set.iter().map(|(name, _)| name.as_str()).collect();
    let values: Vec<&str> = set.iter().map(|(_, value)| value.as_str()).collect();
    vec![(format!("ARRAY({})", names.join(",")), values.join(","))]
}

fn in_pieces(name: &str, list: &str) -> Variables {
    let (mut piece, mut rest) = split_list(list, COMMAND_VALUE);
    let mut set = vec![(name.to_owned(), piece.to_owned())];
    while !rest.is_empty() {
        (piece, rest) = split_list(rest, COMMAND_VALUE);
        set.push((format!("PUSH({name},&)"), piece.to_owned()));
    }
    set
}

/// Asterisk does not split arguments inside an open bracket.
fn closes_what_it_opens(value: &str) -> bool {
    let depth = |open: char, close: char| {
        value.chars().fold(0_usize, |depth, c| match c {
            c if c == open => depth + 1,
            c if c == close => depth.saturating_sub(1),
            _ => depth,
        })
    };
    depth('(', ')') == 0 && depth('[', ']') == 0
}

/// The values of DIALSTATUS that a condition fits.
pub(super) const fn statuses(on: StageCondition) -> &'static str {
    match on {
        StageCondition::Always => "BUSY NOANSWER CHANUNAVAIL CONGESTION",
        StageCondition::Busy => "BUSY",
        StageCondition::NoAnswer => "NOANSWER CHANUNAVAIL CONGESTION",
    }
}

#[cfg(test)]
mod tests {
    use fed_core::ids::NodeId;

    use super::*;

    fn device(id: &str) -> DeviceId {
        DeviceId::new(id).expect("an id")
    }

    fn stage(legs: Vec<Leg>, after: usize, on: StageCondition) -> Stage {
        Stage {
            does: Does::Ring(legs),
            timeout_s: 30,
            after,
            on,
            name_prefix: None,
            group: None,
        }
    }

    fn variables(decision: &Dialling, contacts: &HashMap<&DeviceId, String>) -> Variables {
        render(decision, contacts).set
    }

    fn registered(id: &str) -> Leg {
        Leg::Registered(device(id))
    }

    fn get<'a>(set: &'a Variables, name: &str) -> Option<&'a str> {
        set.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    #[test]
    fn a_number_outside_is_dialled_by_the_context_that_its_channel_inherits() {
        let outside = Leg::Outside {
            number: Number::new("811").expect("a number"),
            context: "internal".into(),
            by: Some(Number::new("1001").expect("a number")),
            dial: "Local/811@fed-outside".into(),
        };
        let stages = [
            stage(vec![registered("alice")], 0, StageCondition::Always),
            stage(vec![outside], 0, StageCondition::NoAnswer),
        ];
        let alice = device("alice");
        let found = HashMap::from([(&alice, "PJSIP/alice/sip:alice@192.0.2.1".to_owned())]);
        let set = dialling(&stages, &found, 20);
        assert_eq!(get(&set, "FED_DIAL_2"), Some("Local/811@fed-outside"));
        assert_eq!(
            (get(&set, "FED_WHO_1"), get(&set, "FED_WHO_2")),
            (Some("alice"), Some("811"))
        );
        assert_eq!(get(&set, "__FED_OUTSIDE"), Some("internal"));
        assert_eq!(get(&set, "__FED_DIVERTED"), Some("1001"));
        assert_eq!(get(&dialling(&stages[..1], &found, 20), "__FED_OUTSIDE"), None);
    }

    #[test]
    fn local_legs_are_what_asterisk_says_and_empty_ones_are_skipped() {
        let decision = Dialling::Dial {
            why: String::new(),
            stages: vec![stage(
                vec![
                    registered("a"),
                    Leg::There {
                        node: NodeId(2),
                        device: device("b"),
                        dial: "PJSIP/fed-node-2/sip:b~x@h:5060".into(),
                    },
                    registered("c"),
                ],
                0,
                StageCondition::Always,
            )],
            cause: 20,
        };
        let devices = decision.devices();
        assert_eq!(
            question(&devices),
            "${PJSIP_DIAL_CONTACTS(a,a)}|${PJSIP_DIAL_CONTACTS(c,c)}"
        );
        let contacts = contacts(&devices, "PJSIP/a/sip:a@1:2|");
        let set = variables(&decision, &contacts);
        assert_eq!(
            get(&set, "FED_DIAL_1"),
            Some("PJSIP/a/sip:a@1:2&PJSIP/fed-node-2/sip:b~x@h:5060")
        );
        assert_eq!(get(&set, "FED_STAGES"), Some("1"));
        assert_eq!(get(&set, "FED_WHO_1"), Some("a&b&c"));
        assert_eq!(
            set.last().map(|(n, v)| (n.as_str(), v.as_str())),
            Some(("FED_ACTION", "dial"))
        );
    }

    #[test]
    fn a_phone_that_registers_with_more_than_a_contact_is_not_called() {
        let devices = ["a", "b"].map(|id| DeviceId::new(id).expect("an id"));
        let good = "PJSIP/a/sip:a@192.0.2.1:5060;transport=tcp&PJSIP/a/sip:a@[2001:db8::1];ob";
        let both = format!("{good}|PJSIP/b/sip:b@192.0.2.2;pn-prid=/b/PJSIP/a/sip:a==");
        assert_eq!(contacts(&devices, &both).len(), 2);
        let pushed = "PJSIP/a/sip:a@192.0.2.1;pn-prid=x:remote&y:voip&PJSIP/a/sip:a@192.0.2.2";
        assert_eq!(
            contacts(&devices, pushed)[&devices[0]],
            "PJSIP/a/sip:a@192.0.2.1;pn-prid=x:remote%26y:voip&PJSIP/a/sip:a@192.0.2.2"
        );
        for bad in [
            "PJSIP/a/sip:a&Local/900@out",
            "PJSIP/a/sip:a@192.0.2.1&Local/900@out",
            "PJSIP/a/sip:a@192.0.2.1,30,U(x)",
            "PJSIP/a/sip:${X}@h",
            "PJSIP/a/sip:a@192.0.2.1;x=[",
            "PJSIP/a/sip:a(@192.0.2.1",
            "PJSIP/out/sip:900@h",
            "PJSIP/ab/sip:a@h",
            "sip:a@h",
        ] {
            let answer = format!("{bad}|PJSIP/b/sip:b@192.0.2.2");
            let found = contacts(&devices, &answer);
            assert!(
                !found.contains_key(&devices[0]) && found.contains_key(&devices[1]),
                "{bad}"
            );
        }
        // The separator in a contact: nobody is called by what is another's.
        let shifted = contacts(&devices, "PJSIP/a/sip:x|PJSIP/b/sip:900@out@h|PJSIP/b/sip:b@h");
        assert!(!shifted.contains_key(&devices[1]), "{shifted:?}");
    }

    #[test]
    fn variables_are_set_at_once_unless_a_value_would_come_apart() {
        let set = |value: &str| vec![("A".to_owned(), "1".to_owned()), ("B".to_owned(), value.to_owned())];
        assert_eq!(at_once(set("x&y z")), [("ARRAY(A,B)".to_owned(), "1,x&y z".to_owned())]);
        assert_eq!(at_once(set("a@[::1]:5060")).len(), 1);
        for value in ["x,y", "x\"y", "x\\y", "", " x", "x[", "x(", "][", "[x", "([)"] {
            assert_eq!(at_once(set(value)), set(value), "{value:?}");
        }
        assert_eq!(at_once(set(&"x".repeat(2_000))).len(), 2);
    }

    #[test]
    fn a_call_with_nothing_left_to_dial_is_refused() {
        let decision = Dialling::Dial {
            why: String::new(),
            stages: vec![stage(vec![registered("a")], 0, StageCondition::Always)],
            cause: 20,
        };
        let set = variables(&decision, &HashMap::new());
        assert_eq!(get(&set, "FED_ACTION"), Some("refuse"));
        assert_eq!(get(&set, "FED_CAUSE"), Some("20"));
    }

    #[test]
    fn an_empty_stage_gives_its_place_to_the_one_that_follows_no_answer() {
        let decision = Dialling::Dial {
            why: String::new(),
            stages: vec![
                stage(vec![registered("a")], 0, StageCondition::Always),
                stage(vec![registered("busy")], 0, StageCondition::Busy),
                stage(vec![registered("b")], 0, StageCondition::NoAnswer),
                stage(vec![registered("c")], 2, StageCondition::Busy),
                stage(vec![registered("d")], 1, StageCondition::Always),
            ],
            cause: 20,
        };
        let ids = ["busy", "b", "c", "d"].map(device);
        let set = variables(
            &decision,
            &ids.iter()
                .zip(["PJSIP/busy", "PJSIP/b", "PJSIP/c", "PJSIP/d"].map(str::to_owned))
                .collect(),
        );
        assert_eq!(get(&set, "FED_DIAL_1"), Some("PJSIP/b"));
        assert_eq!(get(&set, "FED_DIAL_2"), Some("PJSIP/c"));
        assert_eq!(
            (get(&set, "FED_AFTER_2"), get(&set, "FED_ON_2")),
            (Some("1"), Some("BUSY"))
        );
        assert_eq!(get(&set, "FED_STAGES"), Some("2"));
        assert_eq!((get(&set, "FED_WHO_1"), get(&set, "FED_WHO_2")), (Some("b"), Some("c")));
    }

    #[test]
    fn many_legs_are_sent_whole_in_commands_that_fit() {
        let leg = "x".repeat(99);
        let dial = dial_string(&[leg.as_str(); 40], &mut Vec::new());
        assert_eq!(dial, [leg.as_str(); 40].join("&"));
        let (names, pieces): (Vec<_>, Vec<_>) = at_once(vec![("A".into(), dial.clone())]).into_iter().unzip();
        assert_eq!(names, ["A", "PUSH(A,&)", "PUSH(A,&)", "PUSH(A,&)"]);
        assert_eq!(pieces.join("&"), dial);
        let devices = vec![device(&"d".repeat(40)); 50];
        assert_eq!(questions(&devices).concat(), question(&devices) + "|");
        assert!(
            questions(&devices)
                .iter()
                .chain(&pieces)
                .all(|value| value.len() < 2_000)
        );
    }

    #[test]
    fn each_leg_of_a_large_stage_rings_once() {
        for count in [41, 77, 2_000] {
            let (all, mut parts) = (Vec::from_iter((0..count).map(|leg| format!("{leg:099}"))), Vec::new());
            let dial = dial_string(&Vec::from_iter(all.iter().map(String::as_str)), &mut parts);
            let expand = |leg| match str::strip_prefix(leg, "Local/").and_then(|leg| leg.strip_suffix("@fed-member")) {
                Some(part) => get(&parts, &format!("_FED_MEMBER_{part}")).expect("a part"),
                None => leg,
            };
            let mut rung = Vec::from_iter(dial.split('&').flat_map(|leg| expand(leg).split('&')));
            rung.sort_unstable();
            assert_eq!(rung, all);
            assert!(
                parts
                    .iter()
                    .map(|(_, legs)| legs)
                    .chain([&dial])
                    .all(|legs| legs.len() <= VARIABLE)
            );
        }
    }

    #[test]
    fn the_offline_forward_applies_only_if_no_device_rang() {
        let stages = [
            stage(vec![registered("desk")], 0, StageCondition::Always),
            stage(vec![registered("mobile")], 0, StageCondition::Always),
            stage(vec![registered("unanswered")], 1, StageCondition::NoAnswer),
            stage(vec![registered("offline")], 1, StageCondition::NoAnswer),
        ];
        let ids = ["desk", "unanswered", "offline"].map(device);
        let with = |ids: &[DeviceId]| dialling(&stages, &ids.iter().map(|id| (id, id.to_string())).collect(), 20);
        assert_eq!(get(&with(&ids), "FED_DIAL_2"), Some("unanswered"));
        assert_eq!(get(&with(&ids[1..]), "FED_DIAL_1"), Some("offline"));
    }
}
