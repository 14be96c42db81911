//! Imported users whose phones register, refresh and move between servers.

use anyhow::{Result, ensure};
use fed_chaos::seeded::Seeded;
use fed_tests::lab::{Lab, password_of};
use fed_tests::load::disable_qualify;
use fed_tests::load::storm::{Storm, User};

const USERS: usize = 600;
const CONCURRENT: usize = 4;
const ROUNDS: usize = 6;

pub(crate) fn run(lab: &Lab) -> Result<()> {
    let names = Vec::from_iter((0..USERS).map(|user| format!("staff{user}")));
    let row = |(name, number): (&String, u32)| format!("{name},{name},{number},{},{name}", password_of(name));
    disable_qualify(lab)?;
    lab.import_csv(
        "user,device,numbers,password,mailbox",
        names.iter().zip(50_000..).map(row),
    )?;

    let servers = lab.hosts.len() as u64;
    let anywhere = |_: &User, random: &mut Seeded| usize::try_from(random.below(servers)).ok();
    let wave = Storm::new(lab, names, CONCURRENT)?.wave(ROUNDS, anywhere, |_| Ok(()))?;
    ensure!(wave.moves() > USERS, "only {} phones moved", wave.moves());
    Ok(())
}
