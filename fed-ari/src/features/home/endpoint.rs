//! One endpoint of a home, and what its phone needs at another server.

use fed_core::{
    features::home::{Login, Phone},
    kinds::{DeviceOptions, Kind, Profile},
    records::CODECS,
};

use super::guards::Guards;
use crate::{
    client::{AriClient, AriError, EndpointState, Fields, ObjectType, patiently},
    digest::md5_hex,
    names::is_ours,
};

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

/// An endpoint's `set_var`. ARI lists each variable like an option.
pub(super) fn variables(endpoint: &Fields) -> impl Iterator<Item = (&str, &str)> {
    let is_variable = |name: &str| !(Profile::is_option(name) || name.starts_with('@'));
    endpoint
        .iter()
        .filter(move |(name, value)| is_variable(name) && !value.is_empty())
}

impl Endpoint {
    pub(super) fn get(&self, name: &str) -> &str {
        self.fields.get(name).unwrap_or_default()
    }

    pub(super) fn awaits_qualify(&self) -> bool {
        self.state != EndpointState::Online && self.option("aor.qualify_frequency").is_some()
    }

    /// The name and number of its caller ID.
    pub(super) fn caller_id(&self) -> (&str, &str) {
        let (name, number) = self
            .get("callerid")
            .rsplit_once('<')
            .unwrap_or(("", self.get("callerid")));
        (name.trim().trim_matches('"'), number.trim_end_matches('>'))
    }

    pub(super) async fn read(
        ari: &AriClient,
        name: String,
        state: EndpointState,
    ) -> std::result::Result<Option<Self>, AriError> {
        let get = async |kind, id: &str| match id.is_empty() || id.contains(',') {
            true => Ok(None),
            false => patiently(|| ari.get_object(kind, id)).await,
        };
        let fields = get(ObjectType::Endpoint, &name).await?;
        let Some(fields) = fields.filter(|of| !is_ours(&name, &of.joined("aors"))) else {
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

    /// Whether a phone can register on it.
    pub(super) fn takes_registrations(&self) -> bool {
        let most = self.aor.as_ref().map(|aor| aor.get("max_contacts"));
        most.map_or(!self.get("aors").is_empty(), |most| most != Some("0"))
    }

    /// The context in which its lamp keys look for hints.
    pub(super) fn lamp_context(&self) -> &str {
        Some(self.get("subscribe_context"))
            .filter(|name| !name.is_empty())
            .unwrap_or(self.get("context"))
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

    fn login(&self, guards: &Guards) -> std::result::Result<Login, String> {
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
        let realm = Some(field("realm"))
            .filter(|realm| !realm.is_empty())
            .unwrap_or(&guards.realm);
        if realm.len() > 80 || !realm.bytes().all(|c| c.is_ascii_graphic() && !br#""'\,:"#.contains(&c)) {
            return Err("its realm has characters that the federation does not allow".to_owned());
        }
        // Versions that have this option prefer a digest to a password. In earlier ones, `auth_type` decides.
        let algorithms = auth.get("supported_algorithms_uas");
        if algorithms.is_some_and(|all| !all.is_empty() && !all.split(',').any(|of| of.trim() == "MD5")) {
            return Err("its auth does not allow MD5, which the other servers use".to_owned());
        }
        let digests = field("password_digest")
            .split(',')
            .filter_map(|of| of.strip_prefix("MD5:"));
        let is_digest = |text: &&str| text.len() == 32 && text.bytes().all(|c| c.is_ascii_hexdigit());
        let digest = digests.chain([field("md5_cred")]).find(is_digest);
        let md5_ha1 = match (digest, algorithms.is_some(), field("auth_type")) {
            (Some(digest), true, _) | (Some(digest), _, "md5") => digest.to_ascii_lowercase(),
            (_, true, _) | (_, _, "userpass") if !field("password").is_empty() => {
                md5_hex(&format!("{}:{realm}:{}", field("username"), field("password")))
            }
            _ => return Err("its auth has no password or MD5 digest for its auth_type".to_owned()),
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
            realm: realm.to_owned(),
            md5_ha1,
            codecs: codecs.take(16).map(str::to_owned).collect(),
            options: CARRIED
                .split_whitespace()
                .filter_map(|name| self.option(name))
                .chain(guards.options()?)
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

    pub(super) fn phone(&self, number: &str, guards: &Guards) -> Phone {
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
            login: self.login(guards),
        }
    }
}
