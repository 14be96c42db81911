//! Where a call comes from. Only channel names identify a device; a caller chooses its own caller ID.

use fed_core::{
    ids::{DeviceId, UserId},
    services::{Live, Origin},
};

use super::Ask;
use crate::render::device_of_channel;

/// What the current dialplan reports in addition to an [`Ask`]. The default stands for the dialplan of 8f4c0ed.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) channel: String,
    pub(super) origin: Origin,
    /// The device that forwarded or transferred the call.
    diverter: Option<DeviceId>,
    /// Whether the dialplan can run services.
    pub(super) services: bool,
}

impl Source {
    /// `argument` is `BLINDTRANSFER|FORWARDERNAME|TRANSFERERNAME|FED_ORIGIN`.
    pub(super) fn read(channel: &str, argument: Option<&String>) -> Self {
        let fields: Vec<&str> = argument.iter().flat_map(|argument| argument.split('|')).collect();
        let (origin, diverter) = match fields[..] {
            [] | ["", "", "", ""] => (Origin::Dialled, ""),
            ["", "", "", "queue"] => (Origin::Queue, ""),
            ["", "", "", "overflow"] => (Origin::Overflow, ""),
            ["", "", "", "inbound"] => (Origin::Inbound, ""),
            ["", "", by, ..] => (Origin::Transferred, by),
            ["", by, ..] => (Origin::Forwarded, by),
            [by, ..] => (Origin::Transferred, by),
        };
        Self {
            channel: channel.to_owned(),
            origin,
            diverter: device_of_channel(diverter),
            services: argument.is_some(),
        }
    }

    pub(super) fn actor(&self, ask: &Ask) -> Option<DeviceId> {
        match self.origin {
            Origin::Dialled => ask.device.clone(),
            _ => self.diverter.clone(),
        }
    }
}

/// [`Live`] for any channel at this node. An empty channel name stands for a dry run, which changes nothing.
pub(crate) trait LiveState: Send + Sync + 'static {
    fn calls(&self, user: &UserId, channel: &str) -> usize;
    fn turn(&self, group: &str, channel: &str) -> usize;
}

/// [`LiveState`] as one channel sees it.
pub(super) struct ChannelView<'a>(pub(super) Option<&'a dyn LiveState>, pub(super) &'a str);

impl Live for ChannelView<'_> {
    fn calls(&self, user: &UserId) -> usize {
        self.0.map_or(0, |state| state.calls(user, self.1))
    }

    fn turn(&self, group: &str) -> usize {
        self.0.map_or(0, |state| state.turn(group, self.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_diversion_names_the_device() {
        for (argument, origin, device) in [
            ("|||", Origin::Dialled, None),
            ("|||queue", Origin::Queue, None),
            ("PJSIP/a-01|PJSIP/b-02||queue", Origin::Transferred, Some("a")),
            ("|PJSIP/b-02||", Origin::Forwarded, Some("b")),
            ("||PJSIP/c-03|", Origin::Transferred, Some("c")),
            ("PJSIP/fed-node-2-04|||", Origin::Transferred, None),
        ] {
            let source = Source::read("PJSIP/caller-05", Some(&argument.to_owned()));
            assert_eq!(
                (source.origin, source.diverter.as_ref().map(DeviceId::as_str)),
                (origin, device)
            );
        }
        assert!(!Source::read("PJSIP/caller-05", None).services);
    }
}
