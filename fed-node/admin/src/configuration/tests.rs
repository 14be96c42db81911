use rand::prelude::*;

use super::document::{read, sections};
use super::state::State;
use super::*;
use crate::client::records::Fetched;
use crate::engine::Change;
use crate::fuzzing::fuzz;
use crate::texts::is_committed;
use serde_json::json;

fn parsed(text: &str) -> Result<Document, Errors> {
    let mut resolve = |_: &Field, source: Source<'_>| match source {
        Source::Inline(text) | Source::Variable(text) | Source::File(text) => Ok(text.to_owned()),
    };
    let (document, errors) = read(&yaml::parse(text).map_err(|error| vec![error])?, &mut resolve);
    if errors.is_empty() { Ok(document) } else { Err(errors) }
}

/// The map that holds exactly the document.
fn state_of(document: &Document) -> State {
    let mut state = State::default();
    for shape in sections() {
        let objects = document.get(shape.name).into_iter().flatten().map(|(id, entry)| {
            let body = shape.complete(entry.body.clone());
            (
                id.clone(),
                Fetched {
                    id: id.clone(),
                    body,
                    revision: 1,
                },
            )
        });
        state.sections.insert(shape.name, objects.collect());
    }
    state
}

fn exported(document: &Document) -> String {
    export::yaml(&export::select(state_of(document), false))
}

fn planned(stored: &str, file: &str, prune: bool) -> Result<String, Errors> {
    let (mut state, mut errors) = (state_of(&parsed(stored).unwrap()), Errors::new());
    let options = plan::Options {
        prune,
        now: SystemTime::now(),
        random: "random".to_owned(),
    };
    let plan = plan::plan(parsed(file)?, &mut state, &options, &mut errors);
    errors.sort();
    let differences = Vec::from_iter(plan.changes.iter().map(Change::difference));
    if errors.is_empty() {
        Ok(listing(&differences))
    } else {
        Err(errors)
    }
}

#[test]
fn the_published_schema_is_current() {
    is_committed("../docs/config.schema.json", &format!("{:#}\n", schema::schema()));
}

#[test]
fn pruning_keeps_the_settings_that_init_made() {
    let stored = "setting: {qualify_frequency: 25, trunk_media: auto, hop_limit: 3, locate: ask}";
    let plan = planned(stored, "setting: {locate: ask}", true).unwrap();
    assert!(plan.contains("hop_limit"), "{plan}");
    assert!(
        !plan.contains("qualify_frequency") && !plan.contains("trunk_media"),
        "{plan}"
    );
}

#[test]
fn numbers_and_words_keep_their_spelling() {
    let file = "x-common: &common {ring_timeout: 20, name: X}\nuser:\n  007: {<<: *common, name: no, numbers: [0049, +1555, 1e3]}";
    let expected =
        "user:\n  \"007\":\n    name: \"no\"\n    numbers: [\"0049\", \"+1555\", \"1e3\"]\n    ring_timeout: 20";
    assert_eq!(exported(&parsed(file).unwrap()), expected);
}

