use std::collections::BTreeMap;

use rand::prelude::*;

use super::super::check::check_against;
use super::super::export::{rows, write};
use super::super::plan::Present;
use super::super::row::COLUMNS;
use super::super::standalone;
use super::*;

const PJSIP: &str = "\u{feff}[desk](!)\ntype=endpoint\ncontext=office\nallow=ulaw\nallow=!all,G722,alaw:20\n\
    [11](desk)\nauth=11-auth\naors=11\ncallerid=\"Desk, East\" <11>\npermit=10.0.0.0/8\ndeny=10.1.0.0/16\n\
    [11-auth]\ntype=auth\nusername=00e011\npassword=>>can\\;\npassword+=ary ; comment\n[11]\ntype=aor\n\
    [11](+type=aor)\nmax_contacts=2\n[11](+)\nrtp_symmetric=True\ntransport=lan\n\
    [carrier](desk)\naors=carrier\n[carrier]\ntype=aor\ncontact=sip:192.0.2.1\n";

/// A file, and its rows with their profiles.
const FORMATS: &[(&str, &str)] = &[
    (
        PJSIP,
        "user=11 name=Desk, East numbers=11 device=11 password=>can;ary realm=asterisk codecs=g722 alaw \
         max_contacts=2 auth_name=00e011 context=office permit=10.0.0.0/8,!10.1.0.0/16 rtp_symmetric=yes",
    ),
    (
        "[lobby]\ntype=wizard\naccepts_auth=yes\naccepts_registrations=yes\ninbound_auth/username=lobby\n\
         inbound_auth/password=canary\nhint_exten=12\nendpoint/allow=all\naor/qualify_frequency=30\n",
        "user=lobby numbers=12 device=lobby password=canary realm=asterisk allow=all aor.qualify_frequency=30 \
         context=default",
    ),
    (
        "[general]\ncontext=in\ndtmfmode=rfc2833\n[t](!)\ntype=friend\nhost=dynamic\nsecret=canary\ncallerid=A <13>\n\
         [a](t)\n[b](t)\ncontext=out\n[carrier]\ntype=peer\nhost=192.0.2.1\nsecret=canary\n",
        "user=13 name=A numbers=13 device=a password=canary realm=asterisk context=in dtmf_mode=rfc4733 / \
         user=13 name=A numbers=13 device=b password=canary realm=asterisk context=out dtmf_mode=rfc4733",
    ),
    (
        "extension,password,name,voicemail,ringtimer,tech,user,allow,disallow,secret,sendrpid\n\
         14,1234,A,novm,0,pjsip,14,g722&alaw,all,canary,pai\n15,,B,default,20,sip,15,,,canary,\n16,,C,,,dahdi,16,,,,\n",
        "user=14 name=A numbers=14 device=14 password=canary codecs=g722 alaw send_pai=yes / \
         user=15 name=B numbers=15 device=15 password=canary ring_timeout_s=20 mailbox=15@default",
    ),
    (
        "[general]\nallow=g722\n[a]\ntype=friend\nhost=dynamic\nsecret=canary\nallow=h264\ndisallow=gsm\ncallerid=device <31>\n",
        "user=a numbers=31 device=a password=canary realm=asterisk codecs=ulaw alaw h263 g722 h264 context=default",
    ),
    (
        "[general]\ndtlsenable=yes\n[32]\ntype=friend\nhost=dynamic\nsecret=canary\nencryption=yes\ntransport=ws,wss\navpf=yes\n\
         [33]\ntype=friend\nhost=dynamic\nsecret=canary\nencryption=yes\n\
         [34]\ntype=friend\nhost=dynamic\nsecret=canary\nencryption=yes\ndtlsenable=no\n",
        "user=32 numbers=32 device=32 password=canary realm=asterisk transport=webrtc context=default / \
         user=33 numbers=33 device=33 password=canary realm=asterisk context=default dtls_auto_generate_cert=yes media_encryption=dtls / \
         user=34 numbers=34 device=34 password=canary realm=asterisk context=default media_encryption=sdes",
    ),
    (
        "[general]\nhassip=yes\nhost=dynamic\ncallgroup=2\n[35]\nfullname=A\nsecret=canary\nhasvoicemail=yes\n\
         [36]\ntype=friend\nsecret=canary\nhassip=no\n",
        "user=35 name=A numbers=35 device=35 password=canary realm=asterisk mailbox=35@default call_group=2 context=default",
    ),
    (
        "action,extension,name,password,tech,devinfo_secret,devinfo_allow,devinfo_mailbox\n\
         add,37,\"A \"\"B\"\"\",1234,sip,canary,g722,37@device\nadd,38,C,,sip,canary,,38@default\ndel,39,D,,sip,canary,,\n",
        "user=37 name=A 'B' numbers=37 device=37 password=canary codecs=ulaw alaw gsm h263 g722 / \
         user=38 name=C numbers=38 device=38 password=canary mailbox=38@default",
    ),
    (
        "Display Name,User Extension,Secret,Voicemail Status,Tech\nA,40,canary,enabled,sip\nB,41,canary,,iax2\n",
        "user=40 name=A numbers=40 device=40 password=canary mailbox=40@default",
    ),
    (
        "ext,fname,lname,password,phone_password\n42,A,B,web,canary\n",
        "user=42 name=A B numbers=42 device=42 password=canary",
    ),
    (
        "Number,FirstName,LastName,AuthID,AuthPassword,Disabled\n17,A,B,Qx7,canary,0\n18,C,,Qx8,canary,1\n",
        "user=17 name=A B numbers=17 device=17 password=canary auth_name=Qx7",
    ),
    (
        "extension,password,forward_all_destination,forward_all_enabled,forward_busy_destination,forward_busy_enabled\n\
         19,canary,20,false,21,true\n",
        "user=19 numbers=19 device=19 password=canary forward_busy=21",
    ),
    (
        "firstname,voicemail_number,line_protocol,sip_username,sip_secret,exten\nA,22,sip,k3x,canary,22\nB,,,,,\n",
        "user=22 name=A numbers=22 device=k3x password=canary mailbox=22@default",
    ),
    (
        "mode,extension,ext_name,device_user,device_password\nadd,23,A,,canary\nadd_device,23,,23_1,canary\n",
        "user=23 name=A numbers=23 device=23 password=canary / user=23 device=23_1 password=canary",
    ),
    (
        "Extension;Name;Password\n24;A;canary\n",
        "user=24 name=A numbers=24 device=24 password=canary",
    ),
    (
        "User, Name, Password, Do Not Disturb, Codecs, Notes\na, 't Desk, canary, TRUE, \"ULAW,alaw\", \"two\nlines\"\n",
        "user=a name='t Desk password=canary codecs=ulaw alaw do_not_disturb=TRUE",
    ),
    (
        r#"[{"user":"a","name":"'=1","numbers":25}]"#,
        "user=a name='=1 numbers=25",
    ),
];

