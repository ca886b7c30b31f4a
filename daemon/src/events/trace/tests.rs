use super::*;
use crate::events::{EventSink, LogEvent, LogLine};
use chinwag_api::{Count, TracePath};
use chinwag_base::NodeId;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;

/// The lines that `tracing_subscriber::fmt()` prints with this filter while `run` runs. It quotes strings,
/// and no other type.
fn printed(filter: &str, run: impl FnOnce()) -> Vec<String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let format = tracing_subscriber::fmt().with_max_level(LevelFilter::TRACE).without_time();
    let subscriber = format.with_ansi(false).with_writer(file.reopen().unwrap()).finish();
    tracing::subscriber::with_default(subscriber.with(filter.parse::<Targets>().unwrap()), run);
    std::fs::read_to_string(file.path()).unwrap().lines().map(|line| line.trim().to_owned()).collect()
}

fn suspicion() -> LogEvent {
    LogEvent::MemberSuspect {
        name: "bob".into(),
        id: NodeId::from_bytes([1; 32]),
        incarnation: Some(3),
        generation: None,
        phi: 1.25,
        by: "ada".into(),
        unverified: true,
        unstable: false,
        after_sleep: false,
        connection: None,
    }
}

#[test]
fn numbers_flags_and_strings_keep_their_types() {
    let lines = printed("chinwag=info", || EventSink::in_memory().emit(suspicion()));

    let id = NodeId::from_bytes([1; 32]);
    let fields = format!(r#"name="bob" id="{id}" incarnation=3 phi=1.3 by="ada" unverified=true"#);
    assert_eq!(lines, [format!("INFO chinwag::membership: member.suspect {fields}")]);
}

#[test]
fn a_summary_has_its_list_as_escaped_text() {
    let [mut first, second, third] =
        ["a", "b", "c\nd"].map(|key| LogLine::from(LogEvent::RecordUnsent { key: key.into() }));
    first.absorb(second);
    first.absorb(third);

    let lines = printed("chinwag=info", || EventSink::in_memory().emit(first));
    assert_eq!(lines, [r#"WARN chinwag::dht: record.unsent key="a" more="b,c\nd" suppressed=2"#]);
}

#[test]
fn each_part_of_a_writes_effect_is_a_field() {
    let effect = LoggedEffect { by: Some(Count(-2)), total: Some(Count(5)), ..LoggedEffect::default() };
    let write = LogEvent::WriteApplied {
        key: "visits".into(),
        origin: None,
        dot: None,
        age_ms: 0,
        path: TracePath::Local,
        op: None,
        overwritten: false,
        effect: Some(Box::new(effect)),
        from: None,
        unchanged: false,
        expired: false,
    };

    let lines = printed("chinwag=debug", || EventSink::in_memory().emit(write));
    assert!(lines[0].ends_with(r#"age_ms=0 path="local" by=-2 total=5"#), "{lines:?}");
}

#[test]
fn a_filter_selects_an_area_and_a_level() {
    let lines = printed("chinwag=info,chinwag::membership=debug", || {
        let sink = EventSink::in_memory();
        assert!(sink.is_enabled(EventKind::SelfRefuted));
        assert!(!sink.is_enabled(EventKind::SwimPing));
        assert!(!sink.is_enabled(EventKind::WriteApplied));

        sink.emit(LogEvent::SelfRefuted { incarnation: 1 });
        sink.emit(LogEvent::SyncBegan);
        sink.emit(LogLine::at(Level::Debug, LogEvent::PortRefused { why: "again".into() }));
        sink.emit(LogLine::at(Level::Info, LogEvent::PortRefused { why: "first".into() }));
    });
    assert_eq!(
        lines,
        [
            "DEBUG chinwag::membership: self.refuted incarnation=1",
            r#"INFO chinwag::net: port.refused why="first""#
        ]
    );
}

#[test]
fn the_fields_of_each_event_fit_and_have_distinct_names() {
    for kind in EventKind::ALL {
        let names = field_names(*kind);
        assert!(names.len() <= FIELDS_MAX, "{kind}");
        assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), names.len(), "{kind}");
    }
}

#[test]
fn a_line_names_its_node_under_any_filter_that_shows_the_line() {
    for filter in ["trace", "chinwag=warn", "chinwag::dht=warn"] {
        let lines = printed(filter, || {
            let sinks = ["ada", "bob"].map(|name| {
                let sink = EventSink::in_memory().in_span(node_span());
                sink.set_node_name(&name.parse().unwrap());
                sink
            });
            for sink in sinks {
                sink.emit(LogEvent::RecordUnsent { key: "k".into() });
            }
        });

        let line = |name| format!(r#"WARN node{{name="{name}"}}: chinwag::dht: record.unsent key="k""#);
        assert_eq!(lines, ["ada", "bob"].map(line), "{filter}");
    }
}
