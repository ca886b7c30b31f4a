//! Tests of `chinwag top`, which compare frames as text.
//! `CHINWAG_BLESS=1` rewrites the golden files in `frames/`.

use super::draw::{Palette, draw};
use super::fetch::{Detail, DetailRequest, Replies};
use super::model::{Action, Model, Screen};
use chinwag_api::{Failure, Kind, Members, Reach, Status};
use chinwag_base::{MemberHealth, NodeId};
use jiff::tz::TimeZone;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use serde_json::{Value, json};
use std::path::Path;

/// The current time of the tests, in Unix seconds: 02:52:50 UTC.
const NOW: u64 = 1_797_562_370;

fn id(n: usize) -> NodeId {
    NodeId::from_bytes([n as u8 + 1; 32])
}

/// 900 seconds of health: in sync, except for these ranges of seconds before the end.
fn samples(faults: &[(MemberHealth, std::ops::Range<usize>)]) -> Vec<u8> {
    let mut samples = vec![MemberHealth::IN_SYNC.byte(); 900];
    for (health, ago) in faults {
        samples[900 - ago.end..900 - ago.start].fill(health.byte());
    }
    samples
}

fn base64(bytes: &[u8]) -> Value {
    serde_json::to_value(chinwag_api::Base64(bytes.to_vec())).unwrap()
}

fn replies(members: &[(&str, Value, Vec<u8>)]) -> Replies {
    let member = |(n, (name, more, _)): (usize, &(&str, Value, Vec<u8>))| {
        let mut member = json!({
            "name": name, "id": id(n), "self": n == 0, "state": "alive", "phi": 0.2, "incarnation": 1,
            "generation": "1", "rtt_ms": 1.2, "heard_ms": 250, "behind": 0, "digest": null, "addresses": [],
        });
        member.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        member
    };

    let rows: Vec<Value> = members.iter().map(|(_, _, samples)| base64(samples)).collect();
    let names: Vec<Value> =
        members.iter().enumerate().map(|(n, (name, ..))| json!({"name": name, "id": id(n)})).collect();
    let blank = base64(&[0; 900]);
    let history = json!({
        "name": members[0].0, "generation": "1", "rows_rev": 7, "members": names,
        "seconds": {"from_unix_s": NOW - 899, "rows": rows, "writes": blank, "others": blank},
        "minutes": {"from_unix_s": NOW, "rows": [], "writes": "", "others": ""},
    });

    let status = json!({
        "name": members[0].0, "id": id(0), "generation": "1", "role": "admin", "pid": 1, "release": "0.1.0",
        "overlay": {"name": "home", "id": "555996697583af831e1b6a46084b85e5"},
        "protocol": 1, "uptime_ms": 1, "healthy": true, "members": {"alive": 6, "suspect": 0, "down": 0, "stopped": 0},
        "keys": 14, "digest": "00000000000000000000000000000000", "in_sync": {"members": 6, "of": 6},
        "gossip": {"queue": 0, "queue_max": 1, "in_bytes_per_s": 1_229.0, "out_bytes_per_s": 1_127.0},
        "addresses": [], "socket": "s", "data": "d",
    });

    let write = |at: u64, key: &str, by: i64, lacked_by: &[&str], after: Option<u64>| {
        json!({
            "at_unix_ms": at * 1_000, "key": key, "what": "incr", "by": by, "count": 1, "origin": "pi",
            "on": 4, "of": 6, "after_ms": after, "lacked_by": lacked_by,
        })
    };
    let writes = [
        // This write is newer than the last second of the history.
        write(NOW + 1, "visits", 4, &["nas"], None),
        write(NOW - 2, members[0].0, -3, &["nas", "vps"], None),
        write(NOW - 41, "visits", 1, &[], Some(34)),
    ];

    Replies {
        status: serde_json::from_value::<Status>(status).unwrap(),
        members: Members {
            former: vec![],
            members: serde_json::from_value(members.iter().enumerate().map(member).collect()).unwrap(),
            problems: vec![],
            probe_loss: None,
        },
        history: serde_json::from_value(history).unwrap(),
        writes: writes.map(|write| serde_json::from_value(write).unwrap()).into(),
    }
}

