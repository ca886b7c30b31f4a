//! Long absences, shutdowns across restarts, false down claims, and repeated accusations.

use crate::tests::network::{Network, World, as_admin, identity, keypair, ms, overlay, record, s};
use crate::*;
use chinwag_base::{Core, Grant, MemberState, Moment, NodeId, Role};

const HOUR: u64 = 3_600;

/// A network in which ten minutes are a long absence.
fn network_with_short_absence_limit(seed: u64, count: usize) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.config.long_absence = s(600);
    network.grow(count, s(5))
}

fn claim(network: &Network, of: usize, verdict: Verdict) -> Update {
    let record = network.record(of).version();
    Update::Claim(Claim {
        id: network.id(of),
        generation: record.generation,
        incarnation: record.incarnation,
        verdict,
        by: network.id(0),
        phi_tenths: 90,
    })
}

fn count_down_verdicts(network: &Network, of: usize) -> usize {
    network.accusations(of).iter().filter(|(_, _, e)| matches!(e, Event::Down { .. })).count()
}

/// Covers a laptop that was away for weeks, and two halves of an overlay that have declared each other down.
#[test]
#[ignore = "slow"]
fn members_reconnect_after_a_long_partition() {
    for (count, seeds) in [(4, 5), (10, 3)] {
        let (left, right): (Vec<_>, Vec<_>) = (0..count).partition(|n| *n < 3 || *n < count / 2);
        for seed in 0..seeds {
            let mut network = network_with_short_absence_limit(seed, count);
            network.partition(&left, &right);
            network.run(s(HOUR / 2));
            for (&l, &r) in left.iter().flat_map(|l| right.iter().map(move |r| (l, r))) {
                assert_eq!([network.state(l, r), network.state(r, l)], [Some(MemberState::Down); 2]);
            }

            network.cut.clear();
            let back = network.wait_for(s(15 * 60), Network::is_complete);
            assert!(back <= s(13 * 60), "{back:?}");
            network.run(s(60));
            assert!(network.is_complete());
            let digest = network.membership(0).digest();
            assert!(network.running().iter().all(|n| network.membership(*n).digest() == digest));
            assert!(
                network
                    .running()
                    .iter()
                    .all(|n| network.membership(*n).record().version().generation.get() == 1)
            );
        }
    }
}

#[test]
fn a_long_absent_member_is_dialled_rarely() {
    let (mut alone, stored, now) =
        alone_with_a_stored_member(Config { long_absence: s(600), ..Config::new(overlay()) });
    let mut dials = Vec::new();
    run(&mut alone, now, now + s(6 * HOUR), |alone, at, output| {
        if let Output::Dial { peer, .. } = output {
            dials.push(at);
            alone.handle(at, Input::DialFailed { peer, why: DialFailure::TimedOut });
        }
    });
    assert_eq!(alone.member(now + s(6 * HOUR), &stored).unwrap().offline_for, Some(s(6 * HOUR)));
    let gap = |from: u64, to: u64| {
        let gaps: Vec<_> =
            dials.windows(2).filter(|d| d[0] >= now + s(from) && d[1] <= now + s(to)).collect();
        gaps.iter().map(|d| d[1].since(d[0])).max().unwrap()
    };
    assert!(gap(0, 600) <= s(76), "a minute at first");
    assert!((s(450)..=s(751)).contains(&gap(2 * HOUR, 6 * HOUR)), "to ten minutes");
}

/// Four members, of which node 1 is stopped and node 2 is down.
fn network_with_two_offline_members(seed: u64) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.admins.insert(0);
    let mut network = network.grow(4, s(5));
    network.handle(1, Input::Stop);
    network.run(s(1));
    network.kill(1);
    network.kill(2);
    network.run(s(10));
    network
}

/// The identity of node `n`, with a grant signed by node 0.
fn invitee(n: usize) -> Identity {
    let admin = as_admin(identity(0, 1));
    let grant = Grant::by_admin(&admin.keypair, &admin.grant, keypair(n).id(), Role::Member).unwrap();
    Identity { grant, ..identity(n, 1) }
}

