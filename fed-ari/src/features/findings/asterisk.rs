//! Asks the running Asterisk for its limits, bridges and registrations, and tries its database.

use super::{Check, Finding, log::DATABASE_REMEDY};
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    client::AsteriskVersion,
    names::PREFIX,
    runtime::{calls::hooks::is_patched, config_file::unless_refused},
};

/// A limit with a warning from this percentage on.
const NEARLY: u64 = 90;

/// What the host and the live model add to Asterisk's figures.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) sip_legs: u64,
    pub(super) average: f64,
    pub(super) free_mb: Option<u64>,
}

impl Load {
    pub(super) fn now(sip_legs: u64) -> Self {
        use procfs::Current;
        // Asterisk counts only these two as free.
        let free = procfs::Meminfo::current().map(|memory| (memory.mem_free + memory.buffers) >> 20);
        Self {
            sip_legs,
            average: procfs::LoadAverage::current().map_or(0.0, |load| load.one.into()),
            free_mb: free.ok(),
        }
    }
}

/// `is_native`: the setting `trunk_media` asks for native legs at every server.
pub(super) async fn inspect(ami: &Ami, load: Load, is_native: bool) -> Result<Vec<Finding>, AmiError> {
    // If Asterisk refuses these, its other refusals say nothing.
    let (settings, calls) = (
        ami.command("core show settings").await?,
        ami.command("core show calls").await?,
    );
    let rtp = unless_refused(ami.command("rtp show settings").await)?;
    let mut found = limits(
        &format!("{settings}\n{calls}\n{}", rtp.as_deref().unwrap_or_default()),
        load,
    );
    if rtp.is_none_or(|shown| !shown.contains("Port start")) {
        let remedy = "asterisk -rx 'module load res_rtp_asterisk.so', and remove its noload line from modules.conf";
        let finding = Check::AUDIO.fail("res_rtp_asterisk.so is not running, so no call has media", remedy);
        found.push(finding.causing().quoting(&["RTP engine"], 0));
    }
    let technologies = unless_refused(ami.command("bridge technology show").await)?;
    found.push(technologies.map_or_else(|| Check::BRIDGING.skipped("not reported"), |shown| bridging(&shown)));
    found.push(database(ami).await?);
    let version = unless_refused(ami.variable("", "VERSION()").await)?.unwrap_or_default();
    found.extend(
        [build(&version, is_native), hangup_crash(&version)]
            .into_iter()
            .flatten(),
    );
    let listed = unless_refused(ami.list(Action::new("PJSIPShowRegistrationsOutbound")).await)?;
    found.extend(listed.iter().flatten().filter_map(own_registration));
    Ok(found)
}

fn build(version: &str, is_native: bool) -> Option<Finding> {
    let seen = format!("Debian's Asterisk {version} has a patch that can silence one direction of a transcoded call");
    let other = "build Asterisk from its source at downloads.asterisk.org, which lacks that patch";
    is_patched(version).then(|| match is_native {
        true => Check::BUILD.warn(
            format!("{seen}, and native legs add cases"),
            format!("fed-node setting set trunk_media auto; or {other}"),
        ),
        false => Check::BUILD.skipped(format!("{seen}; use one codec everywhere, or {other}")),
    })
}

/// See "Crash at a hangup" in `docs/internals/asterisk-behaviour.md`.
fn hangup_crash(version: &str) -> Option<Finding> {
    let AsteriskVersion { major, minor, .. } = version.parse().ok()?;
    let mut affected = [(20, 18..21), (22, 8..11), (23, 2..5)].into_iter();
    let fixed = affected
        .find(|(branch, minors)| *branch == major && minors.contains(&minor))?
        .1
        .end;
    Some(Check::BUILD.skipped(format!(
        "Asterisk {major}.{minor} can crash on a busy host when a call is picked up; {major}.{fixed} removes the cause"
    )))
}

