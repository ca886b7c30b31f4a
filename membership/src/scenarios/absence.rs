//! Long absences, goodbyes across restarts, false deaths, and repeated accusations.

use crate::harness::{Network, World, identity, ms, overlay, record, s};
use crate::*;
use chinwag_base::{Core, Moment, NodeId};

const HOUR: u64 = 3_600;

/// A network with a retention time of ten minutes, so that a long absence takes little virtual time.
fn impatient(seed: u64, count: usize) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.config.retention = s(600);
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

fn downs(network: &Network, of: usize) -> usize {
    network.accusations(of).iter().filter(|(_, _, e)| matches!(e, Event::Down { .. })).count()
}

/// A laptop that was away for weeks, and two halves that have convicted each other.
#[test]
fn members_that_are_no_longer_shown_find_each_other() {
    for (count, seeds) in [(4, 5), (10, 3)] {
        let (left, right): (Vec<_>, Vec<_>) = (0..count).partition(|n| *n < 3 || *n < count / 2);
        for seed in 0..seeds {
            let mut network = impatient(seed, count);
            network.part(&left, &right);
            network.run(s(HOUR / 2));
            for (&l, &r) in left.iter().flat_map(|l| right.iter().map(move |r| (l, r))) {
                assert!(network.state(l, r).is_none() && network.state(r, l).is_none());
                assert!(network.nodes[l].book.contains_key(&network.id(r)), "but not struck");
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
fn a_member_that_is_away_is_dialled_rarely() {
    let (mut alone, friend, now) =
        alone_with_a_memory(Config { retention: s(600), ..Config::new(overlay()) });
    let mut dials = Vec::new();
    run(&mut alone, now, now + s(6 * HOUR), |alone, at, output| match output {
        Output::Dial { peer, .. } => {
            dials.push(at);
            alone.handle(at, Input::DialFailed { peer, why: DialFailure::TimedOut });
        }
        Output::Forget(id) => panic!("{id} is struck"),
        _ => {}
    });
    assert!(alone.member(now + s(6 * HOUR), &friend).is_none());
    let gap = |from: u64, to: u64| {
        let gaps: Vec<_> =
            dials.windows(2).filter(|d| d[0] >= now + s(from) && d[1] <= now + s(to)).collect();
        gaps.iter().map(|d| d[1].since(d[0])).max().unwrap()
    };
    assert!(gap(0, 600) <= s(76), "a minute while it is shown");
    assert!(gap(600, 900) <= s(165), "then growing");
    assert!((s(450)..=s(751)).contains(&gap(2 * HOUR, 6 * HOUR)), "to ten minutes");
}

/// Found by the model checker: a record older than the last one we know is no sign of life.
#[test]
fn an_unheard_member_does_not_return_with_an_older_record() {
    let (mut alone, friend, now) =
        alone_with_a_memory(Config { retention: s(600), ..Config::new(overlay()) });
    let later = now + s(HOUR);
    run(&mut alone, now, later, |alone, at, output| {
        if let Output::Dial { peer, .. } = output {
            alone.handle(at, Input::DialFailed { peer, why: DialFailure::TimedOut });
        }
    });
    assert!(alone.member(later, &friend).is_none());
    let mut hear_of_life = |generation| {
        let message = Message::News(vec![Update::Record(record(1, generation, 1))]);
        alone.handle(later, Input::Message { from: identity(2, 1).keypair.id(), message });
        alone.member(later, &friend).map(|member| member.state)
    };
    assert_eq!(hear_of_life(0), None, "an earlier life");
    assert_eq!(hear_of_life(1), Some(State::Alive), "the life that was known");
}

#[test]
fn a_goodbye_survives_a_restart() {
    let mut network = impatient(1, 3);
    for n in [1, 2] {
        network.handle(n, Input::Stop);
        network.run(s(3));
        network.kill(n);
    }
    network.kill(0);
    network.events.clear();
    network.restart(0, 0);
    assert!([1, 2].iter().all(|&n| network.state(0, n) == Some(State::Stopped)), "{}", network.describe());
    let frames = network.frames;
    network.run(s(300));
    assert_eq!(network.frames, frames);
    assert_eq!((network.accusations(1).len(), network.accusations(2).len()), (0, 0));
    network.tell(0, 2, Update::Record(record(1, 1, 1)));
    assert_eq!(network.state(0, 1), Some(State::Stopped), "old news does not bring it back");
    network.run(s(400));
    assert!([1, 2].iter().all(|&n| network.state(0, n).is_none()));
    assert!(network.nodes[0].book.is_empty(), "in time it is forgotten");
}

#[test]
fn a_false_claim_about_a_connected_member_is_checked_first() {
    for count in [3, 5, 12] {
        for seed in 0..10 {
            let mut network = Network::grown(Profile::Lan, seed, count, s(5) + ms(seed * 171));
            for _ in 0..5 {
                let update = claim(&network, 2, Verdict::Down);
                (1..count).filter(|n| *n != 2).for_each(|n| network.tell(n, 0, update.clone()));
                network.run(s(2));
            }
            assert_eq!(downs(&network, 2), 0, "{:?}", network.accusations(2));
            assert!(network.is_complete(), "{}", network.describe());
            assert!(network.belief(1, 2).unwrap().incarnation.get() > 1, "it refuted");
            let (running, accused) = (network.running(), network.id(2));
            let mut all = running.iter().map(|n| network.membership(*n));
            assert!(all.all(|this| this.detector.held_claim(&this.view, &accused).is_none()));
        }
    }
}

#[test]
fn many_false_claims_at_once_convict_no_member() {
    let mut network = Network::grown(Profile::Lan, 1, 80, s(5));
    let lies: Vec<_> = (2..80).map(|n| claim(&network, n, Verdict::Down)).collect();
    let (from, message) = (network.id(0), Message::News(lies));
    network.handle(1, Input::Message { from, message });
    network.run(s(20));
    assert!((2..80).all(|n| downs(&network, n) == 0));
    assert!(network.is_complete());
}

#[test]
fn a_true_claim_shortens_our_own_detection() {
    for seed in 0..5 {
        let mut network = Network::grown(Profile::Lan, seed, 6, s(10));
        network.vanish(2);
        network.run(ms(300));
        let update = claim(&network, 2, Verdict::Down);
        network.tell(1, 0, update);
        let believed = network.wait_for(s(5), |n| n.state(1, 2) == Some(State::Down));
        assert!((ms(20)..s(2)).contains(&believed), "{believed:?}");
        network.run(s(2));
        assert!(network.running().iter().all(|&n| network.state(n, 2) == Some(State::Down)));
    }
}

#[test]
fn repeated_accusations_are_refuted_a_few_times_a_second() {
    let mut network = Network::grown(Profile::Lan, 1, 3, s(5));
    let before = network.membership(2).record().version().incarnation.get();
    for _ in 0..1_000 {
        let update = claim(&network, 2, Verdict::Suspect);
        network.tell(2, 0, update);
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
fn alone_with_a_memory(config: Config) -> (Membership, NodeId, Moment) {
    let now = Moment::from_millis(1);
    let friend = record(1, 1, 1);
    let recovered = Recovered { members: vec![(*friend).clone()], ..Recovered::default() };
    (Membership::new(config, identity(0, 1), recovered, 1, now), friend.id(), now)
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
fn a_members_page_is_written_once_a_second_and_ends_with_its_last_record() {
    let (mut alone, from, mut now) = alone_with_a_memory(Config::new(overlay()));
    let mut pages: Vec<(Moment, u64)> = Vec::new();
    let mut note = |at: Moment, output: Output| match output {
        Output::Remember(record) => pages.push((at, record.version().incarnation.get())),
        Output::Departed => pages.push((at, 0)),
        _ => {}
    };
    let say = |alone: &mut Membership, now, incarnation: u64| {
        let message = Message::News(vec![Update::Record(record(1, 1, incarnation))]);
        alone.handle(now, Input::Message { from, message });
    };
    alone.handle(now, Input::Connected { peer: from });
    for incarnation in 2..=302 {
        say(&mut alone, now, incarnation);
        run(&mut alone, now, now + ms(10), |_, at, out| note(at, out));
        now += ms(10);
    }
    run(&mut alone, now, now + s(2), |_, at, out| note(at, out));
    now += s(2);
    // The last record before the process exits.
    (303..=305).for_each(|incarnation| say(&mut alone, now, incarnation));
    alone.handle(now, Input::Stop);
    run(&mut alone, now, now + ms(500), |_, at, out| note(at, out));
    let [rest @ .., (_, last), (_, 0)] = &pages[..] else { panic!("{pages:?}") };
    assert_eq!(*last, 305);
    assert!((4..=6).contains(&rest.len()), "{pages:?}");
    assert!(rest[..rest.len() - 1].windows(2).all(|pair| pair[1].0.since(pair[0].0) >= s(1)), "{pages:?}");
    assert_eq!(rest[rest.len() - 2].1, 302, "{pages:?}");
}
