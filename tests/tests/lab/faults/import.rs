//! A thousand users at once.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::Transport;

/// All Asterisks are to be ready this many seconds after the last acknowledgement.
const GOAL_S: f64 = 15.0;

/// Three Asterisks and nodes that are not optimized share the processors here, and those may be shared with others: more than this is no noise.
const TOO_LONG_S: f64 = 3.0 * GOAL_S;

pub(crate) fn import(lab: &mut Lab) -> Result<()> {
    const USERS: usize = 1_000;
    let file = lab.folder().join("users.csv");
    fed_tests::write_private(&file, &users_csv(USERS))?;
    let path = file.to_string_lossy().into_owned();
    let imported = lab.hosts[1].node()?.try_run(&["user", "import", &path])?;
    let (told, done) = (
        String::from_utf8_lossy(&imported.stderr),
        String::from_utf8_lossy(&imported.stdout),
    );
    ensure!(imported.status.success(), "{told}");
    let waited = told
        .lines()
        .find_map(|line| line.strip_prefix("provisioned on every Asterisk ")?.split(' ').next());
    let waited: f64 = waited.with_context(|| format!("said: {told}"))?.parse()?;
    ensure!(
        waited <= TOO_LONG_S,
        "ready only {waited} s after the last was acknowledged"
    );
    println!(
        "    {}; ready at every Asterisk {waited} s after the last was acknowledged (goal: {GOAL_S} s)",
        done.trim()
    );
    // The command's word is taken: no Asterisk is waited for here.
    for host in &lab.hosts {
        let (status, body) = host.asterisk.ari("GET", "/endpoints/PJSIP")?;
        ensure!(status == 200, "ARI answered {status}");
        let list: Vec<serde_json::Value> = serde_json::from_str(&body)?;
        let there = list
            .iter()
            .filter(|e| e["resource"].as_str().is_some_and(|r| r.starts_with("import")))
            .count();
        ensure!(there == USERS, "{} has {there} of {USERS} endpoints", host.name);
    }
    for (at, id) in [(0, "import0"), (1, "import500"), (2, "import999")] {
        let phone = lab.phone_of(id, Transport::Udp)?;
        phone
            .register(lab.hosts[at].sip())
            .with_context(|| format!("{id} at {}", lab.hosts[at].name))?;
    }
    let revision = |lab: &Lab| -> Result<serde_json::Value> { lab.hosts[1].node()?.json(&["user", "show", "import7"]) };
    let before = revision(lab)?;
    lab.hosts[1]
        .node()?
        .run(&["user", "import", &path])
        .context("the same file again")?;
    ensure!(before == revision(lab)?, "importing the same file again changed a user");

    let broken = lab.folder().join("broken.csv");
    fed_tests::write_private(&broken, &users_csv(3).replacen("import1,", "new&1,", 1))?;
    let refused = lab.hosts[1]
        .node()?
        .try_run(&["user", "import", &broken.to_string_lossy()])?;
    ensure!(!refused.status.success(), "a file with a bad id was taken");
    println!("    a bad file: {}", String::from_utf8_lossy(&refused.stderr).trim());
    beside_many(lab)
}

/// Each new aor has Asterisk look at every endpoint there is, and with 500 of them waiting it drops whatever phones say: some are written at a time.
fn beside_many(lab: &Lab) -> Result<()> {
    const MORE: usize = 300;
    let file = lab.folder().join("more.csv");
    fed_tests::write_private(&file, &csv("more", MORE))?;
    let phone = lab.phone_of("import0", Transport::Udp)?;
    let node = lab.hosts[1].node()?;
    let (mut registered, mut slowest) = (0, Duration::ZERO);
    std::thread::scope(|scope| {
        let importing = scope.spawn(|| node.try_run(&["user", "import", &file.to_string_lossy()]));
        while !importing.is_finished() {
            let asked = Instant::now();
            phone
                .register(lab.hosts[0].sip())
                .with_context(|| format!("REGISTER {registered} beside an import"))?;
            slowest = slowest.max(asked.elapsed());
            registered += 1;
            std::thread::sleep(Duration::from_millis(200));
        }
        let imported = importing.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??;
        ensure!(
            imported.status.success(),
            "{}",
            String::from_utf8_lossy(&imported.stderr)
        );
        println!(
            "    {}; {registered} REGISTERs meanwhile, the slowest answered after {slowest:?}",
            String::from_utf8_lossy(&imported.stderr).trim()
        );
        Ok(())
    })
}

fn users_csv(count: usize) -> String {
    csv("import", count)
}

fn csv(prefix: &str, count: usize) -> String {
    let mut text = String::from("user,name,numbers,device,password\n");
    let digit = prefix.len();
    for n in 0..count {
        let id = format!("{prefix}{n}");
        let password = fed_tests::lab::password_of(&id);
        text.push_str(&format!("{id},User {n},{digit}7{n:04},{id},{password}\n"));
    }
    text
}
