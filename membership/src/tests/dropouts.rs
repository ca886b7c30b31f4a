//! A laptop whose link drops out again and again: what phi learns, and what it must not learn.

use crate::tests::network::{Network, World, ms, s};
use crate::{Event, Input, Profile};
use chinwag_base::MemberState;
use std::time::Duration;

const LAPTOP: usize = 1;

fn drop_out(network: &mut Network, time: Duration) {
    network.partition(&[LAPTOP], &network.running());
    network.run(time);
    network.cut.clear();
    network.run(s(12));
    assert!(network.is_complete(), "{}", network.describe());
}

fn after_four_dropouts(count: usize) -> Network {
    let mut network = Network::converged(Profile::Lan, 1, count, s(10));
    (0..4).for_each(|_| drop_out(&mut network, s(7)));
    network
}

/// The whole seconds of silence after which node `n` declares node `of` down.
fn down_after(network: &Network, n: usize, of: usize) -> u64 {
    network.membership(n).down_after(&network.id(of)).as_secs()
}

#[test]
fn learned_dropouts_cause_no_verdict_on_either_side_and_suspicions_come_as_early() {
    for count in [2, 4, 12] {
        let mut network = after_four_dropouts(count);
        network.events.clear();
        [5_000, 7_900, 6_500].into_iter().for_each(|lasts| drop_out(&mut network, ms(lasts)));
        assert!(!network.events.iter().any(|(.., event)| matches!(event, Event::Down { .. })), "{count}");

        network.unplug(LAPTOP);
        network.wait_for(s(2), |network| network.state(0, LAPTOP) == Some(MemberState::Suspect));
        network.wait_for(s(2), |network| network.belief(0, LAPTOP).unwrap().is_silent);
        network.wait_for(s(16), |network| network.state(0, LAPTOP) == Some(MemberState::Down));
    }
}

#[test]
fn a_history_delays_neither_the_verdict_about_a_steady_member_nor_that_about_a_killed_process() {
    let mut network = after_four_dropouts(4);
    network.unplug(2);
    network.wait_for(s(8), |network| {
        [0, LAPTOP].iter().all(|n| network.state(*n, 2) == Some(MemberState::Down))
    });
    network.kill(LAPTOP);
    network.wait_for(s(2), |network| network.state(0, LAPTOP) == Some(MemberState::Down));
}

#[test]
fn a_new_observer_obeys_what_the_laptop_has_measured() {
    let mut network = after_four_dropouts(3);
    network.add(3);
    network.seed(3, 0);
    network.run(s(2));
    assert_eq!(network.membership(3).silences(&network.id(LAPTOP)), None);
    let measured = down_after(&network, LAPTOP, LAPTOP);
    assert!(measured > 10, "{measured}");
    assert_eq!([0, LAPTOP, 2].map(|of| down_after(&network, 3, of)), [5, measured, 5]);
}

#[test]
fn an_unstable_link_is_reported_once_and_is_steady_ten_minutes_later() {
    let mut network = after_four_dropouts(4);
    network.run(s(610));
    for n in 0..4 {
        let reports =
            network.events.iter().filter(|(_, by, _)| *by == n).filter_map(|(.., event)| match event {
                Event::LinkUnstable { id, .. } => Some(("unstable", *id)),
                Event::LinkSteady { id } => Some(("steady", *id)),
                _ => None,
            });
        assert_eq!(Vec::from_iter(reports), ["unstable", "steady"].map(|what| (what, network.id(LAPTOP))));
        assert!((0..4).all(|of| down_after(&network, n, of) == 5));
    }
}

#[test]
fn sleeps_restarts_long_silences_and_partial_cuts_teach_nothing() {
    let absences: [fn(&mut Network); 4] = [
        |network| {
            network.pause(LAPTOP);
            network.run(s(5));
            let due = network.hosts.resume(LAPTOP);
            network.handle(LAPTOP, Input::Suspended { lasted: s(5) });
            due.into_iter().for_each(|due| network.execute(LAPTOP, due));
        },
        |network| {
            network.unplug(LAPTOP);
            network.run(s(5));
            network.restart(LAPTOP, LAPTOP);
        },
        |network| drop_out(network, s(19)),
        |network| {
            network.partition(&[0], &[LAPTOP]);
            network.run(s(7));
            network.cut.clear();
        },
    ];
    for (number, absence) in absences.into_iter().enumerate() {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
        for _ in 0..4 {
            absence(&mut network);
            network.run(s(20));
        }
        assert_eq!(
            [down_after(&network, 0, LAPTOP), down_after(&network, LAPTOP, 0)],
            [5, 5],
            "absence {number}"
        );
    }
}

/// Closes the laptop's lid for `time`. Its Wi-Fi returns `wifi_delay` after the waking.
fn sleep(network: &mut Network, time: Duration, wifi_delay: Duration) {
    network.close_lid(LAPTOP);
    network.run(time);
    network.open_lid(LAPTOP);
    network.run(wifi_delay);
    network.cut.clear();
    network.run(s(25));
    assert!(network.is_complete(), "{}", network.describe());
}

#[test]
fn a_laptop_that_advertises_dropouts_still_advertises_its_sleeps() {
    let mut network = after_four_dropouts(4);
    let learned = network.membership(0).silences(&network.id(LAPTOP)).unwrap();
    let allowance = down_after(&network, LAPTOP, LAPTOP);
    for _ in 0..3 {
        sleep(&mut network, s(5), s(0));
    }
    assert_eq!(network.membership(0).silences(&network.id(LAPTOP)), Some(learned));
    assert_eq!(down_after(&network, 0, LAPTOP), allowance);
}
