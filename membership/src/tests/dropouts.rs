//! A laptop whose link drops out again and again: what phi learns, and what it must not learn.

use crate::tests::network::{Network, World, ms, s};
use crate::{Event, Input, Profile};
use chinwag_base::MemberState;
use rand::RngExt;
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
    let allowance = down_after(&network, 0, LAPTOP);
    assert!(allowance >= down_after(&network, LAPTOP, LAPTOP) && allowance > 7, "{allowance} s");
    for _ in 0..3 {
        sleep(&mut network, s(5), s(0));
    }
    assert_eq!(network.membership(0).silences(&network.id(LAPTOP)), Some(learned));
    assert_eq!(down_after(&network, 0, LAPTOP), allowance);
}

/// The members whose links node `n` has reported as unstable.
fn reports(network: &Network, n: usize) -> Vec<usize> {
    let mut reports = Vec::new();
    for (_, by, event) in &network.events {
        if let Event::LinkUnstable { id, .. } = event
            && *by == n
        {
            reports.push(network.hosts.host_of(id).unwrap());
        }
    }
    reports.sort_unstable();
    reports
}

#[test]
fn a_laptop_reports_its_own_dropouts_and_the_others_report_the_link_to_it() {
    for count in [3, 4, 12] {
        for (seed, lasts) in [2_500, 3_300, 4_000, 7_000].into_iter().enumerate() {
            let mut network = Network::converged(Profile::Lan, seed as u64, count, s(10));
            (0..8).for_each(|_| drop_out(&mut network, ms(lasts)));
            assert_eq!(reports(&network, 0), [LAPTOP], "{count} members, {lasts} ms");
            assert!(reports(&network, LAPTOP).contains(&LAPTOP), "{count} members, {lasts} ms");
        }
    }
}

#[test]
fn with_one_path_the_silences_belong_to_the_link() {
    let network = after_four_dropouts(2);
    assert_eq!(reports(&network, 0), [LAPTOP]);
    assert_eq!(reports(&network, LAPTOP), [0]);
    assert!(down_after(&network, 0, LAPTOP) > 10 && down_after(&network, LAPTOP, 0) > 10);
}

#[test]
fn the_dropouts_of_a_relay_count_for_the_links_through_it() {
    // The laptop relays between nodes 0 and 2. With a fourth member, node 0 has a second path.
    for count in [3, 4] {
        let mut network = Network::converged(Profile::Lan, 1, count, s(10));
        let cut_apart = |network: &mut Network| network.partition(&[2], &[0, 3][..count - 2]);
        cut_apart(&mut network);
        network.run(s(60));
        for _ in 0..4 {
            network.partition(&[LAPTOP], &network.running());
            network.run(s(4));
            network.cut.clear();
            cut_apart(&mut network);
            network.run(s(15));
        }
        assert_eq!(reports(&network, 0), [LAPTOP, 2]);
        assert_eq!(network.membership(2).silences(&network.id(2)), None, "all its peers share one path");
    }
}

#[test]
fn a_member_on_the_laptop_itself_is_no_second_path() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.handle(2, Input::Addresses(network.record(LAPTOP).statement().addresses.clone()));
    network.run(s(5));
    for _ in 0..4 {
        network.partition(&[LAPTOP, 2], &[0]);
        network.run(s(4));
        network.cut.clear();
        network.run(s(15));
    }
    assert_eq!(reports(&network, LAPTOP), [0]);
}

#[test]
fn a_wifi_that_returns_late_after_each_waking_teaches_neither_end_anything() {
    for count in [2, 3] {
        for (sleep_s, wifi_s) in [(32, 3), (5, 3), (3, 8), (100, 6)] {
            let mut network = Network::converged(Profile::Lan, 1, count, s(10));
            for _ in 0..4 {
                sleep(&mut network, s(sleep_s), s(wifi_s));
            }
            for n in 0..count {
                let is_known = |of: usize| network.membership(n).silences(&network.id(of)).is_some();
                assert!(!(0..count).any(is_known), "node {n} of {count}, {sleep_s} s and {wifi_s} s");
            }
        }
    }
}

#[test]
fn a_dropout_just_after_a_members_waking_teaches_its_observers_nothing() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    for _ in 0..4 {
        network.close_lid(LAPTOP);
        network.run(s(60));
        network.cut.clear();
        network.open_lid(LAPTOP);
        network.run(s(1));
        drop_out(&mut network, s(3));
        assert_eq!(network.membership(0).silences(&network.id(LAPTOP)), None);
    }
}

#[test]
fn a_suspicion_that_follows_the_end_of_a_silence_at_once_is_no_second_silence() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.partition(&[LAPTOP], &[0, 2]);
    network.run(s(3));
    // The refutation arrives through a third member, and a late claim about it right behind.
    let refutation = crate::tests::network::record(LAPTOP, 1, 2);
    let claim = crate::Claim {
        id: refutation.id(),
        generation: refutation.version().generation,
        incarnation: refutation.version().incarnation,
        verdict: crate::Verdict::Suspect,
        by: network.id(2),
        phi_tenths: 10,
    };
    network.inject(0, 2, crate::Update::Record(refutation));
    network.inject(0, 2, crate::Update::Claim(claim));
    assert_eq!(network.state(0, LAPTOP), Some(MemberState::Suspect));
    network.cut.clear();
    network.run(s(3));
    assert_eq!(network.membership(0).silences(&network.id(LAPTOP)).map(|it| it.count), Some(1));
}

