//! Defines each hold music as a class in this Asterisk.

mod holder;

use std::{collections::BTreeMap, time::Duration};

use fed_core::kinds::{Kind, Music, Sound};

use crate::{
    call::{Feature, Result},
    names::{MUSIC_FILE, PREFIX},
    runtime::{Follower, Services, config_file::ConfigFile, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, _| {
    Box::pin(async move {
        tokio::join!(
            link::repeat("hold music", || keep(&services)),
            link::repeat("the music of remote parties", || holder::follow(&services))
        );
    })
});

const FILE: ConfigFile = ConfigFile(MUSIC_FILE);

/// How often the classes are compared with the audio on disk, which arrives later than its record.
const RECHECK: Duration = Duration::from_secs(1);

type Classes = BTreeMap<String, Vec<(&'static str, String)>>;

/// Each class with the sounds that this server holds. Asterisk stops the music at a file that is missing.
fn classes(services: &Services) -> Result<Classes> {
    let (snapshot, mut classes) = (services.port.local(), Classes::new());
    for (id, music) in snapshot.view().records::<Music>()? {
        let mut options = vec![("mode", "playlist".to_owned())];
        for sound in &music.value.sound {
            options.extend(
                services
                    .sound_file(&snapshot.view(), sound)?
                    .map(|file| ("entry", file)),
            );
        }
        // Without the class, Asterisk plays its own default.
        options.truncate(if options.len() == 1 { 0 } else { usize::MAX });
        classes.insert(format!("{PREFIX}{id}"), options);
    }
    Ok(classes)
}

async fn keep(services: &Services) -> Result {
    let ami = services.connected().await;
    let mut follower = Follower::new(services, &ami);
    let mut written: Classes = FILE
        .sections(&ami)
        .await?
        .into_iter()
        .map(|name| (name, vec![Default::default()]))
        .collect();
    loop {
        let wanted = classes(services)?;
        if wanted != written {
            for name in written.keys().filter(|name| !wanted.contains_key(*name)) {
                FILE.replace(&ami, name, &[]).await?;
            }
            for (name, options) in wanted
                .iter()
                .filter(|(name, options)| written.get(*name) != Some(options))
            {
                FILE.replace(&ami, name, options).await?;
            }
            ami.command("moh reload").await?;
        }
        written = wanted;
        let recheck = (!written.is_empty()).then_some(RECHECK);
        if !follower
            .next(recheck, |change| Follower::is_of(change, &[Music::NAME, Sound::NAME]))
            .await
        {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[test]
    fn a_class_lists_the_sounds_on_disk_in_order() {
        let office = Office::new();
        let [a, b, lost] = ["a", "b", "lost"].map(|id| office.add_sound(id));
        std::fs::remove_file(format!("{lost}.wav")).expect("succeeds");
        office.put("music", "jazz", r#"{"sound":["b","lost","a"]}"#);
        office.put("music", "mute", r#"{"sound":["lost"]}"#);
        let classes = classes(&office.services).expect("succeeds");
        assert_eq!(
            classes["fed-jazz"],
            [("mode", "playlist".to_owned()), ("entry", b), ("entry", a)]
        );
        assert_eq!(classes["fed-mute"], []);
    }
}
