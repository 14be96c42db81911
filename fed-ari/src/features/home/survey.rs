//! Finds a home's extensions, groups, queues and emergency routes in what its Asterisk has loaded.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use fed_core::{
    features::home::{Home, Login, Phone, Survey, is_context, is_digits},
    kinds::{DeviceOptions, Kind, Profile},
    map::MapView,
    records::CODECS,
    services::{DEFAULT_EMERGENCY_NUMBERS, EMERGENCY_NUMBERS, Pattern, Patterns},
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    database::Families,
    dialplan::{self, Dialplan, Extension, Tree},
    freepbx,
};
use crate::{
    ami::Ami,
    call::Result,
    client::{AriClient, AriError, EndpointState, Fields, IN_BULK, ObjectType, patiently},
    digest::md5_hex,
    names::{PREFIX, PUBLISHER, is_ours},
};

/// A longer number that only a pattern matches is more likely an outside one.
const LONGEST_BY_PATTERN: usize = 6;

/// What a phone needs of its endpoint and aor at another server. NAT settings are not among them: it is elsewhere.
const CARRIED: &str = "allow_transfer aor.qualify_frequency dtmf_mode ice_support language media_encryption \
                       media_encryption_optimistic rtcp_mux srtp_tag_32 use_avpf";

/// An endpoint of the administrator's.
#[derive(Default)]
pub(super) struct Endpoint {
    pub(super) name: String,
    pub(super) fields: Fields,
    /// Its auth and aor, if it has exactly one.
    pub(super) auth: Option<Fields>,
    pub(super) aor: Option<Fields>,
    /// Whether it is tied to a transport other than UDP over IPv4.
    pub(super) is_tied: bool,
    pub(super) state: EndpointState,
}

/// All that a survey reads.
pub(super) struct Listing {
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) dialplan: Dialplan,
}

/// The result of a survey.
#[derive(Default)]
pub(super) struct Found {
    pub(super) survey: Survey,
    /// The context that holds its extensions, and gets the numbers of the other servers.
    pub(super) directory: String,
    /// Each emergency extension, with the context in which to dial it.
    pub(super) emergency: Vec<(String, String)>,
    /// The context of each published number's hint.
    pub(super) hints: HashMap<String, String>,
    /// The numbers and patterns that mean something else here, each with its context.
    pub(super) numbers: HashMap<String, String>,
    pub(super) patterns: Vec<(Pattern, String)>,
    /// What the administrator should know.
    pub(super) notes: Vec<String>,
}

impl Endpoint {
    fn get(&self, name: &str) -> &str {
        self.fields.get(name).unwrap_or_default()
    }

    pub(super) fn awaits_qualify(&self) -> bool {
        self.state != EndpointState::Online && self.option("aor.qualify_frequency").is_some()
    }

    /// The name and number of its caller ID.
    fn caller_id(&self) -> (&str, &str) {
        let (name, number) = self
            .get("callerid")
            .rsplit_once('<')
            .unwrap_or(("", self.get("callerid")));
        (name.trim().trim_matches('"'), number.trim_end_matches('>'))
    }

    async fn read(ari: &AriClient, name: String, state: EndpointState) -> std::result::Result<Option<Self>, AriError> {
        let get = async |kind, id: &str| match id.is_empty() || id.contains(',') {
            true => Ok(None),
            false => patiently(|| ari.get_object(kind, id)).await,
        };
        let fields = get(ObjectType::Endpoint, &name).await?;
        let Some(fields) = fields.filter(|of| !is_ours(&name, &of.joined("aors")) && !of.joined("aors").is_empty())
        else {
            return Ok(None);
        };
        Ok(Some(Self {
            auth: get(ObjectType::Auth, &fields.joined("auth")).await?,
            aor: get(ObjectType::Aor, &fields.joined("aors")).await?,
            is_tied: false,
            state,
            name,
            fields,
        }))
    }