/// Why an inspection has broken off.
pub(super) fn unasked(why: &str) -> Finding {
    if !why.contains("shutting down") {
        return Check::OTHER.skipped(format!("Asterisk could not be asked: {why}"));
    }
    let seen = "Asterisk is shutting down, and refuses new calls until its last call has ended";
    let remedy = "asterisk -rx 'core abort shutdown', or end the remaining calls";
    Check::LIMITS
        .fail(seen, remedy)
        .causing()
        .quoting(&["active shutdown"], 0)
}

fn limits(shown: &str, load: Load) -> Vec<Finding> {
    let value = |label: &str| {
        let rest = shown.lines().find_map(|line| line.trim().strip_prefix(label))?;
        let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
        (value > 0.0).then_some(value)
    };
    let calls = shown.lines().find(|line| line.contains(" active call"));
    let Some(calls) = calls.and_then(|line| line.split(' ').next()?.parse::<u64>().ok()) else {
        return vec![Check::LIMITS.skipped("not reported")];
    };
    let edit = |option| format!("raise or remove {option} in asterisk.conf, and restart Asterisk");
    // Each leg takes an even port for RTP and the next for RTCP.
    let ports = value("Port end:").zip(value("Port start:"));
    let legs = ports.map(|(last, first)| ((last - first) / 2.0) as u64 + 1);
    let widen = "widen rtpstart to rtpend in rtp.conf, then: asterisk -rx 'module reload res_rtp_asterisk.so'";
    let counted = [
        (
            "calls (maxcalls)",
            calls,
            value("Maximum calls:").map(|most| most as u64),
            edit("maxcalls"),
        ),
        ("pairs of RTP ports", load.sip_legs, legs, widen.to_owned()),
    ];
    let (mut found, mut uses) = (Vec::new(), Vec::new());
    for (what, used, most, remedy) in counted {
        let Some(most) = most else { continue };
        let seen = format!("{used} of {most} {what} are in use");
        if used >= most {
            found.push(Check::LIMITS.fail(seen, remedy));
        } else if used.saturating_mul(100) >= most.saturating_mul(NEARLY) || most < 4 {
            found.push(Check::LIMITS.warn(seen, remedy));
        } else {
            uses.push(seen);
        }
    }
    if let Some(most) = value("Maximum load average:").filter(|most| load.average >= *most) {
        let seen = format!("the load average is {:.2}, and maxload is {most}", load.average);
        found.push(Check::LIMITS.fail(seen, edit("maxload")));
    }
    if let Some((least, free)) = value("Minimum free memory:").zip(load.free_mb)
        && (free as f64) < least
    {
        let remedy = "free memory, or lower minmemfree in asterisk.conf and restart Asterisk";
        found.push(Check::LIMITS.fail(format!("{free} MB are free, and minmemfree is {least}"), remedy));
    }
    if found.is_empty() {
        return vec![Check::LIMITS.ok(format!("none is reached; {}", uses.join("; ")))];
    }
    let texts = [
        "Maximum call limit",
        "Maximum loadavg",
        "system memory",
        "allocate a port",
    ];
    Vec::from_iter(found.into_iter().map(|finding| finding.causing().quoting(&texts, 0)))
}

/// A native bridge serves only some calls, and never one with a Local channel.
fn bridging(shown: &str) -> Finding {
    let is_usable = |row: &Vec<&str>| matches!(row[..], [_, "1to1Mix" | "MultiMix", _, "No"]);
    match shown
        .lines()
        .map(|row| row.split_whitespace().collect())
        .find(is_usable)
    {
        Some(row) => Check::BRIDGING.ok(format!("Asterisk has the bridge technology {}", row[0])),
        None => {
            let remedy = "asterisk -rx 'module load bridge_simple.so', and remove its noload line from modules.conf";
            let finding = Check::BRIDGING.fail("no module that bridges calls is running", remedy);
            finding.causing().quoting(&["bridge.c"], 0)
        }
    }
}

async fn database(ami: &Ami) -> Result<Finding, AmiError> {
    let action = |name| Action::new(name).with("Family", "fed-probe").with("Key", "written");
    // As long as a contact.
    let written = unless_refused(ami.send(action("DBPut").with("Val", "x".repeat(900))).await)?;
    unless_refused(ami.send(action("DBDel")).await)?;
    Ok(match written {
        Some(_) => Check::DATABASE.ok("it has stored a value"),
        None => {
            let finding = Check::DATABASE.fail("Asterisk cannot write astdb.sqlite3", DATABASE_REMEDY);
            finding.causing().quoting(&["db.c"], 0)
        }
    })
}

