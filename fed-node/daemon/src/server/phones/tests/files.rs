//! What every vendor's file must say, so that its phone can call.

use std::net::Ipv4Addr;
use std::time::SystemTime;

use fed_ari::port::memory::MemoryMap;
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::kinds::FeatureCodes;
use serde_json::json;

use super::super::account::phonebook;
use super::{MAC, Request, TOKEN, add_user, office, put};

/// By the vendors' guides.
struct Vendor {
    /// `{}` is the MAC address.
    file: &'static str,
    /// The key of its digit map, and its factory value. `None` if a new phone sends whatever is dialled.
    digit_map: Option<(&'static str, &'static str)>,
    /// The settings, as `KEY=VALUE`, that stop it from acting on a star code itself or from sending too early.
    dialling: &'static str,
    /// Keys with their values for SRTP that is off, optional and required.
    srtp: &'static [(&'static str, [&'static str; 3])],
}

fn vendor(name: &str) -> Vendor {
    let (file, digit_map, dialling, srtp): (_, _, _, &'static [_]) = match name {
        "cisco" => (
            "{}.xml",
            Some((
                "Dial_Plan_1_",
                "(*xx|[3469]11|0|00|[2-9]xxxxxx|1xxx[2-9]xxxxxx|xxxxxxxxxxxx.)",
            )),
            "CW_Act_Code= CW_Deact_Code= Block_CID_Deact_Code= CW_Per_Call_Deact_Code= Cfwd_All_Act_Code= \
             Cfwd_All_Deact_Code= DND_Act_Code= DND_Deact_Code= Block_CID_Per_Call_Act_Code= Cfwd_Busy_Act_Code= \
             Cfwd_Busy_Deact_Code= Call_Pickup_Code=**",
            &[("Secure_Call_Setting", ["No", "Yes", "Yes"])],
        ),
        "fanvil" => ("{}.cfg", None, "", &[("MediaCrypto", ["0", "1", "1"])]),
        "grandstream" => (
            "cfg{}.xml",
            Some(("P290", r"{ x+ | \+x+ | *x+ | *xx*x+ }")),
            "P191=0",
            &[("P183", ["0", "1", "2"])],
        ),
        "linphone" => (
            "{}.xml",
            None,
            "",
            &[
                ("media_encryption", ["none", "srtp", "srtp"]),
                ("media_encryption_mandatory", ["0", "0", "1"]),
            ],
        ),
        "poly" => (
            "{}-account.cfg",
            Some((
                "dialplan.digitmap",
                "[2-9]11|0T|011xxx.T|[0-1][2-9]xxxxxxxxx|[2-9]xxxxxxxxx|[2-9]xxxT",
            )),
            "dialplan.impossibleMatchHandling=2",
            &[
                ("sec.srtp.enable", ["0", "1", "1"]),
                ("sec.srtp.require", ["0", "0", "1"]),
            ],
        ),
        "snom" => (
            "{}.xml",
            None,
            "",
            &[
                ("user_srtp", ["off", "on", "on"]),
                ("user_savp", ["off", "off", "mandatory"]),
            ],
        ),
        "yealink" => ("{}.cfg", None, "", &[("account.1.srtp_encryption", ["0", "1", "2"])]),
        _ => panic!("declare how a phone of {name} dials and encrypts"),
    };
    Vendor {
        file,
        digit_map,
        dialling,
        srtp,
    }
}

fn render(map: &MemoryMap, vendor: &Vendor) -> String {
    let path = format!("/{MAC}-{TOKEN}/{}", vendor.file.replace("{}", MAC));
    let request = Request::parse(&path, "", Ipv4Addr::LOCALHOST.into()).unwrap();
    request.answer(&map.snapshot(), SystemTime::now()).unwrap().unwrap()
}

/// The value of a line, an attribute, an element or Linphone's entry.
fn value<'f>(file: &'f str, key: &str) -> Option<&'f str> {
    let after = |start: String| Some(file.split_once(&start)?.1);
    let line = || after(format!("\n{key} = "))?.lines().next();
    let attribute = || after(format!(" {key}=\""))?.split('"').next();
    let tag = after(format!("<{key} ")).or_else(|| after(format!("\"{key}\" ")));
    let text = after(format!("<{key}>")).or_else(|| Some(tag?.split_once('>')?.1));
    text.and_then(|text| text.split('<').next())
        .or_else(line)
        .or_else(attribute)
}