    /// How many contacts may register on it, if the federation can follow that.
    fn max_contacts(&self) -> std::result::Result<u8, String> {
        let aor = self.aor.as_ref().filter(|_| self.get("aors") == self.name);
        let aor = aor.ok_or("its endpoint needs one aor, of the same name")?;
        let most = aor.get("max_contacts").and_then(|most| most.parse().ok());
        Ok(most
            .filter(|most| (1..=10).contains(most))
            .ok_or("its aor needs a max_contacts of 1 to 10")?)
    }

    fn login(&self, realm: &str) -> std::result::Result<Login, String> {
        self.max_contacts()?;
        let has_acl = !(self.get("acl").is_empty() && self.get("contact_acl").is_empty());
        let obstacles = [
            (has_acl, "its endpoint has an ACL, which holds only here"),
            (
                self.is_tied,
                "its endpoint is tied to a transport other than UDP; without `transport`, it can use any",
            ),
            (self.get("media_encryption") == "dtls", "it uses DTLS or WebRTC"),
            (
                !self.get("outbound_proxy").is_empty(),
                "its endpoint has an outbound proxy",
            ),
        ];
        if let Some((_, why)) = obstacles.iter().find(|(applies, _)| *applies) {
            return Err((*why).to_owned());
        }
        let auth = self.auth.as_ref().ok_or("its endpoint needs exactly one auth")?;
        let field = |name| auth.get(name).unwrap_or_default();
        let stored = [field("md5_cred"), field("password_digest").trim_start_matches("MD5:")];
        let is_digest = |text: &&str| text.len() == 32 && text.bytes().all(|c| c.is_ascii_hexdigit());
        let md5_ha1 = match stored.into_iter().find(is_digest) {
            None if field("password").is_empty() => return Err("its auth has no password or MD5 digest".to_owned()),
            None => md5_hex(&format!("{}:{realm}:{}", field("username"), field("password"))),
            Some(digest) if [field("realm"), "asterisk"].into_iter().find(|of| !of.is_empty()) == Some(realm) => {
                digest.to_ascii_lowercase()
            }
            Some(_) => return Err(format!("its digest is not for the federation's realm {realm}")),
        };
        if field("username").is_empty() || DeviceOptions::new(None, Some(field("username"))).validate().is_err() {
            return Err("its authentication name has characters that the federation does not allow".to_owned());
        }
        let codecs = self
            .get("allow")
            .split(['(', '|', ')'])
            .filter(|codec| CODECS.contains(codec));
        Ok(Login {
            auth_name: field("username").to_owned(),
            md5_ha1,
            codecs: codecs.take(16).map(str::to_owned).collect(),
            options: CARRIED
                .split_whitespace()
                .filter_map(|name| self.option(name))
                .collect(),
        })
    }

    fn option(&self, name: &str) -> Option<(String, String)> {
        let value = match name.strip_prefix("aor.") {
            Some(name) => self.aor.as_ref()?.get(name)?,
            None => self.get(name),
        };
        let value = match value {
            "true" => "yes",
            "false" => "no",
            other => other,
        };
        let is_default = ["", "0", "rfc4733", if name == "allow_transfer" { "yes" } else { "no" }].contains(&value);
        (!is_default && Profile::accepts(name, value)).then(|| (name.to_owned(), value.to_owned()))
    }

    fn phone(&self, number: &str, realm: &str) -> Phone {
        let of_aor = self.aor.as_ref().and_then(|aor| aor.get("mailboxes"));
        let mut mailboxes = of_aor
            .into_iter()
            .chain([self.get("mailboxes")])
            .flat_map(|list| list.split(','));
        Phone {
            endpoint: self.name.clone(),
            number: number.to_owned(),
            name: self.caller_id().0.chars().take(80).collect(),
            mailbox: mailboxes
                .find(|name| !name.is_empty())
                .map(|name| match name.contains('@') {
                    true => name.to_owned(),
                    false => format!("{name}@default"),
                }),
            max_contacts: self.max_contacts().ok(),
            login: self.login(realm),
        }
    }
}

