//! Refuses to overwrite ARI credentials that another running fed-node uses.

use std::time::Duration;

use fed_ari::bridge::owner_of;
use fed_ari::client::AriClient;
use fed_ari::stanzas::{ConfigFile, StanzaOptions, installed};
use tokio::time::{Instant, sleep, timeout};

use super::Plan;
use crate::codes::Code;
use crate::config::Config;
use crate::datadir::cluster_dir;
use crate::{Exit, Failure, Outcome, talk};

const TOLD_WITHIN: Duration = Duration::from_secs(2);
/// The claim of a stopped node lasts ten seconds, as after a restore on the same server.
const CLAIM_EXPIRES: Duration = Duration::from_secs(11);

/// Refuses where another node serves this Asterisk now, by a user of ARI that would go or get another password.
///
/// # Errors
/// Which node that is, and what to do. Where nobody can be asked, nobody is served.
pub async fn refuse(config: &Config, plan: &Plan, options: &StanzaOptions) -> Outcome {
    let Some((username, password)) = plan.before("ari.conf").and_then(user) else {
        return Ok(());
    };
    if (username.as_str(), password.as_str()) == (&*options.ari_user, &*options.ari_password) {
        return Ok(());
    }
    let mut ari = config.asterisk.ari();
    (ari.username, ari.password) = (username, password);
    let Ok(client) = AriClient::new(ari) else { return Ok(()) };
    let own = fed_raft::inspect(&cluster_dir(&config.data_dir)).ok().flatten();
    let own = own.map(|own| format!("{}/{}", own.cluster, own.node));
    // The outer `None`: Asterisk did not answer.
    let other = async || {
        let owner = timeout(TOLD_WITHIN, owner_of(&client)).await.ok()?.ok()?;
        Some(owner.filter(|owner| Some(owner) != own.as_ref()))
    };
    let Some(Some(owner)) = other().await else {
        return Ok(());
    };
    talk!("waiting to see whether another fed-node ({owner}) still serves this Asterisk");
    let deadline = Instant::now() + CLAIM_EXPIRES;
    while Instant::now() < deadline {
        sleep(Duration::from_millis(500)).await;
        if other().await == Some(None) {
            return Ok(());
        }
    }
    let folder = config.asterisk.config_dir.display();
    let text = format!(
        "another fed-node ({owner}) serves the Asterisk of {folder}, and this would replace its ARI password: no \
         file was changed. Use that node's configuration (--config), give this node its own Asterisk, or stop the \
         other node permanently"
    );
    Err(Failure::new(Exit::Refused, text).coded(Code::SecondFedNode))
}

/// Name and password of the user that an installed block makes.
fn user(file: &str) -> Option<(String, String)> {
    let block = installed(file).ok()??;
    let block = ConfigFile::parse(block, |_| Vec::new());
    let mut users = block.objects();
    users.find_map(|user| Some((user.name().to_owned(), user.option("password")?.to_owned())))
}

#[cfg(test)]
mod tests {
    use fed_ari::stanzas::install;

    use super::*;

    #[test]
    fn the_user_of_an_installed_block_is_found() {
        let own = "[me]\ntype=user\npassword=mine\n";
        assert_eq!(user(own), None);
        let block = "[general](+)\nenabled=yes\n\n[fed]\ntype=user\npassword=canary\n";
        let file = install(own, block).expect("installs");
        assert_eq!(user(&file), Some(("fed".to_owned(), "canary".to_owned())));
    }
}
