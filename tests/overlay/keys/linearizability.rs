//! The clients of one daemon see a key as one register: their history is linearizable (Herlihy and Wing
//! 1990).

use chinwag_api::{CellQuery, Client, Condition, Content, Kind, Operation, WriteRequest};
use chinwag_harness::random::Rng;
use chinwag_harness::{TestEnv, set};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::JoinSet;

const CLIENTS: usize = 6;
/// The search's time is exponential in the length of a history, so there are many short ones.
/// Every second one has a new key.
const HISTORIES: usize = 40;

#[derive(Debug, Clone)]
enum Request {
    Get,
    Set(String),
    /// Sets the value if the key has the `expected` one; `None` is absence.
    SetIf {
        expected: Option<String>,
        value: String,
    },
}

#[derive(Debug, Clone, PartialEq)]
enum Answer {
    Value(Option<String>),
    Written,
    Refused,
}

#[derive(Debug, Clone, Default)]
struct Register(Option<String>);

impl Register {
    fn apply(&mut self, request: &Request) -> Answer {
        match request {
            Request::Get => Answer::Value(self.0.clone()),
            Request::SetIf { expected, .. } if *expected != self.0 => Answer::Refused,
            Request::Set(value) | Request::SetIf { value, .. } => {
                self.0 = Some(value.clone());
                Answer::Written
            }
        }
    }
}

/// A request with its answer. The times are readings of a counter that all clients share.
#[derive(Debug, Clone)]
struct Call {
    request: Request,
    answer: Answer,
    time: Range<u64>,
}

/// Whether the calls have an order in which `register` gives the same answers, and in which no call precedes
/// one that had ended before it began. This is the search of Wing and Gong (1993).
fn is_linearizable(register: &Register, calls: &[Call]) -> bool {
    let Some(first_end) = calls.iter().map(|call| call.time.end).min() else { return true };

    for (index, call) in calls.iter().enumerate() {
        let mut register = register.clone();
        let can_be_first = call.time.start < first_end && register.apply(&call.request) == call.answer;
        if !can_be_first {
            continue;
        }

        let mut rest = calls.to_vec();
        rest.remove(index);
        if is_linearizable(&register, &rest) {
            return true;
        }
    }
    false
}

async fn send(client: &Client, key: &str, request: Request) -> Answer {
    let (value, condition) = match request {
        Request::Get => {
            return Answer::Value(
                match client.cell(key, &CellQuery::default()).await.map(|cell| cell.content) {
                    Ok(Content::Register { value, siblings }) if siblings.is_empty() => {
                        Some(value.as_text().unwrap().to_owned())
                    }
                    Err(failure) if failure.kind == Kind::NoSuchKey => None,
                    other => panic!("{other:?}"),
                },
            );
        }
        Request::Set(value) => (value, None),
        Request::SetIf { expected, value } => {
            (value, Some(expected.map_or(Condition::Absent, |old| Condition::Value(old.as_str().into()))))
        }
    };

    let ops = vec![Operation { condition, ..set(key, &value).into() }];
    match client.write(&WriteRequest { ops, ..WriteRequest::default() }).await {
        Ok(_) => Answer::Written,
        Err(failure) if failure.kind == Kind::ConditionFailed => Answer::Refused,
        Err(failure) => panic!("{failure}"),
    }
}

/// Writes, and then reads. A conditional write expects the key's `initial` value.
async fn run_client(
    client: Client,
    id: usize,
    key: String,
    initial: Option<String>,
    clock: Arc<AtomicU64>,
    is_conditional: bool,
) -> Vec<Call> {
    let value = format!("{}{id}", initial.as_deref().unwrap_or_default());
    let write =
        if is_conditional { Request::SetIf { expected: initial, value } } else { Request::Set(value) };

    let mut calls = Vec::new();
    for request in [write, Request::Get] {
        let start = clock.fetch_add(1, Ordering::SeqCst);
        let answer = send(&client, &key, request.clone()).await;
        let end = clock.fetch_add(1, Ordering::SeqCst);
        calls.push(Call { request, answer, time: start..end });
    }
    calls
}

#[tokio::test]
async fn six_clients_that_get_set_and_compare_have_a_linearizable_history() {
    let env = TestEnv::new();
    let daemon = env.start_founder("alpha").await;
    let mut rng = Rng::from_env();
    for number in 0..HISTORIES {
        let key = format!("k{}", number / 2);
        let Answer::Value(initial) = send(&daemon.client, &key, Request::Get).await else { unreachable!() };

        // Keeps the disk busy, so that the clients' first writes share the next commit.
        let other = daemon.client.clone();
        let busy = tokio::spawn(async move { send(&other, "other", Request::Set("v".into())).await });

        let clock = Arc::new(AtomicU64::new(0));
        let mut clients = JoinSet::new();
        for id in 0..CLIENTS {
            let client = daemon.client.clone();
            let is_conditional = rng.number_below(6) > 0;
            clients.spawn(run_client(
                client,
                id,
                key.clone(),
                initial.clone(),
                clock.clone(),
                is_conditional,
            ));
        }
        let history = clients.join_all().await.concat();
        busy.await.unwrap();

        assert!(is_linearizable(&Register(initial.clone()), &history), "from {initial:?}: {history:#?}");
    }
}

#[test]
fn a_refusal_whose_cause_a_later_read_misses_is_not_linearizable() {
    let acquire = |value: &str| Request::SetIf { expected: None, value: value.into() };
    let history = |read: Option<&str>, time| {
        [
            Call { request: acquire("ada"), answer: Answer::Written, time: 0..9 },
            Call { request: acquire("bob"), answer: Answer::Refused, time: 1..3 },
            Call { request: Request::Get, answer: Answer::Value(read.map(str::to_owned)), time },
        ]
    };

    assert!(!is_linearizable(&Register::default(), &history(None, 4..5)));
    assert!(is_linearizable(&Register::default(), &history(Some("ada"), 4..5)));
    // A read that overlaps the refusal may take effect before its cause.
    assert!(is_linearizable(&Register::default(), &history(None, 2..5)));
}