/// Six members: one is down, one is suspected, and there were incidents before.
fn replies_with_faults() -> Replies {
    let down = |ago| (MemberHealth::DOWN, ago);
    let suspect = |ago| (MemberHealth::suspect(4.9), ago);
    replies(&[
        ("ada", json!({"phi": null, "rtt_ms": null, "heard_ms": null}), samples(&[])),
        (
            "attic",
            json!({"state": "down", "heard_ms": 31_000, "phi": null}),
            samples(&[down(463..525), down(0..25), suspect(25..31)]),
        ),
        ("bob", json!({"heard_ms": 10}), samples(&[(MemberHealth::STOPPED, 765..860)])),
        (
            "nas",
            json!({"state": "suspect", "phi": 4.9, "heard_ms": 10_000, "behind": 16, "down_in_ms": 6_100}),
            samples(&[down(706..720), suspect(0..9)]),
        ),
        ("pi", json!({}), samples(&[down(463..524), down(600..646)])),
        ("vps", json!({}), samples(&[down(463..524), suspect(400..403)])),
    ])
}

fn healthy_overlay_replies() -> Replies {
    replies(&[
        ("ada", json!({}), samples(&[])),
        ("bob", json!({}), samples(&[])),
        ("nas", json!({}), samples(&[])),
    ])
}

fn model(replies: Replies) -> Model {
    Model::new(replies, NOW, TimeZone::UTC)
}

fn frame(model: &Model, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal
        .draw(|frame| {
            draw(model, true, Palette::None, frame.area(), frame.buffer_mut());
        })
        .unwrap();
    let lines: Vec<String> = terminal.backend().buffer().content.chunks(width.into()).map(line).collect();
    lines.join("\n") + "\n"
}

fn line(cells: &[ratatui::buffer::Cell]) -> String {
    cells.iter().map(|cell| cell.symbol()).collect::<String>().trim_end().to_owned()
}

fn press(model: &mut Model, code: KeyCode) -> Action {
    model.press(KeyEvent::new(code, KeyModifiers::NONE))
}

#[test]
fn frames_match_their_golden_files() {
    let mut past = model(replies_with_faults());
    past.at = Some(NOW - 500);
    let mut lost = model(replies_with_faults());
    lost.update(Err(Failure::new(Kind::Unreachable, "gone")), NOW + 60);
    for (name, model, width, height) in [
        ("now-120x40", model(replies_with_faults()), 120, 40),
        ("now-80x24", model(replies_with_faults()), 80, 24),
        ("now-60x20", model(replies_with_faults()), 60, 20),
        ("well-80x24", model(healthy_overlay_replies()), 80, 24),
        ("past-80x24", past, 80, 24),
        ("lost-80x24", lost, 80, 24),
    ] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/top/frames/{name}.txt"));
        let frame = frame(&model, width, height);
        if std::env::var_os("CHINWAG_BLESS").is_some() {
            std::fs::write(&path, &frame).unwrap();
        }
        assert_eq!(frame, std::fs::read_to_string(&path).unwrap_or_default(), "{name}");
    }
}

#[test]
fn the_summary_is_drawn_at_every_terminal_size() {
    for width in [1, 7, 20, 33, 60, 79, 110, 400] {
        for height in [1, 2, 3, 5, 8, 9, 12, 24, 90] {
            let frame = frame(&model(replies_with_faults()), width, height);
            assert!(frame.contains(['a', '…']), "{width}x{height}: {frame}");
        }
    }
    assert_eq!(frame(&model(replies_with_faults()), 40, 1), "attic is down, and nas is suspected.\n");
}

#[test]
fn a_narrow_terminal_fills_its_lines_with_both_lists() {
    for mut replies in [replies_with_faults(), healthy_overlay_replies()] {
        replies.writes = vec![replies.writes[0].clone(); 60];
        let frame = frame(&model(replies), 80, 24);
        let lists: Vec<&str> = frame.lines().take(22).skip_while(|line| *line != "WHAT HAPPENED").collect();
        assert!(lists.contains(&"LATEST WRITES") && !lists.contains(&""), "{frame}");
    }
}

#[test]
fn a_removal_is_listed_and_ends_the_outage_of_its_member() {
    let mut replies = replies_with_faults();
    replies.members.members.remove(1);
    let former = |n: usize, name: &str, removal: &str, ago: u64| json!({"name": name, "id": id(n), "removal": removal, "at_unix_ms": (NOW - ago) * 1_000});
    let all = json!([
        former(1, "attic", "evicted", 10),
        former(8, "old", "left", 100),
        former(9, "older", "left", 900)
    ]);
    replies.members.former = serde_json::from_value(all).unwrap();
    let mut model = model(replies);
    let now = frame(&model, 120, 40);
    for text in ["02:52:40  attic was evicted", "02:52:20  attic was down", "02:51:10  old left"] {
        assert!(now.contains(text), "{text} in {now}");
    }
    assert!(!now.contains("older"), "{now}");
    model.at = Some(NOW - 20);
    let before = frame(&model, 120, 40);
    assert!(before.contains("02:52:20  attic is down") && !before.contains("evicted"), "{before}");
}

