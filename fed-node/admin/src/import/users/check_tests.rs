use super::super::export::{rows, write};
use super::*;
use crate::client::nodes::tests::nodes;

fn checked(text: &str, realm: &str) -> Result<Roster, Vec<LineError>> {
    let (roster, errors) = check(text, realm, &nodes(&["berlin", "2"]));
    if errors.is_empty() { Ok(roster) } else { Err(errors) }
}

fn errors(text: &str) -> Vec<String> {
    checked(text, "federated")
        .unwrap_err()
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn a_line_is_a_user_and_a_device() {
    let roster = checked(
        "user,name,numbers,device,password\nalice,Alice,1001 1002,alice,secret\nbob,,,,\n",
        "federated",
    )
    .unwrap();
    assert_eq!(roster.users.len(), 2);
    assert_eq!(roster.users[0].numbers, ["1001", "1002"]);
    assert_eq!(roster.devices.len(), 1);
    assert_eq!(roster.devices[0].md5_ha1, ha1("alice", "federated", "secret"));
}

#[test]
fn a_placeholder_is_a_password_only_after_an_apostrophe() {
    let refused = errors("user,password\nalice,${ALICE_PASSWORD}\n");
    assert!(refused[0].contains("placeholder"), "{refused:?}");
    let roster = checked("user,password\nalice,'${A}\n", "federated").unwrap();
    assert_eq!(roster.devices[0].md5_ha1, ha1("alice", "federated", "${A}"));
}

#[test]
fn further_devices_stand_on_further_lines() {
    let text = "user,name,device,password\nalice,Alice,alice,a\nalice,,alice-mobile,b\nalice,Alice,alice-home,c\n";
    let roster = checked(text, "federated").unwrap();
    assert_eq!((roster.users.len(), roster.devices.len()), (1, 3));
}

#[test]
fn everything_wrong_is_told_at_once_with_its_line() {
    let text = "user,name,numbers,device,password,ring\n\
                alice,Alice,1001,alice,a,\n\
                b&b,,,,,\n\
                bob,,1001,alice,b,\n\
                carol,,,carol,,\n\
                dave,,,dave,d,loud\n\
                alice,Alicia,1001,alice2,a,\n";
    let errors = errors(text);
    let lines: Vec<&str> = errors.iter().map(|error| error.split(':').next().unwrap()).collect();
    assert_eq!(
        lines,
        ["line 3", "line 4", "line 4", "line 4", "line 5", "line 6", "line 7"],
        "{errors:#?}"
    );
    assert!(
        errors[1].contains("1001 belongs to user bob here and to user alice on line 2"),
        "{errors:#?}"
    );
    assert!(
        errors[2].contains("device alice is already defined on line 2"),
        "{errors:#?}"
    );
    assert!(errors[4].contains("no password and no md5_ha1"), "{errors:#?}");
}

#[test]
fn two_devices_that_are_one_to_asterisk_are_refused() {
    let found = errors("user,device,password\nnina,nina,a\nother,NINA,b\n");
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].contains("line 3: device NINA: differs only in case from nina on line 2"),
        "{found:?}"
    );
}

#[test]
fn without_a_column_for_devices_a_password_makes_one_named_as_its_user() {
    let short = checked("user,password\nalice,a\n", "federated").unwrap();
    let long = checked("user,device,password\nalice,alice,a\n", "federated").unwrap();
    assert_eq!(short.devices, long.devices);
    assert!(errors("user,device,password\nalice,,a\n")[0].contains("has a password but no device"));
}

#[test]
fn no_error_shows_a_password() {
    let text = "user,device,password,md5_ha1\nalice,alice,canary,0\nal;ice,alice,canary,\nbob,bob,canary\n";
    assert!(errors(text).iter().all(|error| !error.contains("canary")));
}

#[test]
fn a_wrong_column_is_named_with_the_right_one() {
    assert_eq!(
        errors("user,devise\nalice,alice\n"),
        ["line 1: there is no column \"devise\"; did you mean \"device\"?"]
    );
    assert!(errors("name\nAlice\n")[0].contains("needs a column \"user\""));
    assert!(errors("")[0].contains("needs a column \"user\""));
}

#[test]
fn a_short_line_is_refused_and_later_lines_keep_their_numbers() {
    let errors = errors("user,device,password\nalice,alice,a\nbob,bob\n# a comment\n\ncarol,carol,\n");
    assert_eq!(errors[0], "line 3: 2 columns, the header has 3");
    assert!(
        errors[1].starts_with("line 6: device \"carol\" has no password"),
        "{errors:?}"
    );
}

#[test]
fn a_quote_that_is_not_closed_is_named_as_that() {
    for text in [
        "user,name\nalice,\"Alice\nbob,Bob\n",
        "user,name,numbers\n\nalice,\"Alice,1001\nbob,Bob,1002\n",
    ] {
        let errors = errors(text);
        assert!(errors[0].ends_with("close its quote"), "{errors:?}");
        assert_eq!(errors.len(), 1, "{errors:?}");
    }
    assert_eq!(
        errors("user,name\nalice,\"Alice \"\"A\"\"\",1001\n"),
        ["line 2: 3 columns, the header has 2"]
    );
}

#[test]
fn a_digest_for_another_realm_is_refused() {
    let text = format!("user,device,realm,md5_ha1\nalice,alice,elsewhere,{}\n", "0".repeat(32));
    assert!(errors(&text)[0].contains("made for realm \"elsewhere\""));
}

