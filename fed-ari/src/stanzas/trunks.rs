//! Trunks that an administrator has between the same servers, as far as Asterisk's files show them.

use super::WIZARD_FILE;
use crate::conf::{ConfigFile, ConfigObject};
use crate::render::TRUNK_CONTEXT;

/// Whether Asterisk should identify by header first, so that it can tell the federation's requests from a trunk's.
///
/// Any endpoint can be such a trunk: one that registers looks like a phone. A server without endpoints is spared the
/// second scan of its identifies, and the administrator's own `match_header` keeps its precedence.
pub(super) fn wants_header_first(read: impl Fn(&'static str) -> ConfigFile) -> bool {
    let (pjsip, wizards) = (read("pjsip.conf"), read(WIZARD_FILE));
    let stores = read("sorcery.conf").options("res_pjsip", "endpoint");
    let has_endpoints = pjsip.objects().any(|object| object.option("type") == Some("endpoint"))
        || wizards.runs_programs()
        || wizards.objects().next().is_some()
        || stores.iter().any(|store| store.starts_with("realtime"));
    let sets = |file: &ConfigFile, option| {
        let mut objects = file.objects();
        objects.any(|object| object.option(option).is_some_and(|value| !value.is_empty()))
    };
    has_endpoints && !sets(&pjsip, "match_header") && !sets(&wizards, "identify/match_header")
}

/// An endpoint of the administrator's own that takes what comes from some addresses, in a context that sends no call on to the federation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnTrunk {
    /// The endpoint.
    pub endpoint: String,
    /// The context in which its calls arrive.
    pub context: String,
    /// The addresses, networks and names that it takes.
    pub takes: Vec<String>,
}

/// Those of a `pjsip.conf` whose context in `extensions.conf` does not include the federation's.
pub fn own_trunks(pjsip: &ConfigFile, extensions: &ConfigFile) -> Vec<OwnTrunk> {
    let of_type = |kind: &'static str| {
        pjsip
            .objects()
            .filter(move |object| object.option("type") == Some(kind))
    };
    let trunk = |identify: ConfigObject<'_>| {
        let endpoint = identify.option("endpoint")?.to_owned();
        let there = of_type("endpoint").find(|object| object.name() == endpoint)?;
        let context = there.option("context").unwrap_or("default").to_owned();
        let takes = identify.values("match").flat_map(|value| value.split(','));
        let takes = takes.map(|one| one.trim().to_owned()).collect();
        Some(OwnTrunk {
            endpoint,
            context,
            takes,
        })
    };
    let sends_on = |context: &str| {
        let mut sections = extensions.objects().filter(|section| section.name() == context);
        sections.any(|section| section.values("include").any(|included| included == TRUNK_CONTEXT))
    };
    let trunks = of_type("identify").filter_map(trunk);
    trunks.filter(|trunk| !sends_on(&trunk.context)).collect()
}

/// A way out that asks this server for no password, such as a carrier that goes by its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenLine {
    /// The endpoint.
    pub endpoint: String,
    /// The URI that it calls.
    pub to: String,
}

/// Those of a `pjsip.conf`: endpoints with a contact of their own and without `outbound_auth`.
pub fn open_lines(pjsip: &ConfigFile) -> Vec<OpenLine> {
    let objects = || pjsip.objects();
    let endpoints = objects().filter(|object| object.option("type") == Some("endpoint"));
    let open = endpoints.filter(|endpoint| endpoint.option("outbound_auth").is_none_or(str::is_empty));
    open.filter_map(|endpoint| {
        let named = |aor: &ConfigObject<'_>| {
            let aors = endpoint.option("aors").unwrap_or_default();
            aor.option("type") == Some("aor") && aors.split(',').any(|name| name.trim() == aor.name())
        };
        let to = objects().filter(named).find_map(|aor| aor.option("contact"))?;
        Some(OpenLine {
            endpoint: endpoint.name().to_owned(),
            to: to.to_owned(),
        })
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_goes_first_beside_own_endpoints_unless_they_match_headers_too() {
        let (endpoint, usual) = ("[a]\ntype=endpoint\n", Some("header,ip,username,anonymous"));
        let ordered = |order: &str| format!("{endpoint}[global]\ntype=global\nendpoint_identifier_order={order}\n");
        for (file, text, expected) in [
            ("pjsip.conf", "[udp]\ntype=transport\n", None),
            ("pjsip.conf", endpoint, usual),
            (
                "pjsip.conf",
                &ordered("username,ip,header,auth_username"),
                Some("header,username,ip,auth_username"),
            ),
            ("pjsip.conf", &ordered("header,ip"), None),
            (
                "pjsip.conf",
                &format!("{endpoint}[a]\ntype=identify\nmatch_header=X-A: b\n"),
                None,
            ),
            (WIZARD_FILE, "[a]\ntype=wizard\n", usual),
            (WIZARD_FILE, "[a]\ntype=wizard\nidentify/match_header=X-A: b\n", None),
            ("sorcery.conf", "[res_pjsip]\nendpoint=realtime,ps_endpoints\n", usual),
        ] {
            let read = |name: &str| ConfigFile::parse(if name == file { text } else { "" }, |_| Vec::new());
            let block = super::super::Refreshes::with(&read("pjsip.conf"), true, wants_header_first(read)).block();
            let order = block
                .lines()
                .find_map(|line| line.strip_prefix("endpoint_identifier_order="));
            assert_eq!(order, expected, "{text}");
        }
    }

    #[test]
    fn a_trunk_whose_context_does_not_send_calls_on_is_found() {
        let read = |text: &str| ConfigFile::parse(text, |_| Vec::new());
        let pjsip = read(
            "[pbx2]\ntype=endpoint\ncontext=from-pbx\n[pbx2]\ntype=identify\nendpoint=pbx2\nmatch=192.0.2.2, 192.0.2.3\nmatch=pbx2.example\n[alone]\ntype=endpoint\n",
        );
        let found = own_trunks(&pjsip, &read("[from-pbx]\nexten => _X.,1,Dial(PJSIP/${EXTEN})\n"));
        let expected = OwnTrunk {
            endpoint: "pbx2".to_owned(),
            context: "from-pbx".to_owned(),
            takes: ["192.0.2.2", "192.0.2.3", "pbx2.example"].map(str::to_owned).to_vec(),
        };
        assert_eq!(found, [expected]);
        let mended = read("[from-pbx]\ninclude => elsewhere\ninclude => fed-trunk\ninclude => more\n");
        assert_eq!(own_trunks(&pjsip, &mended), []);
    }

    #[test]
    fn a_line_that_asks_for_no_password_is_found() {
        let text = "[open]\ntype=endpoint\naors=a, open\n[open]\ntype=aor\ncontact=sip:carrier.example\n\
                    [closed]\ntype=endpoint\naors=closed\noutbound_auth=closed\n[closed]\ntype=aor\ncontact=sip:192.0.2.7\n\
                    [phone]\ntype=endpoint\naors=phone\n[phone]\ntype=aor\nmax_contacts=1\n";
        let expected = OpenLine {
            endpoint: "open".to_owned(),
            to: "sip:carrier.example".to_owned(),
        };
        assert_eq!(open_lines(&ConfigFile::parse(text, |_| Vec::new())), [expected]);
    }
}
