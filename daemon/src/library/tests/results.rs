//! The library's results have the same contents and times as the writes that they describe.

use super::*;
use chinwag_api::export;
use std::collections::BTreeMap;
use std::time::{Instant, SystemTime};

/// The node reads the wall clock only once a second, so its times may differ from a reading by the test.
const TOLERANCE: Duration = Duration::from_secs(1);

#[tokio::test]
async fn each_type_is_read_back_as_its_variant() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    let fields = [
        node.set("user", "ada").field("name"),
        node.incr("user", -2).field("score"),
        node.sadd("user", "ops").field("teams"),
        node.set_flag("user", true).field("active"),
    ];
    node.batch(fields).await.unwrap();

    let expected = [
        ("name".into(), Content::Register { value: "ada".into(), concurrent: Vec::new() }),
        ("score".into(), Content::Counter(-2)),
        ("teams".into(), Content::Set(vec!["ops".into()])),
        ("active".into(), Content::Flag),
    ];
    assert_eq!(node.get("user").await, Ok(Some(Content::Map(BTreeMap::from(expected)))));
    node.stop().await;
}

#[tokio::test]
async fn a_register_lists_the_concurrent_values_that_have_lost() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.set("k", "first").await.unwrap();
    let body = r#"{"ops":[{"op":"set","key":"k","value":"second","concurrent":true}]}"#;
    assert_eq!(http_error(&ada, "POST", paths::WRITE, body).await, None);

    let expected = Content::Register { value: "second".into(), concurrent: vec!["first".into()] };
    assert_eq!(ada.get("k").await, Ok(Some(expected)));
    ada.stop().await;
}

#[tokio::test]
async fn the_times_of_a_write_lie_between_its_call_and_its_return() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    let mut watch = node.watch("k").await.unwrap();

    let before = SystemTime::now() - TOLERANCE;
    let began = Instant::now();
    let reply = node.set("k", "v").ttl(60 * MINUTE).await.unwrap();
    assert!(reply.elapsed > Duration::ZERO && reply.elapsed <= began.elapsed(), "{reply:?}");
    let Some(Ok(WatchItem::Change(change))) = watch.next().await else { panic!("the change is missing") };
    let during = before..=SystemTime::now() + TOLERANCE;

    assert_eq!(change.origin.as_deref(), Some("ada"));
    assert!(during.contains(&change.at), "{change:?}");
    let past = node.past("k", &[]).await.unwrap();
    assert!(past[0].is_current && during.contains(&past[0].at), "{past:?}");
    let cell = node.cell("k").await.unwrap().unwrap();
    assert!(during.contains(&(cell.expires_at.unwrap() - 60 * MINUTE)), "{cell:?}");
    node.stop().await;
}

#[tokio::test]
async fn an_import_counts_its_keys_and_names_the_skipped_ones() {
    use chinwag_api::{Cell, Content};
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    node.set("taken", "v").await.unwrap();
    let flag = |key| Cell::new(key, Content::Flag { on: true });
    let file = export::encode(&[Cell { ephemeral: true, ..flag("here") }, flag("new"), flag("taken")]);

    let done = node.import(file.as_bytes()).existing(Existing::Skip).await.unwrap();
    assert_eq!((done.imported, done.kept), (1, 1));
    assert_eq!(done.skipped, BTreeMap::from([(SkipReason::Ephemeral, vec!["here".to_owned()])]));
    node.stop().await;
}

fn io_kind_of(error: &Error) -> Option<std::io::ErrorKind> {
    std::error::Error::source(error)?.downcast_ref::<std::io::Error>().map(std::io::Error::kind)
}

#[tokio::test]
async fn an_error_of_the_system_is_the_source_of_a_failed_start() {
    let dir = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let error = builder(&dir, "ada").listen(address).create("home").start().await.unwrap_err();
    assert_eq!(io_kind_of(&error), Some(std::io::ErrorKind::AddrInUse), "{error:?}");

    std::fs::write(dir.path().join("bob"), "a file in place of the data directory").unwrap();
    let error = builder(&dir, "bob").start().await.unwrap_err();
    assert!(io_kind_of(&error).is_some(), "{error:?}");
}

#[tokio::test]
async fn an_error_of_the_programs_writer_is_the_source_of_a_failed_get() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    node.files().put("note", &b"hello"[..]).await.unwrap();

    let (closed, _) = tokio::io::duplex(1);
    let error = node.files().get("note", closed).await.unwrap_err();
    assert_eq!(io_kind_of(&error), Some(std::io::ErrorKind::BrokenPipe), "{error:?}");
    node.stop().await;
}

#[tokio::test]
async fn a_removal_just_after_a_start_takes_what_the_node_has_missed() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    ada.wait_until_in_sync(MINUTE).await.unwrap();
    bob.stop().await;
    ada.set("token", "secret").await.unwrap();

    let bob = builder(&dir, "bob").start().await.unwrap();
    let reply = bob.del("token").await.unwrap();
    assert!(reply.changed() || reply.behind == ["ada"], "{reply:?}");
    bob.stop().await;
    ada.stop().await;
}
