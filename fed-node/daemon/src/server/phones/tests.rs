//! Requests, the listener and resyncs. `tests/tests/lab/phones` replays each vendor's requests.

mod files;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::port::memory::MemoryMap;
use fed_ari::port::{MapEvent, MapPort};
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::{ContactUri, DeviceId, NodeId, Number, Revision, UserId};
use fed_core::kinds;
use fed_core::records::{Device, DigestCredentials, Node, NodeState, User};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio_util::task::AbortOnDropHandle;

use super::request::Request;
use super::resync::{Known, Stale};
use super::{listener, notify};

const MAC: &str = "001565aabbcc";
const TOKEN: &str = "0123456789abcdefghij";

fn apply(map: &MemoryMap, command: Command) -> Reply {
    let reply = map.apply(command).reply;
    assert!(
        !matches!(reply, Reply::Refused(_) | Reply::BindingRefused { .. }),
        "{reply:?}"
    );
    reply
}

fn put(map: &MemoryMap, kind: &str, id: &str, body: &Value) {
    let mut put = kinds::named(kind)
        .unwrap()
        .put(id, &body.to_string(), Expect::Any)
        .unwrap();
    put.complete_new(u32::MAX);
    apply(map, put.into());
}

fn add_user(map: &MemoryMap, id: &str, number: usize) {
    let (mut user, expect) = (User::new(UserId::new(id).unwrap()), Expect::Any);
    user.numbers.push(Number::new(number.to_string()).unwrap());
    let credentials = DigestCredentials {
        realm: "federated".to_owned(),
        md5_ha1: "0".repeat(32),
    };
    let device = Device::new(DeviceId::new(id).unwrap(), user.id.clone(), credentials);
    apply(map, Command::PutUser { user, expect });
    apply(map, Command::PutDevice { device, expect });
}

fn set_phone(map: &MemoryMap, vendor: &str, device: &str) {
    put(
        map,
        "phone",
        MAC,
        &json!({"vendor": vendor, "device": device, "url_token": TOKEN}),
    );
}

fn serve(map: &MemoryMap, listen: &str, pem: &str) {
    let url = "https://sip.test";
    let body = json!({"url": url, "domain": "sip.test", "listen": listen, "certificate": pem, "private_key": pem});
    put(map, "provisioning", "main", &body);
}

/// The default feature codes, and a phone for the user `anna_b`.
fn office(vendor: &str) -> MemoryMap {
    let map = MemoryMap::new();
    add_user(&map, "anna_b", 1001);
    put(&map, "feature-codes", "default", &json!({}));
    put(&map, "domain", "sip.test", &json!({}));
    serve(&map, "127.0.0.1:7443", "/phones.pem");
    set_phone(&map, vendor, "anna_b");
    map
}

fn parse(path: &str, user_agent: &str) -> Option<(String, bool)> {
    Request::parse(path, user_agent, Ipv4Addr::LOCALHOST.into())
        .map(|request| (request.mac.clone(), request.has_token()))
}

#[test]
fn any_mac_address_is_found_in_every_vendors_request() {
    let mut random = StdRng::seed_from_u64(47);
    for _ in 0..200 {
        let octets = random.random::<[u8; 6]>().map(|octet| format!("{octet:02x}"));
        let (mac, colons) = (octets.concat(), octets.join(":"));
        for (path, agent, has_token) in [
            (format!("/{mac}.cfg"), String::new(), false),
            (format!("/cfg{mac}.xml"), String::new(), false),
            (format!("//snomD785-{}.htm", mac.to_uppercase()), String::new(), false),
            (
                "/8841-3PCC.xml".to_owned(),
                format!("Cisco-CP-8841-3PCC/11.3 ({mac})"),
                false,
            ),
            (
                "/phonebook.xml".to_owned(),
                format!("Yealink SIP-T54W 96.86.0.1 {colons}"),
                false,
            ),
            (
                format!("/{mac}-secret/000000000000.cfg"),
                "x 111111111111".to_owned(),
                true,
            ),
        ] {
            assert_eq!(parse(&path, &agent), Some((mac.clone(), has_token)), "{path}");
        }
        for path in [format!("/{mac}0.cfg"), format!("/{mac}/a.cfg"), format!("/{mac}-a/b/c")] {
            assert_eq!(parse(&path, ""), None, "{path}");
        }
    }
}

#[test]
fn idle_connections_evict_only_those_of_the_largest_source() {
    let (office, idle) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
    let mut connections = VecDeque::new();
    for number in 0..2_000 {
        listener::admit(&mut connections, if number < 200 { office } else { idle }, number);
    }
    let kept = connections.iter().rev().map(|(_, number)| *number);
    assert!(kept.eq((0..200).chain(2_000 - 312..2_000)));
}

