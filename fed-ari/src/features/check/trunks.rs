//! For `doctor`: whether the federation's calls and those of the administrator's own trunks each reach their endpoint,
//! by what Asterisk has loaded.

use std::{collections::BTreeMap, net::IpAddr};

use fed_core::ids::NodeId;
use futures::future::join_all;

use super::Problem;
use crate::{
    ami::{Action, Ami},
    call::Result,
    client::{AriClient, ObjectType},
    names::{PREFIX, TRUNK_CONTEXT, trunk},
    runtime::{
        calls::own_trunks::{Identification, resolve},
        link,
    },
};

/// Shaped like the extensions that other servers dial.
const SAMPLES: [&str; 3] = ["1001~a", "ann~a", "0~s~a"];

/// The includes of each context, in the order in which Asterisk searches them.
type Includes = BTreeMap<String, Vec<String>>;

/// Checks the calls from `peers`, each with its name and SIP address. `aors` names the administrator's own.
///
/// # Errors
/// If Asterisk cannot be asked over ARI and AMI.
pub async fn check_trunks(
    ari: &AriClient,
    peers: &[(NodeId, String, String)],
    aors: &[String],
) -> std::result::Result<Vec<Problem>, String> {
    let checked = async {
        let ami = link::connect(ari).await?.ok_or("Asterisk lacks the service stanzas")?;
        let problems = problems(ari, &ami, peers, aors).await;
        ami.close();
        problems
    };
    checked.await.map_err(|why| why.to_string())
}

async fn problems(
    ari: &AriClient,
    ami: &Ami,
    peers: &[(NodeId, String, String)],
    aors: &[String],
) -> Result<Vec<Problem>> {
    let mut includes = Includes::new();
    for step in ami.list(Action::new("ShowDialPlan")).await? {
        // Without the times of a conditional include.
        let included = step.get("IncludeContext").split([',', '|']).next().unwrap_or_default();
        if !included.is_empty() {
            let context = includes.entry(step.get("Context").to_owned()).or_default();
            context.push(included.to_owned());
        }
    }
    let (mut problems, loaded) = (Vec::from_iter(capture(&includes)), Identification::read(ami).await?);
    let resolved = join_all(peers.iter().map(|(.., address)| resolve(address))).await;
    let mut contacts = None;
    for ((node, name, _), addresses) in peers.iter().zip(resolved) {
        let Some(ours) = loaded.of_trunk(&trunk(*node)) else {
            continue;
        };
        if loaded.is_header_first() && !ours.has_addresses() {
            continue;
        }
        let addresses = addresses.unwrap_or_default();
        let cause = if let Some(endpoint) = loaded.own_endpoint(&addresses) {
            if passes_calls_on(ari, ami, endpoint).await? {
                continue;
            }
            format!("{endpoint} matches all calls from {name}, including the federation's")
        } else if loaded.is_address_before_name() {
            if contacts.is_none() {
                contacts = Some(contacts_of(ari, aors).await?);
            }
            let Some((aor, _)) = contacts.iter().flatten().find(|(_, at)| addresses.contains(at)) else {
                continue;
            };
            let ours = trunk(*node);
            format!("{aor} is at the address of {name}, so its calls and REGISTERs arrive on {ours} and are refused")
        } else {
            continue;
        };
        problems.push(Problem {
            is_failure: true,
            cause,
            remedy: remedy(loaded.is_header_first(), ours.has_header, name),
            quote: String::new(),
        });
    }
    Ok(problems)
}

/// Why a peer is identified by its address, as what to do about it.
fn remedy(is_header_first: bool, has_mark: bool, peer: &str) -> String {
    match (is_header_first, has_mark) {
        (false, _) => "fed-node asterisk-config --write, then: systemctl restart asterisk; if that has not put header \
            first in endpoint_identifier_order of pjsip.conf, do so yourself"
            .to_owned(),
        (true, true) => "fed-node setting unset locate".to_owned(),
        (true, false) => format!("upgrade the fed-node of {peer}; if it has no PJSIP, give your trunk another address"),
    }
}

