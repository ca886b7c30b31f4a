use super::*;
use chinwag_base::limits::{PAST_TTL_MS, PAST_VALUES_MAX, VALUE_BYTES_MAX};
use chinwag_base::{ReplicaId, Value, hex};
use chinwag_crdt::{ChangeKind, Dot, Hlc, LeaseDuration, Op, Sibling};
use tempfile::TempDir;

const NOON: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

fn open(dir: &TempDir) -> Past {
    Past::open(dir.path().join("past"), true)
}

fn file(dir: &TempDir) -> Vec<u8> {
    fs::read(dir.path().join("past")).unwrap_or_default()
}

/// Records that `new` has replaced `old`, or that `old` was deleted, `ms` after noon.
fn replace(past: &Past, ms: u64, key: &str, old: &str, new: Option<&str>) {
    let value = |text: &str| Value::new(text.as_bytes()).unwrap();
    let was = vec![value(old)];
    let what = match new {
        Some(new) => ChangeKind::Set { value: value(new), was, concurrent: false, shown: true },
        None => ChangeKind::Deleted { kind: chinwag_crdt::Kind::Register, was, survives: false },
    };
    let replaced = vec![Sibling { value: value(old), hlc: Hlc::ZERO, dot: Dot::new(ReplicaId::ZERO, 1) }];
    let stamp = Some(RegisterStamp::EMPTY);
    let change = Change { replaced, stamp, ..Change::new(key.parse().unwrap(), what) };
    past.record(NOON.plus_ms(ms), &change, false);
}

fn writes(past: &Past, ms: u64, key: &str) -> Vec<String> {
    let writes = past.timed_writes(&key.parse().unwrap(), NOON.plus_ms(ms), NodeId::short);
    let text = |timed: &TimedWrite| {
        timed.write.what.value().map_or("del", |value| value.as_text().unwrap()).to_owned()
    };
    writes.iter().map(text).collect()
}

#[test]
fn a_key_keeps_its_last_values_and_deletions_but_no_repetitions() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    for n in 0..30 {
        replace(&past, n, "k", &n.to_string(), Some("next"));
        replace(&past, n, "k", "same", Some("same"));
        replace(&past, n, "_files/f", "reserved", None);
    }
    replace(&past, 30, "k", "last", None);
    let listed = writes(&past, 30, "k");
    assert_eq!(listed[..4], ["del", "last", "29", "28"]);
    assert_eq!(listed.len(), 1 + PAST_VALUES_MAX);
    assert_eq!(writes(&past, 30, "_files/f"), [""; 0]);
    past.close();
    assert_eq!(writes(&open(&dir), 30, "k"), listed);
}

#[test]
fn busy_keys_and_bulk_writes_displace_only_their_own_values() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    replace(&past, 0, "notes", "first", Some("second"));
    replace(&past, 1, "notes", "second", Some(""));
    let large = "v".repeat(VALUE_BYTES_MAX);
    // Each has a second of its own.
    for n in 1..600 {
        replace(&past, n * 1_000, &format!("busy/{}", n % 20), &large, Some("next"));
        past.save();
    }
    for n in 0..40_000 {
        replace(&past, 700_000 + n / 10, &format!("bulk/{n}"), &large[..500], Some("next"));
    }
    replace(&past, 705_000, "later", "typo", None);
    past.save();
    for past in [past, open(&dir)] {
        assert_eq!(writes(&past, 0, "notes"), ["second", "first"]);
        assert_eq!(writes(&past, 0, "later"), ["del", "typo"]);
        assert!(lock(&past.0.memory).values.rows().map(|row| row.bytes()).sum::<usize>() <= PAST_BYTES_MAX);
    }
    assert!(file(&dir).len() <= FILE_BYTES_MAX);
}

#[test]
fn a_bulk_write_is_stored_whole_until_half_of_the_room_is_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    let stored = || lock(&past.0.memory).values.count();
    for n in 0..10_000 {
        replace(&past, 0, &format!("first/{n}"), "old", None);
    }
    assert_eq!(stored(), 10_000);
    assert!(!past.may_be_cut(NOON, NOON));

    for n in 0..100_000 {
        replace(&past, 1_000, &format!("second/{n}"), "old", None);
    }
    let crowded = stored();
    assert!((15_000..16_000).contains(&crowded), "{crowded}");
    assert!(past.may_be_cut(NOON, NOON));

    // The first keys of a second are always stored, and so is a further value of one of them.
    replace(&past, 1_000, "second/0", "newer", None);
    assert_eq!(writes(&past, 0, "second/0"), ["del", "newer", "del", "old"]);
    for n in 0..100_000 {
        replace(&past, 2_000, &format!("third/{n}"), "old", None);
    }
    assert_eq!(stored(), crowded + 1 + 4_096);
}

