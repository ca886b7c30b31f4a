//! The seeds that the tests run; `chinwag-sim --seeds 2000` is the long form.
//! A seed that failed once stays in this list.

use super::mutants::fault_free_plan;
use crate::observation::{Damage, Host};
use crate::plan::{Action, Newcomer, Plan, Step};
use crate::run::run;
use crate::swarm::{Overrides, draw, keep_an_inviter};

/// Seeds that have failed in the past, each with the cause.
const REGRESSIONS: [(u64, &str); 23] = [
    (21, "a host learned of the last progress 12 s late, because its exchange waited behind its own chunk"),
    (91, "a wiped disk and a clock that is behind: the process stops and isn't restarted"),
    (962, "a stream that a cut has stalled is retried up to as late as the cut was long"),
    (1325, "a record that all owners held was not found: all were late, and stand-ins had never heard of it"),
    (1438, "a host that leaves during healing takes its sole copies with it"),
    (1480, "a node that has just started counts one that has left among the owners"),
    (1675, "a register lost two values in one session, and only the first was saved"),
    (
        2698,
        "an owner's disk was full; once it has space, its missing records aren't handed over before the others leave",
    ),
    (2903, "a cell session with a clock that no peer covers any more: its author's disk was lost"),
    (3005, "a lost row, and after it a session whose end covered what the row had done"),
    (3740, "one of three was cut off; its only indirect probe is lost just after"),
    (4352, "a member missed a clean shutdown, and all others have already forgotten the member that left"),
    (5041, "cells in slices of 300 bytes: the run ended before they had to be there, and took them for lost"),
    (7559, "a write to a cell that the disk had damaged before, and then that disk was lost"),
    (
        5000272,
        "a false transfer clock without differing cells covered a write, and its receiver counted as settled",
    ),
    (
        5000716,
        "a hostile write reached correct members only in a state transfer, through another hostile member",
    ),
    (
        9000026,
        "a restarted host reported a suspicion of a member that it hadn't heard yet, and showed as down",
    ),
    (51600140, "a packet that was lost five times silenced the only peer for three seconds"),
    (52000334, "a value from an abandoned transfer was removed by a second one, and returned with a third"),
    (52000561, "the same, and the removal was lost with a disk, so the value stayed"),
    (1799175000010, "a deferred report that a member was alone followed the return of another"),
    (1799177000106, "a condition after a short pause overtook a write that had already arrived"),
    (1799511038376, "increments on members with different winners removed all bases of a counter"),
];

/// Seeds with laptop behaviour that have failed in the past, each with the cause.
const LAPTOP_REGRESSIONS: [(u64, &str); 20] = [
    (55, "the replay of an old slice, from a peer that was behind, counted as the repair of a damaged store"),
    (409, "a hostile writer sent a value without its lease, so it never expired"),
    (1416, "the last skip was longer than a tombstone's longest retention, and a stray copy was left"),
    (3222, "a newcomer's inviter stopped permanently before it had sent the members"),
    (3424, "a host that had slept lost its power, and its only peer decided by silence alone"),
    (
        7001693,
        "a hostile transfer clock left a returning host unsettled, and its repair waits for five seconds",
    ),
    (
        8001180,
        "a transfer lost its sender, and its receiver refused all other clocks until it could skip its counters",
    ),
    (
        8001295,
        "a member restarted and crashed unseen, and the event of its verdict didn't name the new generation",
    ),
    (8002858, "the last member waited out the advertised stalls of a peer whose host refused connections"),
    (
        9000676,
        "the repair of a damaged store waited for a member that was permanently gone, and no admin evicted it",
    ),
    (12000493, "a hostile transfer covered a write without delivering it, and its only copy was wiped"),
    (14000517, "a put on a slow disk became durable after its new owners had compared their records"),
    (
        14001440,
        "all owners of a record were late, and former owners answered a read with their outdated copies",
    ),
    (38100352, "a hostile transfer covered dots that no other member ever requested"),
    (58100474, "the plan took away the only member that two newcomers knew, and left none to invite them"),
    (71200427, "the run ended before the round that deletes the expired value of an absent writer"),
    (1798887250154, "the checker knew no write when a peer stored an expiry before its writer did"),
    (1798887250493, "a member that was evicted for a while counted the denials of its peers as silences"),
    (1798985422446, "a request was lost with a replaced connection, and kept the turn for eight seconds"),
    (1799024400301, "a member was cut off from one peer, and then evicted the other one"),
];

