//! Provisioning on real Asterisk: isolation of bad objects, encodings, byte limits and profiles.
//!
//! Asterisk 22 asks for routes through Stasis, and 16 through FastAGI.

mod isolation;
mod profiles;
mod support;
mod text;

use std::process::ExitCode;

use fed_tests::lab::cases;
use fed_tests::lab::{Lab, Version};

fn main() -> ExitCode {
    cases::main(
        || Lab::start_asking(&[Version::V22, Version::V16], &[0]),
        fed_tests::named_cases![
            text::names_are_displayed_as_typed_up_to_the_byte_limit,
            text::a_latin1_caller_reaches_a_phone_on_any_server,
            text::thirty_devices_of_one_user_all_ring,
            text::a_user_with_a_hundred_devices_is_provisioned,
            profiles::options_apply_as_on_a_plain_endpoint_and_return_to_their_defaults,
            profiles::an_option_that_one_version_lacks_is_left_out_there_and_reported,
            profiles::an_acl_is_enforced_and_survives_other_changes,
            profiles::a_rejected_security_option_is_never_left_out,
            profiles::the_default_profile_reaches_registered_phones_during_a_call,
            profiles::baresip_uses_an_auth_name_and_the_codec_and_encryption_of_its_profile,
            isolation::unreadable_endpoints_are_replaced_or_deleted_without_restarting_asterisk,
            isolation::wizard_objects_coexist_with_the_federation,
        ],
    )
}