#[test]
fn the_file_of_a_busy_key_stays_small_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    for _start in 0..10 {
        let past = open(&dir);
        for n in 0..300 {
            replace(&past, n, "k", &n.to_string(), Some("next"));
            past.save();
            assert!(file(&dir).len() <= REWRITE_BYTES_MIN);
        }
        assert_eq!(writes(&open(&dir), 300, "k"), writes(&past, 300, "k"));
    }
}

#[test]
fn an_old_value_is_hidden_at_once_and_erased_later() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    replace(&past, 0, "k", "old", Some("young"));
    replace(&past, 1_000, "k", "young", Some("new"));
    past.save();
    assert_eq!(writes(&past, PAST_TTL_MS + 1, "k"), ["young"]);
    assert_eq!(writes(&past, 0, "k"), ["young", "old"], "the clock was wrong");
    past.expire(NOON.plus_ms(PAST_TTL_MS + 1));
    assert_eq!(writes(&open(&dir), 0, "k"), ["young"]);
    past.expire(NOON.plus_ms(2 * PAST_TTL_MS));
    assert_eq!(file(&dir), b"");
}

#[test]
fn a_cleared_value_leaves_the_file_and_the_setting_removes_it() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    replace(&past, 0, "pin", "secret", None);
    replace(&past, 0, "pins", "other", None);
    past.save();
    replace(&past, 0, "pin", "secret and unsaved", None);
    assert_eq!(past.clear(&"pin".parse().unwrap()).unwrap(), 2);
    past.close();
    assert!(!String::from_utf8_lossy(&file(&dir)).contains("secret"));
    assert_eq!(writes(&open(&dir), 0, "pins"), ["del", "other"]);

    let past = Past::open(dir.path().join("past"), false);
    replace(&past, 0, "pin", "secret", None);
    past.close();
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_damaged_file_loses_only_later_values_and_is_written_anew() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    for old in ["a", "b", "c"] {
        replace(&past, 0, "k", old, Some("next"));
    }
    past.close();
    let intact = file(&dir);
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 4;
        for damaged in [&intact[..at], &flipped] {
            fs::write(dir.path().join("past"), damaged).unwrap();
            let past = open(&dir);
            replace(&past, 0, "k", "new", Some("next"));
            past.close();
            let listed = writes(&open(&dir), 0, "k").concat();
            assert!(["new", "newa", "newba"].contains(&listed.as_str()), "{listed} at {at}");
        }
    }
}

#[test]
fn the_file_keeps_whole_timestamps_and_the_mark_of_a_transfer() {
    let dir = tempfile::tempdir().unwrap();
    let past = open(&dir);
    let value = Value::new(&b"old"[..]).unwrap();
    let written = Hlc::new(NOON.unix_ms(), u16::MAX - 1);
    let deleted = Hlc::new(NOON.unix_ms(), u16::MAX);
    let dot = Dot::new(ReplicaId::ZERO, 1);
    let what =
        ChangeKind::Deleted { kind: chinwag_crdt::Kind::Register, was: vec![value.clone()], survives: false };
    let replaced = vec![Sibling { value, hlc: written, dot }];
    let key: Key = "k".parse().unwrap();
    let by_transfer = Change { replaced, ..Change::new(key.clone(), what) };
    past.record(NOON, &by_transfer, true);
    past.record(NOON, &Change { dot: Some(dot), hlc: Some(deleted), ..by_transfer }, false);
    past.close();

    let writes = open(&dir).timed_writes(&key, NOON, NodeId::short);
    let listed = Vec::from_iter(writes.iter().map(|timed| (timed.hlc, timed.write.transferred)));
    let arrived = Hlc::new(NOON.unix_ms(), 0);
    assert_eq!(listed, [(deleted, false), (written, false), (arrived, true), (written, true)]);
}

/// The file of the first release. Don't change it.
#[test]
fn the_released_file_is_read_and_converted() {
    let released = "6368696e776167207061737420310a1aa11018016b036f6c64000000000000000000000000000000\
        000000000000000000000000000000000000fd00505c18a301000000000100fd000000505c18a30100";
    let mut member = Member::new();
    fs::write(member.dir.path().join("past"), hex::decode(released).unwrap()).unwrap();
    member.restart_after_crash();
    assert_eq!(member.history("k"), "del old");
    member.set("k", "new");
    member.past.close();
    assert!(file(&member.dir).starts_with(HEADER));
    member.restart_after_crash();
    assert_eq!(member.history("k"), "del old");
}

/// A replica and its past, connected as in the daemon.
struct Member {
    dir: TempDir,
    replica: Replica,
    past: Past,
    now: WallTime,
}