#[test]
fn what_is_exported_imports_to_the_same() {
    let text = "user,name,numbers,device,password,codecs,max_contacts,do_not_disturb,forward_busy,preferred_nodes\n\
                alice,\"Alice, A.\",1001,alice,a,alaw ulaw,3,yes,1002,1 2\n\
                alice,,,alice-mobile,b,,,,,\n\
                bob,,,,,,,,,\n";
    let roster = checked(text, "federated").unwrap();
    let exported = write(&rows(&roster.users, &roster.devices, &nodes(&["berlin", "2"]))).unwrap();
    assert!(!exported.contains("password"));
    let again = checked(&exported, "federated").unwrap();
    assert_eq!((&again.users, &again.devices), (&roster.users, &roster.devices));
    assert_eq!(
        write(&rows(&again.users, &again.devices, &nodes(&["berlin", "2"]))).unwrap(),
        exported
    );
}

#[test]
fn a_preferred_node_is_named_by_name_or_id_and_exported_by_name() {
    let roster = checked("user,preferred_nodes\nalice,2 berlin\n", "federated").unwrap();
    assert_eq!(roster.users[0].preferred_nodes, [2, 1]);
    let exported = write(&rows(&roster.users, &[], &nodes(&["berlin", "2"]))).unwrap();
    assert!(exported.ends_with(",2 berlin,,\n"), "{exported}");
    let found = errors("user,preferred_nodes\nalice,berlin\nbob,berlyn\n");
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(
        found[0].starts_with("line 3: preferred_nodes: unknown preferred node berlyn"),
        "{found:?}"
    );
}

#[test]
fn what_a_line_says_of_a_device_that_it_does_not_name_is_no_users() {
    let found = errors("user,numbers,device,codecs,password\ngus,19,,alaw,\n");
    assert_eq!(
        found,
        ["line 2: user \"gus\" has codecs but no device: name the device"]
    );
    let found = errors("user,password\nalice,a\ngus,\n");
    assert!(found[0].contains("has no password"), "{found:?}");
    let without = checked("user,device,password\ngus,,\n", "federated").unwrap();
    assert_eq!(
        (without.users.len(), without.devices.len()),
        (1, 0),
        "a user without a telephone"
    );
}

#[test]
fn an_empty_federation_is_exported_as_the_columns() {
    let exported = write(&rows(&[], &[], &[])).unwrap();
    assert!(exported.starts_with("user,name,numbers,device,realm,"), "{exported}");
    let one = checked("user\nalice\n", "federated").unwrap();
    let one = write(&rows(&one.users, &[], &[])).unwrap();
    assert_eq!(one.lines().next(), exported.lines().next());
}

#[test]
fn a_column_like_none_is_answered_with_all_of_them() {
    assert!(errors("usr,name\na,b\n")[0].contains("did you mean \"user\"?"));
    assert!(errors("user,telephone_exchange\na,b\n")[0].contains("the columns are user,name,"));
}

#[test]
fn a_value_over_the_end_of_a_line_is_an_error_and_swallows_nobody() {
    let found = errors("user,device,password\nb1,b1,\"unterminated\nb2,b2,pw\n");
    assert!(found[0].contains("close its quote"), "{found:?}");
}

#[test]
fn blanks_of_a_password_count_and_others_do_not() {
    let with = checked("user,device,password\n sp1 , sp1 ,\" pw \"\n", "federated").unwrap();
    let same = checked("user,device,password\nsp1,sp1,\" pw \"\n", "federated").unwrap();
    let without = checked("user,device,password\nsp1,sp1,pw\n", "federated").unwrap();
    assert_eq!(with.devices, same.devices);
    assert_ne!(with.devices, without.devices);
}

#[test]
fn a_line_that_begins_with_a_number_sign_is_a_comment_only_where_users_come_first() {
    let roster = checked("numbers,user,device,password\n#77,anna,anna,pw\n", "federated").unwrap();
    assert_eq!(roster.users[0].numbers, ["#77"]);
    let roster = checked("user,numbers\n# nobody,1\nanna,#77\n", "federated").unwrap();
    assert_eq!(roster.users.len(), 1);
}

#[test]
fn semicolons_separate_like_commas() {
    assert_eq!(
        checked("user;password\na;b\n", "federated").unwrap(),
        checked("user,password\na,b\n", "federated").unwrap()
    );
}

#[test]
fn a_number_written_with_blanks_is_not_taken_for_several() {
    let of = |numbers: &str| checked(&format!("user,numbers\nalice,{numbers}\n"), "federated");
    assert!(of("+49 30 1234567").is_err() && of("1001 +1 202 5550100").is_err());
    for numbers in [
        "+49301234567",
        "+49301234567 1001",
        "1001 30",
        "+49301234567 +49301234568",
    ] {
        assert!(of(numbers).is_ok(), "{numbers}");
    }
}

#[test]
fn unrelated_short_numbers_need_a_separator() {
    let of = |numbers: &str| checked(&format!("user,numbers\nalice,{numbers}\n"), "federated");
    let grouped = "555 0178,0171 2345,555 1234,2345 6789,12 34 56 78,612 345 678,98765 43210,1 555 0178,55 0178,1 001,\
        171 5551234,44 2079460112,0171 2345678901,1001 1002 555 1234,555 1278 555 1279,555\u{a0}0178,800 200 1234";
    for numbers in grouped.split(',') {
        assert!(of(numbers).is_err(), "{numbers}");
    }
    let lists =
        "1001 1002,101 201 1001,0312 0313,101 250,1001 1002 600,1001 2025550100,2345678 8765432,555 & 0178,0 100";
    for numbers in lists.split(',') {
        assert!(of(numbers).is_ok(), "{numbers}");
    }
}