/// Whether the federation's calls reach `fed-trunk` from this endpoint, by an include that nothing hides.
async fn passes_calls_on(ari: &AriClient, ami: &Ami, endpoint: &str) -> Result<bool> {
    let fields = ari.get_object(ObjectType::Endpoint, endpoint).await?;
    let Some(context) = fields.as_ref().and_then(|fields| fields.get("context")) else {
        return Ok(false);
    };
    for sample in SAMPLES {
        let shown = ami.command(&format!("dialplan show {sample}@{context}")).await;
        if !shown.is_ok_and(|shown| first_context(&shown) == Some(TRUNK_CONTEXT)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The context of the first priority 1 in the output of `dialplan show`. A hint takes no call.
fn first_context(shown: &str) -> Option<&str> {
    let mut context = None;
    for line in shown.lines() {
        if line.starts_with("[ ") {
            context = line.split('\'').nth(1);
        } else if line.split_whitespace().take(4).any(|word| word == "1.") {
            return context;
        }
    }
    None
}

/// The addresses of the static and registered contacts of these aors.
async fn contacts_of(ari: &AriClient, aors: &[String]) -> Result<Vec<(String, IpAddr)>> {
    let mut hosts = Vec::new();
    for aor in aors {
        let fields = ari.get_object(ObjectType::Aor, aor).await?;
        let uris = fields.iter().flat_map(|fields| fields.all("contact"));
        hosts.extend(uris.filter_map(host).map(|host| (aor, format!("{host}:0"))));
    }
    let resolved = join_all(hosts.iter().map(|(_, host)| resolve(host))).await;
    let found = hosts.iter().zip(resolved).flat_map(|((aor, _), addresses)| {
        let addresses = addresses.into_iter().flatten();
        addresses.map(|address| ((*aor).clone(), address))
    });
    Ok(found.collect())
}

/// The host of a SIP URI, an IPv6 address with its brackets.
fn host(uri: &str) -> Option<&str> {
    let place = uri.split_once(':')?.1.split(';').next()?.rsplit('@').next()?;
    match place.find(']') {
        Some(end) => Some(&place[..=end]),
        None => place.split(':').next(),
    }
}

/// An include of `fed-trunk` that comes before another context. It matches every number, and refuses the call.
fn capture(includes: &Includes) -> Option<Problem> {
    let mut own = includes.keys().filter(|context| !context.starts_with(PREFIX));
    let (root, holder, hidden) = own.find_map(|root| {
        let (mut searched, mut pending, mut holder) = (Vec::new(), vec![(root, root)], None);
        while let Some((context, parent)) = pending.pop() {
            if searched.contains(&context) {
                continue;
            }
            searched.push(context);
            match holder {
                // It takes no calls.
                _ if context == "fed-hints" => {}
                Some(holder) => return Some((root, holder, context)),
                None if context == TRUNK_CONTEXT => holder = Some(parent),
                None => pending.extend(
                    includes
                        .get(context)
                        .into_iter()
                        .flatten()
                        .rev()
                        .map(|next| (next, context)),
                ),
            }
        }
        None
    })?;
    Some(Problem {
        is_failure: true,
        cause: format!("[{holder}] includes {TRUNK_CONTEXT}, which refuses the calls from [{root}] to [{hidden}]"),
        remedy: format!("remove the include of {TRUNK_CONTEXT} from [{holder}], then: asterisk -rx 'dialplan reload'"),
        quote: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const SHOWN: &str = "[ Included context 'fed-hints' created by 'pbx_config' ]\n  '_.' =>  hint: Custom:a  [x]\n\n\
        [ Included context 'fed-trunk' created by 'pbx_config' ]\n  '_[0-9A-Za-z]!' => 1. MSet(A=1) [x]\n\n\
        [ Included context 'bad-number' created by 'pbx_config' ]\n  '_X.' =>          1. Hangup() [x]\n";

    #[test]
    fn an_include_captures_calls_if_any_context_is_searched_after_it() {
        for (dialplan, cause) in [
            (
                "in:fed-trunk,out",
                Some("[in] includes fed-trunk, which refuses the calls from [in] to [out]"),
            ),
            (
                "a:in,out in:fed-trunk",
                Some("[in] includes fed-trunk, which refuses the calls from [a] to [out]"),
            ),
            ("in:out,fed-trunk,fed-hints fed-trunk:fed-call", None),
            ("in:out,fed-trunk,out out:in", None),
            ("in:out", None),
        ] {
            let contexts = dialplan.split(' ').filter_map(|context| context.split_once(':'));
            let includes = contexts.map(|(name, all)| (name.to_owned(), all.split(',').map(str::to_owned).collect()));
            let found = capture(&includes.collect()).map(|problem| problem.cause);
            assert_eq!(found.as_deref(), cause, "{dialplan}");
        }
    }

    #[test]
    fn a_call_goes_to_the_first_context_with_a_step() {
        assert_eq!(first_context(SHOWN), Some("fed-trunk"));
        assert_eq!(first_context("There is no existence of a@b extension"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), failure_persistence: None, ..Default::default() })]

        #[test]
        fn the_host_of_a_contact_is_found(
            user in "([a-z0-9]{1,5}@)?",
            place in r"[a-z0-9.]{1,9}|\[[a-f0-9:]{2,9}\]",
            rest in "(:5060)?(;a=b@c)?",
        ) {
            let uri = format!("sip:{user}{place}{rest}");
            prop_assert_eq!(host(&uri), Some(place.as_str()));
        }
    }

    mod fuzz {
        #[test]
        fn damaged_output_gives_a_context_or_nothing() {
            let words = ["[ ", "'", " 1. ", "\n", "]", ":", "@"];
            crate::fuzzing::fuzz("dialplan show", &[super::SHOWN.into()], &words, |bytes| {
                let text = String::from_utf8_lossy(bytes);
                super::host(&text).and(super::first_context(&text)).is_some()
            });
        }
    }
}