impl Member {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Member { past: open(&dir), dir, replica: Replica::new(ReplicaId::ZERO), now: NOON }
    }

    fn write(&mut self, op: Op) {
        self.replica.stage_local(&[op], self.now).unwrap();
        for change in self.replica.commit() {
            self.past.record(self.now, &change, false);
        }
        self.past.record_clock(&self.replica);
    }

    fn set(&mut self, key: &str, value: &str) {
        self.write(set(key, value));
    }

    fn lease(&mut self, key: &str, value: &str) {
        self.write(Op::Leased { term: LeaseDuration::Ms(3_600_000), op: Box::new(set(key, value)) });
    }

    fn del(&mut self, key: &str) {
        self.write(Op::Delete { key: key.parse().unwrap(), kind: None });
    }

    /// Loses the unsaved rows, and no write.
    fn restart_after_crash(&mut self) {
        self.past = open(&self.dir);
        self.past.resume(&self.replica);
        self.past.record_clock(&self.replica);
    }

    /// The earlier values of `key`, its deletions and its gaps, newest first.
    fn history(&self, key: &str) -> String {
        let mut words = Vec::new();
        for timed in self.past.timed_writes(&key.parse().unwrap(), self.now, NodeId::short) {
            words.extend(timed.write.gap_after.then(|| "gap".to_owned()));
            words.push(timed.write.what.value().map_or("del", |value| value.as_text().unwrap()).to_owned());
        }
        words.join(" ")
    }
}

fn set(key: &str, value: &str) -> Op {
    Op::Set { key: key.parse().unwrap(), value: Value::new(value.as_bytes()).unwrap() }
}

#[test]
fn a_value_with_a_lease_leaves_a_gap_and_a_repetition_none() {
    let mut member = Member::new();
    member.set("k", "a");
    member.set("k", "b");
    member.set("k", "b");
    member.lease("k", "c");
    member.lease("k", "c");
    assert_eq!(member.history("k"), "b a");
    member.set("k", "d");
    member.del("k");
    member.lease("k", "e");
    assert_eq!(member.history("k"), "del d gap b a");
    member.del("k");
    member.past.save();
    member.restart_after_crash();
    assert_eq!(member.history("k"), "gap del d gap b a");
}

#[test]
fn a_value_that_is_dropped_or_not_stored_leaves_a_gap() {
    // The last of many small values aren't stored. Of large ones, those before the room is full are dropped.
    for (keys, padding, lost) in [(4_200, 900, 4_199), (150, 60_000, 130)] {
        let mut member = Member::new();
        let key = |n: usize| format!("host/{n}");
        for n in [0, lost] {
            member.now = member.now.plus_ms(1_000);
            member.set(&key(n), "monday");
            member.set(&key(n), "tuesday");
        }
        member.now = member.now.plus_ms(1_000);
        let wednesday = format!("wednesday{}", " ".repeat(padding));
        for value in [wednesday.as_str(), "mistake"] {
            (0..keys).for_each(|n| member.set(&key(n), value));
            member.now = member.now.plus_ms(1_000);
        }
        member.past.save();
        for _ in ["before a restart", "after it"] {
            assert_eq!(member.history(&key(0)), format!("{wednesday} tuesday monday"));
            assert_eq!(member.history(&key(lost)), "gap tuesday monday");
            member.restart_after_crash();
        }
    }
}

#[test]
fn a_value_that_has_expired_by_a_wrong_clock_leaves_a_gap() {
    let mut member = Member::new();
    member.set("k", "a");
    member.set("k", "b");
    member.now = NOON.plus_ms(2 * PAST_TTL_MS);
    member.set("k", "c");
    member.now = NOON;
    member.set("k", "d");
    assert_eq!(member.history("k"), "c gap a");
    member.past.expire(NOON);
    assert_eq!(member.history("k"), "c gap a");
}

#[test]
fn a_crash_leaves_gaps_only_if_it_has_lost_rows() {
    let mut member = Member::new();
    for key in ["quiet", "toggled", "deleted"] {
        member.set(key, "a");
        member.set(key, "b");
    }
    member.del("deleted");
    member.past.save();
    member.set("new key", "a");
    member.past.save();
    member.restart_after_crash();
    let histories = |member: &Member| ["quiet", "toggled", "deleted"].map(|key| member.history(key));
    assert_eq!(histories(&member), ["a", "a", "del b a"]);

    // Both keys end as they were.
    member.set("toggled", "lost");
    member.set("toggled", "b");
    member.set("deleted", "lost");
    member.del("deleted");
    for _ in 0..2 {
        member.restart_after_crash();
        assert_eq!(histories(&member), ["a", "gap a", "gap del b a"]);
        member.past.save();
    }
    member.set("toggled", "c");
    assert_eq!(member.history("toggled"), "b gap a");
}

