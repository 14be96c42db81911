//! The DNS server, as BIND's `dig` sees it.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, capture};

use super::{DEADLINE, id_of, run};

/// Waits until h2's response has each of `texts`, with white space reduced to single spaces.
/// `node-h2` stands for the label with the id of h2.
pub(crate) fn expect(lab: &Lab, query: &str, texts: &[&str]) -> Result<()> {
    let with_ids = |text: &str| match lab
        .hosts
        .iter()
        .find(|host| text.contains(&format!("node-{}", host.name)))
    {
        Some(host) => Ok(text.replace(&host.name, &id_of(lab, &host.name)?)),
        None => anyhow::Ok(text.to_owned()),
    };
    let query = with_ids(query)?;
    let texts = texts.iter().map(|text| with_ids(text)).collect::<Result<Vec<_>>>()?;
    eventually(DEADLINE, || {
        let mut dig = lab.phones().command("dig");
        let output = capture(dig.arg(format!("@{}", lab.hosts[1].ip)).args(query.split(' ')))?;
        let text = String::from_utf8(output.stdout)?
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        ensure!(
            texts.iter().all(|wanted| text.contains(wanted)),
            "expected {texts:?} in: {text}"
        );
        Ok(())
    })
}

pub(crate) fn names_lead_to_servers_by_weight_and_zone(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "Ann.Lee", &[])?;
    run(lab, "user move Ann.Lee --to h2")?;
    let table: &[(&str, &[&str])] = &[
        (
            "sip.test NAPTR",
            &["flags: qr aa rd;", r#""s" "SIP+D2U" "" _sip._udp.sip.test."#],
        ),
        (
            "_sip._udp.sip.test SRV",
            &[
                "ANSWER: 3,",
                "SRV 0 100 5060 node-h1.",
                "SRV 0 300 5060 node-h3.",
                "node-h2.sip.test. 1 IN A 10.77.0.12",
            ],
        ),
        ("+tcp sip.test A", &["ANSWER: 3,"]),
        ("sip.test NS", &["ANSWER: 3,", "NS node-h1.sip.test."]),
        (
            "_sip._udp.west.zone.sip.test SRV",
            &["SRV 0 300 5060 node-h3.", "SRV 1 100 5060 node-h1."],
        ),
        ("west.zone.sip.test A", &["ANSWER: 1,", "A 10.77.0.13"]),
        (
            "+noedns aNN.lee.User.SIP.test A",
            &["ANSWER: 1,", "aNN.lee.User.SIP.test. 1 IN A 10.77.0.12"],
        ),
        (
            "_sip._udp.ann.lee.user.sip.test SRV",
            &["SRV 0 100 5060 node-h2.", "SRV 1 ", "SRV 2 "],
        ),
        ("unknown.user.sip.test A", &["ANSWER: 1,"]),
        ("user.sip.test A", &["NOERROR", "ANSWER: 0,", "IN SOA"]),
        ("sip.test AAAA", &["NOERROR", "ANSWER: 0,"]),
        ("node-99999.sip.test A", &["NXDOMAIN", "IN SOA"]),
        ("_sip._tcp.sip.test SRV", &["NXDOMAIN"]),
        ("other.test A", &["REFUSED", "flags: qr rd;"]),
        ("sip.test AXFR", &["Transfer failed"]),
        ("+opcode=update sip.test SOA", &["NOTIMP"]),
        ("+edns=1 +noednsnegotiation sip.test A", &["BADVERS"]),
    ];
    table.iter().try_for_each(|(query, texts)| expect(lab, query, texts))?;
    run(lab, "node drain h3")?;
    expect(
        lab,
        "west.zone.sip.test A",
        &["ANSWER: 2,", "A 10.77.0.11", "A 10.77.0.12"],
    )?;
    expect(lab, "node-h3.sip.test A", &["A 10.77.0.13"])?;
    run(lab, "node undrain h3")?;
    expect(lab, "_sip._udp.sip.test SRV", &["ANSWER: 3,"])
}

pub(crate) fn a_domain_is_served_only_while_it_exists(lab: &mut Lab) -> Result<()> {
    expect(lab, "-p 5300 wan.test A", &["connection refused"])?;
    run(
        lab,
        "domain add wan.test --dns-port 5300 --transport tls --exclude h3 --set h2=192.0.2.2,2001:db8::2",
    )?;
    expect(lab, "-p 5300 wan.test AAAA", &["ANSWER: 1,", "AAAA 2001:db8::2"])?;
    expect(
        lab,
        "-p 5300 _sips._tcp.wan.test SRV",
        &["ANSWER: 2,", "5061 node-h2.", "A 192.0.2.2"],
    )?;
    run(lab, "domain remove wan.test --yes")?;
    expect(lab, "-p 5300 wan.test A", &["connection refused"])
}