#[tokio::test]
async fn slow_phones_behind_one_address_get_their_files_and_refused_handshakes_are_logged() {
    let (pem, log) = (
        tempfile::NamedTempFile::new().unwrap(),
        tempfile::NamedTempFile::new().unwrap(),
    );
    let _logging =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish());
    let own = rcgen::generate_simple_self_signed(["sip.test".to_owned()]).unwrap();
    std::fs::write(&pem, own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let map = office("yealink");
    serve(&map, &address.to_string(), pem.path().to_str().unwrap());
    let _server = AbortOnDropHandle::new(tokio::spawn(listener::run(
        Arc::new(map.port(NodeId(1))),
        Arc::default(),
    )));
    let logged = |text| std::fs::read_to_string(&log).unwrap().matches(text).count();
    let listens = async {
        while logged("provisioning phones") == 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), listens).await.unwrap();

    let mut roots = rustls::RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    #[expect(deprecated, reason = "`ring` is a deliberate choice: see fed-raft/DESIGN.md")]
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let (tls, mut phones) = (
        tokio_rustls::TlsConnector::from(Arc::new(config.with_no_client_auth())),
        Vec::new(),
    );
    for _ in 0..200 {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        phones.push(tls.connect("sip.test".try_into().unwrap(), stream).await.unwrap());
    }
    let fetches = phones.into_iter().map(async |mut phone| {
        let (request, mut file) = (format!("GET /{MAC}-{TOKEN}/{MAC}.cfg HTTP/1.0\r\n\r\n"), String::new());
        phone.write_all(request.as_bytes()).await.unwrap();
        phone.flush().await.unwrap();
        phone.read_to_string(&mut file).await.unwrap();
        assert!(file.contains("account.1.user_name = anna_b"), "{file}");
    });
    futures::future::join_all(fetches).await;

    // A ClientHello of TLS 1.2 with only the two CBC suites of Yealink's T4xG.
    let hello = [
        &b"\x16\x03\x01\0\x39\x01\0\0\x35\x03\x03"[..],
        &[7; 32],
        b"\0\0\x04\0\x2f\0\x35\x01\0\0\x08\0\x0d\0\x04\0\x02\x04\x01",
    ];
    for _ in 0..30 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&hello.concat()).await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    }
    assert!((10..15).contains(&logged("TLS handshake with a phone failed")));
}

#[tokio::test]
async fn a_phone_is_notified_when_its_old_device_is_deleted_at_once() {
    let (map, id, expect) = (office("yealink"), NodeId(1), Expect::Any);
    let phone = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let contact = format!("sip:anna_b@{}", phone.local_addr().unwrap());
    let node = Node {
        id,
        name: "n1".to_owned(),
        peer_address: "192.0.2.1:7401".to_owned(),
        client_address: "192.0.2.1:7400".to_owned(),
        sip_address: "192.0.2.1:5060".to_owned(),
        asterisk_version: None,
        capabilities: Vec::new(),
        state: NodeState::Up,
        weight: 1,
        zone: None,
    };
    apply(&map, Command::PutNode { node, expect });
    let Reply::SessionOpened { session } = apply(&map, Command::OpenSession { node: id }) else {
        panic!("no session")
    };
    let bind = Command::Bind {
        device: DeviceId::new("anna_b").unwrap(),
        contact: ContactUri::new(&contact).unwrap(),
        node: id,
        session,
        basis: Some(Revision(0)),
        user_agent: None,
        path: None,
    };
    apply(&map, bind);
    let (mut known, mut watch) = (Known::default(), map.port(id).watch(Revision(0)));
    let mut pass = async || {
        let (mut stale, mut seen) = (Stale::default(), Revision(0));
        while seen < map.snapshot().revision {
            let MapEvent::Changes { revision, changes } = watch.next().await else {
                panic!("no changes")
            };
            changes.into_iter().for_each(|change| stale.note(change));
            seen = revision;
        }
        known.compare(&map.snapshot(), stale, &[id]).unwrap()
    };
    assert_eq!(pass().await, []);
    put(
        &map,
        "profile",
        "default",
        &json!({"options": {"media_encryption": "sdes"}}),
    );
    assert_eq!(pass().await.len(), 1, "a profile changes the file");

    add_user(&map, "bob", 1002);
    set_phone(&map, "yealink", "bob");
    apply(
        &map,
        Command::DeleteUser {
            id: UserId::new("anna_b").unwrap(),
            expect,
        },
    );
    let (.., to, event) = pass().await.pop().expect("a notice");
    let answer = async {
        let mut bytes = [0; 1_000];
        // The first datagram is lost.
        phone.recv(&mut bytes).await.unwrap();
        let (length, node) = phone.recv_from(&mut bytes).await.unwrap();
        phone
            .send_to(b"SIP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n", node)
            .await
            .unwrap();
        fed_ari::sip::Message::parse(&bytes[..length]).unwrap()
    };
    let (request, ()) = tokio::join!(answer, async { notify::send(&to, event).await.unwrap() });
    assert_eq!(request.start_line(), format!("NOTIFY {contact} SIP/2.0"));
    assert_eq!(request.get("Event"), "check-sync;reboot=false");
}

mod fuzz {
    #[test]
    fn a_damaged_contact_has_a_udp_address_or_none() {
        let corpus = [
            b"sip:ann@[2001:db8::1]:5062;transport=udp".to_vec(),
            b"sip:192.0.2.1".to_vec(),
        ];
        crate::fuzzing::fuzz("phone contact", &corpus, &["@", ";", ":", "["], |bytes| {
            super::notify::udp_address(&String::from_utf8_lossy(bytes)).is_some()
        });
    }

    #[test]
    fn a_damaged_time_zone_is_refused() {
        let corpus = ["Europe/Berlin", "Africa/Casablanca", "Etc/GMT+5", "UTC"].map(|name| name.as_bytes().to_vec());
        crate::fuzzing::fuzz("time zone", &corpus, &["../", "/", "Etc/Unknown", " "], |bytes| {
            super::super::time_zone::Zone::named(&String::from_utf8_lossy(bytes)).is_ok()
        });
    }

    #[test]
    fn a_damaged_path_names_a_mac_address_or_nothing() {
        let corpus = [b"/001565aabbcc-token/001565aabbcc.cfg".to_vec()];
        crate::fuzzing::fuzz("phone request", &corpus, &["/", "-", ":", "..", "%2f"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let found = super::parse(&text, &text);
            assert!(
                found
                    .iter()
                    .all(|(mac, _)| mac.len() == 12 && u64::from_str_radix(mac, 16).is_ok())
            );
            found.is_some()
        });
    }
}
