use super::*;

fn user(id: &str, numbers: &[&str]) -> pb::User {
    pb::User {
        id: id.to_owned(),
        numbers: numbers.iter().map(|number| (*number).to_owned()).collect(),
        ..pb::User::default()
    }
}

fn present(users: Vec<pb::User>) -> Present {
    let record = |user: pb::User| pb::UserRecord {
        user: Some(user),
        stamp: Some(pb::Stamp {
            modified: 7,
            ..pb::Stamp::default()
        }),
        ..pb::UserRecord::default()
    };
    let device = pb::DeviceRecord {
        device: Some(pb::Device {
            id: "phone".to_owned(),
            user: "carol".to_owned(),
            ..pb::Device::default()
        }),
        ..pb::DeviceRecord::default()
    };
    Present::new(users.into_iter().map(record).collect(), vec![device])
}

fn file(users: Vec<pb::User>) -> Roster {
    Roster {
        users,
        ..Roster::default()
    }
}

fn plan(mut roster: Roster, present: &Present) -> Result<Vec<Change>, Vec<Taken>> {
    fill_in(&mut roster, present);
    match conflicts(&roster, present) {
        taken if taken.is_empty() => Ok(changes(&roster, &Options::new(), present, &[])),
        taken => Err(taken),
    }
}

#[test]
fn a_number_of_somebody_outside_the_file_is_said_before_anything_is_written() {
    let there = present(vec![user("carol", &["1003"])]);
    let taken = plan(
        file(vec![user("alice", &["1003", "phone"]), user("bob", &["1002"])]),
        &there,
    );
    let taken = taken.unwrap_err();
    assert_eq!(taken.len(), 2, "{taken:?}");
    assert!(taken[0].why.contains("1003 already belongs to user carol"), "{taken:?}");
    assert!(
        taken[1].why.contains("phone already belongs to user carol"),
        "{taken:?}"
    );
}

#[test]
fn a_device_of_somebody_outside_the_file_stays_with_her() {
    let there = present(vec![user("carol", &["1003"])]);
    let file = |user: &str| Roster {
        devices: vec![pb::Device {
            id: "phone".to_owned(),
            user: user.to_owned(),
            ..pb::Device::default()
        }],
        ..file(vec![self::user(user, &[])])
    };
    let taken = plan(file("mallory"), &there).unwrap_err();
    assert_eq!(taken.len(), 1, "{taken:?}");
    assert!(
        taken[0].why.contains("phone already belongs to user carol"),
        "{taken:?}"
    );
    assert!(plan(file("carol"), &there).is_ok());
}

#[test]
fn a_name_of_the_dialplans_is_nobodys_but_whose_it_was() {
    let device = |id: &str, user: &str| pb::Device {
        id: id.to_owned(),
        user: user.to_owned(),
        ..pb::Device::default()
    };
    let mut there = present(vec![user("fax", &["o"])]);
    let record = pb::DeviceRecord {
        device: Some(device("fax", "fax")),
        ..pb::DeviceRecord::default()
    };
    there.devices.insert("fax".to_owned(), record);
    let mut changed = device("fax", "fax");
    changed.max_contacts = 3;
    let again = Roster {
        devices: vec![changed],
        ..file(vec![user("fax", &["o", "1001"])])
    };
    assert_eq!(plan(again, &there).unwrap().len(), 2);
    let new = Roster {
        devices: vec![device("s", "alice")],
        ..file(vec![user("t", &[]), user("alice", &["1002", "failed"])])
    };
    let told: Vec<String> = plan(new, &there)
        .unwrap_err()
        .into_iter()
        .map(|taken| format!("{}: {}", taken.user, taken.why))
        .collect();
    let starts = [
        "t: id of user t: \"t\" is a reserved extension",
        "alice: numbers of user alice: \"failed\" is a reserved extension",
        "alice: id of device s: \"s\" is a reserved extension",
    ];
    assert_eq!(told.len(), starts.len(), "{told:?}");
    for (told, start) in told.iter().zip(starts) {
        assert!(told.starts_with(start), "{told}");
    }
}

#[test]
fn what_the_file_has_no_column_for_stays_as_it_is() {
    let mut alice = user("alice", &["1001"]);
    alice.display_name = "Alice A".to_owned();
    alice.forward_busy = Some("1002".to_owned());
    let there = present(vec![alice.clone()]);
    let with = |columns: &[&str]| Roster {
        columns: Some(columns.iter().map(|column| (*column).to_owned()).collect()),
        ..file(vec![user("alice", &["1001"])])
    };
    assert_eq!(plan(with(&["user", "numbers"]), &there).unwrap().len(), 0);
    let cleared = plan(with(&["user", "numbers", "name"]), &there).unwrap();
    let written = shape::user("alice", cleared[0].after.as_ref().unwrap(), |_| None);
    alice.display_name.clear();
    assert_eq!(written, alice, "the column is there and empty");
}

#[test]
fn what_the_file_leaves_as_it_is_is_not_written() {
    let there = present(vec![user("alice", &["1001"])]);
    let plan = plan(file(vec![user("alice", &["1001"])]), &there).unwrap();
    assert!(plan.is_empty());
}
