//! What an Asterisk can do, as data: one row per difference between versions, not one branch.

use super::{AriClient, AriError, AsteriskInfo, AsteriskVersion};

/// A difference between versions that the federation cares about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Feature {
    /// The hop into Stasis and back is quick on an unanswered channel (2 ms, not 200 ms).
    QuickStasis,
    /// `redirect_method` of an endpoint can be read back; without it a partial PUT resets the field.
    RedirectMethodReadable,
    /// `qualify_2xx_only` of an aor.
    Qualify2xxOnly,
    /// `password_digest` of an auth.
    PasswordDigest,
    /// `PUT /applications/{app}/eventFilter`.
    EventFilter,
    /// `protocol_id` of a channel: the SIP Call-ID.
    ChannelProtocolId,
    /// `send_contact_status_on_update_registration`: events on refresh.
    RefreshEvents,
    /// REST calls over the WebSocket.
    RestOverWebSocket,
    /// ARI connections that Asterisk opens itself.
    OutboundWebSocket,
    /// An endpoint can be put in maintenance: its REGISTERs get 503.
    EndpointMaintenance,
    /// An endpoint can take the codecs of an offer in the order of whoever calls (`incoming_call_offer_pref`).
    CallOfferPreference,
    /// A header in a redirect's Contact (`?X-Fed=..`) is sent on.
    RedirectHeaders,
    /// chan_sip still exists.
    ChanSip,
}

/// In which versions a feature exists: from the release given on each branch, and on every branch after the last one; an optional first major
/// version without it.
struct Row {
    feature: Feature,
    name: &'static str,
    since: &'static [AsteriskVersion],
    gone_in: Option<u16>,
}

const fn v(major: u16, minor: u16, patch: u16) -> AsteriskVersion {
    AsteriskVersion::new(major, minor, patch)
}

const fn row(feature: Feature, name: &'static str, since: &'static [AsteriskVersion]) -> Row {
    Row {
        feature,
        name,
        since,
        gone_in: None,
    }
}

/// Checked against the source of every minor release from 16.0 to 23.4, except `RedirectHeaders`, which depends on
/// pjproject and was only observed on 16.28 and 22.10. Profile options are not listed: they are probed.
const ROWS: &[Row] = &[
    row(
        Feature::QuickStasis,
        "quick-stasis",
        &[v(18, 25, 0), v(20, 10, 0), v(21, 5, 0)],
    ),
    row(
        Feature::RedirectMethodReadable,
        "redirect-method-readable",
        &[v(20, 13, 0), v(21, 8, 0), v(22, 3, 0)],
    ),
    row(
        Feature::Qualify2xxOnly,
        "qualify-2xx-only",
        &[v(20, 12, 0), v(21, 7, 0), v(22, 2, 0)],
    ),
    row(
        Feature::PasswordDigest,
        "password-digest",
        &[v(20, 12, 0), v(21, 7, 0), v(22, 2, 0)],
    ),
    row(Feature::EventFilter, "event-filter", &[v(16, 3, 0)]),
    row(
        Feature::ChannelProtocolId,
        "channel-protocol-id",
        &[v(16, 27, 0), v(18, 13, 0), v(19, 5, 0)],
    ),
    row(Feature::RefreshEvents, "refresh-events", &[v(16, 2, 0)]),
    row(
        Feature::RestOverWebSocket,
        "rest-over-websocket",
        &[v(20, 14, 0), v(21, 9, 0), v(22, 4, 0)],
    ),
    row(
        Feature::OutboundWebSocket,
        "outbound-websocket",
        &[v(20, 15, 0), v(21, 10, 0), v(22, 5, 0)],
    ),
    row(
        Feature::EndpointMaintenance,
        "endpoint-maintenance",
        &[v(20, 20, 0), v(22, 10, 0), v(23, 4, 0)],
    ),
    row(Feature::CallOfferPreference, "call-offer-preference", &[v(18, 0, 0)]),
    row(Feature::RedirectHeaders, "redirect-headers", &[v(22, 0, 0)]),
    Row {
        feature: Feature::ChanSip,
        name: "chan-sip",
        since: &[v(1, 0, 0)],
        gone_in: Some(21),
    },
];

impl Row {
    fn holds(&self, version: AsteriskVersion) -> bool {
        self.gone_in.is_none_or(|major| version.major < major) && is_since(self.since, version)
    }
}

