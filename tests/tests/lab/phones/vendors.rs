//! Replays the requests of each vendor's desk phones, as their documents describe them.

use std::collections::HashMap;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Lab, finish};
use fed_tests::phone::Transport;
use fed_tests::{eventually, write_private};

use super::{get, served, url_of};
use crate::drain::{DEADLINE, run, user};

const NAME: &str = "Zoë &lt; & O'Neil;$x {{ 1 }}";

/// In the texts, `{mac}` and `{MAC}` stand for the address.
struct Vendor {
    name: &'static str,
    user_agent: &'static str,
    /// What a new phone asks for, in order. It gets those that begin with `+`, of which the last has its account.
    requests: &'static str,
    /// The keys of its user, authentication name, password or digest, server and own URL.
    account: [&'static str; 5],
    /// The expiry, voicemail, lamp and time zone, as `KEY=VALUE`.
    settings: &'static [&'static str],
    /// The file, and a key of the entry of its lamp's user.
    phonebook: [&'static str; 2],
    /// A key that an administrator adds.
    extra: &'static str,
    event: &'static str,
}

const VENDORS: [Vendor; 6] = [
    Vendor {
        name: "yealink",
        user_agent: "Yealink SIP-T54W 96.86.0.70 {mac}",
        requests: "{mac}.boot y000000000000.boot y000000000096.cfg +{mac}.cfg",
        account: [
            "account.1.user_name",
            "account.1.auth_name",
            "account.1.password",
            "account.1.sip_server.1.address",
            "static.auto_provision.server.url",
        ],
        settings: &[
            "account.1.sip_server.1.expires=60",
            "voice_mail.number.1=*97",
            "linekey.2.value=4400",
            "linekey.3.value=%NULL%",
            "local_time.time_zone=+1",
            "local_time.end_time=10/5/7/3",
        ],
        phonebook: ["phonebook.xml", "Name"],
        extra: "lang.gui",
        event: "check-sync;reboot=false",
    },
    Vendor {
        name: "grandstream",
        user_agent: "Grandstream Model HW GXP2170 SW 1.0.11.3 DevId {mac}",
        requests: "cfg{mac} cfg{mac}.bin +cfg{mac}.xml cfggxp2170.xml cfg.xml",
        account: ["P35", "P36", "P34", "P47", "P237"],
        settings: &[
            "P32=1",
            "P33=*97",
            "P1468=4400",
            "P246=STD-01:00DST-02:00,M3.5.0/2,M10.5.0/3",
        ],
        phonebook: ["phonebook.xml", "FirstName"],
        extra: "P1362",
        event: "resync",
    },
    Vendor {
        name: "snom",
        user_agent: "Mozilla/4.0 (compatible; snomD785-SIP 10.1.119.10 2010.12 {MAC})",
        requests: "+snomD785.htm +snomD785-{MAC}.htm",
        account: ["user_name", "user_pname", "user_hash", "user_host", "setting_server"],
        settings: &[
            "user_expiry=60",
            "user_mailbox=*97",
            "fkey=blf 4400|**",
            "dst=3600 03.05.07 02:00:00 10.05.07 03:00:00",
        ],
        phonebook: ["{mac}.xml", "name"],
        extra: "language",
        event: "check-sync;reboot=false",
    },
    Vendor {
        name: "fanvil",
        user_agent: "Fanvil X4U 2.12.1 {mac}",
        requests: "F0V0X4U00000.cfg +{mac}.cfg",
        account: [
            "PhoneNumber",
            "RegisterUser",
            "RegisterPswd",
            "RegisterAddr",
            "FlashServerIP",
        ],
        settings: &[
            "RegisterTTL=60",
            "MWINum=*97",
            "Value=4400@1/ba**4400",
            "TimeZone=4",
            "DSTEndMon=10",
        ],
        phonebook: ["phonebook.xml", "Name"],
        extra: "Language",
        event: "check-sync",
    },
    Vendor {
        name: "poly",
        user_agent: "FileTransport PolycomVVX-VVX_450-UA/6.4.3 Type/Application",
        requests: "+{mac}.cfg +{mac}-account.cfg {mac}-phone.cfg 000000000000-license.cfg",
        account: [
            "reg.1.address",
            "reg.1.auth.userId",
            "reg.1.auth.password",
            "reg.1.server.1.address",
            "device.prov.serverName",
        ],
        settings: &[
            "reg.1.server.1.expires=60",
            "msg.mwi.1.callBack=*97",
            "attendant.resourceList.1.address=4400",
            "tcpIpApp.sntp.gmtOffset=3600",
            "tcpIpApp.sntp.daylightSavings.stop.month=10",
        ],
        phonebook: ["{mac}-directory.xml", "fn"],
        extra: "lcl.ml.lang",
        event: "check-sync",
    },
    Vendor {
        name: "cisco",
        user_agent: "Cisco-CP-8841-3PCC/11.3.7 ({mac})",
        requests: "+8841-3PCC.xml",
        account: ["User_ID_1_", "Auth_ID_1_", "Password_1_", "Proxy_1_", "Profile_Rule"],
        settings: &[
            "Register_Expires_1_=60",
            "Voice_Mail_Number=*97",
            "Extended_Function_2_=fnc=sd+blf+cp;sub=4400@$PROXY;nme=Zoë &lt, & O'Neil,x {{ 1 }}",
            "Daylight_Saving_Time_Rule=start=3/-1/7/2;end=10/-1/7/3;save=01:00",
        ],
        phonebook: ["phonebook.xml", "Name"],
        extra: "Language_Selection",
        event: "resync",
    },
];

/// Prints each element's text and each attribute as `name = value`.
const XML_TO_LINES: &str = "import sys, xml.etree.ElementTree as tree
for element in tree.parse(sys.argv[1]).iter():
    for pair in [(element.tag, (element.text or '').strip()), *element.attrib.items()]:
        print('%s = %s' % pair)";

/// All values of each key.
fn parse(lab: &Lab, text: &str) -> Result<HashMap<String, Vec<String>>> {
    let (file, mut keys) = (lab.folder().join("fetched"), HashMap::<_, Vec<_>>::new());
    fs::write(&file, text)?;
    let lines = match text.strip_prefix("#!version:1.0.0.1\n") {
        Some(lines) => lines.to_owned(),
        None => finish(
            Command::new("python3")
                .args(["-X", "utf8", "-c", XML_TO_LINES])
                .arg(file),
        )?,
    };
    for line in lines.lines() {
        let (key, value) = line.split_once(" =").with_context(|| format!("not a key: {line}"))?;
        keys.entry(key.to_owned()).or_default().push(value.trim().to_owned());
    }
    Ok(keys)
}

pub(crate) fn each_desk_phone_registers_with_what_it_fetches_and_is_told_of_changes(lab: &mut Lab) -> Result<()> {
    served(lab, |lab| {
        lab.add_user(0, "zoe", &["--number", "4400", "--name", NAME])?;
        let mut vendors = VENDORS.iter().enumerate();
        vendors.try_for_each(|(index, vendor)| replay(lab, index, vendor).context(vendor.name))
    })
}

fn replay(lab: &Lab, index: usize, vendor: &Vendor) -> Result<()> {
    let (id, mac, host) = (vendor.name, format!("00abcdef00a{index}"), index % 3);
    let fill = |text: &str| text.replace("{mac}", &mac).replace("{MAC}", &mac.to_uppercase());
    let fetch = |host, path: &str| get(lab, lab.phones(), host, &fill(path), &fill(vendor.user_agent));
    lab.add_user(0, id, &["--auth-name", "login", "--name", NAME])?;
    run(lab, &format!("provisioning set main --set {id}.{}=de", vendor.extra))?;
    let table = lab.folder().join("phones.csv");
    write_private(
        &table,
        &format!("id,vendor,device,lamp\n{},{id},{id},4400\n", mac.to_uppercase()),
    )?;
    run(lab, &format!("phone import {}", table.display()))?;

    let (mut last, mut file) = (String::new(), "");
    for request in vendor.requests.split(' ') {
        let name = request.trim_start_matches('+');
        let (status, body) = fetch(0, &format!("/{name}"))?;
        ensure!(status == if name == request { 404 } else { 200 }, "{status} for {name}");
        if status == 200 {
            parse(lab, &body)?;
            (last, file) = (body, name);
        }
    }
    let keys = parse(lab, &last)?;
    for setting in vendor
        .settings
        .iter()
        .copied()
        .chain([format!("{}=de", vendor.extra).as_str()])
    {
        let (key, value) = setting.split_once('=').context("no value")?;
        ensure!(
            keys.get(key).is_some_and(|all| all[0] == value),
            "no {setting} in {last}"
        );
    }
    let [device, auth_name, secret, server, url] = vendor.account.map(|key| keys.get(key).map_or("", |all| &all[0]));
    ensure!(server == format!("{id}.user.sip.test"), "{server}");
    let printed = url_of(lab, &mac)?;
    let folder = printed.rsplit_once('/').context("no folder")?.0;
    ensure!(printed.contains(url) && url.contains(&folder[8..]), "{url}");
    for host in 0..3 {
        ensure!(
            fetch(host, &format!("{folder}/{file}"))? == (200, last.clone()),
            "other bytes at host {host}"
        );
    }
    let phonebook = parse(lab, &fetch(0, &format!("{folder}/{}", vendor.phonebook[0]))?.1)?;
    ensure!(
        phonebook[vendor.phonebook[1]].iter().any(|name| name == NAME),
        "{phonebook:?}"
    );

    let password = if id == "snom" {
        format!("ha1:{secret}")
    } else {
        secret.to_owned()
    };
    let phone = lab.phone(device, &password, Transport::Udp)?;
    phone.authenticate_as(auth_name);
    lab.register(&phone, host)?;
    let caller = user(lab, &format!("{id}-caller"), (host + 1) % 3)?;
    let mut call = caller.call(lab.hosts[(host + 1) % 3].sip(), id)?;
    call.wait_answer(DEADLINE)?;
    call.rtp().wait_voice(&phone, DEADLINE)?;
    phone.incoming(DEADLINE)?.rtp().wait_voice(&caller, DEADLINE)?;
    call.hang_up()?;

    run(lab, &format!("phone set {mac} --set {}=fr", vendor.extra))?;
    let notice = phone.wait_request("NOTIFY", "", DEADLINE)?;
    ensure!(notice.header("Event") == Some(vendor.event), "{notice:?}");
    ensure!(parse(lab, &fetch(2, &format!("{folder}/{file}"))?.1)?[vendor.extra] == ["fr"]);
    run(lab, &format!("phone resync {mac}"))?;
    phone
        .wait_request("NOTIFY", "", DEADLINE)
        .context("a resync on request")?;
    let printed = run(lab, &format!("phone file {mac}"))?;
    ensure!(printed["text"] == fetch(1, &format!("{folder}/{file}"))?.1, "{printed}");
    let shown = run(lab, &format!("phone show {mac}"))?;
    ensure!(
        shown["last_fetch"]["node"] == "h2" && shown["last_refusal"].is_null(),
        "{shown}"
    );
    run(lab, &format!("phone remove {mac} --yes"))?;
    for name in [id, caller.id()] {
        run(lab, &format!("user remove {name} --yes"))?;
    }
    eventually(DEADLINE, || {
        (fetch(2, &format!("{folder}/{file}"))?.0 == 404)
            .then_some(())
            .context("still served")
    })
}
