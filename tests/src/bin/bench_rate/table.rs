//! The figures of each kind of server, beside those of plain Asterisk.

use std::collections::BTreeMap;

use crate::office::Kind;

/// A measured figure. They are printed in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Figure {
    Audio,
    OneHopAudio,
    SetUp,
    NodeSetUp,
    Ring,
    Rate,
    Calls,
    SetUpBesideUsers,
}

impl Figure {
    /// Its name, and the figure and the kind that it is compared with.
    fn describe(self, kind: Kind) -> (&'static str, (Self, Kind)) {
        let plain = |figure| (figure, Kind::Plain);
        match self {
            Self::Audio => ("CPU ms per second of audio", plain(self)),
            Self::OneHopAudio => ("the same with one media hop", plain(Self::Audio)),
            Self::SetUp => ("CPU ms per call set-up", plain(self)),
            Self::NodeSetUp => ("of that in fed-node", plain(Self::SetUp)),
            Self::Ring => ("ms until the caller hears ringing", plain(self)),
            Self::Rate => ("highest call rate", plain(self)),
            Self::Calls => ("most calls with audio", plain(self)),
            Self::SetUpBesideUsers => ("set-up beside many users, against none", (Self::SetUp, kind)),
        }
    }
}

#[derive(Default)]
pub(crate) struct Table(pub(crate) BTreeMap<(Figure, Kind), f64>);

impl Table {
    pub(crate) fn print(&self) {
        println!();
        for ((figure, kind), value) in &self.0 {
            let (name, base) = figure.describe(*kind);
            let against = match self.0.get(&base).filter(|_| *kind != Kind::Plain) {
                Some(base) if *figure == Figure::Ring => format!("{:+.1}", value - base),
                Some(base) => format!("x {:.2}", value / base),
                None => String::new(),
            };
            println!("{name:40} {:28} {value:8.2}  {against}", kind.name());
        }
    }
}