/// True from the listed release of each listed branch, and on all branches after the last one.
fn is_since(releases: &[AsteriskVersion], version: AsteriskVersion) -> bool {
    match releases.iter().find(|release| release.major == version.major) {
        Some(release) => version >= *release,
        None => releases.last().is_some_and(|last| version > *last),
    }
}

/// Differences that only the configuration files depend on.
impl AsteriskVersion {
    /// Knows `taskprocessor_overload_trigger`.
    pub(crate) fn has_overload_trigger(self) -> bool {
        is_since(&[v(16, 3, 0)], self)
    }

    /// Keeps the objects of `pjsip_wizard.conf` in a read-only store of their own.
    pub(crate) fn has_separate_wizard_store(self) -> bool {
        let is_certified = |first: Self| (first.major, first.minor) == (self.major, self.minor) && self >= first;
        is_since(&[v(18, 25, 0), v(20, 10, 0), v(21, 5, 0)], self)
            || [v(18, 9, 11), v(20, 7, 2)].into_iter().any(is_certified)
    }

    /// Raises no `ExtensionStatus` event for a new hint whose device is unavailable.
    pub(crate) fn has_silent_hints(self) -> bool {
        is_since(&[v(20, 21, 0), v(22, 11, 0), v(23, 5, 0)], self)
    }
}

/// What one Asterisk can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Its version.
    pub version: AsteriskVersion,
    features: Vec<Feature>,
}

impl Capabilities {
    /// What this version is known to do.
    pub fn of_version(version: AsteriskVersion) -> Self {
        Self {
            version,
            features: ROWS
                .iter()
                .filter(|row| row.holds(version))
                .map(|row| row.feature)
                .collect(),
        }
    }

    /// True where this Asterisk has the feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Names of its features, for the map and for people.
    pub fn names(&self) -> Vec<&'static str> {
        ROWS.iter()
            .filter(|row| self.has(row.feature))
            .map(|row| row.name)
            .collect()
    }
}

impl AriClient {
    /// Asks the Asterisk what it is and derives what it can do.
    ///
    /// # Errors
    /// As [`AriClient::info`].
    pub async fn capabilities(&self) -> Result<(AsteriskInfo, Capabilities), AriError> {
        let info = self.info().await?;
        let capabilities = Capabilities::of_version(info.version);
        Ok((info, capabilities))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(version: AsteriskVersion, feature: Feature) -> bool {
        Capabilities::of_version(version).has(feature)
    }

    #[test]
    fn features_follow_the_release_of_each_branch() {
        for (version, expected) in [
            (v(16, 28, 0), false),
            (v(20, 11, 9), false),
            (v(20, 12, 0), true),
            (v(21, 6, 0), false),
            (v(21, 7, 0), true),
            (v(22, 1, 0), false),
            (v(22, 10, 1), true),
            (v(23, 0, 0), true),
        ] {
            assert_eq!(has(version, Feature::PasswordDigest), expected, "{version}");
        }
    }

    #[test]
    fn a_branch_without_the_backport_does_not_have_it() {
        for (feature, without, with) in [
            (Feature::RedirectMethodReadable, v(18, 26, 4), v(20, 13, 0)),
            (Feature::RedirectMethodReadable, v(22, 2, 0), v(23, 0, 0)),
            (Feature::QuickStasis, v(19, 8, 0), v(18, 25, 0)),
            (Feature::RestOverWebSocket, v(21, 8, 0), v(21, 9, 0)),
            (Feature::EndpointMaintenance, v(21, 12, 0), v(20, 20, 0)),
            (Feature::EndpointMaintenance, v(23, 3, 0), v(23, 4, 0)),
        ] {
            assert!(!has(without, feature) && has(with, feature), "{feature:?}");
        }
    }

    #[test]
    fn what_16_and_22_differ_in_is_data() {
        assert!(!has(v(16, 28, 0), Feature::QuickStasis));
        assert!(has(v(22, 10, 1), Feature::QuickStasis));
        assert!(has(v(16, 28, 0), Feature::ChanSip));
        assert!(!has(v(22, 10, 1), Feature::ChanSip));
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = ROWS.iter().map(|r| r.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ROWS.len());
    }
}