/// A registration of the administrator's at a provider.
fn own_registration(item: &Packet) -> Option<Finding> {
    let name = item.get("ObjectName");
    if item.event() != "OutboundRegistrationDetail" || name.starts_with(PREFIX) {
        return None;
    }
    let finding = match item.get("Status") {
        "Registered" => Check::TRUNKS.ok(format!("your registration {name} is accepted")),
        "Rejected" => {
            let remedy = format!("check its host and password, then: asterisk -rx 'pjsip send register {name}'");
            let finding = Check::TRUNKS.warn(format!("your registration {name} has failed"), remedy);
            finding.guessed().quoting(&[item.get("ClientUri")], 0)
        }
        _ => Check::TRUNKS.skipped(format!("your registration {name} is pending or stopped")),
    };
    Some(finding.about(name))
}

#[cfg(test)]
mod tests {
    use super::{super::Grade, *};

    fn worst(settings: &str, calls: &str, load: Load) -> (Grade, String) {
        let shown = format!("{settings}\n{calls}\n  Port start:      10000\n  Port end:        10019\n");
        let finding = limits(&shown, load).remove(0);
        (finding.grade, finding.seen)
    }

    #[test]
    fn each_limit_is_judged_by_its_use() {
        let (idle, free) = (
            Load::default(),
            "  Maximum calls:  Not set\n  Maximum load average:  0.000000",
        );
        assert_eq!(worst(free, "500 active calls", idle).0, Grade::Ok);
        let limited = |calls| {
            worst(
                "  Maximum calls:  10 (Current 4)",
                &format!("{calls} of 10 max active calls"),
                idle,
            )
        };
        assert_eq!(
            [8, 9, 10].map(|calls| limited(calls).0),
            [Grade::Ok, Grade::Warn, Grade::Fail]
        );
        let (sip_legs, average, free_mb) = (10, 3.0, Some(99));
        for (settings, load, part) in [
            (free, Load { sip_legs, ..idle }, "10 of 10 pairs of RTP ports"),
            (
                "  Maximum load average:  2.5",
                Load { average, ..idle },
                "maxload is 2.5",
            ),
            (
                "  Minimum free memory:  100 MB",
                Load { free_mb, ..idle },
                "minmemfree is 100",
            ),
        ] {
            let (grade, seen) = worst(settings, "1 active call", load);
            assert!(grade == Grade::Fail && seen.contains(part), "{seen}");
        }
        assert_eq!(worst(free, "", idle).0, Grade::Skipped);
    }

    #[test]
    fn debians_build_is_named_and_never_counts_as_ok() {
        let grades = |version| [false, true].map(|is_native| build(version, is_native).map(|found| found.grade));
        assert_eq!(grades("22.10.1~dfsg+~cs6-1"), [Some(Grade::Skipped), Some(Grade::Warn)]);
        assert_eq!(grades("22.10.1"), [None, None]);
    }

    #[test]
    fn the_versions_that_crash_at_a_hangup_are_named() {
        let versions = ["16.9.0", "20.18.0", "22.7.0", "22.10.1~dfsg", "22.11.0", ""];
        assert_eq!(
            versions.map(|version| hangup_crash(version).is_some()),
            [false, true, false, true, false, false]
        );
    }

    #[test]
    fn a_native_holding_or_suspended_bridge_is_not_enough() {
        let others = "Name Type Priority Suspended\nnative_rtp Native 90 No\nholding_bridge Holding 50 No\n";
        let with = |row| bridging(&format!("{others}{row}")).grade;
        let rows = ["", "simple_bridge 1to1Mix 50 Yes", "softmix MultiMix 10 No"];
        assert_eq!(rows.map(with), [Grade::Fail, Grade::Fail, Grade::Ok]);
    }
}
