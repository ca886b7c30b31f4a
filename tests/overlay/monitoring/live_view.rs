//! The data that `chinwag top` and the web page show: the members' health history, the latest writes, and a
//! partition of the local test overlay (`chinwag lab`).

use chinwag_api::{History, Kind, MemberState, WholeHistory};
use chinwag_base::{HealthKind, MemberHealth};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, incr, set, wait_converged};

const LAB: [&str; 3] = ["--listen", "127.0.0.1:0", "--lab"];

async fn history(daemon: &Daemon) -> WholeHistory {
    match daemon.client.history(None).await.unwrap() {
        History::Whole(whole) => whole,
        History::Since(since) => panic!("everything was asked for, not {since:?}"),
    }
}

/// A member's recorded health states, without consecutive repetitions.
fn health_sequence(history: &WholeHistory, name: &str) -> Vec<HealthKind> {
    let row = history.members.iter().position(|member| member.name == name).unwrap();
    let marks = history.seconds.rows[row].0.iter().map(|byte| MemberHealth::from_byte(*byte).kind());
    let mut health_sequence: Vec<HealthKind> = marks.skip_while(|kind| *kind == HealthKind::Blank).collect();
    health_sequence.dedup();
    health_sequence
}

#[tokio::test]
async fn partitioned_lab_marks_the_other_half_down_and_heals() {
    let env = TestEnv::new();
    let daemons = env.overlay_with(["ada", "bob", "nas", "pi"], &LAB).await;
    let ids = async |daemons: &[Daemon]| {
        let mut ids = Vec::new();
        for daemon in daemons {
            ids.push(daemon.status().await.id);
        }
        ids
    };

    let (left, right) = daemons.split_at(2);
    for (side, others) in [(left, ids(right).await), (right, ids(left).await)] {
        for daemon in side {
            assert_eq!(daemon.client.lab_cut(others.clone()).await.unwrap().ids, others);
        }
    }

    left[0].write(vec![incr("visits", 1)]).await.unwrap();
    right[0].write(vec![incr("visits", 2)]).await.unwrap();
    for (side, others) in [(left, right), (right, left)] {
        for (daemon, other) in side.iter().flat_map(|daemon| others.iter().map(move |o| (daemon, o))) {
            daemon.wait_for_state(&other.name, MemberState::Down).await;
        }
        let [one, two] = side else { unreachable!() };
        assert_eq!(one.member(&two.name).await.unwrap().state, MemberState::Alive);
    }

    eventually("the write is on this half only", async || {
        let writes = left[1].client.writes(1).await.unwrap().writes;
        let is_done = matches!(&writes[..], [w] if w.after_ms.is_none() && (w.on, w.of) == (2, 4));
        ensure(is_done, || format!("{writes:?}"))
    })
    .await;
    // The history is sampled once a second, so it would miss a shorter state.
    eventually("the history has the cut", async || {
        let health_sequence = health_sequence(&history(&left[0]).await, "nas");
        ensure(health_sequence.contains(&HealthKind::Down), || format!("{health_sequence:?}"))
    })
    .await;

    for daemon in &daemons {
        daemon.client.lab_cut(Vec::new()).await.unwrap();
    }
    wait_converged(&daemons.iter().collect::<Vec<_>>()).await;
    eventually("the history has the cut and its end", async || {
        let health_sequence = health_sequence(&history(&left[0]).await, "nas");
        let has = |kind| health_sequence.contains(&kind);
        let is_over = !matches!(health_sequence.last(), Some(HealthKind::Down | HealthKind::Suspect));
        ensure(has(HealthKind::InSync) && has(HealthKind::Down) && is_over, || format!("{health_sequence:?}"))
    })
    .await;
    let own = health_sequence(&history(&left[0]).await, "ada");
    assert_eq!(own, [HealthKind::InSync]);
}

#[tokio::test]
async fn a_request_to_cut_links_is_refused_outside_a_lab() {
    let env = TestEnv::new();
    let daemon = env.start("ada").await;
    let refused = daemon.client.lab_cut(Vec::new()).await.unwrap_err();
    assert_eq!(refused.kind, Kind::Refused);
    assert!(refused.to_string().contains("chinwag lab"), "{refused}");
}

#[tokio::test]
async fn health_history_is_served_incrementally_and_completed_minutes_survive_kill_9() {
    let env = TestEnv::new();
    let mut daemon = env.start_founder("ada").await;
    let before = history(&daemon).await;
    daemon.write(vec![set("greeting", &"é".repeat(100))]).await.unwrap();
    let written = daemon.client.writes(9).await.unwrap().writes;
    assert!(written[0].cut && written[0].key == "greeting" && written[0].after_ms.is_some(), "{written:?}");

    let last = before.seconds.from_unix_s + before.seconds.writes.0.len() as u64 - 1;
    eventually("the client gets the seconds since", async || {
        match daemon.client.history(Some((last, before.rows_rev))).await.unwrap() {
            History::Since(since) if since.seconds.columns.len() >= 3 => {
                assert_eq!(since.seconds.from_unix_s, last + 1);
                assert!(since.seconds.columns.iter().all(|column| column.0.len() == before.members.len()));
                ensure(since.seconds.writes.0.contains(&1), || "the write is not counted".into())
            }
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    // The history file is written shortly after each minute ends.
    let file = daemon.data.join("history");
    let first = std::fs::read(&file).unwrap();
    chinwag_harness::eventually_with_timeout(
        std::time::Duration::from_secs(90),
        "a minute is written",
        async || ensure(std::fs::read(&file).unwrap() != first, || "not yet".into()),
    )
    .await;
    daemon.kill_9();
    daemon.restart().await;
    let after = history(&daemon).await;
    assert_ne!(after.generation, before.generation);
    assert_ne!(after.rows_rev, before.rows_rev, "a client fetches everything again");
    let marks = &after.minutes.rows[0].0;
    assert!(
        marks.contains(&MemberHealth::IN_SYNC.byte()) && after.minutes.writes.0.contains(&1),
        "{marks:?}"
    );
    assert!(!daemon.log().contains("history.unreadable"));

    // A damaged file is logged, and replaced.
    daemon.kill_9();
    std::fs::write(&file, "damaged").unwrap();
    daemon.restart().await;
    daemon.wait_for_events("history.unreadable", 1).await;
    eventually("the file is replaced", async || {
        let len = std::fs::metadata(&file).map_err(|error| error.to_string())?.len();
        ensure(len == first.len() as u64, || format!("{len} bytes"))
    })
    .await;
}