/// Each name would corrupt the layout if it were drawn without escaping or truncation.
#[test]
fn hostile_names_do_not_break_the_layout() {
    let long = "x".repeat(65_536);
    let marks_on_a_letter = format!("a{}", "\u{301}".repeat(65_536));
    for name in [
        "\u{1b}[2J\r\n\t",
        "\u{202e}evil",
        "שלום עולם",
        "漢字漢字漢字漢字漢字漢字",
        &long,
        &marks_on_a_letter,
        "",
    ] {
        let down = json!({"state": "down"});
        let hostile = replies(&[
            (name, json!({}), samples(&[])),
            (name, down, samples(&[(MemberHealth::DOWN, 0..50)])),
        ]);
        for (width, height) in [(120, 40), (80, 24), (60, 20), (20, 5)] {
            let mut model = model(hostile.clone());
            let frame = frame(&model, width, height);
            assert!(frame.len() < 60_000, "{} bytes", frame.len());
            assert!(!frame.contains(['\u{1b}', '\r', '\t', '\u{202e}']), "{frame:?}");
            assert_eq!(frame.lines().count(), usize::from(height));
            press(&mut model, KeyCode::Char('?'));
            super::tests::frame(&model, width, height);
        }

        // The strips of all members begin in the same column.
        let frame = frame(&model(hostile.clone()), 80, 24);
        assert!(frame.lines().any(|line| line.contains("▇▁")), "{frame}");
    }
}

#[test]
fn key_presses_open_and_close_screens() {
    let mut model = model(replies_with_faults());
    assert_eq!(press(&mut model, KeyCode::Enter), Action::Fetch);
    assert_eq!(model.screen, Screen::Evidence(id(1)), "the worst member, unless one is chosen");
    press(&mut model, KeyCode::Esc);
    press(&mut model, KeyCode::Down);
    press(&mut model, KeyCode::Down);
    press(&mut model, KeyCode::Down);
    press(&mut model, KeyCode::Enter);
    assert_eq!(model.screen, Screen::Evidence(id(2)));
    assert_eq!(press(&mut model, KeyCode::Char('r')), Action::Fetch);
    let late = model.set_detail(&DetailRequest::Keys, Err(Failure::new(Kind::Busy, "late")));
    assert_eq!(
        (late, model.detail.is_none()),
        (Action::Fetch, true),
        "an answer for another screen is dropped"
    );
    let control = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
    assert_eq!((model.press(control), press(&mut model, KeyCode::Char('q'))), (Action::Quit, Action::Quit));
}

#[test]
fn arrow_keys_seek_to_the_least_healthy_second_of_a_history_column() {
    let mut model = model(replies_with_faults());
    frame(&model, 80, 24);
    model.column_s = 45;
    for _ in 0..11 {
        press(&mut model, KeyCode::Left);
    }
    let summary = model.summary();
    assert!(summary.heading.ends_with("attic, pi and vps were down."), "{summary:?}");
    for _ in 0..11 {
        press(&mut model, KeyCode::Right);
    }
    assert_eq!(model.at, None);
    for _ in 0..90 {
        press(&mut model, KeyCode::Left);
    }
    assert!(model.at.is_some_and(|at| at >= NOW - 899), "{:?}", model.at);
}

#[test]
fn history_updates_extend_the_timeline_and_leave_gaps_blank() {
    let mut model = model(healthy_overlay_replies());
    let since = json!({
        "rows_rev": 7,
        "seconds": {"from_unix_s": NOW + 3, "columns": [base64(&[0x30, 0x60, 0x30])], "writes": base64(&[0]), "others": base64(&[0])},
    });
    let next = Replies { history: serde_json::from_value(since).unwrap(), ..healthy_overlay_replies() };
    model.update(Ok(next.clone()), NOW + 4);
    model.update(Ok(next), NOW + 4);
    let of = |second| model.timeline.health(Some(1), second);
    assert_eq!(
        [of(NOW), of(NOW + 1), of(NOW + 3)],
        [MemberHealth::IN_SYNC, MemberHealth::BLANK, MemberHealth::DOWN]
    );
    assert_eq!((model.timeline.last(), of(NOW - 897)), (Some(NOW + 3), MemberHealth::BLANK));
}

