use futures::FutureExt;
use proptest::{prelude::*, test_runner::RngSeed};
use tokio::io::{DuplexStream, duplex};

use super::*;

pub(crate) fn packets(mut bytes: &[u8]) -> Vec<Packet> {
    std::iter::from_fn(|| Packet::read(&mut bytes).now_or_never()?.ok()).collect()
}

/// A client's stream and its server, with a buffer so small that every line arrives in pieces.
fn pair() -> (DuplexStream, BufReader<DuplexStream>) {
    let (client, server) = duplex(3);
    (client, BufReader::new(server))
}

/// Returns the next action after answering it with `script`, in which `ID` stands for its id and `|` ends a line.
async fn answer(server: &mut BufReader<DuplexStream>, script: &str) -> Packet {
    let action = Packet::read(server).await.expect("an action");
    let text = script.replace("|ID|", &format!("|ActionID: {}|", action.get("ActionID")));
    server
        .write_all(text.replace('|', "\r\n").as_bytes())
        .await
        .expect("open");
    action
}

#[tokio::test]
async fn a_login_sends_a_digest_and_reports_a_refusal() {
    let (client, mut server) = pair();
    let (result, login) = tokio::join!(Ami::login(client, "fed", "bc"), async {
        answer(
            &mut server,
            "Asterisk Call Manager/5.0|Response: Success|ID|Challenge: a||",
        )
        .await;
        answer(&mut server, "Response: Error|ID|Message: Authentication failed||").await
    });
    assert_eq!(
        (login.get("Key"), login.get("Secret")),
        ("900150983cd24fb0d6963f7d28e17f72", "")
    );
    let error = result.expect_err("refused").to_string();
    assert_eq!(error, "Asterisk refused the AMI action Login: Authentication failed");
}

#[tokio::test]
async fn list_items_and_events_are_kept_apart_until_the_connection_ends() {
    let (client, mut server) = pair();
    let ami = Ami::over(client);
    let mut events = ami.events(&["Item"]);
    let script = "Response: Success|ID|EventList: start||Event: Item|ID|N: 1||Event: Other||Event: Item|N: 2||\
                  Event: Item|ID|N: 3||Event: Done|ID|EventList: Complete||";
    let (items, _) = tokio::join!(ami.list(Action::new("List")), answer(&mut server, script));
    assert!(items.expect("a list").iter().map(|item| item.get("n")).eq(["1", "3"]));
    assert_eq!(events.recv().await.expect("an event").get("N"), "2");

    let hang_up = async move { answer(&mut server, "Response: Succ").await };
    let (pending, _) = tokio::join!(ami.send(Action::new("Ping")), hang_up);
    assert_eq!(pending, Err(AmiError::Closed));
    assert_eq!(ami.send(Action::new("Ping")).await, Err(AmiError::Closed));
    assert_eq!((events.recv().await, ami.events(&["Item"]).recv().await), (None, None));
}

#[tokio::test]
async fn a_pjsip_property_that_a_masquerade_has_hidden_is_read_again() {
    let (client, mut server) = pair();
    let ami = Ami::over(client);
    tokio::spawn(async move {
        for value in ["", "", "tag"] {
            answer(&mut server, &format!("Response: Success|ID|Value: {value}||")).await;
        }
        std::future::pending::<()>().await;
    });
    for (name, expected) in [("UNSET", ""), ("CHANNEL(pjsip,remote_tag)", "tag")] {
        assert_eq!(ami.variable("PJSIP/ann-01", name).await.expect("a value"), expected);
    }
}

#[tokio::test]
async fn a_scope_ends_alone_and_with_its_session() {
    let (client, mut server) = pair();
    let session = Ami::over(client);
    let (first, second) = (session.scope(), session.scope());
    let [mut of_session, mut of_first, mut of_second] = [&session, &first, &second].map(|ami| ami.events(&["Item"]));

    let (cut_off, sent) = tokio::join!(first.send(Action::new("Slow")), async {
        let sent = answer(&mut server, "").await;
        first.close();
        sent
    });
    assert_eq!((cut_off, of_first.recv().await), (Err(AmiError::Closed), None));
    assert_eq!(first.send(Action::new("Unsent")).await, Err(AmiError::Closed));

    let late = format!("Response: Success|ActionID: {}||", sent.get("ActionID"));
    let script = late + "Event: Item||Response: Success|ID|Ping: Pong||";
    let (pong, next) = tokio::join!(second.send(Action::new("Ping")), answer(&mut server, &script));
    assert_eq!((next.get("Action"), pong.expect("open").get("Ping")), ("Ping", "Pong"));
    assert!(of_session.recv().await.is_some() && of_second.recv().await.is_some());

    drop(server);
    assert_eq!((of_second.recv().await, second.is_closed()), (None, true));
}

#[tokio::test]
async fn text_in_a_list_item_neither_ends_the_list_nor_becomes_an_event() {
    let (client, mut server) = pair();
    let ami = Ami::over(client);
    let mut events = ami.events(&["Hold"]);
    let hold = |channel| {
        format!(
            "Event: Hold|Privilege: call,all|Channel: {channel}|ChannelState: 6|ChannelStateDesc: Up|CallerIDNum: 1||"
        )
    };
    let script = format!(
        "Response: Success|ID|EventList: start||Event: Item|ID|Exten: 1|EventList: Complete||{}\
         Event: Item|ID|Exten: 2||Event: Done|ID|EventList: Complete||{}",
        hold("forged"),
        hold("real")
    );
    let (items, _) = tokio::join!(ami.list(Action::new("List")), answer(&mut server, &script));
    assert_eq!(items.expect("a list").len(), 2);
    assert_eq!(events.recv().await.expect("an event").get("Channel"), "real");
}

#[test]
fn overlong_lines_and_packets_are_refused() {
    let action = Action::new("A").with("Value", "x".repeat(1_024));
    assert_eq!(action.encode("1"), Err(AmiError::InvalidHeader("Value".into())));
    assert_eq!(packets(format!("A: {}\r\n\r\n", "x".repeat(65 << 20)).as_bytes()), []);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(31), failure_persistence: None, ..Default::default() })]

    #[test]
    fn text_never_adds_a_header(name in "[X-Z]{1,3}|[X:\r\n ]{0,3}", value in "[ -~é]{0,20}|[a: \r\n\u{0}]{0,8}") {
        match Action::new("A").with(&name, &value).encode("1") {
            Ok(text) => {
                let expected = [("ActionID", "1"), ("Action", "A"), (name.as_str(), value.trim())];
                prop_assert!(packets(text.as_bytes())[0].headers().eq(expected));
                prop_assert_eq!(text.matches(char::is_control).count(), 8);
            }
            Err(_) => prop_assert!(
                name.is_empty() || !name.chars().all(char::is_alphabetic) || value.contains(char::is_control)
            ),
        }
    }
}

mod fuzz {
    use super::packets;

    #[test]
    fn headers_never_span_lines() {
        let corpus = [b"Asterisk Call Manager/5.0\r\nEvent: Hangup\r\nCallerIDName: \xf6\r\nExten:\r\n\r\n".to_vec()];
        crate::fuzzing::fuzz("AMI packets", &corpus, &["\r\n", "\n", ":", "\r\n\r\n"], |bytes| {
            let packets = packets(bytes);
            for (name, value) in packets.iter().flat_map(|packet| packet.headers()) {
                assert!(!name.contains('\n') && !value.contains('\n'));
            }
            !packets.is_empty()
        });
    }
}
