//! Creates the sounds, menus and schedules of a case.

use std::fs;

use anyhow::Result;
use fed_tests::phone::labelled_wav;

use crate::support::Roles;
use crate::support::office::wait_extension;

/// Uploads a sound with these flags, and returns its name, which is also the prompt that a phone hears.
pub(crate) fn sound_with(t: &Roles<'_>, stem: &str, flags: &str) -> Result<String> {
    let name = t.name(stem);
    let file = t.lab.folder().join(format!("{name}.wav"));
    fs::write(&file, labelled_wav(&name))?;
    t.run(&format!("sound add {name} --file {} {flags}", file.display()))?;
    Ok(name)
}

pub(crate) fn sound(t: &Roles<'_>, stem: &str) -> Result<String> {
    sound_with(t, stem, "")
}

/// Adds a menu or a schedule, and returns its name and number.
pub(crate) fn numbered(t: &Roles<'_>, kind: &str, flags: &str) -> Result<(String, String)> {
    let (name, number) = (t.name(kind), t.number());
    t.run(&format!("{kind} add {name} --number {number} {flags}"))?;
    wait_extension(t, &number)?;
    Ok((name, number))
}

/// A menu with a greeting of its own.
pub(crate) struct Menu {
    pub(crate) name: String,
    pub(crate) number: String,
    pub(crate) greeting: String,
}

impl Menu {
    pub(crate) fn add(t: &Roles<'_>, flags: &str) -> Result<Self> {
        let greeting = sound(t, "greeting")?;
        let (name, number) = numbered(t, "menu", &format!("--greeting {greeting} {flags}"))?;
        Ok(Self { name, number, greeting })
    }
}