#[test]
fn many_healthy_members_share_one_row() {
    let names: Vec<String> = (0..40).map(|n| format!("n{n:02}")).collect();
    let fault = |n| if n == 7 { samples(&[(MemberHealth::DOWN, 100..120)]) } else { samples(&[]) };
    let members: Vec<_> =
        names.iter().enumerate().map(|(n, name)| (name.as_str(), json!({}), fault(n))).collect();
    let frame = frame(&model(replies(&members)), 80, 24);
    assert!(frame.contains("\nn00 *") && frame.contains("\nn07 ") && frame.contains("\n38 othe"), "{frame}");
    assert!(!frame.contains("\nn08 "), "{frame}");
}

#[test]
fn the_connectivity_matrix_shows_members_that_cannot_reach_each_other() {
    let mut model = model(replies_with_faults());
    press(&mut model, KeyCode::Char('r'));
    let unreachable = |to: usize, name: &str| json!([{"name": name, "id": id(to), "why": "silent"}]);
    let answer = |n: usize, name: &str, unreachable: Value| json!({"name": name, "id": id(n), "after_ms": 1.0, "reachable": 2, "unreachable": unreachable, "more": 0});
    let reach: Reach = serde_json::from_value(json!({
        "after_ms": 1500.0, "missing": [], "down": [],
        "answers": [answer(0, "ada", json!([])), answer(4, "pi", unreachable(5, "vps")), answer(5, "vps", unreachable(4, "pi"))],
    }))
    .unwrap();
    model.set_detail(&DetailRequest::Reach, Ok(Detail::Reach(reach)));
    let frame = frame(&model, 80, 24);
    assert!(frame.contains("\npi and vps can't reach each other.\n"), "{frame}");
    assert_eq!(frame.matches(" no").count(), 2, "{frame}");
}

#[test]
fn an_outage_from_before_a_restart_has_only_an_upper_bound_in_minutes() {
    let since_restart = || samples(&[(MemberHealth::BLANK, 10..900)]);
    let mut replies = replies(&[("ada", json!({}), since_restart()), ("bob", json!({}), since_restart())]);
    let chinwag_api::History::Whole(history) = &mut replies.history else { unreachable!() };
    let [well, down] = [MemberHealth::IN_SYNC, MemberHealth::DOWN].map(MemberHealth::byte);
    history.minutes.from_unix_s = (NOW / 60 - 3) * 60;
    history.minutes.rows = [vec![well; 3], vec![well, down, well]].map(chinwag_api::Base64).into();
    let frame = frame(&model(replies), 80, 24);
    assert!(
        frame.lines().any(|line| line.contains("bob was down") && line.ends_with("up to 1 min")),
        "{frame}"
    );
}

