//! The released paths of the items in [`crate::call`] and [`crate::features`].

pub use crate::call::hosting::{CAPABILITY, HOST_RETURNS, hosts, inability, return_to_host};
pub use crate::call::loops::find_loop;
pub use crate::call::national::NATIONAL_PREFIX;
pub use crate::call::pattern::{Pattern, Patterns};
pub use crate::call::service::{Service, ServiceCall};
pub use crate::call::stages::plan;
pub use crate::call::{Call, Live, Origin};
pub use crate::features::class::{
    DEFAULT_EMERGENCY_NUMBERS, DEFAULT_EMERGENCY_PROGRESS_TIMEOUT, EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT,
    Feature, Verdict, admit, class_of, emergency_numbers, permits,
};
pub use crate::features::codes::{ChangeError, change};
pub use crate::features::queue::agent::untoggled;
pub use crate::features::queue::logged_in;
pub use crate::features::reconnect::{
    DEFAULT_RECONNECT, DEFAULT_RECONNECT_TIMEOUT, RECONNECT, RECONNECT_CHOICES, RECONNECT_TIMEOUT,
};
pub use crate::features::texts::{Undeliverable, route_text};
pub use crate::features::voicemail::has_mailbox;
