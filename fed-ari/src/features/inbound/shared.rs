//! Finds the trunk of a call from an address that several SIP trunks share. Asterisk takes any one of them.

use std::net::SocketAddr;

use crate::{
    call::{Context, Result, Step},
    features::trunk::Line,
};

/// The trailing digits in which the numbers of one block may differ.
const BLOCK_DIGITS: usize = 3;

/// Sets the variables of the call's trunk, and begins the call again with them.
pub(super) async fn identify(cx: &mut Context<'_>) -> Result<Step> {
    let names = [
        "FED_TRUNK",
        "FED_DID",
        "CHANNEL(pjsip,remote_addr)",
        "CHANNEL(pjsip,request_uri)",
    ];
    let [trunk, requested, source, uri] = cx.read(names).await?;
    let (source, lines) = (source.parse::<SocketAddr>().ok(), Line::all_here(&*cx.services.port)?);
    // By this parameter of a registered contact, Asterisk has found the trunk itself.
    if let Some(taken) = lines.iter().find(|line| line.id == trunk && !uri.contains(";line=")) {
        let mut best = ((0, false), taken);
        for line in lines
            .iter()
            .filter(|line| line.also_takes(taken, source.map(|source| source.ip())))
        {
            let header = line.trunk.did_header.as_deref().unwrap_or("To");
            let [to] = cx.read([&format!("PJSIP_HEADER(read,{header})")]).await?;
            let rank = (likeness(line, &requested, &to), line.id == trunk);
            if rank > best.0 {
                best = (rank, line);
            }
        }
        for (name, value) in best.1.inbound_variables() {
            cx.set(name, value).await?;
        }
    }
    Ok(Step::Goto(format!("fed-inbound,{requested},1")))
}

/// How well a call fits a trunk, by the user part of its request URI and the trunk's DID header; 0 for not at all.
///
/// The account's name counts most, and then the digits that a called number has in common with the caller ID.
fn likeness(line: &Line, requested: &str, header: &str) -> usize {
    let user = header.split('@').next().and_then(|before| before.rsplit(':').next());
    let to = user
        .and_then(|user| user.split(';').next())
        .unwrap_or_default()
        .replace("%2B", "+");
    if let Some(at) = [requested, &to]
        .iter()
        .position(|called| line.trunk.username.as_deref() == Some(called))
    {
        return usize::MAX - at;
    }
    let caller_id = line.trunk.caller_id.as_deref().unwrap_or_default();
    let digits = |number: &str| number.trim_start_matches(['+', '0']).to_owned();
    let common = |own: &str, called: &str| {
        let (own, called) = (digits(own), digits(called));
        let common = own
            .bytes()
            .zip(called.bytes())
            .take_while(|(one, other)| one == other)
            .count();
        // A guess must not refuse a call.
        let is_in_block = !line.trunk.disabled && common > BLOCK_DIGITS && common + BLOCK_DIGITS >= own.len();
        (common + usize::from(own == called)) * usize::from(is_in_block || common > 0 && own == called)
    };
    let forms = [caller_id, &line.trunk.presented_number(caller_id)];
    let all = forms.iter().flat_map(|own| [common(own, requested), common(own, &to)]);
    all.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn the_account_or_the_called_number_chooses_among_the_trunks_of_the_source() {
        let office = Office::new();
        office.put("provider", "p", r#"{"host":"198.51.100.50"}"#);
        office.put("provider", "net", r#"{"host":"sip.test","source":["198.51.100.0/24"]}"#);
        office.put("provider", "other", r#"{"host":"203.0.113.1"}"#);
        for (id, provider, more) in [
            ("a", "p", r#""caller_id":"+4930555000""#),
            (
                "b",
                "p",
                r#""caller_id":"+4930555900","rewrite_caller_id":["+49=0"],"inbound_hook":"hook""#,
            ),
            ("c", "net", r#""username":"acme","password":"secret""#),
            ("d", "other", r#""caller_id":"+4940777000""#),
        ] {
            office.put(
                "trunk",
                id,
                &format!(r#"{{"provider":"{provider}","node":["n1"],{more}}}"#),
            );
        }
        for (uri, to, expected) in [
            ("4930555123", "", "a"),
            ("004930555912", "", "b"),
            ("030555912", "", "b"),
            ("s", "\"x\" <sip:%2B4930555900;a@h>", "b"),
            ("4930555900", "<sip:acme@h>", "c"),
            ("4930555900;line=x", "", "a"),
            ("4940777000", "", "a"),
        ] {
            let did = uri.split(';').next().expect("a user part");
            let mut script = Script::of("fed-line-a")
                .with("FED_TRUNK", "a")
                .with("FED_DID", did)
                .with("CHANNEL(pjsip,request_uri)", uri)
                .with("CHANNEL(pjsip,remote_addr)", "198.51.100.50:5060")
                .with("PJSIP_HEADER(read,To)", to);
            let step = office.call(&mut script, "fed-in/shared", "").await;
            assert_eq!(step, Step::Goto(format!("fed-inbound,{did},1")));
            assert_eq!(script.get("FED_TRUNK"), expected, "{uri} {to}");
            assert_eq!(script.get("FED_HOOK") == "hook", expected == "b");
        }
    }
}