/// Seeds of households that have failed in the past, each with the cause.
const HOUSEHOLD_REGRESSIONS: [(u64, &str); 6] = [
    (80000295, "a rebooted relay counted as a witness against a laptop that found it a second later"),
    (80000311, "the dials of an investigation behind a portal used up the back-off"),
    (80002131, "a dropout ended before the first suspicion, and the slowest path owned the silence"),
    (80500302, "a peer that had found a new relay counted as a witness on the path of the old one"),
    (80501334, "a path whose ping had not timed out yet counted as a witness after a dropout of ours"),
    (1799130000379, "a metered host took a silence behind its quiet relay for a dropout of its own"),
];

#[test]
fn a_small_overlay_with_faults_passes_all_checkers() {
    let small = Overrides {
        hosts: Some(3),
        writes: Some(20),
        partition_ms: Some(3_000),
        duration_ms: Some(8_000),
        ..Overrides::default()
    };
    let outcome = run(&draw(1, &small));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.is_meaningful());
}

#[test]
fn the_founder_returns_only_if_several_hosts_would_be_left_without_an_inviter() {
    const FOUNDER: Host = Host(0);
    const MEMBER: Host = Host(1);
    let founder_returns = |newcomers: u32, action: Action| {
        let mut plan = Plan {
            hosts: 2 + newcomers,
            never_restarted: vec![FOUNDER],
            steps: vec![Step { at_ms: 6_000, action }],
            ..fault_free_plan(1, 0.0)
        };
        plan.laptops.newcomers = (2..plan.hosts).map(|n| Newcomer { host: Host(n), name_of: None }).collect();
        keep_an_inviter(&mut plan);
        plan.never_restarted.is_empty()
    };
    let leave = Action::Leave { host: MEMBER, force: false };
    let wipe = Action::Start { host: MEMBER, damage: Some(Damage::Wiped) };
    assert!(founder_returns(2, leave.clone()));
    assert!(founder_returns(2, Action::Evict { host: MEMBER }));
    assert!(founder_returns(2, Action::EvictByDeputy { host: MEMBER }));
    assert!(founder_returns(1, wipe.clone()));
    assert!(!founder_returns(2, Action::Stop { host: MEMBER }), "the member returns, and invites them");
    assert!(!founder_returns(1, leave) && !founder_returns(0, wipe), "a single host has no peer to find");
}

#[test]
#[ignore = "slow"]
fn the_first_seeds_and_all_regression_seeds_pass() {
    let regressions = REGRESSIONS.iter().map(|(seed, _)| (*seed, Some(false)));
    let regressions = regressions.chain(LAPTOP_REGRESSIONS.iter().map(|(seed, _)| (*seed, Some(true))));
    let mut meaningful = 0;
    for (seed, laptops) in (0..12).map(|seed| (seed, None)).chain(regressions) {
        let outcome = run(&draw(seed, &Overrides { laptops, ..Overrides::default() }));
        assert!(outcome.failed.is_empty(), "seed {seed}: {:#?}", outcome.failed);
        meaningful += usize::from(outcome.is_meaningful());
    }
    assert!(meaningful >= 8, "only {meaningful} seeds had faults, writes and several hosts");
}

#[test]
#[ignore = "slow"]
fn all_regression_seeds_of_households_pass() {
    for (seed, _) in HOUSEHOLD_REGRESSIONS {
        let outcome = run(&draw(seed, &Overrides { households: true, ..Overrides::default() }));
        assert!(outcome.failed.is_empty(), "seed {seed}: {:#?}", outcome.failed);
    }
}

#[test]
#[ignore = "slow"]
fn seeds_reach_evictions_that_end() {
    let plans = (0..).map(|seed| draw(seed, &Overrides::default())).filter(|plan| plan.hosts <= 5);
    let mut ended = 0;
    for plan in plans.filter(|plan| plan.has(|it| matches!(it, Action::EvictByDeputy { .. }))).take(3) {
        let outcome = run(&plan);
        assert!(outcome.failed.is_empty(), "seed {}: {:#?}", plan.seed, outcome.failed);
        ended += outcome.checked["evictions ended"];
    }
    assert!(ended > 0);
}