/// Whether a pattern of a digit map matches. `.` repeats any number of times, and Grandstream's `+` at least once.
fn is_match(pattern: &str, keys: &str, plus_repeats: bool) -> bool {
    let (set, rest) = match pattern.as_bytes() {
        [] | [b'T'] => return keys.is_empty(),
        [b'[', ..] => pattern[1..].split_once(']').unwrap(),
        [b'\\', ..] => pattern[1..].split_at(1),
        _ => pattern.split_at(1),
    };
    let set = set.replace('x', "0-9").into_bytes();
    let fits = |key: &u8| set.contains(key) || set.windows(3).any(|to| to[1] == b'-' && (to[0]..=to[2]).contains(key));
    let (least, most, rest) = match rest.as_bytes() {
        [b'.', ..] => (0, keys.len(), &rest[1..]),
        [b'+', ..] if plus_repeats => (1, keys.len(), &rest[1..]),
        _ => (1, 1, rest),
    };
    let run = keys.bytes().take(most).take_while(fits).count();
    (least..=run).any(|taken| is_match(rest, &keys[taken..], plus_repeats))
}

fn sends(vendor: &str, digit_map: &str, keys: &str) -> bool {
    let patterns = || digit_map.trim_matches(['(', ')', '{', '}']).split('|').map(str::trim);
    // A Poly sends at the first match of a pattern without a timer.
    let ends_early =
        |pattern: &str| !pattern.ends_with('T') && (1..keys.len()).any(|end| is_match(pattern, &keys[..end], false));
    patterns().any(|pattern| is_match(pattern, keys, vendor == "grandstream"))
        && !(vendor == "poly" && patterns().any(ends_early))
}

#[test]
fn every_vendor_sends_every_number_and_code_as_dialled() {
    for name in Phone::VENDORS {
        let (vendor, map) = (vendor(name), office(name));
        let (file, codes) = (
            render(&map, &vendor),
            map.snapshot().view().records::<FeatureCodes>().unwrap(),
        );
        for (key, wanted) in vendor.dialling.split_whitespace().flat_map(|pair| pair.split_once('=')) {
            assert_eq!(value(&file, key), Some(wanted), "{name} {key}");
        }
        let Some((key, factory)) = vendor.digit_map else {
            continue;
        };
        let codes = &codes[0].1.value;
        assert!(codes.codes.contains_key("page"), "the newest codes are included");
        let numbers =
            "112 110 911 999 000 15 9911 0 12 300 1002 21300 030123456 0049301234567 +49301234567 *72+4930123 #31";
        let dialled = numbers
            .split(' ')
            .map(str::to_owned)
            .chain(codes.codes.values().cloned());
        let dialled = Vec::from_iter(dialled.chain(codes.prefixes().map(|code| format!("{code}1002"))));
        assert!(dialled.iter().any(|keys| !sends(name, factory, keys)), "{name}");
        for keys in dialled {
            assert!(
                sends(name, value(&file, key).unwrap_or(factory), &keys),
                "{name} does not send {keys}"
            );
        }
    }
}

#[test]
fn every_vendor_gets_a_host_name_and_the_encryption_of_its_profile() {
    let profiles = [
        json!({}),
        json!({"media_encryption": "sdes", "media_encryption_optimistic": "yes"}),
        json!({"media_encryption": "sdes"}),
    ];
    for name in Phone::VENDORS {
        let (vendor, map) = (vendor(name), office(name));
        for (level, options) in profiles.iter().enumerate() {
            put(&map, "profile", "default", &json!({"options": options}));
            let file = render(&map, &vendor);
            assert!(
                file.contains("616e6e615f62.hex.user.sip.test") && !file.contains("anna_b.user"),
                "{file}"
            );
            for (key, values) in vendor.srtp {
                assert_eq!(value(&file, key), Some(values[level]), "{name} {key} for {options}");
            }
        }
    }
}

#[test]
fn a_phone_that_answers_by_itself_takes_calls_only_from_its_servers() {
    for (name, settings) in [
        ("grandstream", "P298=1 P2347=1"),
        (
            "poly",
            "voIpProt.SIP.alertInfo.1.class=autoAnswer voIpProt.SIP.requestValidation.1.request=INVITE \
             voIpProt.SIP.requestValidation.1.method=source",
        ),
        ("snom", "answer_after_policy=idle filter_registrar=on"),
    ] {
        let file = render(&office(name), &vendor(name));
        for (key, wanted) in settings.split_whitespace().flat_map(|pair| pair.split_once('=')) {
            assert_eq!(value(&file, key), Some(wanted), "{name} {key}");
        }
    }
}

