//! A member passes another one on as alive only while it has reason to, and says how old an absence is.

use crate::tests::network::{Network, World, ms, record, s};
use crate::{Event, Profile, Update};
use chinwag_base::{Core, MemberState};

const SERVER: usize = 0;
const EARLY: usize = 1;
const SLEEPER: usize = 2;
const NIGHT_S: u64 = 1_800;

fn was_reported_alive(network: &Network, by: usize, of: usize) -> bool {
    let is_report = |event: &Event| matches!(event, Event::Alive { id, .. } if *id == network.id(of));
    network.events.iter().any(|(_, n, event)| *n == by && is_report(event))
}

fn offline_s(network: &Network, by: usize, of: usize) -> u64 {
    network.belief(by, of).unwrap().offline_for.expect("it is offline").as_secs()
}

#[test]
fn the_first_laptop_of_the_morning_does_not_take_a_sleeping_one_for_alive() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 3, s(10));
        network.shut_down(EARLY);
        // The record is still queued for gossip when the lid closes.
        network.handle(SLEEPER, crate::Input::Tags([("room".into(), "attic".into())].into()));
        network.run(ms(60));
        network.close_lid(SLEEPER);
        network.run(s(NIGHT_S));
        assert!(network.belief(SERVER, SLEEPER).unwrap().unverified);

        network.events.clear();
        network.restart(EARLY, EARLY);
        network.run(s(30));
        assert!(was_reported_alive(&network, EARLY, SERVER));
        assert!(!was_reported_alive(&network, EARLY, SLEEPER));
        assert!(offline_s(&network, EARLY, SLEEPER) >= NIGHT_S);
    }
}

#[test]
fn a_laptop_that_has_just_woken_up_vouches_for_no_member_that_it_knew_before() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 3, s(10));
        network.shut_down(EARLY);
        network.close_lid(SLEEPER);
        network.run(s(20));
        network.unplug(SERVER);
        network.run(s(NIGHT_S));
        network.restart(EARLY, EARLY);
        network.run(s(5));

        network.events.clear();
        network.restore_link(SLEEPER);
        network.open_lid(SLEEPER);
        network.run(s(30));
        assert!(was_reported_alive(&network, EARLY, SLEEPER));
        assert!(!was_reported_alive(&network, EARLY, SERVER));
    }
}

#[test]
fn an_absence_that_began_during_a_sleep_is_not_dated_to_the_waking() {
    for end in [Network::shut_down, Network::kill, Network::unplug] {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
        network.close_lid(SLEEPER);
        network.run(s(100));
        end(&mut network, EARLY);
        network.run(s(NIGHT_S));
        network.restore_link(SLEEPER);
        network.open_lid(SLEEPER);
        network.run(s(20));
        let offline_s = offline_s(&network, SLEEPER, EARLY);
        assert!((NIGHT_S + 10..=NIGHT_S + 21).contains(&offline_s), "{offline_s}");
    }
}

#[test]
fn a_peer_cannot_date_an_absence_to_before_the_last_frame() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.unplug(SLEEPER);
    network.run(s(60));
    for record in [network.record(SLEEPER), record(SLEEPER, 2, 1)] {
        network.inject(SERVER, EARLY, Update::Offline { record, offline_s: u32::MAX });
        assert!(offline_s(&network, SERVER, SLEEPER) <= 62);
    }
}

#[test]
fn a_newer_record_of_an_offline_member_neither_ends_a_suspicion_nor_accuses() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    let offline = |incarnation| Update::Offline { record: record(SLEEPER, 1, incarnation), offline_s: 60 };
    network.unplug(SLEEPER);
    network.inject(SERVER, EARLY, offline(5));
    assert_eq!(network.state(SERVER, SLEEPER), Some(MemberState::Alive));
    network.wait_for(s(3), |network| network.state(SERVER, SLEEPER) == Some(MemberState::Suspect));

    network.inject(SERVER, EARLY, offline(6));
    assert_eq!(network.state(SERVER, SLEEPER), Some(MemberState::Suspect));
    network.wait_for(s(10), |network| network.state(SERVER, SLEEPER) == Some(MemberState::Down));
}

