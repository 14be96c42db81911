//! Statements about Asterisk that are checked against both the simulator and real Asterisk, so that they cannot drift.
//!
//! A statement is an async function of a [`Subject`] that panics if it does not hold. List a new one in [`STATEMENTS`].

mod asking;
mod calls;
mod events;
mod handset;
mod objects;
mod proxy;
mod redirects;
mod restarts;
mod subject;
mod support;

use std::fs;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::mpsc;
use std::thread;

use anyhow::{Result, anyhow, ensure};
use fed_ari::client::AriConfig;
use fed_ari::sim::SimVersion;
use fed_tests::lab::{Host, Lab};
use libtest_mimic::Trial;

use crate::runner::{Case, full};
use crate::topologies::BARE;

use subject::Subject;

/// The contexts that the statements about calls dial into.
const DIALPLAN: &str = include_str!("dialplan.conf");

struct Statement {
    name: &'static str,
    body: fn(&Subject) -> Pin<Box<dyn Future<Output = ()> + '_>>,
}

macro_rules! statements {
    ($($body:path,)*) => { &[$(Statement { name: stringify!($body), body: |subject| Box::pin($body(subject)) }),*] };
}

const STATEMENTS: &[Statement] = statements![
    asking::a_call_goes_through_stasis_and_on,
    asking::without_an_application_the_dialplan_goes_on,
    asking::a_hang_up_in_stasis_ends_the_call_with_its_cause,
    asking::no_comma_within_an_open_bracket_parts_values,
    asking::a_call_asks_over_fastagi,
    asking::without_a_fastagi_server_the_dialplan_goes_on,
    asking::a_question_that_nobody_answers_ends_with_its_limit_and_the_call_goes_on,
    asking::an_application_that_keeps_a_call_loses_it_with_its_limit,
    calls::a_dial_ends_with_what_the_phone_did,
    calls::a_channel_that_dials_can_be_asked_and_made_to_dial_again,
    calls::after_an_answered_call_the_dialplan_goes_on_only_where_it_asked_to,
    calls::either_side_hangs_up_and_a_caller_gives_up,
    calls::the_first_phone_that_answers_takes_the_call_from_the_others,
    calls::a_cause_of_the_router_becomes_the_status_that_it_names,
    calls::an_unknown_endpoint_or_extension_is_not_found,
    calls::both_channels_of_a_call_end_with_its_cause,
    events::a_registration_is_announced_in_asterisks_order,
    events::the_state_of_a_device_follows_its_registration,
    events::a_contact_deleted_through_ari_is_announced_like_any_other,
    events::a_contact_that_is_ended_is_told_as_renewed_and_then_as_gone,
    events::a_phone_that_comes_back_while_its_contact_is_ended_stays_or_is_told_of,
    events::deleting_an_aor_announces_no_contact,
    events::a_second_socket_takes_the_application_over,
    events::what_happens_while_the_link_is_broken_is_not_told_afterwards,
    events::events_of_a_device_with_two_aors_are_its_contacts,
    events::an_application_with_a_filter_is_told_of_what_it_lets_through_and_nothing_else,
    events::a_contact_that_was_deleted_can_be_put_back_and_is_announced_like_a_new_one,
    objects::registrations_are_listed_from_their_aor,
    objects::a_put_copies_live_contacts_into_an_aor,
    objects::objects_merge_and_lists_add_up,
    objects::refusals_leave_nothing_behind,
    objects::what_versions_differ_in_shows,
    objects::variables_modules_and_lists_answer,
    objects::a_full_aor_gives_way_where_it_is_told_to,
    objects::only_the_right_password_registers,
    objects::values_read_back_normalised,
    objects::ids_with_any_characters_reach_their_object,
    objects::endpoints_are_listed,
    redirects::a_302_is_followed_to_where_the_device_is,
    redirects::whoever_redirects_is_busy_where_dial_is_to_ignore_it,
    redirects::a_redirect_server_is_asked_over_tcp_where_the_contact_says_so,
    redirects::a_caller_who_gives_up_is_cancelled_behind_a_302,
    redirects::what_the_redirect_server_refuses_ends_the_dial,
    redirects::a_redirect_server_that_is_down_is_waited_for_until_the_dial_times_out,
    restarts::a_restart_forgets_objects_and_variables_and_registrations_return_with_their_aor,
];

