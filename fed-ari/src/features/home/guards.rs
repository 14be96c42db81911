//! What protects all endpoints of a home. It must hold at every server, or its phones do not roam.

use std::net::IpAddr;

use fed_core::kinds::Profile;
use ipnet::IpNet;

use crate::{
    ami::{Action, Ami, AmiError},
    runtime::config_file::unless_refused,
};

const UNREADABLE: &str = "it is unknown whether a global ACL protects it, because Asterisk does not list a pjsip.conf that \
                          links out of its folder; `#include` that file instead";

/// One list of a `type=acl` section. A request must pass all lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Acl {
    pub(super) section: String,
    /// Whether it is about the Contact header instead of the source address.
    pub(super) is_of_contact: bool,
    /// Networks, with `!` before those that are denied. The last one that matches decides.
    rules: Vec<String>,
}

pub(super) struct Guards {
    /// Of an auth that names none.
    pub(super) realm: String,
    /// Or why they are unknown.
    pub(super) acls: Result<Vec<Acl>, &'static str>,
}

impl Default for Guards {
    fn default() -> Self {
        Self {
            realm: "asterisk".to_owned(),
            acls: Ok(Vec::new()),
        }
    }
}

/// The rules in the output of `acl show NAME`.
fn named_rules(shown: &str) -> Vec<String> {
    let rule = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, "allow", "-", network] => Some(network.to_owned()),
        [_, "deny", "-", network] => Some(format!("!{network}")),
        _ => None,
    };
    shown.lines().filter_map(rule).collect()
}

impl Acl {
    /// The lists in the answer to `GetConfig`, and the named ones, which still lack their rules.
    pub(super) fn of<'t>(headers: impl Iterator<Item = (&'t str, &'t str)>) -> Vec<(Self, Option<String>)> {
        let (mut lists, mut section) = (Vec::<(Self, Option<String>)>::new(), "");
        for (header, line) in headers {
            section = if header.starts_with("Category-") { line } else { section };
            let Some((option, values)) = line.split_once('=').filter(|_| header.starts_with("Line-")) else {
                continue;
            };
            let kind = option.trim_start_matches("contact_");
            let list = Self {
                section: section.to_owned(),
                is_of_contact: kind != option,
                rules: Vec::new(),
            };
            let is_same = |(of, name): &(Self, Option<String>)| {
                name.is_none() && (&of.section, of.is_of_contact) == (&list.section, list.is_of_contact)
            };
            for value in values.split(',').map(str::trim).filter(|value| !value.is_empty()) {
                if kind == "acl" {
                    lists.push((list.clone(), Some(value.to_owned())));
                } else if ["permit", "deny"].contains(&kind) {
                    let at = lists.iter().position(is_same).unwrap_or(lists.len());
                    lists.extend((at == lists.len()).then(|| (list.clone(), None)));
                    let sign = if (kind == "deny") != value.starts_with('!') {
                        "!"
                    } else {
                        ""
                    };
                    lists[at]
                        .0
                        .rules
                        .push(format!("{sign}{}", value.trim_start_matches('!')));
                }
            }
        }
        lists
    }

    fn option(&self) -> &'static str {
        if self.is_of_contact { "contact_permit" } else { "permit" }
    }

    /// The line that lets in an address which it bars.
    pub(super) fn remedy(&self, address: IpAddr) -> Option<String> {
        let matches = |rule: &&String| {
            let network = rule.trim_start_matches('!');
            let (base, mask) = network.split_once('/').unwrap_or((network, ""));
            let network = base
                .parse()
                .ok()
                .and_then(|base: IpAddr| match (mask.parse(), mask.parse()) {
                    (Ok(bits), _) => IpNet::new(base, bits).ok(),
                    (_, Ok(mask)) => IpNet::with_netmask(base, mask).ok(),
                    _ => Some(base.into()),
                });
            network.is_some_and(|network| network.contains(&address))
        };
        let is_barred = self
            .rules
            .iter()
            .rfind(matches)
            .is_some_and(|rule| rule.starts_with('!'));
        is_barred.then(|| format!("{}={address}", self.option()))
    }
}

impl Guards {
    pub(super) async fn read(ami: &Ami) -> Result<Self, AmiError> {
        let settings = ami.command("pjsip show settings").await?;
        let realm = settings
            .lines()
            .find_map(|line| line.trim().strip_prefix("default_realm")?.split_once(':'));
        Ok(Self {
            realm: realm.map_or(Self::default().realm, |(_, realm)| realm.trim().to_owned()),
            acls: Self::read_acls(ami).await?,
        })
    }

