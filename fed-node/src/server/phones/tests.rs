//! The parser of requests. `tests/tests/lab/phones` replays each vendor's requests.

use std::net::Ipv4Addr;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::request::Request;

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

mod fuzz {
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