impl Listing {
    /// Fails unless all of it was read, so that nothing is taken for deleted.
    pub(super) async fn read(ari: &AriClient, ami: &Ami, context: &str) -> Result<Self> {
        let families = Families::read(ami).await?;
        families.load(ami).await?;
        let listed = ari.endpoints("PJSIP").await?;
        if !listed.iter().any(|of| of.resource == PUBLISHER) {
            return Err("Asterisk has not loaded its PJSIP endpoints".into());
        }
        let own = listed.into_iter().filter(|of| !of.resource.starts_with(PREFIX));
        let reads = stream::iter(own).map(|of| Endpoint::read(ari, of.resource, of.state));
        let endpoints: Vec<_> = reads.buffered(IN_BULK).try_collect().await?;
        families.check(ami).await?;
        let (mut endpoints, mut tied) = (Vec::from_iter(endpoints.into_iter().flatten()), HashMap::new());
        for endpoint in endpoints.iter_mut().filter(|of| !of.get("transport").is_empty()) {
            let transport = endpoint.get("transport").to_owned();
            if !tied.contains_key(&transport) {
                let option = |name| format!("AST_SORCERY(res_pjsip,transport,{transport},{name})");
                let is_udp = ami.variable("", &option("protocol")).await? == "udp";
                let is_ipv6 = ami.variable("", &option("bind")).await?.starts_with('[');
                tied.insert(transport.clone(), !is_udp || is_ipv6);
            }
            endpoint.is_tied = tied.get(&transport) == Some(&true);
        }
        let contexts = BTreeSet::from_iter(endpoints.iter().map(|of| of.get("context")).chain([context]));
        let dialplan = Dialplan::read(ami, contexts.into_iter().map(str::to_owned).collect()).await?;
        Ok(Self { endpoints, dialplan })
    }

    /// The context in which most phones have a number.
    pub(super) fn context_of_phones(&self) -> Option<&str> {
        let mut used = BTreeMap::<&str, usize>::new();
        for context in self.endpoints.iter().map(|of| of.get("context")) {
            *used.entry(context).or_default() += 1;
        }
        let scores = used.into_iter().filter(|(context, _)| is_context(context));
        let scores = scores.map(|(context, users)| (self.numbered(&self.dialplan.tree(context)).len(), users, context));
        scores
            .max()
            .filter(|(phones, ..)| *phones > 0)
            .map(|(.., context)| context)
    }