#[test]
fn views_that_no_exchange_can_make_equal_are_compared_rarely() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.shut_down(SLEEPER);
    let reconciliations = |network: &Network| {
        network.events.iter().filter(|(.., event)| matches!(event, Event::Diverged { .. })).count()
    };
    // The other member refuses this record, because its incarnation is too far ahead.
    for step in 1..=2 {
        let record = record(SLEEPER, 1, step * chinwag_base::limits::INCARNATION_STEP_MAX);
        network.inject(SERVER, EARLY, Update::Offline { record, offline_s: 0 });
    }
    network.run(s(600));
    assert_ne!(network.membership(SERVER).digest(), network.membership(EARLY).digest());
    assert!(reconciliations(&network) <= 2 * 11, "{}", reconciliations(&network));
    network.events.clear();
    network.run(s(1_200));
    assert!((2..=2 * 2).contains(&reconciliations(&network)), "{}", reconciliations(&network));
}

#[test]
fn another_peer_at_the_address_of_a_member_counts_as_a_failed_probe() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    for n in [SERVER, EARLY] {
        network.incompatible.insert((n, SLEEPER), crate::DialFailure::WrongPeer);
        network.perform(n, crate::Output::Close { peer: network.id(SLEEPER) });
    }
    network.wait_for(s(8), |network| network.state(SERVER, SLEEPER) == Some(MemberState::Down));
    assert!(!network.belief(SERVER, SLEEPER).unwrap().unverified);
}

#[test]
fn a_frame_that_has_waited_during_a_sleep_is_no_sign_of_life() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    let from = network.id(SERVER);
    let morning = network.now() + s(NIGHT_S);
    let laptop = network.membership_mut(SLEEPER);
    laptop.handle(morning, crate::Input::Suspended { lasted: s(NIGHT_S) });
    let digest = laptop.digest();
    let message = crate::Message::Updates(vec![Update::Record(record(EARLY, 1, 1))]);
    laptop.handle(morning, crate::Input::Message { from, message });
    laptop.handle(morning, crate::Input::FrameReceived { peer: from });
    assert_eq!(laptop.digest(), digest, "it vouches for no further member");
    assert!(laptop.member(morning, &from).unwrap().heard >= Some(s(NIGHT_S)));
}

#[test]
fn a_frame_that_has_waited_during_a_pause_is_no_sign_of_life() {
    const GONE: usize = 3;
    let mut network = Network::converged(Profile::Lan, 1, 4, s(10));
    network.kill(GONE);
    network.run(s(10));
    network.pause(SLEEPER);
    network.partition(&[SLEEPER], &[GONE]);
    network.restart(GONE, GONE);
    network.run(s(2));
    for n in [SERVER, EARLY, GONE] {
        network.unplug(n);
    }
    network.run(s(20));

    network.events.clear();
    network.resume(SLEEPER);
    network.run(ms(500));
    for other in [SERVER, EARLY] {
        assert!(network.belief(SLEEPER, other).unwrap().heard.is_none_or(|heard| heard >= s(20)));
    }
    network.run(s(20));
    assert!(!was_reported_alive(&network, SLEEPER, GONE));
}

#[test]
fn two_laptops_that_meet_first_still_learn_the_age_of_an_absence_from_the_server() {
    const GONE: usize = 3;
    let mut network = Network::converged(Profile::Lan, 1, 4, s(10));
    network.shut_down(EARLY);
    network.shut_down(SLEEPER);
    network.unplug(GONE);
    network.run(s(NIGHT_S));
    network.partition(&[SERVER], &[EARLY, SLEEPER]);
    network.restart(EARLY, EARLY);
    network.restart(SLEEPER, SLEEPER);
    network.run(s(2));
    network.cut.clear();
    network.run(s(15));
    assert!(offline_s(&network, EARLY, GONE) >= NIGHT_S && offline_s(&network, SLEEPER, GONE) >= NIGHT_S);
}

#[test]
fn a_laptop_that_wakes_up_takes_over_the_verdicts_of_the_night_at_once() {
    let mut network = Network::on_loopback(1, 4, s(10));
    network.close_lid(SLEEPER);
    network.run(s(20));
    network.unplug(EARLY);
    network.run(s(60));
    network.restore_link(SLEEPER);
    network.open_lid(SLEEPER);
    network.run(ms(200));
    assert!(offline_s(&network, SLEEPER, EARLY) >= 50);
}