impl Statement {
    /// Panics unless it holds. It gets a runtime of its own, so that none of its tasks outlives it.
    fn check(&self, subject: impl Future<Output = Subject>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        runtime.block_on(async { (self.body)(&subject.await).await });
    }
}

/// One trial for each statement, against the simulated Asterisk 16 and 22. They need no root.
pub(crate) fn simulated() -> Vec<Trial> {
    let trial = |statement: &'static Statement| {
        Trial::test(format!("conformance::simulated::{}", statement.name), move || {
            for version in [SimVersion::V16, SimVersion::V22] {
                statement.check(Subject::simulated(version, "conformance"));
            }
            Ok(())
        })
    };
    STATEMENTS.iter().map(trial).collect()
}

pub(crate) fn cases() -> Vec<Case> {
    vec![full(&BARE).once(every_statement_holds_for_real_asterisk).consuming()]
}

/// Checks every statement at each host of a [`BARE`] lab, which is unusable afterwards.
fn every_statement_holds_for_real_asterisk(lab: &mut Lab) -> Result<()> {
    // The statements mostly wait, so the hosts run concurrently.
    let failures = thread::scope(|scope| {
        let hosts = lab.hosts.iter_mut();
        let runs: Vec<_> = hosts.map(|host| scope.spawn(|| failures_at(host))).collect();
        let outcomes = runs
            .into_iter()
            .map(|run| run.join().map_err(|_| anyhow!("a host's thread panicked"))?);
        outcomes.collect::<Result<Vec<_>>>()
    })?;
    let failures = failures.concat();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Runs the statements inside the host's namespace, while this thread restarts its Asterisk on request.
fn failures_at(host: &mut Host) -> Result<Vec<String>> {
    prepare(host)?;
    let (user, password) = host.asterisk.ari_credentials()?;
    let (name, sip, namespace) = (
        format!("{:?}", host.asterisk.version()),
        host.sip(),
        host.namespace.clone(),
    );
    let (restarts, requests) = mpsc::channel();
    let check_all = move || {
        let failure = |(number, statement): (usize, &Statement)| {
            // Subscriptions and event filters outlive a connection, so each statement has its own ARI application.
            let config = AriConfig::new(
                "http://127.0.0.1:8088",
                &user,
                &password,
                format!("conformance-{number}"),
            );
            let subject = async { Subject::real(&name, config, sip, restarts.clone()) };
            let panic = catch_unwind(AssertUnwindSafe(|| statement.check(subject))).err()?;
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
            Some(format!("{name}: {}: {}", statement.name, message.unwrap_or("panicked")))
        };
        STATEMENTS.iter().enumerate().filter_map(failure).collect()
    };
    thread::scope(|scope| {
        let run = scope.spawn(|| namespace.enter(check_all));
        for reply in requests {
            // The statement has already failed if it no longer waits.
            let _ = reply.send(host.asterisk.kill().and_then(|()| host.restart_asterisk()));
        }
        run.join().map_err(|_| anyhow!("the statements' thread panicked"))?
    })
}

fn prepare(host: &mut Host) -> Result<()> {
    // fed-node would delete the objects that the statements create.
    host.node_mut()?.kill()?;
    let etc = host.asterisk.etc();
    // The restart statement needs an Asterisk that boots without endpoints: no standby configuration, no publisher.
    fs::write(etc.join("cli.conf"), "")?;
    let pjsip = fs::read_to_string(etc.join("pjsip.conf"))?;
    fs::write(
        etc.join("pjsip.conf"),
        pjsip.replace("[fed-publisher]", "[fed-publisher](!)"),
    )?;
    let mut extensions = fs::File::options().append(true).open(etc.join("extensions.conf"))?;
    extensions.write_all(DIALPLAN.as_bytes())?;
    host.asterisk.cli("dialplan reload").map(drop)
}
