//! Provisioning on real Asterisk: isolation of bad objects, encodings, byte limits and profiles.
//!
//! Asterisk 22 asks for routes through Stasis, and 16 through FastAGI.

mod isolation;
mod support;
mod text;

use std::process::ExitCode;

use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{Lab, Version};

macro_rules! cases {
    ($($module:ident::$case:ident),* $(,)?) => {
        [$(Case { name: stringify!($case), body: $module::$case }),*]
    };
}

fn main() -> ExitCode {
    cases::main(
        || Lab::start_asking(&[Version::V22, Version::V16], &[0]),
        &cases![
            text::names_are_displayed_as_typed_up_to_the_byte_limit,
            text::a_latin1_caller_reaches_a_phone_on_any_server,
            text::thirty_devices_of_one_user_all_ring,
            text::a_user_with_a_hundred_devices_is_provisioned,
            isolation::unreadable_endpoints_are_replaced_or_deleted_without_restarting_asterisk,
            isolation::wizard_objects_coexist_with_the_federation,
        ],
    )
}
