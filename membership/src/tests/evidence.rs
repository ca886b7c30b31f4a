//! The evidence log explains verdicts, local stalls and outages.

use crate::tests::network::{Network, World, s};
use crate::{Evidence, ProbeResult, Profile, State};

fn evidence_about(network: &Network, n: usize, about: usize) -> Vec<&Evidence> {
    let about = network.id(about);
    network.membership(n).evidence(&about).map(|entry| &entry.evidence).collect()
}

#[test]
fn the_evidence_log_lists_the_probes_behind_a_verdict() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(10));
    network.unplug(2);
    network.run(s(15));

    let mut declared_down = 0;
    for n in [0, 1, 3, 4] {
        let me = network.id(n);
        let all = evidence_about(&network, n, 2);
        let accused = |wanted: State| {
            all.iter().position(|e| matches!(e, Evidence::Accused { state, .. } if *state == wanted))
        };
        let down = accused(State::Down).unwrap_or_else(|| panic!("{n}: {all:?}"));
        assert!(accused(State::Suspect).is_some_and(|suspect| suspect < down), "{n}: {all:?}");

        // A member that reached the verdict itself has asked three indirect probers and received their NACKs.
        if matches!(all[down], Evidence::Accused { by, .. } if *by == me) {
            declared_down += 1;
            let nacks = |e: &&&Evidence| {
                matches!(e, Evidence::IndirectProbeResult { result: ProbeResult::Silent, .. })
            };
            assert!(all[..down].iter().filter(nacks).count() >= 3, "{n}: {all:?}");
            assert!(all[..down].iter().any(|e| matches!(e, Evidence::PingTimeout { .. })), "{all:?}");
            assert!(all[..down].iter().any(|e| matches!(e, Evidence::IndirectProbesSent(_))), "{all:?}");
        }
    }
    assert!(declared_down > 0);

    network.restart(2, 2);
    network.run(s(40));
    for n in [0, 1, 3, 4] {
        let back = |e: &&&Evidence| matches!(e, Evidence::Alive(_));
        assert!(
            evidence_about(&network, n, 2).iter().rev().take(4).any(|e| back(&e)),
            "{:?}",
            evidence_about(&network, n, 2)
        );
    }
}

#[test]
fn the_evidence_log_distinguishes_an_outage_from_a_stall() {
    let mut cut = Network::converged(Profile::Lan, 1, 3, s(10));
    cut.partition(&[0], &[1, 2]);
    cut.run(s(5));
    cut.cut.clear();
    cut.run(s(8));
    let mut paused = Network::converged(Profile::Lan, 1, 3, s(10));
    paused.unplug(2);
    paused.run(s(2));
    paused.pause(0);
    paused.run(s(4));
    paused.resume(0);
    paused.run(s(1));
    for (network, reason, other) in [
        (&cut, Evidence::LocalOutage, Evidence::LocalStall),
        (&paused, Evidence::LocalStall, Evidence::LocalOutage),
    ] {
        let all: Vec<&Evidence> =
            [1, 2].iter().flat_map(|&about| evidence_about(network, 0, about)).collect();
        assert!(all.contains(&&reason) && !all.contains(&&other), "{all:?}");
    }
}

#[test]
fn the_evidence_log_lists_a_silence_timeout_and_the_members_return() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(10));
    network.pause(1);
    network.run(s(60));
    let is_timeout = |e: &Evidence| matches!(e, Evidence::SilenceTimeout { silent } if *silent >= s(5));
    assert!(
        evidence_about(&network, 0, 1).into_iter().any(is_timeout),
        "{:?}",
        evidence_about(&network, 0, 1)
    );
    network.resume(1);
    network.run(s(5));
    let end = evidence_about(&network, 0, 1).last().copied();
    assert!(
        matches!(end, Some(Evidence::FrameReceived | Evidence::Alive(_))),
        "{:?}",
        evidence_about(&network, 0, 1)
    );
}