fn read(bytes: &[u8]) -> Source {
    let origin = Origin {
        name: "file",
        folder: Path::new("/nonexistent"),
        format: None,
        encoding: None,
    };
    Source::read(bytes.to_vec(), &origin)
}

fn errors(source: &mut Source) -> String {
    let errors = check_against(source, "federated", &[], &Present::default()).2;
    errors.iter().map(ToString::to_string).collect()
}

#[test]
fn every_format_is_detected_and_mapped() {
    for (text, expected) in FORMATS {
        let mut source = read(text.as_bytes());
        let described = source.entries.iter().map(|entry| {
            let options = entry.profile.iter().flat_map(|at| &source.profiles[*at].options);
            let values = COLUMNS
                .into_iter()
                .zip(entry.row.values())
                .filter(|(_, value)| !value.is_empty());
            let all = values.chain(options.map(|(name, value)| (name.as_str(), value.as_str())));
            all.map(|(name, value)| format!("{name}={value}"))
                .collect::<Vec<_>>()
                .join(" ")
        });
        assert_eq!(
            described.collect::<Vec<_>>().join(" / "),
            *expected,
            "{:?}",
            source.errors
        );
        assert_eq!(errors(&mut source), "");
        assert!(!source.notes.lines().concat().contains("canary"));
    }
}

#[test]
fn a_typed_table_may_name_its_columns_as_people_do() {
    for (text, user) in [
        ("user,name,number,password\nann,Ann,1001,canary", "ann"),
        ("Users;Display Name;Extension;Passwords\nann;Ann;1001;canary", "ann"),
        ("Staff\nUsername,Full name,Ext.,Password\nann,Ann,1001,canary", "ann"),
        ("Name,Number,Password\nAnn,1001,canary", "1001"),
        ("Ext,Name,SIP password\n1001,Ann,canary", "1001"),
    ] {
        let mut source = read(text.as_bytes());
        let row = source.entries[0].row.clone();
        assert_eq!(errors(&mut source), "", "{text}");
        assert_eq!(
            [&row.user, &row.name, &row.numbers, &row.password],
            [user, "Ann", "1001", "canary"],
            "{text}"
        );
    }
}

#[test]
fn a_contact_acl_of_chan_sip_is_kept() {
    let source = read(b"[general]\ncontactacl=lan\n[a]\ntype=friend\nhost=dynamic\nsecret=canary\n");
    assert_eq!(source.profiles[0].options["contact_acl"], "lan");
}

#[test]
fn a_mailbox_without_a_context_stays_in_app_voicemail() {
    let source = read(b"[a]\ntype=friend\nhost=dynamic\nsecret=canary\nmailbox=31\n");
    assert_eq!(source.entries[0].row.mailbox, "31@default");
}

