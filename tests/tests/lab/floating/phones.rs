//! The heir rings the phones, restores their lamps, and serves providers and emergency calls.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Lab, password_of};
use fed_tests::phone::{Behaviour, Transport};
use serde_json::json;

use super::site::{FLOATING, IP, call, call_each_other, desk_phone, fixed_phone, only_at, register};
use crate::support::carrier::{Scripted, contains, has_global, talk};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User, append_config, isolate, kill_server, no_channels, restore};

fn doctor(lab: &Lab, host: usize) -> Result<String> {
    let output = lab.hosts[host].node()?.try_run(&["doctor", "--all"])?;
    Ok(String::from_utf8(output.stdout)?)
}

pub(super) fn the_heir_of_a_pair_serves_the_phones_without_a_quorum(lab: &mut Lab) -> Result<()> {
    contains(&doctor(lab, 0)?, "ok    floating addresses")?;
    let status = Roles::new(lab, 0, 1).run("status")?;
    contains(&status, &format!("floating address {IP} is held by h1"))?;
    let (ann, bob, gone) = (
        desk_phone(lab, "ann")?,
        desk_phone(lab, "bob")?,
        desk_phone(lab, "gone")?,
    );
    let watcher = desk_phone(lab, "watcher")?;
    for (dead, heir) in [(0, 1), (1, 0)] {
        let frozen = watcher.subscribe("dialog", &ann.number)?;
        frozen.wait_for("terminated", DEADLINE)?;
        call_each_other(&ann, &bob)?;
        // Asterisk has no event for a subscription, so they are read once a second. The manual states that limit.
        std::thread::sleep(std::time::Duration::from_secs(1));
        kill_server(lab, dead)?;
        lab.wait_holders(IP, &[heir])?;
        frozen.wait_deactivated(DEADLINE)?;
        let lamp = watcher.subscribe("dialog", &ann.number)?;
        let mut busy = call(&ann, &bob)?;
        lamp.wait_for("confirmed", DEADLINE)?;
        busy.hang_up(0)?;
        lamp.wait_for("terminated", DEADLINE)?;
        call_each_other(&ann, &bob)?;
        gone.phone.unregister(FLOATING)?;
        restore(lab)?;
        only_at(lab, heir, &[&ann, &bob])?;
        let left = format!("SELECT count(*) FROM bindings WHERE device = '{}'", gone.id);
        expect(&Roles::new(lab, 0, 1), &left, json!([[0]]))?;
        lab.move_address(IP, heir)?;
    }
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    lab.expect_no_drift(2)
}

/// The provider knows only the floating address, in both directions.
pub(super) fn providers_and_emergency_calls_use_the_heir(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, provider) = (desk_phone(lab, "ann")?, Scripted::new(&t, &[t.near, t.far], "")?);
    let (standby, trunk) = (fixed_phone(lab, "standby", 1)?, &provider.trunk);
    provider.phone.drop_unsolicited();
    t.run(&format!(
        "provider set {trunk} --transport fed-float-{IP}-udp --qualify 30"
    ))?;
    t.run(&format!("inbound-route add main --did +15550100 --to {}", ann.number))?;
    t.run(&format!("outbound-route add outside --pattern 0X. --trunk {trunk}"))?;
    t.run(&format!("outbound-route add emergency --pattern 112 --trunk {trunk}"))?;
    (lab.hosts.iter()).try_for_each(|host| has_global(host, "FED_OUTBOUND", "112"))?;
    let calls = |callers: &[&User]| {
        talk(provider.phone.call(FLOATING, "15550100")?, &provider.phone, &ann.phone).context("inbound")?;
        for (caller, number) in callers.iter().flat_map(|caller| [(caller, "0555123"), (caller, "112")]) {
            talk(caller.call(number)?, &caller.phone, &provider.phone).context(number)?;
        }
        anyhow::Ok(())
    };
    calls(&[&ann, &standby])?;
    let mut outbound = standby.connect("0555123")?;
    let answered = provider.phone.incoming(DEADLINE)?;
    super::site::let_calls_age();
    let refusal = t.run(&format!("floating-address rehearse {IP}")).err();
    contains(&format!("{refusal:?}"), "1 of its calls would not be resumed")?;
    outbound.hang_up()?;
    answered.wait_hang_up(DEADLINE)?;
    kill_server(lab, 0)?;
    lab.wait_holders(IP, &[1])?;
    calls(&[&ann, &standby]).context("at the heir")?;
    lab.hosts[1].node_mut()?.kill()?;
    talk(ann.call("112")?, &ann.phone, &provider.phone).context("without fed-node")?;
    no_channels(&[&lab.hosts[1]])
}