    /// Asterisk has no command that lists them.
    async fn read_acls(ami: &Ami) -> Result<Result<Vec<Acl>, &'static str>, AmiError> {
        let file = |name| Action::new("GetConfig").with("Filename", name);
        if !ami
            .command("module show like res_pjsip_acl")
            .await?
            .contains("res_pjsip_acl.so")
        {
            return Ok(Ok(Vec::new()));
        }
        let mapped = unless_refused(ami.send(file("sorcery.conf").with("Category", "res_pjsip_acl")).await)?;
        if mapped.is_some_and(|section| section.headers().any(|(_, line)| line.starts_with("acl=realtime"))) {
            return Ok(Err("a global ACL in a database may protect it, which holds only here"));
        }
        let sections = match ami.send(file("pjsip.conf").with("Filter", "type=^acl$")).await {
            Err(AmiError::Refused { message, .. }) if message.contains("not found") => return Ok(Ok(Vec::new())),
            Err(AmiError::Refused { .. }) => return Ok(Err(UNREADABLE)),
            sections => sections?,
        };
        let mut acls = Vec::new();
        for (mut acl, name) in Acl::of(sections.headers()) {
            if let Some(name) = name {
                let shown = unless_refused(ami.command(&format!("acl show {name}")).await)?;
                // Asterisk lets nobody pass a list that it lacks.
                acl.rules = Some(named_rules(&shown.unwrap_or_default()))
                    .filter(|rules| !rules.is_empty())
                    .unwrap_or(vec!["!0.0.0.0/0".to_owned(), "!::/0".to_owned()]);
            }
            acls.extend(acl.rules.iter().any(|rule| rule.starts_with('!')).then_some(acl));
        }
        Ok(Ok(acls))
    }

    /// The options that give an endpoint at another server the same protection.
    pub(super) fn options(&self) -> Result<Vec<(String, String)>, String> {
        let mut options = Vec::<(String, String)>::new();
        for acl in self.acls.clone()? {
            let (name, value) = (acl.option(), acl.rules.join(","));
            if options.iter().any(|(other, _)| other == name) || !Profile::accepts(name, &value) {
                return Err(format!(
                    "the global ACL {} holds only here; other servers can take over one short list of networks",
                    acl.section
                ));
            }
            options.push((name.to_owned(), value));
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guards(lines: &str) -> Guards {
        let headers = lines
            .split(' ')
            .map(|line| (if line.contains('=') { "Line-0-0" } else { "Category-0" }, line));
        let acls = Acl::of(headers).into_iter().map(|(mut acl, name)| {
            let shown = "ACL: lan\n-----\n  0:  deny - 0.0.0.0/0.0.0.0\n  1: allow - 10.1.0.0/255.255.0.0";
            acl.rules.extend(name.iter().flat_map(|_| named_rules(shown)));
            acl
        });
        Guards {
            acls: Ok(acls.collect()),
            ..Guards::default()
        }
    }

    #[test]
    fn one_list_becomes_an_option_in_its_order_and_two_keep_the_phones_at_home() {
        let options = |lines| {
            guards(lines)
                .options()
                .map(|all| Vec::from_iter(all.iter().map(|(a, b)| format!("{a}={b}"))).join(" "))
        };
        assert_eq!(
            options("a type=acl permit=10.0.0.0/8 contact_deny=::/0 deny=10.1.0.0/16,!10.1.0.7").as_deref(),
            Ok("permit=10.0.0.0/8,!10.1.0.0/16,10.1.0.7 contact_permit=!::/0")
        );
        assert_eq!(
            options("a acl=lan").as_deref(),
            Ok("permit=!0.0.0.0/0.0.0.0,10.1.0.0/255.255.0.0")
        );
        assert!(options("a acl=lan b deny=10.1.0.7").is_err_and(|why| why.contains("global ACL b")));
    }

    #[test]
    fn the_last_rule_that_matches_decides() {
        let acls = guards("a acl=lan").acls.expect("known");
        let remedy = |address: &str| acls[0].remedy(address.parse().expect("an address"));
        assert_eq!(
            [remedy("10.1.2.3"), remedy("::1"), remedy("10.2.0.1")],
            [None, None, Some("permit=10.2.0.1".to_owned())]
        );
    }

    mod fuzz {
        #[test]
        fn a_damaged_acl_gives_valid_options_or_none() {
            let corpus = [b"a type=acl deny=0.0.0.0/0.0.0.0 permit=10.0.0.0/8,!::1 contact_acl=lan".to_vec()];
            crate::fuzzing::fuzz("a global ACL", &corpus, &["!", ",", "/", "=", "contact_"], |bytes| {
                let guards = super::guards(&String::from_utf8_lossy(bytes));
                guards
                    .acls
                    .iter()
                    .flatten()
                    .for_each(|acl| drop(acl.remedy([10, 0, 0, 1].into())));
                let options = guards.options().unwrap_or_default();
                assert!(options.iter().all(|(_, value)| !value.contains([';', '$', '\r', '\n'])));
                !options.is_empty()
            });
        }
    }
}
