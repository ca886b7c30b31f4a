//! Tests of the client against a fake daemon.

use super::stream::EventItem;
use super::*;
use crate::{
    AppliedOp, Change, Content, Count, Failure as F, Outcome, Position, Ready, Reset, Token, Wait, WatchItem,
    WriteOp, to_json,
};
use chinwag_fake::{Fake, FakeResponse};

fn socket() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("s");
    (dir, socket)
}

fn sse(name: &str, data: &impl crate::Schema) -> String {
    format!("event: {name}\ndata: {}\n\n", to_json(data))
}

fn change(key: &str) -> Change {
    let what = AppliedOp::Set { value: "v".into() };
    Change {
        at_unix_ms: 1,
        key: key.into(),
        field: vec![],
        what,
        origin: "a".into(),
        transferred_from: None,
        age_ms: 0,
        was: vec![],
        concurrent: false,
        other_kinds: Vec::new(),
        position: Some(Position("7.1".into())),
    }
}

#[tokio::test]
async fn a_read_escapes_the_key_in_its_path() {
    let (_dir, socket) = socket();
    let cell = Cell::new("a/b c", Content::counter(42));
    let reply = cell.clone();
    let fake = Fake::listen(&socket, move |_| FakeResponse::ok(&reply));
    let query = CellQuery { siblings: true, token: Some(Token::from("t+1")), timeout_ms: Some(50) };
    assert_eq!(Client::new(&socket).cell("a/b c", &query).await, Ok(cell));
    assert_eq!(fake.requests()[0].path, "/v1/keys/a%2Fb%20c?json&siblings&token=t%2B1&timeout_ms=50");
}