#[test]
fn a_newcomer_learns_of_offline_members_and_never_reports_them_as_alive() {
    for inviter_has_restarted in [false, true] {
        let mut network = network_with_two_offline_members(1);
        network.kill(3);
        if inviter_has_restarted {
            network.kill(0);
            network.restart(0, 0);
        }
        network.run(s(60));

        let newcomer = network.add_as(invitee(4));
        assert!(!network.membership(newcomer).knows_all_members());
        network.seed(newcomer, 0);
        network.wait_for(s(1), |network| network.membership(newcomer).knows_all_members());
        let states = [1, 2].map(|n| network.state(newcomer, n));
        assert_eq!(states, [Some(MemberState::Stopped), Some(MemberState::Down)]);
        assert_eq!(network.membership(newcomer).records().count(), 5);

        network.run(s(60));
        let offline = [network.id(1), network.id(2)];
        let is_sign_of_life = |(_, n, event): &(Moment, usize, Event)| {
            *n == newcomer && matches!(event, Event::Alive { id, .. } if offline.contains(id))
        };
        assert!(!network.events.iter().any(is_sign_of_life));
        assert_eq!(network.membership(newcomer).digest(), network.membership(0).digest());
    }
}

#[test]
fn a_view_that_may_lack_members_stays_marked_partial_across_a_restart() {
    let mut network = network_with_two_offline_members(2);
    let newcomer = network.add_as(invitee(4));
    network.inject(newcomer, 0, Update::Record(network.record(0)));
    network.cut.extend([(newcomer, 0), (newcomer, 3)]);
    network.run(s(30));
    network.kill(newcomer);
    network.restart(newcomer, 4);
    assert_eq!(network.membership(newcomer).records().count(), 2);
    assert!(!network.membership(newcomer).knows_all_members());
}

#[test]
fn a_member_that_joined_and_went_offline_during_a_partition_is_known_afterwards() {
    for announces_shutdown in [false, true] {
        let mut network = Network::converged(Profile::Lan, 3, 4, s(5));
        network.partition(&[0, 1, 4], &[2, 3]);
        network.add(4);
        network.seed(4, 0);
        network.run(s(5));
        if announces_shutdown {
            network.handle(4, Input::Stop);
            network.run(s(1));
        }
        network.kill(4);
        network.run(s(5));
        network.cut.clear();
        let expected = Some(if announces_shutdown { MemberState::Stopped } else { MemberState::Down });
        network.wait_for(s(90), |network| (0..4).all(|n| network.state(n, 4) == expected));
    }
}

/// The record of an offline member causes no event, so the verdict is the first event about the new
/// generation.
#[test]
fn a_verdict_about_a_generation_that_was_never_seen_alive_names_that_generation() {
    let mut network = network_with_two_offline_members(1);
    network.events.clear();
    network.inject(0, 3, Update::Offline { record: record(1, 2, 1), offline_s: 0 });
    let verdict = claim(&network, 1, Verdict::Down);
    network.inject(0, 3, verdict);
    let [(_, 0, Event::Down { generation, .. })] = &network.events[..] else {
        panic!("{:?}", network.events)
    };
    assert_eq!(generation.get(), 2);
}

#[test]
fn a_member_that_is_down_until_it_is_heard_is_not_reported_as_suspect() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    network.pause(2);
    network.kill(0);
    network.restart(0, 0);
    let suspicion = claim(&network, 2, Verdict::Suspect);
    network.inject(0, 1, suspicion);
    assert_eq!(network.state(0, 2), Some(MemberState::Connecting));
    assert!(network.belief(0, 2).unwrap().offline_for.is_some());
    assert!(network.accusations(2).is_empty(), "{:?}", network.accusations(2));
    network.resume(2);
    network.wait_for(s(5), Network::is_complete);
}

#[test]
fn two_members_that_stopped_together_reconnect() {
    let mut network = Network::converged(Profile::Lan, 4, 2, s(5));
    (0..2).for_each(|n| network.handle(n, Input::Stop));
    network.run(s(1));
    (0..2).for_each(|n| network.kill(n));
    (0..2).for_each(|n| network.restart(n, n));
    network.wait_for(s(2), Network::is_complete);
}

