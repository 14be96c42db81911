//! The Asterisk beside this node: over ARI, and in its files.

use fed_ari::client::{AriClient, AriError};
use fed_node_base::codes::Coded;
use fed_node_base::config::{Config, RedirectTransport};
use fed_node_base::install;

use super::ports;
use crate::doctor::{AsteriskFacts, Sip};

/// A global variable of the dialplan that nothing reads: setting it shows that the user may change something.
const HARMLESS: &str = "FED_DOCTOR";

/// What is found; none where the node has no Asterisk with ARI.
pub(super) async fn look(config: &Config) -> Option<AsteriskFacts> {
    let asterisk = &config.asterisk;
    if !asterisk.enabled || install::drivers::is_without_ari(config) {
        return None;
    }
    let mut facts = AsteriskFacts::default();
    let told = |error: AriError| format!("{error} [{}]", error.code());
    match AriClient::new(asterisk.ari()) {
        Err(error) => facts.version = Some(Err(told(error))),
        Ok(client) => match client.info().await {
            Err(error) => facts.version = Some(Err(told(error))),
            Ok(info) => {
                facts.version = Some(Ok(info.version));
                facts.may_write = Some(client.set_global(HARMLESS, "1").await.map_err(told));
                facts.modules = Some(client.modules().await.map_err(told).map(|modules| {
                    let running = modules.into_iter().filter(|module| module.status != "Not Running");
                    running.map(|module| module.name).collect()
                }));
            }
        },
    }
    // Without ARI, only the files can show that a missing module is the cause.
    let missing = install::modules::not_loaded(&asterisk.config_dir);
    if let Some(Err(why)) = &mut facts.version
        && !missing.is_empty()
    {
        let ari = ["res_ari.so", "res_ari_asterisk.so", "res_ari_model.so", "res_stasis.so"];
        if let Some(module) = missing.iter().find(|module| ari.contains(&module.as_str())) {
            *why = format!("ARI is unavailable because modules.conf does not load {module}");
        }
        let loaded = install::modules::needed()
            .into_iter()
            .filter(|module| !missing.contains(module));
        facts.modules = Some(Ok(loaded.collect()));
    }
    match install::wiring(config).await {
        Ok(wiring) => {
            facts.http_warning = wiring.http_warning;
            facts.refreshes = wiring.refreshes;
            facts.own_trunks = wiring.own_trunks;
            facts.open_lines = wiring.open_lines;
            facts.contexts = wiring.contexts;
            facts.files = Some(Ok(wiring.files));
        }
        Err(why) => facts.files = Some(Err(why)),
    }
    let (transport, why) = install::redirect_transport(config);
    facts.redirect_over_tcp = Some((transport == RedirectTransport::Tcp, why));
    let address = config.sip_advertised();
    let (address, answers) = ports::own_sip(address, install::udp_transport(&asterisk.config_dir).0).await;
    facts.sip = Some(Sip {
        answers,
        address,
        has_transport: install::has_transport(config),
    });
    Some(facts)
}
