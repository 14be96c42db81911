//! Encodings and byte limits.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{CONTEXT, Lab};
use fed_tests::phone::{Behaviour, Transport, byte};

use super::support::{DEADLINE, call, put, run, wait_for_no_drift};

pub(crate) fn names_are_displayed_as_typed_up_to_the_byte_limit(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "display", &[])?;
    let (long, truncated) = ("я".repeat(44), "я".repeat(39));
    for (user, typed, shown) in [
        ("hans", "Müller, Hans (R&D)", "Müller, Hans (R&D)"),
        ("literal", "${EPOCH}; $[1|2]", "${EPOCH}; $[1|2]"),
        ("yana", long.as_str(), truncated.as_str()),
    ] {
        lab.add_user(0, user, &["--name", typed])?;
        for (from, to) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let caller = lab.registered(user, Transport::Udp, from)?;
            let callee = lab.registered("display", Transport::Udp, to)?;
            let invite = call(&caller, &lab.hosts[from], "display", &[], &callee)?;
            let header = invite.header("From").context("no From")?;
            ensure!(
                header.starts_with(&format!("\"{shown}\" <")),
                "{from} to {to}: {header}"
            );
        }
    }
    wait_for_no_drift(lab)
}

pub(crate) fn a_latin1_caller_reaches_a_phone_on_any_server(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "reception", &[])?;
    let provider = lab.phone_of("provider", Transport::Udp)?;
    let identity = format!("\"M{}ller\" <sip:4930123@provider.example>", byte(0xfc));
    let callee = lab.phone_of("reception", Transport::Udp)?;
    callee.call_itself(&format!("T{}l", byte(0xe9)));
    for host in &lab.hosts {
        let trunk = [
            ("context", CONTEXT),
            ("allow", "ulaw"),
            ("trust_id_inbound", "yes"),
            ("direct_media", "no"),
        ];
        ensure!(put(host, "endpoint/provider", &trunk)? == 200);
        for to in 0..2 {
            lab.register(&callee, to)?;
            // Through the federation's context, and through the administrator's own Dial(PJSIP/reception).
            for dialled in ["reception", "7reception"] {
                let invite = call(&provider, host, dialled, &[("P-Asserted-Identity", &identity)], &callee)?;
                let header = invite.header("From").context("no From")?;
                ensure!(
                    header.contains("ller\" <sip:4930123@"),
                    "{dialled} from {}: {header}",
                    host.name
                );
            }
        }
    }
    wait_for_no_drift(lab)
}

/// Both the dial string and the query for local contacts exceed an AGI line.
pub(crate) fn thirty_devices_of_one_user_all_ring(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "floor", &[])?;
    lab.add_user(0, "visitor", &[])?;
    let caller = lab.phone_of("visitor", Transport::Udp)?;
    let mut phones = Vec::new();
    for number in 0..30 {
        let device = format!("wall-phone-in-warehouse-{number:02}");
        lab.add_device(0, &device, "floor")?;
        phones.push(lab.phone_of(&device, Transport::Udp)?);
    }
    for to in 0..2 {
        for phone in &phones {
            phone.behave(Behaviour::Ring);
            lab.register(phone, to)?;
        }
        // Rewriting all their aors at once must not cost a registration either.
        run(lab, &format!("setting set qualify_frequency {}", 60 + to))?;
        wait_for_no_drift(lab)?;
        for host in &lab.hosts {
            let mut call = caller.call(host.sip(), "floor")?;
            let ringing: Result<Vec<_>> = phones.iter().map(|phone| phone.incoming(DEADLINE)).collect();
            let ringing = ringing.with_context(|| format!("from {} to host {to}", host.name))?;
            call.wait_ringing(DEADLINE)?;
            call.cancel()?;
            for incoming in ringing {
                incoming.wait_cancel(DEADLINE)?;
            }
        }
    }
    run(lab, "user remove floor --yes").map(drop)
}

/// The user's fallback variable exceeds an HTTP request line.
pub(crate) fn a_user_with_a_hundred_devices_is_provisioned(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "campus", &[])?;
    for number in 0..100 {
        lab.add_device(0, &format!("{number:040}"), "campus")?;
    }
    for host in &lab.hosts {
        eventually(DEADLINE, || {
            let (_, body) = host
                .asterisk
                .ari("GET", "/asterisk/variable?variable=FED_DEVICES_campus")?;
            ensure!(body.contains(&format!("&{:040}\"", 98)), "{body}");
            Ok(())
        })?;
    }
    wait_for_no_drift(lab)?;
    run(lab, "user remove campus --yes").map(drop)
}