#[tokio::test]
async fn a_write_is_posted_as_json() {
    let (_dir, socket) = socket();
    let results = vec![Outcome::Incr { key: "n".into(), by: 2, count: Count(5) }];
    let reply = WriteReply {
        sent: Vec::new(),
        inconclusive: false,
        behind: Vec::new(),
        undo_file: None,
        token: Token::from("t"),
        holders: 3,
        of: 3,
        met: true,
        lacking: Vec::new(),
        after_ms: 94.0,
        results,
    };
    let response = reply.clone();
    let fake = Fake::listen(&socket, move |_| FakeResponse::ok(&response));
    let ops = vec![WriteOp::Incr { key: "n".into(), by: 2 }.into()];
    let request = WriteRequest { ops, wait: Some(Wait::All), ..WriteRequest::default() };
    assert_eq!(Client::new(&socket).write(&request).await, Ok(reply));
    let request = &fake.requests()[0];
    assert_eq!((request.method.as_str(), request.path.as_str()), ("POST", "/v1/write"));
    assert_eq!(request.body, r#"{"ops":[{"op":"incr","key":"n","by":2}],"wait":"all"}"#);
}

#[tokio::test]
async fn an_error_reply_is_returned_unchanged() {
    let (_dir, socket) = socket();
    let refusal = F::new(Kind::WrongKind, "`visits` is a counter").hint("chinwag get visits");
    let response = refusal.clone();
    let _fake = Fake::listen(&socket, move |_| FakeResponse::error(&response));
    assert_eq!(Client::new(&socket).keys(&KeysQuery::default()).await, Err(refusal));
}

#[tokio::test]
async fn each_transport_error_has_its_own_kind() {
    let (_dir, socket) = socket();
    let client = Client::new(&socket);
    let kind = |result: Result<Status, F>| result.unwrap_err().kind;
    assert_eq!(kind(client.status().await), Kind::Unreachable, "no socket");

    let ways = [
        (FakeResponse::Hang, Kind::Timeout),
        (FakeResponse::Raw(Vec::new()), Kind::Gone),
        (FakeResponse::Raw(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{".to_vec()), Kind::Gone),
        (FakeResponse::Raw(b"SSH-2.0-OpenSSH\r\n".to_vec()), Kind::Gone),
        (FakeResponse::Reply(200, "{".into()), Kind::Incompatible),
        (FakeResponse::Reply(200, r#"{"schema":"chinwag.status/2"}"#.into()), Kind::Incompatible),
        (FakeResponse::Reply(200, r#"{"schema":"chinwag.status/1"}"#.into()), Kind::Incompatible),
        (FakeResponse::Reply(500, "<html>".into()), Kind::Incompatible),
    ];
    for (respond, expected) in ways {
        // A busy machine must not turn the other errors into a timeout.
        let timeout = Duration::from_millis(if expected == Kind::Timeout { 100 } else { 30_000 });
        let client = Client::new(&socket).with_timeout(timeout);
        let _ = std::fs::remove_file(&socket);
        let response = respond.clone();
        let _fake = Fake::listen(&socket, move |_| response.clone());
        assert_eq!(kind(client.status().await), expected, "{respond:?}");
    }
    // The last fake daemon has stopped, but its socket file remains.
    tokio::task::yield_now().await;
    assert_eq!(kind(client.status().await), Kind::Unreachable, "a socket without a listener");
}

#[tokio::test]
async fn a_watch_fails_when_the_daemon_disconnects() {
    let (_dir, socket) = socket();
    let ready = Ready { name: "alpha".into(), position: None };
    let text = format!(
        "{}: alive\n\n{}event: later\ndata: ?\n\n{}",
        sse("ready", &ready),
        sse("change", &change("a")),
        sse("change", &change("b"))
    );
    let fake = Fake::listen(&socket, move |_| FakeResponse::Stream(text.clone()));
    let mut watch = Client::new(&socket).watch(Some("gr*")).await.unwrap();
    assert_eq!(watch.next().await, Ok(WatchItem::Ready(ready)));
    assert_eq!(watch.next().await, Ok(WatchItem::Change(change("a"))));
    assert_eq!(
        watch.next().await,
        Ok(WatchItem::Change(change("b"))),
        "names of later versions are passed over"
    );
    assert_eq!(watch.next().await.unwrap_err().kind, Kind::Gone);
    assert_eq!(fake.requests()[0].path, "/v1/watch?pattern=gr%2A");
}

#[tokio::test]
async fn a_watch_resumes_after_a_position() {
    let (_dir, socket) = socket();
    let cell = Cell::new("k", Content::counter(1));
    let reset = Reset { message: "too far back".into() };
    let text = format!("{}{}", sse("reset", &reset), sse("cell", &cell));
    let fake = Fake::listen(&socket, move |_| FakeResponse::Stream(text.clone()));
    let client = Client::new(&socket);
    let query = crate::WatchQuery {
        pattern: Some("k".into()),
        position: Some(Position("7.1".into())),
        current: false,
    };
    let mut watch = client.watch_with_query(&query).await.unwrap();
    assert_eq!(watch.next().await, Ok(WatchItem::Reset(reset)));
    assert_eq!(watch.next().await, Ok(WatchItem::Cell(cell)));
    assert_eq!(fake.requests()[0].path, "/v1/watch?pattern=k&position=7.1");
}

#[tokio::test]
async fn a_stream_with_malformed_data_is_incompatible() {
    let (_dir, socket) = socket();
    let _fake = Fake::listen(&socket, |_| FakeResponse::Stream("event: event\ndata: [1]\n\n".into()));
    let mut events = Client::new(&socket).events().await.unwrap();
    let heard: Result<EventItem, F> = events.next().await;
    assert_eq!(heard.unwrap_err().kind, Kind::Incompatible);
}

#[tokio::test]
async fn a_slow_step_of_a_transfer_is_awaited_while_the_daemon_answers() {
    let (_dir, socket) = socket();
    let fake = Fake::listen(&socket, |_| FakeResponse::error(&F::new(Kind::Busy, "busy")));
    let step = async {
        while fake.requests().len() < 3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    assert_eq!(Client::new(&socket).await_transfer(Duration::from_millis(1), step).await, Ok(()));
}

#[tokio::test]
async fn a_transfer_fails_if_the_daemon_hangs() {
    let (_dir, socket) = socket();
    let _fake = Fake::listen(&socket, |_| FakeResponse::Hang);
    let client = Client::new(&socket).with_timeout(Duration::from_millis(10));
    let result = client.await_transfer(Duration::from_millis(1), std::future::pending::<()>()).await;
    assert_eq!(result.unwrap_err().kind, Kind::Timeout);
}

#[tokio::test]
async fn a_cells_request_encodes_its_paging_query() {
    let (_dir, socket) = socket();
    let cell = Cell::new("a", Content::counter(1));
    let page = Cells { cells: vec![cell], next: Some("a".into()) };
    let response = page.clone();
    let fake = Fake::listen(&socket, move |_| FakeResponse::ok(&response));
    let cursor = Some("a/b".into());
    let token = Some(Token::from("t,u"));
    let timeout_ms = Some(9);
    let pattern = Some("a/".into());
    let query = CellsQuery {
        pattern,
        siblings: true,
        limit: Some(1),
        cursor,
        token,
        timeout_ms,
        ..CellsQuery::default()
    };
    assert_eq!(Client::new(&socket).cells(&query).await, Ok(page));
    assert_eq!(
        fake.requests()[0].path,
        "/v1/keys?values&pattern=a%2F&siblings&limit=1&cursor=a%2Fb&token=t%2Cu&timeout_ms=9"
    );
}