/// The number of verdicts that the laptop has logged.
fn verdicts_by_laptop(network: &Network) -> usize {
    let verdicts = network.events.iter().filter(|(.., event)| matches!(event, Event::Down { .. }));
    verdicts.filter(|(_, by, _)| *by == LAPTOP).count()
}

/// A dropout after which node 0 answers first. TCP's back-off keeps the other paths silent for `back_off`.
fn drop_out_with_back_off(network: &mut Network, time: Duration, back_off: Duration) {
    network.partition(&[LAPTOP], &network.running());
    network.run(time);
    network.cut.retain(|link| ![(0, LAPTOP), (LAPTOP, 0)].contains(link));
    network.run(back_off);
    network.cut.clear();
    network.run(s(12));
    assert!(network.is_complete(), "{}", network.describe());
}

#[test]
fn a_laptop_declares_no_member_down_in_its_first_dropout() {
    for (count, lasts, back_off) in [(3, 8_000, 0), (4, 5_400, 3_000), (4, 8_000, 5_000)] {
        let mut network = Network::converged(Profile::Lan, 1, count, s(10));
        drop_out_with_back_off(&mut network, ms(lasts), ms(back_off));
        assert_eq!(verdicts_by_laptop(&network), 0, "{count} members, {lasts} ms");
    }
}

/// The system takes the address away with the Wi-Fi, so the laptop has no connection on which to ping.
#[test]
fn a_laptop_declares_no_member_down_in_a_dropout_that_takes_its_address() {
    for count in [3, 4] {
        let mut network = Network::converged(Profile::Lan, 1, count, s(10));
        network.lose_address(LAPTOP);
        network.run(s(8));
        network.cut.clear();
        network.handle(LAPTOP, Input::NetworkChanged);
        network.run(s(12));
        assert!(network.is_complete(), "{}", network.describe());
        assert_eq!(verdicts_by_laptop(&network), 0, "{count} members");
    }
}

#[test]
#[ignore = "slow"]
fn a_laptop_declares_no_member_down_in_dropouts_of_five_to_eight_seconds() {
    let mut verdicts = Vec::new();
    for seed in 0..20 {
        let count = [3, 4, 4, 12][seed as usize % 4];
        let mut network = Network::converged(Profile::Lan, seed, count, s(10));
        for _ in 0..6 {
            let lasts = ms(network.hosts.rng().random_range(5_000..=8_000));
            let back_off = ms(network.hosts.rng().random_range(0..=5_000));
            drop_out_with_back_off(&mut network, lasts, back_off);
        }
        verdicts.push(verdicts_by_laptop(&network));
    }
    assert_eq!(verdicts, [0; 20]);
}

#[test]
fn members_that_vanish_together_get_the_time_of_a_member_that_stalls() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.unplug(0);
    network.unplug(2);
    network.run(s(15));
    for of in [0, 2] {
        let member = network.belief(LAPTOP, of).unwrap();
        assert_eq!((member.state, member.is_silent, member.connected), (MemberState::Suspect, true, false));
        assert!(member.phi < 8.0 && member.down_in > Some(s(1)), "{member:?}");
    }
    network.wait_for(s(3), |network| verdicts_by_laptop(network) == 2);
}

#[test]
fn a_member_that_stays_silent_after_a_dropout_gets_the_usual_time_from_its_end() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.unplug(2);
    network.partition(&[LAPTOP], &[0]);
    network.run(s(5));
    network.cut.clear();
    let took = network.wait_for(s(8), |network| network.state(LAPTOP, 2) == Some(MemberState::Down));
    assert!(took > s(5), "{took:?}");
}

#[test]
fn a_lone_peer_and_peers_that_vanish_in_turn_get_the_usual_time() {
    let mut pair = Network::converged(Profile::Lan, 1, 2, s(10));
    pair.unplug(0);
    pair.wait_for(s(7), |network| verdicts_by_laptop(network) == 1);

    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.unplug(0);
    network.wait_for(s(3), |network| network.state(LAPTOP, 0) == Some(MemberState::Suspect));
    network.unplug(2);
    network.wait_for(s(8), |network| verdicts_by_laptop(network) == 2);
}

#[test]
fn members_on_the_laptop_itself_get_the_usual_time() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    for n in [0, 2] {
        network.handle(n, Input::Addresses(network.record(LAPTOP).statement().addresses.clone()));
    }
    network.run(s(5));
    network.pause(0);
    network.pause(2);
    network.wait_for(s(8), |network| verdicts_by_laptop(network) == 2);
}