#[test]
fn errors_name_their_lines() {
    let lines = |file: &str| {
        Vec::from_iter(
            planned("{}", file, false)
                .unwrap_err()
                .into_iter()
                .map(|(line, _)| line),
        )
    };
    assert_eq!(
        lines("users: {}\nqueue:\n  a:\n    membr: []\n    wrap_up: soon"),
        [1, 4, 5]
    );
    assert_eq!(
        lines("queue:\n  a:\n    strategy: x\n\n    ring_timeout: 0\ndevice:\n  d: {user: a}"),
        [2, 3, 5, 7]
    );
    assert_eq!(lines("user:\n  a: {}\n  a: {}"), [3]);
    assert_eq!(lines("user:\n  a:\n\tname: b"), [3]);
    assert_eq!(lines("user: {}\n---\nuser: {}"), [3]);
    assert_eq!(lines("# nothing"), [0]);
    let why = &parsed("user:\n  a:\n    name:\u{a0}A\n    numbers: [1]").unwrap_err()[0].1;
    assert!(why.contains("no-break space"), "{why}");
    let levels = (1..12).map(|n| format!("x-{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(10)));
    let why = &planned("{}", &format!("x-0: &a0 a\n{}", String::from_iter(levels)), false).unwrap_err()[0].1;
    assert!(why.contains("too large"), "{why}");
}

#[test]
fn an_omitted_field_is_reset_unless_it_is_a_secret_or_live_state() {
    let stored = "user: {a: {name: A, forward_busy: '5', do_not_disturb: true}}\nvoicemail: {a: {pin: '1234'}}\n\
        user-options: {a: {paused: true}}\nsetting: {hop_limit: '5'}\nban: {192.0.2.1: {until: '2100-01-01T00:00:00Z'}}";
    let file = "user: {a: {do_not_disturb: false}}\nvoicemail: {a: }\nban: {192.0.2.1: {until: 2h}, 192.0.2.2: {until: '2001-01-01T00:00:00Z'}}";
    let expected =
        "~ user a\n    name: A -> \"\"\n    do not disturb: true -> false\n0 to add, 1 to change, 0 to delete";
    assert_eq!(planned(stored, file, true).unwrap(), expected);
}

#[test]
fn without_live_state_an_export_leaves_out_audio_that_a_phone_can_record() {
    let file = "sound: {fixed: {audio: abc}, recorded: {audio: def, number: ['700']}}";
    let exported = export::yaml(&export::select(state_of(&parsed(file).unwrap()), true));
    assert!(exported.contains("abc") && !exported.contains("def"), "{exported}");
}

#[test]
fn the_random_password_of_a_new_phone_is_listed_and_replaces_no_named_digest() {
    let stored = format!("user: {{a: }}\ndevice: {{d: {{user: a, md5_ha1: {}}}}}", "a".repeat(32));
    let phone = "phone: {001565aabbcc: {vendor: yealink, device: d}}";
    let listing = planned(&stored, phone, false).unwrap();
    assert!(listing.contains("replaces that of device d"), "{listing}");
    let errors = planned(&stored, &format!("{stored}\n{phone}"), false).unwrap_err();
    assert!(errors[0].1.contains("md5_ha1 cannot replace"), "{errors:?}");
}

#[test]
fn aliases_do_not_multiply_errors_without_limit() {
    let fields = String::from_iter((0..100).map(|n| format!("f{n}: 1, ")));
    let users = String::from_iter((0..100).map(|n| format!("u{n}: *a, ")));
    let errors = parsed(&format!("x-a: &a {{{fields}}}\nuser: {{{users}}}")).unwrap_err();
    assert!(errors.len() < 2_000, "{}", errors.len());
}

#[test]
fn any_text_is_exported_and_read_back_unchanged() {
    let pieces = Vec::from_iter(
        "a|é|7|0|.|-|/|@| |: | #|'|\"|\\|\n|\r|\t|\0|\u{85}|\u{a0}|\u{2028}|\u{feff}|😀|*|&|!|~|,|[|}|<<|null|no|---"
            .split('|'),
    );
    let mut random = StdRng::seed_from_u64(49);
    for _ in 0..1_000 {
        let [id, text] = [(); 2].map(|()| {
            let length = random.random_range(1..5);
            String::from_iter((0..length).map(|_| *pieces.choose(&mut random).unwrap()))
        });
        let body = json!({"name": text, "numbers": vec![&text; random.random_range(1..6)]});
        let file = export::yaml(&vec![("user", vec![(id.clone(), body.clone())])]);
        let document = parsed(&file).unwrap_or_else(|errors| panic!("{file}: {errors:?}"));
        assert_eq!(json!(document["user"][&id].body), body, "{file}");
    }
}

#[test]
fn no_secret_is_a_placeholder_unless_it_is_marked_as_literal() {
    for shape in sections() {
        for field in shape.fields.iter().filter(|field| field.is_secret()) {
            let file = |value: &str| format!("{}:\n  a:\n    {}: {value}", shape.name, field.name);
            for value in [
                "${NAME}",
                "{{ name }}",
                "'{{ name }}'",
                "$ALICE_PASSWORD",
                "<%= name %>",
            ] {
                let (line, why) = &parsed(&file(value)).expect_err(value)[0];
                assert!(*line == 3 && why.contains("{env: NAME}"), "{}: {why}", file(value));
            }
            let literal = parsed(&file("{literal: '${NAME}'}")).unwrap();
            assert_eq!(
                parsed(&exported(&literal)).unwrap()[shape.name]["a"].body[field.name],
                "${NAME}"
            );
        }
    }
    let why = &parsed("device:\n  a: {password: ${NAME}}").unwrap_err()[0].1;
    assert!(why.contains("{env: NAME}"), "{why}");
}

#[test]
fn a_value_that_begins_with_a_hash_is_refused_and_a_comment_is_not() {
    for shape in sections().filter(|shape| shape.name != "setting") {
        for field in shape.fields {
            let file = |rest: &str| format!("{}: #\n  b: #b\n  a:\n    {}: {rest}\n", shape.name, field.name);
            for rest in ["#", "#9", "  # # the hash key", "#secret"] {
                let (line, why) = &parsed(&file(rest)).expect_err(rest)[0];
                assert!(*line == 4 && why.contains("quote a text that begins with #"), "{why}");
            }
            for rest in ["", "  # none", "## none", "null #"] {
                assert!(parsed(&file(rest)).unwrap()[shape.name]["a"].body[field.name].is_null());
            }
        }
    }
    assert!(parsed("queue:\n  a:\n    number: #\n      - 600").is_ok());
}

#[test]
fn a_secret_in_an_open_file_is_first_advised_to_move() {
    use std::os::unix::fs::PermissionsExt;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "voicemail: {a: {pin: 1234}}").unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
    let (_, why) = load(file.path(), &mut HashMap::new(), &mut Vec::new()).unwrap_err();
    assert!(why.find("{env: NAME}").unwrap() < why.find("chmod").unwrap(), "{why}");
}

#[test]
fn the_parser_never_holds_a_large_flow_collection() {
    let tiny = "1,".repeat(300_000);
    for (file, line) in [
        (format!("x-a:\n- [{tiny}]"), 2),
        (format!("\n{{\"x-a\": [[{tiny}]]}}"), 2),
        (format!("x-a:\n- [\"\n  #\", {tiny}]"), 2),
    ] {
        let (found, why) = yaml::parse(&file).map(drop).unwrap_err();
        assert!(found == line && why.contains("too large"), "{found}: {why}");
    }
    // Each has more words and punctuation than one held collection may have.
    let json =
        String::from_iter((0..30_000).map(|n| format!("\"u{n}\": {{\"name\": \"A B\", \"numbers\": [\"{n}\"]}},\n")));
    for file in [
        format!("\n {{\"user\": {{\n{json}\"z\": {{}}}}}}"),
        format!("{}user: {{z: }}", "# a: [b, c], d: e\n".repeat(60_000)),
    ] {
        assert!(parsed(&file).unwrap()["user"].contains_key("z"));
    }
    assert_eq!(parsed("\n {\"user\":\n{\"a\": {\"nam\": 1}}}").unwrap_err()[0].0, 3);
}

mod fuzz {
    use super::*;

    #[test]
    fn what_is_read_is_exported_and_read_again_unchanged() {
        let examples = fed_core::kinds::all()
            .iter()
            .filter(|schema| ["trunk", "queue", "menu"].contains(&schema.name));
        let examples = examples.map(|schema| format!("{}:\n  a: {}\n", schema.name, schema.example));
        let own = "setting:\n  x-a: &a 'b: #c'\nuser:\n  a:\n    name: \"\\u0085é\\\\\"\n    numbers:\n      - *a\n";
        let corpus = Vec::from_iter(examples.chain([own.to_owned()]).map(String::into_bytes));
        fuzz(
            "configuration file",
            &corpus,
            &[": ", "\n  ", "- ", "&a ", "*a", "<<: ", "'", "\"", "~", " #"],
            |bytes| {
                let Ok(document) = parsed(&String::from_utf8_lossy(bytes)) else {
                    return false;
                };
                let first = exported(&document);
                assert_eq!(exported(&parsed(&first).unwrap()), first);
                true
            },
        );
    }
}