/// A host has just started, and leaves its peers' requests unanswered. They need three state transfers each.
#[test]
#[ignore = "slow"]
fn an_unanswered_request_delays_only_the_first_of_several_transfers() {
    let outcome = run(&draw(84000162, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// A cut heals, a host counts a peer's silence, and 33 ms later that host is paused for nine seconds.
#[test]
#[ignore = "slow"]
fn a_blame_just_before_a_pause_is_judged_by_the_faults_of_its_time() {
    let outcome = run(&draw(81600268, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// A hostile transfer erases values on all online members. The founder is off meanwhile, and returns with the
/// same clock.
#[test]
#[ignore = "slow"]
fn members_converge_after_one_has_missed_a_hostile_erasure() {
    let mut plan = draw(73103130, &Overrides::default());
    plan.steps.push(Step { at_ms: 41_254, action: Action::Stop { host: Host(0) } });
    plan.steps.push(Step { at_ms: 43_754, action: Action::Start { host: Host(0), damage: None } });
    plan.steps.sort_by_key(|step| step.at_ms);
    let outcome = run(&plan);
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.exercised.contains_key("saved_values"));
}

/// All writers have exchanged cells, and stay unsettled because two hosts have lost their disks for good.
#[test]
#[ignore = "slow"]
fn a_damaged_host_becomes_complete_beside_unsettled_writers() {
    let mut plan = draw(74100984, &Overrides::default());
    // Whether a random corruption loses a write depends on each earlier frame of the run.
    for step in &mut plan.steps {
        if let Action::Start { damage: Some(damage), .. } = &mut step.action {
            *damage = Damage::Wiped;
        }
    }
    let outcome = run(&plan);
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.exercised.contains_key("starts_incomplete"));
}

/// Eighteen hosts that lose a fifth of their packets need several rounds of state transfers.
#[test]
#[ignore = "slow"]
fn many_hosts_converge_under_heavy_loss() {
    let outcome = run(&draw(7001390, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// A dropout ends before a second path is overdue, and the stream of that path keeps backing off.
#[test]
#[ignore = "slow"]
fn the_seed_of_a_path_that_returns_late_from_a_dropout_passes() {
    let outcome = run(&draw(80010087, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// The clock of a hostile transfer covers two of the four writes of a bundle that the victim then fetches.
#[test]
#[ignore = "slow"]
fn writes_keep_their_order_when_a_hostile_transfer_splits_a_bundle() {
    let outcome = run(&draw(81600672, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// A path is cut while one end is metered. Its next direct dial was still ten minutes away after both ended.
#[test]
#[ignore = "slow"]
fn a_relayed_link_that_stops_being_quiet_soon_becomes_direct() {
    let outcome = run(&draw(110000175, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// One of 80 hosts closes an unused connection during a cut, so the other end doesn't learn of it.
#[test]
#[ignore = "slow"]
fn the_final_reach_call_waits_for_the_end_of_half_open_connections() {
    let outcome = run(&draw(1799119919122, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert_eq!(outcome.checked["reach calls"], 1);
}

/// Two metered hosts. One sleeps, and a put of the other timed out before its next regular ping.
#[test]
#[ignore = "slow"]
fn a_waiting_put_probes_its_owner_across_a_quiet_link() {
    let outcome = run(&draw(1799138000023, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
}

/// Of a host's three peers, one is evicted, one is paused, and one drops out. So it can't tell whose link
/// has failed.
#[test]
#[ignore = "slow"]
fn a_host_may_blame_itself_if_only_an_evicted_member_had_no_fault() {
    let outcome = run(&draw(1799147291353, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert_eq!(outcome.checked["silences for which a node blamed itself"], 2);
}

/// A member refutes a suspicion, and a peer's row from before that is still in the matrix.
#[test]
#[ignore = "slow"]
fn an_old_row_makes_no_member_absent_that_has_returned() {
    let outcome = run(&draw(1799221972012, &Overrides::default()));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.checked["reports of known writes"] > 0);
}