/// The outages in the list of `chinwag top`, if bob has these seconds and each minute that is over has the
/// worst health of its seconds. Only the last `kept` seconds are in the reply.
fn listed_outages(bob: &[(MemberHealth, std::ops::Range<usize>)], kept: usize) -> Vec<String> {
    const FIRST_MINUTE: u64 = (NOW - 899) / 60;
    let minutes_of = |seconds: &[u8]| {
        let mut minutes = vec![0; (NOW / 60 - FIRST_MINUTE) as usize];
        for (second, health) in (NOW - 899..NOW / 60 * 60).zip(seconds) {
            let minute = &mut minutes[(second / 60 - FIRST_MINUTE) as usize];
            *minute = (*minute).max(*health);
        }
        chinwag_api::Base64(minutes)
    };
    let mut rows = [samples(&[]), samples(bob)];
    let minutes = rows.iter().map(|row| minutes_of(row)).collect();
    rows.iter_mut().for_each(|row| row[..900 - kept].fill(MemberHealth::BLANK.byte()));
    let [ada, bob] = rows;
    let mut replies = replies(&[("ada", json!({}), ada), ("bob", json!({}), bob)]);
    let chinwag_api::History::Whole(history) = &mut replies.history else { unreachable!() };
    history.minutes.from_unix_s = FIRST_MINUTE * 60;
    history.minutes.rows = minutes;
    let frame = frame(&model(replies), 80, 24);
    let outages = frame.lines().filter_map(|line| line.split_once("bob was "));
    outages.map(|(_, outage)| outage.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn an_outage_in_the_minute_in_which_the_seconds_begin_is_listed_once() {
    let down = |ago| (MemberHealth::DOWN, ago);
    // The daemon has started 100 seconds ago, in the minute that lasted from 110 to 51 seconds ago.
    assert_eq!(listed_outages(&[down(70..80)], 100), ["down 10 s"]);
    assert_eq!(listed_outages(&[down(102..108)], 100), ["down up to 1 min"], "seen before the restart");
    assert_eq!(
        listed_outages(&[down(102..108), (MemberHealth::suspect(2.0), 70..73)], 100),
        ["suspected 3 s", "down up to 1 min"],
    );
    // The daemon has run for long, and the first seconds of the outage's minute have expired.
    assert_eq!(listed_outages(&[down(892..896)], 899), ["down 4 s"]);
}

#[test]
fn an_absence_that_is_older_than_the_samples_has_its_whole_length() {
    let bob = json!({"state": "down", "heard_ms": 9_000, "last_seen_unix_ms": (NOW - 7_200) * 1_000});
    let members = [("ada", json!({}), samples(&[])), ("bob", bob, samples(&[(MemberHealth::DOWN, 0..5)]))];
    let frame = frame(&model(replies(&members)), 80, 24);
    assert_eq!(frame.matches("2h00m").count(), 2, "{frame}");
}

#[test]
fn the_headline_has_the_conflicts_of_the_status() {
    let mut replies = healthy_overlay_replies();
    replies.status.conflicts = 2;
    assert_eq!(model(replies).summary().heading, "All 3 members agree. 2 keys are in conflict.");
}

/// The rows of the list of incidents, without their times.
fn incident_rows(replies: Replies) -> Vec<String> {
    let frame = frame(&model(replies), 80, 40);
    let lines = frame.lines().skip_while(|line| *line != "WHAT HAPPENED").skip(1);
    let rows = lines.take_while(|line| !line.is_empty());
    rows.map(|row| row.split_whitespace().skip(1).collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn a_verdict_that_no_other_member_has_confirmed_accuses_no_member() {
    let faults = [
        (MemberHealth::UNREACHABLE, 100..110),
        (MemberHealth::suspect(2.0), 110..116),
        (MemberHealth::UNREACHABLE, 0..5),
    ];
    let lost = json!({"state": "down", "unverified": true, "last_seen_unix_ms": (NOW - 7_199) * 1_000});
    let replies = replies(&[
        ("bob", json!({}), samples(&[])),
        ("ada", lost.clone(), samples(&faults)),
        ("cleo", lost, samples(&faults)),
    ]);
    assert_eq!(
        model(replies.clone()).summary().heading,
        "bob can't reach ada and cleo. Every known write has reached all 3 members."
    );
    assert_eq!(
        incident_rows(replies),
        ["bob couldn't reach ada and cleo 16 s", "bob can't reach ada and cleo 2h00m"]
    );
}

#[test]
fn an_outage_of_which_the_daemon_has_missed_a_part_has_only_a_bound() {
    let down = |ago| (MemberHealth::DOWN, ago);
    let blank = |ago| (MemberHealth::BLANK, ago);
    assert_eq!(listed_outages(&[down(3..10)], 10), ["down at least 7 s"], "it began before the start");
    assert_eq!(listed_outages(&[down(10..20), blank(20..60)], 899), ["down at least 10 s"]);
    assert_eq!(listed_outages(&[blank(10..60), down(60..70)], 899), ["down at least 10 s"]);
    assert_eq!(listed_outages(&[down(10..20), blank(20..40), down(40..50)], 899), ["down up to 40 s"]);
    assert_eq!(listed_outages(&[down(10..20), blank(20..21), down(21..50)], 899), ["down 40 s"]);
    assert_eq!(listed_outages(&[down(870..900)], 900), ["down at least 30 s"], "it began before the history");
    assert_eq!(
        listed_outages(&[down(200..205), blank(205..900)], 100),
        ["down"],
        "only its last minute is known"
    );
}

#[test]
fn the_sleeps_and_pauses_of_the_daemon_itself_are_listed() {
    let gaps = [10..11, 20..36, 100..154, 600..900];
    let kinds = [MemberHealth::BLANK, MemberHealth::BLANK, MemberHealth::ASLEEP, MemberHealth::ASLEEP];
    let own = Vec::from_iter(kinds.into_iter().zip(gaps.clone()));
    let other = gaps.map(|gap| (MemberHealth::BLANK, gap));
    let mut replies = replies(&[("ada", json!({}), samples(&own)), ("bob", json!({}), samples(&other))]);
    let chinwag_api::History::Whole(history) = &mut replies.history else { unreachable!() };
    // The night began in the first of these minutes.
    history.minutes.from_unix_s = (NOW / 60 - 491) * 60;
    let night = [vec![MemberHealth::IN_SYNC.byte()], vec![MemberHealth::ASLEEP.byte(); 480]];
    history.minutes.rows = vec![chinwag_api::Base64(night.concat())];
    assert_eq!(
        incident_rows(replies),
        ["ada did not run 16 s", "ada slept 54 s", "ada slept at least 8h00m"]
    );
}