    /// The endpoints that are phones, each with its number and the extension that takes its calls.
    fn numbered<'a>(&'a self, tree: &Tree<'a>) -> Vec<(&'a Endpoint, &'a str, &'a Extension)> {
        let is_freepbx = freepbx::manages(tree);
        let mut named = HashMap::new();
        let namings: [fn(&Extension) -> Vec<&str>; 2] = [Extension::shows, |of| of.rings().unwrap_or_default()];
        for naming in namings {
            for extension in tree.extensions.iter().filter(|of| is_digits(&of.name)) {
                if let [endpoint] = naming(extension)[..] {
                    named.entry(endpoint).or_insert(extension.name.as_str());
                }
            }
        }
        let mut trees = HashMap::new();
        let number = |endpoint: &'a Endpoint| {
            let (name, context) = (endpoint.name.as_str(), endpoint.get("context"));
            let own = &*trees.entry(context).or_insert_with(|| self.dialplan.tree(context));
            let numbers = [Some(name), named.get(name).copied(), Some(endpoint.caller_id().1)];
            numbers.into_iter().flatten().find_map(|number| {
                let taker = tree.find(number).filter(|_| is_digits(number))?;
                let is_extension = match is_freepbx {
                    true => name == number && tree.named(number).any(|of| of.context == freepbx::EXTENSIONS),
                    false => number.len() <= LONGEST_BY_PATTERN || named.get(name) == Some(&number),
                };
                // A gateway can have a number too, which gives an outside line. Its own context lacks that.
                let is_internal = is_freepbx || own.includes(&taker.context);
                (is_extension && is_internal).then_some((endpoint, number, taker))
            })
        };
        self.endpoints.iter().filter_map(number).collect()
    }

    /// Applies a home's record.
    pub(super) fn survey(&self, view: &MapView<'_>, home: &Home) -> Result<Found> {
        let (tree, context) = (self.dialplan.tree(&home.context), &home.context);
        if tree.extensions.is_empty() {
            return Err(format!("the context {context} does not exist or is empty").into());
        }
        let (phones, is_freepbx) = (self.numbered(&tree), freepbx::manages(&tree));
        // More likely a configuration that has failed to load.
        if phones.is_empty() {
            return Err(format!("no phone has a number in the context {context}").into());
        }
        if let Some((_, number, taker)) = phones.iter().find(|(.., taker)| tree.follows_federation(taker)) {
            let own = &taker.context;
            return Err(format!("{context} includes fed-users before {own}, which has {number}: reverse that").into());
        }
        let mut holders = BTreeMap::<&str, usize>::new();
        (phones.iter()).for_each(|(.., taker)| *holders.entry(&taker.context).or_default() += 1);
        let usual = holders
            .into_iter()
            .max_by_key(|(_, count)| *count)
            .map(|(name, _)| name);
        let directory = [is_freepbx.then_some(freepbx::EXTENSIONS), usual].into_iter().flatten();
        let mut found = Found {
            directory: directory
                .into_iter()
                .find(|name| is_context(name))
                .unwrap_or(context)
                .to_owned(),
            ..Found::default()
        };
        let rings_phones = BTreeSet::from_iter(phones.iter().map(|(.., taker)| (&taker.context, &taker.name)));
        let is_for_phones = |of: &Extension| rings_phones.contains(&(&of.context, &of.name));
        let endpoints = BTreeSet::from_iter(phones.iter().map(|(endpoint, ..)| endpoint.name.as_str()));
        let is_service = |of: &Extension| match is_freepbx {
            true => freepbx::SERVICES.contains(&of.context.as_str()),
            false => {
                of.call().is_some_and(|(application, _)| application == "Queue")
                    || of
                        .rings()
                        .is_some_and(|all| all.iter().all(|of| endpoints.contains(of)))
            }
        };
        found.find_emergency_routes(view, home, &tree, |of| is_for_phones(of) || is_service(of))?;
        let hidden = Patterns::of(home.hide.iter().chain(&found.survey.emergency));
        let realm = view.realm()?;
        for (endpoint, number, _) in phones.iter().filter(|(_, number, _)| hidden.find(number).is_none()) {
            let phone = endpoint.phone(number, &realm);
            let replaces = endpoint.aor.as_ref().and_then(|aor| aor.get("remove_existing")) == Some("true");
            if phone.login.is_ok() && phone.max_contacts == Some(1) && !replaces {
                let note = "its first REGISTER after a visit is refused, unless its aor has remove_existing=yes";
                found.notes.push(format!("{number}: {note}"));
            }
            found.survey.phones.push(phone);
        }
        let of_phones = BTreeSet::from_iter(phones.iter().map(|(_, number, _)| *number));
        let asked = Patterns::of(&home.publish);
        let names = tree.extensions.iter().map(|of| &of.name).chain(&home.publish);
        for number in BTreeSet::from_iter(names.filter(|name| is_digits(name) && !of_phones.contains(name.as_str()))) {
            let taker = tree.find(number).filter(|of| of.context != freepbx::CATCH_ALL);
            let is_asked = asked.find(number).is_some();
            match taker.filter(|taker| !tree.follows_federation(taker)) {
                _ if hidden.find(number).is_some() => {}
                Some(taker) if is_asked || number.len() > 1 && taker.name == *number && is_service(taker) => {
                    found.survey.services.push(number.clone());
                }
                None if is_asked => found
                    .notes
                    .push(format!("{number} is not published: {context} lacks it")),
                _ => {}
            }
        }
        for extension in tree.extensions.iter().rev() {
            let (name, context) = (extension.name.clone(), extension.context.clone());
            if is_digits(&name) && extension.hint.is_some() {
                found.hints.insert(name.clone(), context.clone());
            }
            if extension.steps.is_empty() || name.ends_with(['.', '!']) {
                continue;
            } else if !name.starts_with('_') {
                found.numbers.insert(dialplan::without_dashes(&name), context);
            } else if !is_for_phones(extension) {
                (found.patterns).extend(dialplan::pattern(&name).map(|of| (of, format!("{name} in {context}"))));
            }
        }
        found.numbers.extend(
            phones
                .iter()
                .map(|(_, number, taker)| ((*number).to_owned(), taker.context.clone())),
        );
        Ok(found)
    }
}

