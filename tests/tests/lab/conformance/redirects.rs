//! A device that is elsewhere: Asterisk asks the redirect server behind its second aor and follows the answer.

use std::net::Ipv4Addr;

use fed_ari::client::ObjectType;
use fed_tests::phone::{Behaviour, Phone, Transport};

use super::support::{put, real_phone};
use super::{
    handset::{Does, Handset, Heard, refusal},
    subject::Subject,
};

/// Creates `device` with a redirect server that answers as given, and returns that server.
async fn redirect_server(s: &Subject, device: &str, transport: Transport, answer: Behaviour) -> Phone {
    let server = real_phone(Ipv4Addr::LOCALHOST.into(), "redirect", transport);
    server.behave(answer);
    let contact = server.contact();
    s.device_redirected(device, "1", contact.trim_start_matches("sip:redirect@"))
        .await;
    server
}

/// Creates `device` with a redirect server that points to a phone, and returns both.
async fn elsewhere(s: &Subject, device: &'static str, transport: Transport) -> (Handset, Phone) {
    let (far, address) = s.far_phone(device);
    let server = redirect_server(s, device, transport, Behaviour::Redirect(device, address)).await;
    (far, server)
}

pub(super) async fn a_302_is_followed_to_where_the_device_is(s: &Subject) {
    let caller = s.phone("reda").await;
    let (far, _server) = elsewhere(s, "redb", Transport::Udp).await;
    far.does(Does::AnswerAndHangUp);
    let mut call = s.call(&caller, "2redb").await;
    assert_eq!(call.heard().await, Heard::Answer, "{}", s.name);
    call.over().await;
    assert_eq!(s.ended().await, "ANSWER 16", "{}", s.name);
    for (does, ended, heard) in [
        (Does::Refuse(486), "BUSY 17", refusal(17, 486)),
        (Does::Refuse(603), "CHANUNAVAIL 21", refusal(21, 403)),
        (Does::Ring, "NOANSWER 0", refusal(16, 603)),
    ] {
        far.does(does);
        let mut call = s.call(&caller, "1redb").await;
        let went = (call.heard().await, s.ended().await);
        assert_eq!(went, (heard, ended.to_owned()), "{}: {does:?}", s.name);
    }
    // A local registration wins: the first aor with a contact decides.
    let asked = far.calls();
    let near = s.handset("redb", Transport::Udp);
    near.register().await;
    near.does(Does::AnswerAndHangUp);
    let mut call = s.call(&caller, "2redb").await;
    assert_eq!(call.heard().await, Heard::Answer, "{}", s.name);
    call.over().await;
    assert_eq!((near.calls(), far.calls()), (1, asked), "{}", s.name);
    s.quiet(&["reda", "redb"]).await;
    s.remove("reda").await;
    s.remove("redb").await;
}

/// Where the endpoint leaves redirects to `Dial` (`redirect_method=user`, Asterisk's default): it would take the user part for a dial string.
pub(super) async fn whoever_redirects_is_busy_where_dial_is_to_ignore_it(s: &Subject) {
    let caller = s.phone("stya").await;
    let (far, _server) = elsewhere(s, "styb", Transport::Udp).await;
    let left_to_dial = [("redirect_method", "user")];
    put(&s.client, ObjectType::Endpoint, "styb", &left_to_dial).await;
    let mut call = s.call(&caller, "7styb").await;
    let went = (call.heard().await, s.ended().await);
    assert_eq!(went, (refusal(16, 603), "BUSY 0".to_owned()), "{}", s.name);
    assert_eq!(far.calls(), 0, "{}", s.name);
    s.remove("stya").await;
    s.remove("styb").await;
}

pub(super) async fn a_redirect_server_is_asked_over_tcp_where_the_contact_says_so(s: &Subject) {
    let caller = s.phone("tcpa").await;
    let (far, _server) = elsewhere(s, "tcpb", Transport::Tcp).await;
    far.does(Does::AnswerAndHangUp);
    let mut call = s.call(&caller, "2tcpb").await;
    assert_eq!(call.heard().await, Heard::Answer, "{}", s.name);
    call.over().await;
    assert_eq!(s.ended().await, "ANSWER 16", "{}", s.name);
    // Where nobody listens the connection is refused at once, and so is the call.
    s.device_redirected("tcpb", "1", "127.0.0.1:9;transport=tcp").await;
    let mut call = s.call(&caller, "1tcpb").await;
    let went = (call.heard().await, s.ended().await);
    assert_eq!(went, (refusal(34, 503), "CONGESTION 34".to_owned()), "{}", s.name);
    s.quiet(&["tcpa", "tcpb"]).await;
    s.remove("tcpa").await;
    s.remove("tcpb").await;
}

pub(super) async fn a_caller_who_gives_up_is_cancelled_behind_a_302(s: &Subject) {
    let caller = s.phone("giva").await;
    let (far, _server) = elsewhere(s, "givb", Transport::Udp).await;
    far.does(Does::Ring);
    let mut call = s.call(&caller, "1givb").await;
    assert!(call.rings().await, "{}", s.name);
    call.hang_up().await;
    s.quiet(&["giva", "givb"]).await;
    s.remove("giva").await;
    s.remove("givb").await;
}

pub(super) async fn what_the_redirect_server_refuses_ends_the_dial(s: &Subject) {
    let caller = s.phone("refa").await;
    for (answer, ended, heard) in [
        (404, "CHANUNAVAIL 1", refusal(1, 404)),
        (480, "NOANSWER 19", refusal(19, 480)),
        (503, "CONGESTION 34", refusal(34, 503)),
    ] {
        let _server = redirect_server(s, "refb", Transport::Udp, Behaviour::Refuse(answer)).await;
        let mut call = s.call(&caller, "1refb").await;
        let went = (call.heard().await, s.ended().await);
        assert_eq!(went, (heard, ended.to_owned()), "{}: {answer}", s.name);
    }
    s.remove("refa").await;
    s.remove("refb").await;
}

pub(super) async fn a_redirect_server_that_is_down_is_waited_for_until_the_dial_times_out(s: &Subject) {
    let caller = s.phone("downa").await;
    s.device("downb", "1").await;
    let mut call = s.call(&caller, "1downb").await;
    let went = (call.heard().await, s.ended().await);
    assert_eq!(went, (refusal(16, 603), "NOANSWER 0".to_owned()), "{}", s.name);
    s.remove("downa").await;
    s.remove("downb").await;
}
