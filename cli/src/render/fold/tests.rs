use super::*;
use crate::render::log::LogFormat;
use chinwag_api::event::Level;
use proptest::prelude::*;
use serde_json::json;

const MEMBERS: [&str; 5] = ["ada", "bob", "cleo", "dan", "eve"];

fn event(at_unix_ms: u64, name: &str, fields: Value) -> NodeEvent {
    NodeEvent {
        at_unix_ms,
        level: Level::Info,
        event: name.into(),
        fields: fields.as_object().unwrap().clone(),
    }
}

fn fold(reports: &[Report]) -> Vec<Folded> {
    let mut burst = Burst::default();
    let mut lines = Vec::new();
    for (member, event) in reports {
        lines.extend(burst.push(*member, MEMBERS[*member], event.clone()));
    }
    lines.extend(burst.take());
    lines
}

/// The lines without their times, levels and padding.
fn texts(reports: &[Report]) -> Vec<String> {
    let text = |line| LogFormat::new(false, false, None).folded(line, &MEMBERS);
    let lines = fold(reports);
    let words = |line: String| Vec::from_iter(line.split_whitespace().skip(2)).join(" ");
    lines.iter().map(text).map(words).collect()
}

#[test]
fn both_sides_of_a_cut_have_one_line() {
    let mut reports = Vec::new();
    for (member, about) in (0..25).map(|pair| (pair / 5, pair % 5)).filter(|(a, b)| (*a < 3) != (*b < 3)) {
        let fields =
            json!({"name": MEMBERS[about], "silent_ms": 6_000 + 100 * member, "by": MEMBERS[member]});
        reports.push((member, event(0, "member.down", fields)));
    }
    assert_eq!(
        texts(&reports),
        [
            "member.down ada, bob and cleo declare dan and eve down after at most 6.2 s of silence",
            "member.down dan and eve declare ada, bob and cleo down after at most 6.4 s of silence"
        ]
    );
}

#[test]
fn an_agreement_follows_the_return_that_has_caused_it() {
    let converged = |member, at| (member, event(at, "converged", json!({"members": 2, "digest": "d"})));
    let kinds = |reports: &[Report]| Vec::from_iter(fold(reports).iter().map(|line| line.summary().event));
    for name in ["member.alive", "member.joined"] {
        // bob has ada's summary before ada has his record.
        let back = (0, event(2, name, json!({"name": "bob"})));
        assert_eq!(kinds(&[converged(1, 0), back.clone(), converged(0, 3)]), [name, "converged"]);

        // bob's report doesn't move behind his next write, which its digest doesn't cover.
        let write = (1, event(1, "write.local", json!({"key": "k", "op": "set"})));
        assert_eq!(
            kinds(&[converged(1, 0), write, back, converged(0, 3)]),
            ["converged", "write.local", name, "converged"]
        );
    }
}

#[test]
fn a_member_stops_after_all_that_it_has_logged() {
    let stopped = |member, at| (member, event(at, "daemon.stopped", json!({})));
    let write = (0, event(500, "write.local", json!({"key": "k", "op": "set"})));
    let lines = fold(&[stopped(1, 0), write, stopped(0, 900)]);
    let kinds = Vec::from_iter(lines.iter().map(|line| line.summary().event));
    assert_eq!(kinds, ["daemon.stopped", "write.local", "daemon.stopped"]);
}

#[test]
fn an_agreement_follows_the_catch_up_of_its_last_member() {
    let converged = |member, at| (member, event(at, "converged", json!({"members": 2, "digest": "d"})));
    for name in ["member.joined", "transfer.done"] {
        let lines = fold(&[converged(0, 0), (1, event(1, name, json!({}))), converged(1, 2)]);
        assert_eq!(Vec::from_iter(lines.iter().map(|line| line.summary().event)), [name, "converged"]);
    }
}

#[test]
fn a_write_has_one_line_and_a_late_receiver_another() {
    let received = |at| event(at, "write.received", json!({"key": "k", "op": "del", "from": "bob"}));
    let local = event(1, "write.local", json!({"key": "k", "op": "del"}));
    assert_eq!(
        texts(&[(0, received(0)), (1, local), (2, received(9_000))]),
        ["write.local bob deletes k; ada applies that too", "write.received cleo gets bob's delete of k"]
    );
}

#[test]
fn a_new_write_is_not_folded_into_the_late_receipt_of_an_earlier_one() {
    let received = |op, from| {
        (2, event(0, "write.received", json!({"key": "k", "op": op, "from": from, "delay_ms": 2_900})))
    };
    let local = (0, event(600, "write.local", json!({"key": "k", "op": "set"})));
    let lines = texts(&[received("set", "ada"), received("del", "bob"), local]);
    assert_eq!(lines.len(), 3);
    assert_eq!(lines[2], "write.local ada sets k");
}

