//! Floods, storms and partitions under traffic. Each needs the whole machine.

pub(crate) mod floods;
pub(crate) mod partitions;
pub(crate) mod recovery;
pub(crate) mod storm;
