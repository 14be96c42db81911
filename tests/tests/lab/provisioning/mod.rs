//! Provisioning on real Asterisk: isolation of bad objects, encodings, byte limits and profiles.

pub(crate) mod bare;
pub(crate) mod bulk;
mod isolation;
mod profiles;
mod support;
mod text;

use fed_tests::lab::{Lab, Version};

use crate::runner::{Case, full, gate};
use crate::topologies::{Topology, stasis};

/// Asterisk 22, which asks for routes through Stasis, and 16.
static PROVISIONING: Topology = Topology {
    name: "provisioning",
    start: || Lab::start_federated(&[stasis(Version::V22), Version::V16.into()]),
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&PROVISIONING).once(text::names_are_displayed_as_typed_up_to_the_byte_limit),
        gate(&PROVISIONING)
            .once(text::a_latin1_caller_reaches_a_phone_on_any_server)
            .consuming(),
        full(&PROVISIONING)
            .once(text::thirty_devices_of_one_user_all_ring)
            .owning("qualify_frequency"),
        full(&PROVISIONING).once(text::a_user_with_a_hundred_devices_is_provisioned),
        full(&PROVISIONING)
            .once(profiles::options_apply_as_on_a_plain_endpoint_and_return_to_their_defaults)
            .owning("desk"),
        full(&PROVISIONING)
            .once(profiles::an_option_that_one_version_lacks_is_left_out_there_and_reported)
            .owning("modern"),
        gate(&PROVISIONING)
            .once(profiles::an_acl_is_enforced_and_survives_other_changes)
            .owning("inside"),
        gate(&PROVISIONING)
            .once(profiles::a_phone_moves_just_after_its_endpoint_was_recreated_during_a_call)
            .owning("tagged"),
        gate(&PROVISIONING)
            .once(profiles::a_rejected_security_option_is_never_left_out)
            .owning("secure"),
        full(&PROVISIONING).once(profiles::the_default_profile_reaches_registered_phones_during_a_call),
        full(&PROVISIONING)
            .once(profiles::baresip_uses_an_auth_name_and_the_codec_and_encryption_of_its_profile)
            .owning("srtp"),
        full(&PROVISIONING)
            .once(isolation::unreadable_endpoints_are_replaced_or_deleted_without_restarting_asterisk)
            .consuming(),
        full(&PROVISIONING)
            .once(isolation::wizard_objects_coexist_with_the_federation)
            .consuming(),
    ]
}