#[test]
fn writes_to_different_keys_keep_their_order() {
    let received =
        |key, from| (2, event(0, "write.received", json!({"key": key, "op": "set", "from": from})));
    let reports = [received("z", "ada"), received("y", "ada"), received("x", "bob"), received("w", "ada")];
    assert_eq!(
        texts(&reports),
        [
            "write.received cleo gets ada's writes to z and y",
            "write.received cleo gets bob's write to x",
            "write.received cleo gets ada's write to w"
        ]
    );
}

#[test]
fn a_line_breaks_between_fields() {
    let event = event(0, "record.refused", json!({"key": "a b c", "why": "its signature is wrong", "n": 1}));
    let text = LogFormat::new(false, false, Some(70)).event("", Some("ada"), &event);
    assert!(text.ends_with("key=\"a b c\"\n    why=\"its signature is wrong\" n=1"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn later_events_do_not_prolong_the_hold() {
    let begun = Instant::now();
    let mut burst = Burst::default();
    for member in 0..2 {
        burst.push(member, "", event(0, "converged", json!({})));
        tokio::time::sleep(HOLD_TIME / 3).await;
    }
    burst.wait_until_due().await;
    assert!(begun.elapsed() <= Duration::from_secs(1));
}

/// Reports of few different facts. Each has another time, which identifies it.
fn reports() -> impl Strategy<Value = Vec<Report>> {
    let report = (0..MEMBERS.len(), 0..6, "[ab]", prop_oneof![9 => 1..50u64, 1 => 1..3_000u64]);
    prop::collection::vec(report, 0..80).prop_map(|all| {
        let mut at = 0;
        let report = |(member, kind, word, pause_ms)| {
            at += pause_ms;
            let (name, fields) = match kind {
                0 => ("member.down", json!({"name": word, "silent_ms": at})),
                1 => ("member.alive", json!({"name": word})),
                2 => ("write.received", json!({"key": "k", "op": "set", "from": word})),
                3 => ("conflict", json!({"key": "k", "shown": word})),
                4 => ("converged.online", json!({"digest": word})),
                _ => ("converged", json!({"digest": word})),
            };
            (member, event(at, name, fields))
        };
        all.into_iter().map(report).collect()
    })
}

proptest! {
    #[test]
    fn each_event_is_in_exactly_one_line(reports in reports()) {
        let mut folded = Vec::from_iter(fold(&reports).into_iter().flat_map(|line| line.reports));
        folded.sort_by_key(|(_, event)| event.at_unix_ms);
        prop_assert_eq!(folded, reports);
    }

    #[test]
    fn each_member_of_a_line_has_reported_all_of_it(reports in reports()) {
        for line in fold(&reports) {
            let shown = line.summary();
            for member in line.reporters() {
                let own = line.reports.iter().filter(|(by, it)| by == member && it.event == shown.event);
                let own = Vec::from_iter(own.map(|(_, event)| event));
                prop_assert_eq!(own.len(), line.subjects.len().max(1));
                let subjects = own.iter().filter_map(|it| it.fields[subject_field(it)?].as_str());
                prop_assert_eq!(Vec::from_iter(subjects), line.subjects.clone());
                for field in ["digest", "from", "shown"] {
                    prop_assert!(own.iter().all(|it| it.fields.get(field) == shown.fields.get(field)));
                }
            }
        }
    }

    #[test]
    fn a_members_events_about_one_subject_keep_their_order(reports in reports()) {
        let folded = fold(&reports).into_iter().flat_map(|line| line.reports);
        let about_a = folded.filter(|(by, it)| *by == 0 && it.fields.get("name") == Some(&json!("a")));
        prop_assert!(about_a.is_sorted_by_key(|(_, event)| event.at_unix_ms));
    }
}

#[test]
fn a_line_does_not_give_the_absence_of_one_member_to_another() {
    let alive = |name, ms| (0, event(0, "member.alive", json!({"name": name, "away_ms": ms})));
    assert_eq!(
        texts(&[alive("bob", 9_000_000), alive("cleo", 5_000)]),
        ["member.alive ada counts bob and cleo as alive"]
    );
}

#[test]
fn a_terminal_gets_as_many_keys_as_fit_two_rows_of_a_sentence() {
    let keys = Vec::from_iter((10..40).map(|n| format!("config/{n}")));
    let writes = event(0, "writes", json!({"local": 30, "keys": keys}));
    let lines = fold(&[(0, writes.clone())]);
    let terminal = LogFormat::new(false, false, Some(90));
    for text in [terminal.event("ada  ", Some("ada"), &writes), terminal.folded(&lines[0], &MEMBERS)] {
        assert!(text.contains("config/12, ") && text.ends_with(", …") && text.lines().count() == 2, "{text}");
    }
    for format in [terminal.with_all_keys(true), LogFormat::new(false, false, None)] {
        let text = format.event("", Some("ada"), &writes);
        assert!(Vec::from_iter(text.split_whitespace()).join(" ").ends_with(&keys.join(", ")), "{text}");
    }
    assert!(
        LogFormat::new(false, false, Some(1)).event("", Some("ada"), &writes).ends_with("config/10,\n    …")
    );
}

#[test]
fn a_terminal_gets_as_many_names_as_fit_a_row_of_fields() {
    let more = Vec::from_iter((10..40).map(|n| format!("f{n}")));
    let put = event(0, "file.put", json!({"name": "f", "more": more}));
    let text = LogFormat::new(false, false, Some(70)).event("", None, &put);
    assert!(text.ends_with("name=f more=f10,f11,…") && !text.contains('\n'), "{text}");
}

#[test]
fn a_figure_that_only_one_member_has_is_left_out() {
    let alive = |fields| event(0, "member.alive", fields);
    let reports = [(0, alive(json!({"name": "eve", "away_ms": 9_000}))), (1, alive(json!({"name": "eve"})))];
    assert_eq!(texts(&reports), ["member.alive ada and bob count eve as alive"]);
    assert_eq!(texts(&reports[..1]), ["member.alive ada hears from eve again after 9 s"]);
}

#[test]
fn a_member_that_was_cut_off_has_not_seen_the_write() {
    let local = (0, event(0, "write.local", json!({"key": "k", "op": "set"})));
    let fetched =
        event(50, "write.received", json!({"key": "k", "op": "set", "from": "ada", "by": "anti-entropy"}));
    let delayed = event(1_500, "write.received", json!({"key": "k", "op": "set", "from": "ada"}));
    assert_eq!(
        texts(&[local, (1, fetched), (2, delayed)]),
        [
            "write.local ada sets k",
            "write.received bob gets ada's write to k by anti-entropy",
            "write.received cleo gets ada's write to k"
        ]
    );
}

#[test]
fn a_removal_by_an_unknown_member_is_not_given_to_its_reporter() {
    let removed = event(0, "file.removed", json!({"name": "plan", "by": "state-transfer"}));
    assert_eq!(texts(&[(1, removed)]), ["file.removed plan by=state-transfer on bob"]);
}

#[test]
fn a_long_line_without_an_author_keeps_its_detour() {
    let removed = event(0, "file.removed", json!({"name": "x".repeat(80), "by": "state-transfer"}));
    assert!(texts(&[(1, removed)])[0].ends_with("by=state-transfer on bob"));
}

#[test]
fn a_member_converges_after_the_summary_of_its_writes() {
    let converged = event(0, "converged", json!({"digest": "d"}));
    let writes = event(0, "writes", json!({"received": 30}));
    let lines = fold(&[(0, converged.clone()), (1, writes), (1, converged)]);
    let of_bob = lines.iter().filter(|line| line.reporters().contains(&1));
    assert_eq!(Vec::from_iter(of_bob.map(|line| line.summary().event)), ["writes", "converged"]);
}

#[test]
fn a_line_names_a_few_members_or_the_few_others_and_says_where_its_details_are() {
    let members = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    let failed = event(0, "hook.failed", json!({"private": ["why"]}));
    let format = LogFormat::new(true, false, None);
    for (count, expected) in [(1, "a"), (4, "a,b,c,d"), (5, "5 members"), (9, "all but j"), (10, "all")] {
        let mut burst = Burst::default();
        for (number, name) in members.iter().enumerate().take(count) {
            burst.push(number, name, failed.clone());
        }
        let line = format.folded(&burst.take()[0], &members);
        assert!(line.ends_with(&format!("hook.failed       details on {expected}")), "{line}");
    }
    assert!(format.shared_event("", "bob", failed).ends_with("  details on bob"));
}

#[test]
fn the_receivers_of_a_file_are_counted_if_that_saves_a_row() {
    for (key, expected) in [("short", "ada,bob,cleo,dan"), ("a/much/longer/name", "4 members")] {
        let received = event(0, "file.put", json!({"name": key, "from": "eve"}));
        let reports = Vec::from_iter((0..4).map(|member| (member, received.clone())));
        assert_eq!(texts(&reports), [format!("file.put {key} from=eve seen by {expected}")]);
    }
}

/// Like [`texts`], with the stories of `logs --all`.
fn stories(reports: &[Report]) -> Vec<String> {
    let mut stories = Stories::default();
    let mut lines = stories.push(fold(reports), &MEMBERS);
    lines.extend(stories.take(&MEMBERS));
    let text = |line| LogFormat::new(false, false, None).folded(line, &MEMBERS);
    lines.iter().map(text).map(|line| Vec::from_iter(line.split_whitespace().skip(3)).join(" ")).collect()
}

#[test]
fn a_suspicion_shares_the_line_of_its_verdict_unless_it_is_refuted() {
    let about_cleo = |at, name, phi| (0, event(at, name, json!({"name": "cleo", "phi": phi})));
    let reports = [
        about_cleo(0, "member.suspect", 1.0),
        about_cleo(3_000, "member.alive", 0.0),
        about_cleo(9_000, "member.suspect", 1.2),
        about_cleo(14_000, "member.down", 8.0),
    ];
    assert_eq!(
        stories(&reports),
        [
            "ada suspects that cleo is down (phi 1.0)",
            "ada counts cleo as alive",
            "ada declares cleo down (phi 8.0, suspected at phi 1.2)"
        ]
    );
}

#[test]
fn a_waking_is_one_line_but_a_delete_and_the_writes_after_it_have_their_own() {
    let fetched = |key, op| {
        (
            2,
            event(
                3_100,
                "write.received",
                json!({"key": key, "op": op, "from": "ada", "by": "anti-entropy"}),
            ),
        )
    };
    let reports = [
        (2, event(0, "self.slept", json!({"lasted_ms": 54_000}))),
        (0, event(3_000, "member.alive", json!({"name": "cleo", "away_ms": 57_000}))),
        (2, event(3_000, "member.alive", json!({"name": "bob"}))),
        fetched("lunch", "set"),
        fetched("old", "del"),
        fetched("trip", "set"),
        (2, event(9_000, "member.down", json!({"name": "dan", "time": "earlier"}))),
        (2, event(60_000, "member.alive", json!({"name": "dan"}))),
    ];
    assert_eq!(
        stories(&reports),
        [
            "cleo wakes after sleeping for 54 s, reaches ada and bob but not dan, and gets ada's write to lunch by anti-entropy",
            "cleo gets ada's delete of old by anti-entropy",
            "cleo gets ada's write to trip by anti-entropy",
            "cleo counts dan as alive"
        ]
    );
}

#[test]
fn a_waking_has_one_agreement_and_one_line_for_the_writes_that_it_brings() {
    let brought = |key, from| {
        (
            0,
            event(
                2_100,
                "write.received",
                json!({"key": key, "op": "set", "from": from, "by": "anti-entropy"}),
            ),
        )
    };
    let online = |member, at| (member, event(at, "converged.online", json!({"members": 2, "digest": "d"})));
    let known = |member, keys: &[&str]| {
        (member, event(2_700, "converged.known", json!({"members": 5, "writes": keys.len(), "keys": keys})))
    };
    let slept = (2, event(0, "self.slept", json!({"lasted_ms": 54_000})));
    let waking = "cleo wakes after sleeping for 54 s, and reaches ada";
    assert_eq!(stories(&[slept.clone(), online(0, 2_200), online(2, 2_200)]), [waking]);

    let reports = [
        slept,
        brought("lunch", "cleo"),
        brought("trip", "bob"),
        online(0, 2_200),
        online(2, 2_200),
        known(0, &["trip"]),
        known(2, &["todo", "trip"]),
        (2, event(9_000, "write.local", json!({"key": "next", "op": "set"}))),
        online(2, 9_100),
    ];
    assert_eq!(
        stories(&reports),
        [
            waking,
            "ada gets 2 writes of cleo and bob to lunch and trip by anti-entropy",
            "cleo knows that 2 writes to todo and trip have reached all 5 members",
            "cleo sets next",
            "cleo finds that 2 members agree (digest d)"
        ]
    );
}

#[test]
fn a_waking_tells_its_mail_and_drops_an_agreement_that_its_writes_have_outdated() {
    let reports = [
        (2, event(0, "self.slept", json!({"lasted_ms": 54_000}))),
        (2, event(900, "converged.known", json!({"members": 5, "writes": 1, "keys": ["old"]}))),
        (2, event(950, "write.received", json!({"key": "new", "op": "set", "from": "ada", "by": "mail"}))),
        (2, event(990, "mail.left", json!({"to": "bob", "count": 1, "carrier": "relay"}))),
    ];
    assert_eq!(
        stories(&reports),
        ["cleo wakes after sleeping for 54 s, gets ada's write to new by mail, and leaves mail for bob"]
    );
}
