//! The clients of one daemon see a key as one register: their history is linearizable (Herlihy and Wing
//! 1990).

use chinwag_api::{CellQuery, Client, Condition, Content, Kind, Operation, WriteRequest};
use chinwag_harness::random::Rng;
use chinwag_harness::{TestEnv, set};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};
use std::sync::{Arc, Mutex};
use tokio::task::JoinSet;

const CLIENTS: usize = 6;
/// The tester's time is exponential in the length of a history, so there are many short ones.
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

impl SequentialSpec for Register {
    type Op = Request;
    type Ret = Answer;

    fn invoke(&mut self, request: &Request) -> Answer {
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

type History = LinearizabilityTester<usize, Register>;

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
    history: Arc<Mutex<History>>,
    is_conditional: bool,
) {
    let value = format!("{}{id}", initial.as_deref().unwrap_or_default());
    let write =
        if is_conditional { Request::SetIf { expected: initial, value } } else { Request::Set(value) };
    for request in [write, Request::Get] {
        history.lock().unwrap().on_invoke(id, request.clone()).unwrap();
        let answer = send(&client, &key, request).await;
        history.lock().unwrap().on_return(id, answer).unwrap();
    }
}

#[tokio::test]
async fn six_clients_that_get_set_and_compare_have_a_linearizable_history() {
    let env = TestEnv::new();
    let daemon = env.start_founder("alpha").await;
    let mut rng = Rng::from_env();
    for number in 0..HISTORIES {
        let key = format!("k{}", number / 2);
        let Answer::Value(initial) = send(&daemon.client, &key, Request::Get).await else { unreachable!() };
        let history = Arc::new(Mutex::new(History::new(Register(initial.clone()))));
        let mut clients = JoinSet::new();
        // Keeps the disk busy, so that the clients' first writes share the next commit.
        let other = daemon.client.clone();
        clients.spawn(async move { drop(send(&other, "other", Request::Set("v".into())).await) });
        for id in 0..CLIENTS {
            let client = daemon.client.clone();
            let is_conditional = rng.number_below(6) > 0;
            clients.spawn(run_client(
                client,
                id,
                key.clone(),
                initial.clone(),
                history.clone(),
                is_conditional,
            ));
        }
        clients.join_all().await;
        let history = history.lock().unwrap();
        assert!(history.is_consistent(), "{history:?}");
    }
}

#[test]
fn a_refusal_whose_cause_a_later_read_misses_is_not_linearizable() {
    let acquire = |value: &str| Request::SetIf { expected: None, value: value.into() };
    for (read, is_linearizable) in [(Some("ada".to_owned()), true), (None, false)] {
        let mut history = History::new(Register::default());
        history.on_invoke(0, acquire("ada")).unwrap();
        history.on_invret(1, acquire("bob"), Answer::Refused).unwrap();
        history.on_invret(1, Request::Get, Answer::Value(read)).unwrap();
        history.on_return(0, Answer::Written).unwrap();
        assert_eq!(history.is_consistent(), is_linearizable);
    }
}