#[test]
fn values_that_the_disk_has_refused_leave_a_gap_after_a_restart() {
    let mut member = Member::new();
    member.set("k", "a");
    member.set("k", "b");
    member.past.save();
    // Neither an append nor a rewrite succeeds while a directory has the file's name.
    let path = member.dir.path().join("past");
    let saved = file(&member.dir);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    member.set("k", "c");
    member.past.close();
    assert_eq!(member.history("k"), "b a");

    fs::remove_dir(&path).unwrap();
    fs::write(&path, saved).unwrap();
    member.restart_after_crash();
    assert_eq!(member.history("k"), "gap a");
}

#[test]
fn a_file_that_is_cut_anywhere_shows_no_wrong_value_before_a_gap() {
    let mut member = Member::new();
    for value in ["a", "b", "c"] {
        member.set("k", value);
        member.past.save();
        member.del("k");
        member.past.save();
    }
    let intact = file(&member.dir);
    for at in 0..=intact.len() {
        fs::write(member.dir.path().join("past"), &intact[..at]).unwrap();
        member.restart_after_crash();
        let history = member.history("k");
        let is_whole = history == "del c del b del a";
        assert!(is_whole || history.is_empty() || history.starts_with("gap"), "{history} at {at}");
        assert_eq!(is_whole, at == intact.len());
    }
}

/// The edits of `key`, oldest first.
fn edits(member: &Member, key: &str) -> Vec<String> {
    let describe = |timed: TimedWrite| match timed.write.what {
        chinwag_api::AppliedOp::Incr { by, count } => format!("incr {} to {}", by.0, count.0),
        what => format!("{what}{}", what.value().map_or(String::new(), |value| format!(" {value}"))),
    };
    member
        .past
        .edits(&key.parse().unwrap(), member.now, NodeId::short)
        .into_iter()
        .rev()
        .map(describe)
        .collect()
}

fn add(key: &str, element: &str) -> Op {
    Op::Add { key: key.parse().unwrap(), element: Value::new(element.as_bytes()).unwrap() }
}

fn increment(key: &str, by: i64) -> Op {
    Op::Increment { key: key.parse().unwrap(), by }
}

#[test]
fn each_element_and_each_switch_is_an_edit_unless_it_has_a_lease() {
    let mut member = Member::new();
    let remove = |element: &str| Op::Remove {
        key: "todo".parse().unwrap(),
        element: Value::new(element.as_bytes()).unwrap(),
    };
    for element in ["milk", "salt", "tea", "tea"] {
        member.write(add("todo", element));
    }
    member.write(Op::Leased { term: LeaseDuration::Ms(3_600_000), op: Box::new(add("todo", "secret")) });
    member.write(remove("secret"));
    member.write(remove("milk"));
    member.del("todo");
    member.write(Op::Enable { key: "dark".parse().unwrap() });
    member.del("dark");

    member.past.close();
    member.restart_after_crash();
    assert_eq!(
        edits(&member, "todo").join(", "),
        r#"sadd "milk", sadd "salt", sadd "tea", srem "milk", srem "salt", srem "tea""#
    );
    assert_eq!(edits(&member, "dark"), ["enable", "disable"]);
    assert_eq!(member.past.clear(&"todo".parse().unwrap()).unwrap(), 6);
    assert!(!String::from_utf8_lossy(&file(&member.dir)).contains("milk"));
}

#[test]
fn the_increments_of_an_hour_are_one_edit_until_a_reset() {
    let mut member = Member::new();
    for hour in 0..2 {
        member.now = NOON.plus_ms(hour * 3_600_000);
        (0..50).for_each(|_| member.write(increment("visits", 2)));
    }
    member.del("visits");
    member.write(increment("visits", -1));
    for _ in ["before a restart", "after it"] {
        assert_eq!(edits(&member, "visits"), ["incr 100 to 100", "incr 100 to 200", "del", "incr -1 to -1"]);
        member.past.close();
        member.restart_after_crash();
    }
}

#[test]
fn a_busy_counter_and_a_busy_set_displace_no_value_of_another_key() {
    let mut member = Member::new();
    member.set("notes", "first");
    member.set("notes", "second");
    let padding = " ".repeat(VALUE_BYTES_MAX / 2);
    for n in 0..400 {
        member.now = NOON.plus_ms(n * 3_600_000);
        member.write(increment("visits", 1));
        let element = Value::new(format!("{n}{padding}").as_bytes()).unwrap();
        let change = Change::new(format!("set{}", n % 4).parse().unwrap(), ChangeKind::Added { element });
        member.past.record(member.now, &change, false);
    }
    assert_eq!(member.history("notes"), "first");
    assert!(member.past.may_be_cut(NOON, member.now));
    assert!(lock(&member.past.0.memory).values.bytes() <= PAST_BYTES_MAX);
}