pub(super) fn phones_follow_the_address_when_only_asterisk_dies(lab: &mut Lab) -> Result<()> {
    for (dead, heir) in [(0, 1), (1, 0)] {
        let (ann, far) = (desk_phone(lab, "ann")?, fixed_phone(lab, "far", 2)?);
        let mut calls = [
            call(&ann, &far)?,
            call(&desk_phone(lab, "bob")?, &desk_phone(lab, "cat")?)?,
        ];
        super::site::let_calls_age();
        lab.hosts[dead].asterisk.kill()?;
        for call in &mut calls {
            super::site::resumed(call)?;
            call.hang_up(dead)?;
        }
        call_each_other(&far, &ann)?;
        restore(lab)?;
        only_at(lab, heir, &[&ann])?;
        lab.move_address(IP, heir)?;
    }
    lab.expect_no_drift(3)
}

/// The phones reach both holders, so ARP decides which of them gets an answer.
pub(super) fn a_phone_rings_once_during_and_after_a_split(lab: &mut Lab) -> Result<()> {
    let (ann, far) = (desk_phone(lab, "ann")?, fixed_phone(lab, "far", 2)?);
    lab.network.cut("h1", "h2")?;
    lab.wait_holders(IP, &[0, 1])?;
    isolate(lab, 0)?;
    only_bound_at(lab, &ann, "h2")?;
    ann.phone.behave(Behaviour::Ring);
    let (placed, ringing) = (far.call(&ann.number)?, ann.incoming()?);
    ringing.refuse(486)?;
    drop(placed);
    ensure!(ann.phone.invites() == 1, "the phone rang twice");
    ann.phone.behave(Behaviour::Answer);
    restore(lab)?;
    lab.wait_holders(IP, &[0])?;
    only_at(lab, 0, &[&ann])?;
    call_each_other(&far, &ann)?;
    lab.expect_no_drift(3)?;

    // Only VRRP is blocked.
    let rules = "table inet split { chain in { type filter hook input priority 0; meta l4proto 112 drop; }; }";
    fed_tests::lab::finish(lab.hosts[1].namespace.command("nft").arg(format!("add {rules}")))?;
    lab.wait_holders(IP, &[0, 1])?;
    let holders = "SELECT holders FROM floating_holders";
    expect(&Roles::new(lab, 0, 1), holders, json!([[2], [2]]))?;
    contains(&doctor(lab, 2)?, "at once")
}

pub(super) fn two_drained_candidates_leave_the_address_to_the_third(lab: &mut Lab) -> Result<()> {
    let address = std::net::SocketAddr::from(([10, 77, 0, 51], 5060));
    lab.float(&[(address, &[0, 1, 2])])?;
    let t = Roles::new(lab, 0, 1);
    t.run("node drain h2 --no-wait")?;
    t.run("node drain h1 --no-wait")?;
    lab.wait_holders(address.ip(), &[2])?;
    let log = std::fs::read_to_string(lab.hosts[1].folder.join("fed-node.log"))?;
    ensure!(
        !log.contains("server holds a floating address"),
        "a drained server took it"
    );
    Ok(())
}

fn only_bound_at(lab: &Lab, user: &User, node: &str) -> Result<()> {
    let statement = format!("SELECT node FROM bindings WHERE device = '{}'", user.id);
    expect(&Roles::new(lab, 0, 1), &statement, json!([[node]]))
}

pub(super) fn an_adopted_servers_phones_become_visitors_of_the_heir(lab: &mut Lab) -> Result<()> {
    let (home, password) = (&lab.hosts[0], password_of("201"));
    let endpoint = format!(
        "[201]\ntype=endpoint\ncontext=home\ndisallow=all\nallow=ulaw\naors=201\nauth=201\ndirect_media=no\n\
         rewrite_contact=yes\nrtp_symmetric=yes\ncallerid=Ann <201>\n\
         [201]\ntype=auth\nusername=201\npassword={password}\n[201]\ntype=aor\nmax_contacts=1\nremove_existing=yes\n"
    );
    append_config(lab, home, "pjsip.conf", &endpoint)?;
    let dialplan = "[home]\nexten => 201,hint,PJSIP/201\nexten => 201,1,Dial(PJSIP/201,20)\n same => n,Hangup()\n";
    append_config(lab, home, "extensions.conf", dialplan)?;
    home.asterisk.cli("module reload res_pjsip.so")?;
    home.asterisk.cli("dialplan reload")?;
    home.node()?.run(&["adopt", "--context", "home"])?;
    let ann = User {
        id: "201".to_owned(),
        number: "201".to_owned(),
        phone: lab.phone_of("201", Transport::Udp)?,
        server: FLOATING,
    };
    ann.phone.drop_unsolicited();
    register(lab, &ann)?;
    let far = fixed_phone(lab, "far", 2)?;
    let calls = || -> Result<()> {
        talk(far.call("201")?, &far.phone, &ann.phone).context("to the extension")?;
        talk(ann.call(&far.number)?, &ann.phone, &far.phone).context("from the extension")?;
        Ok(())
    };
    calls()?;
    lab.move_address(IP, 1)?;
    calls().context("while its home lives")?;
    lab.move_address(IP, 0)?;
    calls().context("back at its home")?;
    kill_server(lab, 0)?;
    only_bound_at(lab, &ann, "h2")?;
    calls().context("after its home has died")
}