#[test]
fn offline_time_is_summed_over_restarts_and_cleared_on_return() {
    let mut network = network_with_two_offline_members(5);
    let hours =
        |network: &Network| network.belief(0, 1).unwrap().offline_for.map(|time| time.as_secs() / HOUR);
    network.kill(3);
    network.run(s(2 * HOUR));
    network.handle(0, Input::Stop);
    network.run(s(1));
    network.kill(0);
    network.run(s(100 * HOUR));
    network.restart(0, 0);
    network.run(s(HOUR));
    assert_eq!(hours(&network), Some(3), "only while this node ran");
    network.restart(1, 1);
    network.run(s(2));
    assert_eq!(hours(&network), None);
}

#[test]
fn the_stopped_state_of_peers_survives_a_restart() {
    let mut network = network_with_short_absence_limit(1, 3);
    for n in [1, 2] {
        network.handle(n, Input::Stop);
        network.run(s(3));
        network.kill(n);
    }

    network.kill(0);
    network.events.clear();
    network.restart(0, 0);
    network.run(s(1));
    assert!(
        [1, 2].iter().all(|&n| network.state(0, n) == Some(MemberState::Stopped)),
        "{}",
        network.describe()
    );

    let frames = network.frames;
    network.run(s(300));
    assert_eq!(network.frames, frames);
    assert_eq!((network.accusations(1).len(), network.accusations(2).len()), (0, 0));

    network.inject(0, 2, Update::Record(record(1, 1, 1)));
    assert_eq!(network.state(0, 1), Some(MemberState::Stopped), "an old record does not bring it back");

    network.run(s(2 * HOUR));
    assert!(
        [1, 2].iter().all(|&n| network.state(0, n) == Some(MemberState::Stopped)),
        "no timer removes a member"
    );
}

#[test]
fn a_false_down_claim_about_a_connected_member_does_not_mark_it_down() {
    for count in [3, 5, 12] {
        for seed in 0..10 {
            let mut network = Network::converged(Profile::Lan, seed, count, s(5) + ms(seed * 171));
            for _ in 0..5 {
                let update = claim(&network, 2, Verdict::Down);
                (1..count).filter(|n| *n != 2).for_each(|n| network.inject(n, 0, update.clone()));
                network.run(s(2));
            }
            assert_eq!(count_down_verdicts(&network, 2), 0, "{:?}", network.accusations(2));
            assert!(network.is_complete(), "{}", network.describe());
            assert!(network.belief(1, 2).unwrap().incarnation.get() > 1, "it refuted");
            let running = network.running();
            let accused = network.id(2);
            let mut all = running.iter().map(|n| network.membership(*n));
            assert!(all.all(|this| !this.has_pending_claim(&accused)));
        }
    }
}

#[test]
#[ignore = "slow"]
fn many_false_claims_at_once_mark_no_member_down() {
    // A full mesh, because a node can check only the claims about its peers.
    // It has more of them than investigations.
    let mut network = Network::new(Profile::Lan, 1);
    network.config.mesh_max = 80;
    let mut network = network.grow(80, s(20));
    let claims: Vec<_> = (2..80).map(|n| claim(&network, n, Verdict::Down)).collect();
    let from = network.id(0);
    let message = Message::Updates(claims);
    network.handle(1, Input::Message { from, message });
    network.run(s(20));
    assert!((2..80).all(|n| count_down_verdicts(&network, n) == 0));
    assert!(network.is_complete());
}

#[test]
fn a_true_down_claim_speeds_up_the_receivers_failure_detection() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 6, s(10));
        network.unplug(2);
        network.run(ms(300));
        let update = claim(&network, 2, Verdict::Down);
        network.inject(1, 0, update);
        let believed = network.wait_for(s(5), |n| n.state(1, 2) == Some(MemberState::Down));
        assert!((ms(20)..s(2)).contains(&believed), "{believed:?}");
        network.run(s(2));
        assert!(network.running().iter().all(|&n| network.state(n, 2) == Some(MemberState::Down)));
    }
}