#[test]
fn the_phonebook_has_at_most_1000_entries() {
    let map = office("yealink");
    (2_000..3_000).for_each(|number| add_user(&map, &format!("u{number}"), number));
    assert_eq!(phonebook(&map.snapshot().view()).unwrap().len(), 1_000);
}

#[test]
fn a_phone_is_locked_and_gets_a_time_server_only_if_its_records_say_so() {
    for name in Phone::VENDORS.into_iter().filter(|name| *name != "linphone") {
        let (vendor, map) = (vendor(name), office(name));
        let before = render(&map, &vendor).to_lowercase();
        assert!(
            !before.contains("admin") && !before.contains("<p2>") && !before.contains("menupass"),
            "{before}"
        );
        let phone = json!({"vendor": name, "device": "anna_b", "url_token": TOKEN, "admin_password": "97531864"});
        put(&map, "phone", MAC, &phone);
        let mut service = json!(
            map.snapshot()
                .view()
                .record::<Provisioning>("main")
                .unwrap()
                .unwrap()
                .value
        );
        service["time_server"] = "ntp.test".into();
        put(&map, "provisioning", "main", &service);
        let after = render(&map, &vendor);
        assert!(after.contains("97531864") && after.contains("ntp.test"), "{after}");
    }
}

#[test]
fn a_lamp_on_a_fixed_key_of_a_gxp17xx_is_no_shared_line() {
    let map = office("grandstream");
    let lamps = Vec::from_iter((500..508).map(|number| number.to_string()));
    let phone =
        json!({"vendor": "grandstream", "device": "anna_b", "url_token": TOKEN, "model": "GXP1782", "lamp": lamps});
    put(&map, "phone", MAC, &phone);
    let file = render(&map, &vendor("grandstream"));
    // The keys 7, 8 and 9.
    for mode in ["<P23800>11<", "<P23804>11<", "<P23808>1<"] {
        assert!(file.contains(mode), "{mode}: {file}");
    }
}

#[test]
fn lamp_keys_follow_the_model_and_show_display_names() {
    for (name, model, keys, expected) in [
        ("grandstream", "GXP2170", json!({}), "<P1365>11<"),
        ("grandstream", "grp-2615", json!({}), "<P1365>1<"),
        (
            "fanvil",
            "X4U",
            json!({}),
            "<internal index=\"1\"><Fkey index=\"1\"><Title>Sales & Co",
        ),
        (
            "fanvil",
            "X3U Pro",
            json!({}),
            "<dssSide index=\"1\"><Fkey index=\"2\"><Title>Sales & Co",
        ),
        (
            "fanvil",
            "X303P",
            json!({}),
            "<dssSide index=\"1\"><Fkey index=\"2\"><Title>Sales & Co",
        ),
        ("fanvil", "X7C-Pro", json!({}), "<Fkey index=\"2\"><Title>Sales & Co"),
        ("fanvil", "X7", json!({}), "<RegisterPort>5060<"),
        ("fanvil", "V64", json!({}), "<Value>500@1/ba**500<"),
        (
            "snom",
            "D785",
            json!({"fkey.1": "speed 7"}),
            "<fkey idx=\"1\" context=\"1\" perm=\"\">speed 7</fkey>\n<fkey idx=\"2\"",
        ),
    ] {
        let map = office(name);
        put(
            &map,
            "group",
            "sales",
            &json!({"number": ["500"], "name": "Sales & Co"}),
        );
        let phone = json!({"vendor": name, "device": "anna_b", "url_token": TOKEN, "model": model, "lamp": ["500"], "keys": keys});
        put(&map, "phone", MAC, &phone);
        let file = render(&map, &vendor(name));
        assert!(file.contains(&expected.replace('&', "&amp;")), "{model}: {file}");
    }
}

#[test]
fn a_long_phonebook_comes_to_a_cisco_in_pages() {
    let map = office("cisco");
    let fetch = |file| {
        render(
            &map,
            &Vendor {
                file,
                ..vendor("cisco")
            },
        )
    };
    assert_eq!(fetch("phonebook.xml").matches("<DirectoryEntry>").count(), 1);
    (2_000..2_032).for_each(|number| add_user(&map, &format!("u{number}"), number));
    assert_eq!(fetch("phonebook.xml").matches("/phonebook-").count(), 2);
    let pages = ["phonebook-1.xml", "phonebook-2.xml"].map(|page| fetch(page).matches("<DirectoryEntry>").count());
    assert_eq!(pages, [32, 1]);
}