/// Whether a number, or a pattern of so few digits that it opens no outside line.
fn is_short(name: &str) -> bool {
    let positions = name
        .split('[')
        .map(|part| part.split_once(']').map_or(part.len(), |(_, rest)| 1 + rest.len()));
    !name.starts_with('_') || !name.ends_with(['.', '!']) && positions.sum::<usize>() <= 1 + LONGEST_BY_PATTERN
}

impl Found {
    /// The surest routes come first: the first number also takes the calls to other homes' emergency numbers.
    fn find_emergency_routes(
        &mut self,
        view: &MapView<'_>,
        home: &Home,
        tree: &Tree<'_>,
        is_internal: impl Fn(&Extension) -> bool,
    ) -> Result {
        let setting = view.setting(EMERGENCY_NUMBERS)?;
        let listed = setting
            .as_ref()
            .map_or(DEFAULT_EMERGENCY_NUMBERS, |of| of.value.as_str());
        let routed = |number: &str| {
            let taker = tree
                .find(number)
                .filter(|of| of.context != freepbx::CATCH_ALL && !is_internal(of))?;
            is_digits(number).then(|| (number.to_owned(), taker))
        };
        for number in home.emergency.iter().filter(|number| routed(number).is_none()) {
            self.notes
                .push(format!("{number} is no emergency route: {} lacks it", home.context));
        }
        let marked = tree.extensions.iter().filter(|of| freepbx::is_emergency_route(of));
        let marked = marked.map(|of| (dialplan::without_dashes(&of.name), *of));
        let mut guessed = Vec::from_iter(listed.split(',').map(str::trim).filter_map(routed));
        // A pattern such as `_9X.` is for a prefix, which its route takes off.
        let has_prefix = |name: &str| name.ends_with(['.', '!']) && name[1..].starts_with(|c: char| c.is_ascii_digit());
        guessed.retain(|(_, taker)| !has_prefix(&taker.name));
        guessed.sort_by_key(|(number, taker)| (taker.name != *number, !["112", "911"].contains(&number.as_str())));
        for (name, taker) in home
            .emergency
            .iter()
            .filter_map(|of| routed(of))
            .chain(marked)
            .chain(guessed)
        {
            let context = if tree.follows_federation(taker) {
                &taker.context
            } else {
                &home.context
            };
            if !is_short(&name) {
                self.notes.push(format!(
                    "the emergency route {name} is too broad for visitors; name its numbers with --emergency"
                ));
                continue;
            }
            let is_usable = name.len() <= 20 && Pattern::parse(&name).is_ok() && is_context(context);
            if is_usable && !self.survey.emergency.contains(&name) {
                self.survey.emergency.push(name.clone());
                self.emergency.push((name, context.clone()));
            }
        }
        Ok(())
    }
}