#[test]
fn repeated_accusations_are_refuted_a_few_times_a_second() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    let before = network.membership(2).record().version().incarnation.get();
    for _ in 0..1_000 {
        let update = claim(&network, 2, Verdict::Suspect);
        network.inject(2, 0, update);
        network.run(ms(10));
    }
    let last = network.membership(2).record().version().incarnation.get();
    assert!((20..=40).contains(&(last - before)), "{} in ten seconds", last - before);
    network.run(s(1));
    let record = network.membership(2).record().version();
    assert_eq!(record.incarnation.get(), last + 1, "the last one too");
    assert!(network.is_complete());
}

/// A node that starts alone and remembers one member.
fn alone_with_a_stored_member(config: Config) -> (Membership, NodeId, Moment) {
    let now = Moment::from_millis(1);
    let stored = record(1, 1, 1);
    let members = vec![StoredMember { record: stored.clone(), offline_for: s(0) }];
    let recovered = StoredMembers { members, ..StoredMembers::default() };
    (Membership::new(config, identity(0, 1), recovered, 1, now), stored.id(), now)
}

fn run(
    alone: &mut Membership,
    mut now: Moment,
    end: Moment,
    mut output: impl FnMut(&mut Membership, Moment, Output),
) {
    loop {
        while let Some(out) = alone.poll_output() {
            output(alone, now, out);
        }
        match alone.next_deadline().filter(|at| *at <= end) {
            Some(at) => now = now.max(at),
            None => break,
        }
        alone.handle(now, Input::Tick);
    }
}

#[test]
fn member_record_changes_are_stored_once_a_second_and_before_shutdown() {
    let (mut alone, from, mut now) = alone_with_a_stored_member(Config::new(overlay()));
    let mut snapshots: Vec<(Moment, u64)> = Vec::new();
    let mut note = |at: Moment, output: Output| match output {
        Output::Store { members, .. } => {
            snapshots.push((at, members.members[0].record.version().incarnation.get()))
        }
        Output::ShutdownReady => snapshots.push((at, 0)),
        _ => {}
    };

    let receive = |alone: &mut Membership, now, incarnation: u64| {
        let message = Message::Updates(vec![Update::Record(record(1, 1, incarnation))]);
        alone.handle(now, Input::Message { from, message });
    };

    alone.handle(now, Input::Connected { peer: from });
    for incarnation in 2..=302 {
        receive(&mut alone, now, incarnation);
        run(&mut alone, now, now + ms(10), |_, at, out| note(at, out));
        now += ms(10);
    }
    run(&mut alone, now, now + ms(1_200), |_, at, out| note(at, out));
    now += ms(1_200);

    // These last member records arrive just before the process exits.
    (303..=305).for_each(|incarnation| receive(&mut alone, now, incarnation));
    alone.handle(now, Input::Stop);
    run(&mut alone, now, now + ms(500), |_, at, out| note(at, out));

    let [rest @ .., (_, last), (_, 0)] = &snapshots[..] else { panic!("{snapshots:?}") };
    assert_eq!(*last, 305);
    assert!((4..=6).contains(&rest.len()), "{snapshots:?}");
    assert!(rest.windows(2).all(|pair| pair[1].0.since(pair[0].0) >= s(1)), "{snapshots:?}");
    assert_eq!(rest[rest.len() - 1].1, 302, "{snapshots:?}");
}

/// Ten members, of which all but node 0 have vanished a while ago; node 9 was the last.
fn alone_among_ten() -> Network {
    let mut network = Network::converged(Profile::Lan, 1, 10, s(10));
    (1..9).for_each(|n| network.unplug(n));
    network.run(s(20));
    network.unplug(9);
    network.run(s(100));
    network.dialled.clear();
    network
}