#[test]
fn what_is_left_out_or_assumed_is_said_once() {
    let left_out = [
        "not imported, options: transport",
        "not imported, trunks and devices with a fixed address: carrier",
    ];
    assert_eq!(read(PJSIP.as_bytes()).notes.lines(), left_out);
    let notes = read(b"user,name,email,\na,J\xf6rg,x,\nb,,y,\n").notes.lines();
    assert_eq!(notes, ["not imported, columns: email", input::GUESSED]);
    let mut source = read(format!("user,md5_ha1\na,{:032}\n", 0).as_bytes());
    assert_eq!(errors(&mut source), "");
    assert!(source.notes.lines()[0].contains("init --realm"));
}

#[test]
fn doubtful_input_is_refused_without_its_password() {
    let doubling: String = (0..40).map(|n| format!("[t{}](t{n},t{n})\n", n + 1)).collect();
    for (text, why) in [
        ("a,A,1,canary", "no header"),
        ("user,A,1,canary", "no known column"),
        ("user,numbers\na,020 7946 0112", "\"020 7946 0112\" could be"),
        ("user,numbers\na,202 555 0100", "could be"),
        ("user,numbers\na,309.0", "rewritten"),
        ("user;forward_always\na;4,42079E+11", "rewritten"),
        ("user,password\na,1.23457E+11", "rewritten the password"),
        ("user,password\na,#NAME?", "rewritten the password"),
        ("user,password\na,canary\n#N/A,canary", "line 3: the first cell"),
        (
            "[a]\ntype=friend\nhost=dynamic\nsecret=canary\ncontext=",
            "value of context",
        ),
        ("user,name,password\na, A, canary", "quote the password"),
        ("user,name,notes\na,A,\"x\nb,B,canary\n", "close its quote"),
        ("[{\"user\":\"a\",\"password\":canary}]", "JSON"),
        ("[{\"user\":\"a\"},", "JSON"),
        ("[a](absent)\npassword=canary", "template [absent]"),
        ("#include absent.conf", "absent.conf does not exist"),
        ("[a]\ntype=friend\nhost=dynamic\nmd5secret=canary", "realm \"asterisk\""),
        (
            "[a]\ntype=friend\nhost=dynamic\nsecret=canary\ndeny=all",
            "value of deny",
        ),
        ("[office]\nexten=1,1,Answer", "no SIP phone"),
        (&format!("[t0]\na=1\n{doubling}"), "expand"),
        (&format!("user\n{}", "x".repeat(60_000)), "use 1 to 40"),
    ] {
        let said = errors(&mut read(text.as_bytes()));
        assert!(
            said.contains(why) && !said.contains("canary") && said.len() < 400,
            "{why}: {said}"
        );
    }
}

#[test]
fn unusual_values_survive_released_and_current_exports() {
    let header = write(&[]).unwrap().replace(",profile,auth_name", "");
    let rest = ",".repeat(17);
    let released = format!("{header}a,'=1,020 7946 0112{rest}\nb,@x,309.0{rest}\nc,,+4420 7946 1{rest}\n");
    let users = |text: &str| super::super::check(text, "federated", &[]).0.users;
    let first = users(&released);
    assert_eq!(
        (first.len(), first[0].display_name.as_str(), first[0].numbers.len()),
        (3, "'=1", 3)
    );
    assert_eq!(users(&write(&rows(&first, &[], &[])).unwrap()), first);
    assert_eq!(users(&serde_json::to_string(&rows(&first, &[], &[])).unwrap()), first);
    let unrelated = users(&format!("user,numbers,device,md5_ha1\na,1001 2005,a,{:032}\n", 1));
    assert_eq!(unrelated[0].numbers, ["1001", "2005"]);
    assert_eq!(users(&write(&rows(&unrelated, &[], &[])).unwrap()), unrelated);
}

#[test]
fn a_pjsip_export_reads_back_as_the_same_device() {
    let defaults = standalone::Defaults {
        context: "office".to_owned(),
        qualify_frequency: String::new(),
    };
    let pieces = [";", ";--", "--;", "[a]", "=", "#", "é", "'", "${X}", ",", "a b"];
    for seed in 0..200 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut row = read(PJSIP.as_bytes()).entries.remove(0).row;
        row.name = (0..seed % 6).map(|_| *pieces.choose(random).unwrap()).collect();
        (row.password, row.md5_ha1) = (String::new(), format!("{:032x}", random.random::<u128>()));
        let exported = Row {
            technology: "pjsip".to_owned(),
            ..row.clone()
        };
        let text = standalone::pjsip(&[exported], &BTreeMap::new(), &defaults);
        assert_eq!(read(text.as_bytes()).entries[0].row, row, "{text}");
    }
}

mod fuzz {
    use super::*;

    #[test]
    fn damaged_files_of_every_format_are_read_or_refused() {
        let corpus: Vec<Vec<u8>> = FORMATS.iter().map(|(text, _)| (*text).into()).collect();
        let words = [
            ",", ";", "\"", "\n", "\r", " ", "[", "](+)", "(!)", ";--", "é", "\u{feff}", "'", "#", "+=",
        ];
        crate::fuzzing::fuzz("import", &corpus, &words, |bytes| errors(&mut read(bytes)).is_empty());
    }
}