#[test]
fn nine_absent_members_cost_less_than_two_dials_a_minute() {
    let mut network = alone_among_ten();
    network.run(s(HOUR));
    assert!(network.dialled.len() <= 110, "{}", network.dialled.len());
    for n in 1..10 {
        let times: Vec<Moment> =
            network.dialled.iter().filter(|(_, to)| *to == n).map(|(at, _)| *at).collect();
        let longest = times.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap();
        assert!(longest <= if n == 9 { s(81) } else { s(600) }, "node {n}: {longest:?}");
    }
}

#[test]
fn a_new_network_a_waking_a_seed_and_a_success_each_dial_all_absent_members() {
    let causes: [fn(&mut Network); 4] = [
        |network| network.handle(0, Input::NetworkChanged),
        |network| network.handle(0, Input::Suspended { lasted: s(60) }),
        |network| network.seed(0, 9),
        |network| network.restart(9, 9),
    ];
    for cause in causes {
        let mut network = alone_among_ten();
        cause(&mut network);
        network.run(s(12));
        assert!((1..9).all(|n| network.dialled.iter().any(|(_, to)| *to == n)), "{:?}", network.dialled);
    }
}

#[test]
fn two_laptops_meet_within_ninety_seconds_after_a_silent_cut_of_an_hour() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 10, s(10));
        (2..10).for_each(|n| network.unplug(n));
        network.run(s(20));
        network.partition(&[0], &[1]);
        network.run(s(HOUR));
        network.cut.clear();
        network.wait_for(s(90), Network::is_complete);
    }
}

#[test]
fn a_repeated_seed_and_a_return_cost_one_dial_of_each_absent_member() {
    let mut network = alone_among_ten();
    for _ in 0..30 {
        network.seed(0, 9);
        network.run(s(10));
    }
    network.restart(9, 9);
    network.run(s(120));
    let dials = network.dialled.iter().filter(|(_, to)| *to != 9).count();
    assert!(dials <= 2 * 8 + 8, "{dials}");
}

/// The daemon repeats the addresses of `--join` and those in the runtime directory, each every few seconds.
#[test]
fn two_sources_of_seeds_for_one_member_do_not_reset_its_backoff() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(5));
    network.partition(&[0], &[1]);
    network.run(s(120));
    network.dialled.clear();
    let seed = |network: &mut Network, address: &str| {
        let addresses = vec![address.parse().unwrap()];
        network.handle(0, Input::Seed { peer: network.id(1), addresses });
        network.run(s(5));
    };
    for _ in 0..60 {
        seed(&mut network, "/ip4/10.0.0.1/tcp/7171");
        seed(&mut network, "/ip4/127.0.0.1/tcp/7171");
    }
    assert!(network.dialled.len() <= 20, "{:?}", network.dialled);

    network.dialled.clear();
    seed(&mut network, "/ip4/10.0.0.1/tcp/7272");
    assert!(!network.dialled.is_empty(), "a new address is dialled at once");
}

#[test]
fn a_member_that_a_client_wants_is_dialled_once_in_ten_seconds() {
    let inputs: [fn(NodeId, Moment) -> Input; 2] =
        [|peer, _| Input::Wanted(vec![peer]), |peer, since| Input::Awaited { peer, since }];
    for input in inputs {
        let mut network = alone_among_ten();
        for _ in 0..60 {
            network.handle(0, input(network.id(4), network.now()));
            network.run(ms(500));
        }
        let times = Vec::from_iter(network.dialled.iter().filter(|(_, to)| *to == 4).map(|(at, _)| *at));
        assert_eq!(times.len(), 3, "{times:?}");
    }
}

#[test]
fn a_member_that_has_stopped_leaves_the_frequent_dials_to_one_that_may_be_cut_off() {
    let mut network = Network::converged(Profile::Lan, 1, 10, s(10));
    (3..10).for_each(|n| network.shut_down(n));
    network.unplug(1);
    network.run(s(15));
    network.shut_down(2);
    network.run(s(120));
    network.dialled.clear();
    network.run(s(1_200));
    let dials = |to| network.dialled.iter().filter(|(_, dialled)| *dialled == to).count();
    assert!(dials(1) >= 1_200 / 81 && dials(2) <= 3, "{} and {}", dials(1), dials(2));
}
