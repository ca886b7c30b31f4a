//! Sends one request to the owners of a record, and converts their replies.

use super::lookup::Routing;
use crate::engine::{Command, Engine, requests};
use crate::roster::Names;
use chinwag_api::{DhtLookup, DhtResponse, DhtTraceEntry, Failure, Kind};
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_dht::{
    Attempt, AttemptStatus, CellError, DhtError, Outcome, RecordError, RecordKey, RecordOp, Refusal,
};
use chinwag_node::Node;
use std::collections::BTreeSet;
use std::time::Duration;

/// The result of a request, with the reply of each member that was asked.
pub(in crate::ops) struct OwnerReplies {
    pub(super) key: RecordKey,
    pub(in crate::ops) result: Result<Outcome, DhtError>,
    pub(in crate::ops) trace: Vec<DhtTraceEntry>,
    /// If the record was not found: the names of the members that may store it but could not be queried.
    pub(in crate::ops) unasked: Vec<String>,
    /// The sorted names of the members that were asked, haven't answered, and are not alive.
    pub(in crate::ops) silent: Vec<String>,
    /// Whether another member was sent more than the pin of a blob.
    pub(in crate::ops) has_sent_record: bool,
    pub(super) owners: usize,
    pub(super) after_ms: f64,
    /// The Kademlia lookup, if one ran and finished.
    pub(super) lookup: Option<DhtLookup>,
}

/// Sends `ask` to the owners of `key`, and waits for a quorum or the timeout.
pub(in crate::ops) async fn ask_owners(
    engine: &Engine,
    ask: RecordOp,
    key: RecordKey,
    timeout_ms: Option<u64>,
) -> Result<OwnerReplies, Failure> {
    ask_routed(engine, ask, Routing::start(engine, key, false, timeout_ms).await?).await
}

/// Like [`ask_owners`], for a caller that may force a lookup, or that counts the owners after it.
pub(super) async fn ask_routed(
    engine: &Engine,
    ask: RecordOp,
    mut routing: Routing,
) -> Result<OwnerReplies, Failure> {
    let is_find = matches!(ask, RecordOp::Find { .. });
    let is_write = is_write(&ask);
    let unanswered = |failure: Failure| if is_write { failure.after_write() } else { failure };

    let mut reply = send(engine, ask.clone(), routing.deadline()).await?;
    // A removal that misses has written nothing, so it can be repeated like a get.
    if is_miss(&reply) && routing.look_up_after_miss(engine).await? {
        reply = send(engine, ask, routing.deadline()).await?;
    }

    // A repetition should find the members that were missing. Lists and dashboards only find, and dial none.
    if !is_find && (!reply.unasked.is_empty() || matches!(reply.result, Err(DhtError::Timeout { .. }))) {
        dial_offline_members(engine).await.map_err(unanswered)?;
    }

    let after_ms = routing.elapsed().as_secs_f64() * 1_000.0;
    let (key, lookup) = routing.into_parts();
    let replies = engine.query(move |node, names, _| {
        let owners = node.dht().owners_of(&key).len();
        OwnerReplies {
            key,
            trace: reply.trace.iter().map(|asked| trace_entry(asked, owners, names)).collect(),
            unasked: unasked_names(node, names, reply.unasked.into_iter()),
            silent: silent_names(node, names, &reply.trace),
            has_sent_record: has_sent_record(node.membership().me(), &reply.trace),
            result: reply.result,
            owners,
            after_ms,
            lookup,
        }
    });
    replies.await.map_err(|error| unanswered(error.into()))
}

/// See [`OwnerReplies::silent`].
fn silent_names(node: &Node, names: &Names, attempts: &[Attempt]) -> Vec<String> {
    let unanswered = attempts.iter().filter(|asked| asked.took.is_none()).map(|asked| asked.node);
    let silent = unanswered.filter(|id| node.membership().state(id) != Some(MemberState::Alive));
    Vec::from_iter(silent.map(|id| names.label(&id)).collect::<BTreeSet<_>>())
}

/// See [`OwnerReplies::has_sent_record`].
fn has_sent_record(me: NodeId, attempts: &[Attempt]) -> bool {
    let was_sent = |asked: &Attempt| {
        matches!(asked.status, AttemptStatus::Waiting | AttemptStatus::Late | AttemptStatus::Stored)
    };
    attempts.iter().any(|asked| asked.node != me && was_sent(asked) && !asked.is_pin)
}

/// Whether the request is a client's write. A chunk isn't, because its file is stored only with its name.
fn is_write(op: &RecordOp) -> bool {
    matches!(op, RecordOp::Put { .. } | RecordOp::PutBlob { .. })
}

/// Dials the offline members outside their budget, because a client's request has needed them.
pub(super) async fn dial_offline_members(engine: &Engine) -> Result<(), Failure> {
    let offline = engine.query(|node, _, _| node.dht().unavailable_members().collect()).await?;
    engine.send(Command::input(chinwag_membership::Input::Wanted(offline)))?;
    Ok(())
}

async fn send(engine: &Engine, op: RecordOp, until: Moment) -> Result<chinwag_dht::Reply, Failure> {
    let is_write = is_write(&op);
    let request = requests::record(op, until);
    if is_write { engine.call_write(request, None).await } else { Ok(engine.call(request).await?) }
}

/// Whether the record was not found, or a find has met a member that isn't connected.
fn is_miss(reply: &chinwag_dht::Reply) -> bool {
    let has = |status: AttemptStatus| reply.trace.iter().any(|attempt| attempt.status == status);
    match &reply.result {
        Ok(Outcome::Found(found)) => found.is_none(),
        Ok(Outcome::Traced) => !has(AttemptStatus::HasRecord) || has(AttemptStatus::Unreachable),
        Err(DhtError::Cell(CellError::NoSuchRecord)) => true,
        _ => false,
    }
}

impl OwnerReplies {
    pub(in crate::ops) fn took(&self) -> Duration {
        Duration::from_secs_f64(self.after_ms / 1_000.0)
    }

    /// Fails with `inconclusive` if a member that may hold the record could not be asked.
    pub(super) fn check_conclusive(&self) -> Result<(), Failure> {
        if self.unasked.is_empty() {
            Ok(())
        } else {
            Err(Failure::inconclusive(&record_name(&self.key), &self.unasked))
        }
    }

    /// The number of members that have stored a put, and whether they are the quorum.
    /// A put that any member has stored stands.
    pub(in crate::ops) fn stored(&self) -> Result<(usize, bool), Failure> {
        let holders = self.trace.iter().filter(|asked| asked.response == DhtResponse::Stored);
        match (self.outcome(), holders.map(|asked| asked.id).collect::<BTreeSet<_>>().len()) {
            (Ok(Outcome::Stored { holders, .. }), _) => Ok((holders, true)),
            (Ok(_), _) => unreachable!("a put is stored"),
            (Err(failure), 0) => Err(failure),
            (Err(_), holders) => Ok((holders, false)),
        }
    }

    /// Like [`Self::stored`], for a client's write, which an owner that hasn't answered may have stored.
    pub(super) fn written(&self) -> Result<(usize, bool), Failure> {
        let is_open =
            |asked: &DhtTraceEntry| matches!(asked.response, DhtResponse::Waiting | DhtResponse::Late);
        self.stored().map_err(|failure| match self.result {
            Err(DhtError::Timeout { .. }) => failure.after_write(),
            Err(DhtError::Refused { .. }) if self.trace.iter().any(is_open) => {
                Failure::new(Kind::Timeout, "an owner has not answered")
                    .because(failure.message)
                    .after_write()
            }
            _ => failure,
        })
    }

    /// The names of the members that have refused for this reason. An empty text in it stands for any.
    pub(in crate::ops) fn refusers(&self, why: &Refusal) -> Vec<String> {
        let why = why.to_string();
        self.trace
            .iter()
            .filter(|asked| asked.why.as_ref().is_some_and(|it| it.starts_with(&why)))
            .map(|asked| asked.name.clone())
            .collect()
    }

    /// Returns the outcome, or the API's error. It names the members that didn't reply, or whose disk failed.
    pub(in crate::ops) fn outcome(&self) -> Result<Outcome, Failure> {
        if self.result.is_err() {
            self.check_conclusive()?;
        }
        if let Err(DhtError::Refused { why: refusal @ Refusal::Disk(why) }) = &self.result
            && let Some(name) = self.refusers(refusal).first()
        {
            return Err(Failure::new(Kind::Storage, format!("{name} cannot use its disk"))
                .because(why.to_string())
                .hint(chinwag_api::on_member(name, "chinwag doctor")));
        }
        self.result.clone().map_err(|error| {
            let blames_members = matches!(error, DhtError::Timeout { .. });
            let failure = ask_failure(error, &self.key);
            if !blames_members {
                return failure;
            }
            let silent = self.trace.iter().filter(|a| !a.response.holds() && a.took_us.is_none());
            silent.fold(failure, |failure, a| failure.because(format!("{}: {}", a.name, a.response)))
        })
    }
}

/// Returns the sorted names of `members`. If the member list is incomplete, adds a placeholder for the
/// unknown members, which may store the record too.
pub(super) fn unasked_names(
    node: &Node,
    names: &Names,
    members: impl Iterator<Item = NodeId>,
) -> Vec<String> {
    let mut labels: Vec<String> = members.map(|member| names.label(&member)).collect();
    labels.sort();
    if !node.membership().knows_all_members() {
        labels.push("members that this daemon doesn't know yet".to_owned());
    }
    labels
}

pub(in crate::ops) fn record_name(key: &RecordKey) -> String {
    match key {
        RecordKey::Cell(key) => key.to_string(),
        RecordKey::Blob(hash) => hash.to_string(),
    }
}

fn trace_entry(asked: &Attempt, owners: usize, names: &Names) -> DhtTraceEntry {
    let response = match &asked.status {
        AttemptStatus::Waiting => DhtResponse::Waiting,
        AttemptStatus::Late => DhtResponse::Late,
        AttemptStatus::Unreachable => DhtResponse::Unreachable,
        AttemptStatus::Stored => DhtResponse::Stored,
        AttemptStatus::HasRecord => DhtResponse::Holds,
        AttemptStatus::Stale => DhtResponse::Stale,
        AttemptStatus::Deleted => DhtResponse::Deleted,
        AttemptStatus::Absent => DhtResponse::Absent,
        AttemptStatus::Refused(_) => DhtResponse::Refused,
    };

    let micros = |duration: Duration| duration.as_micros() as u64;
    DhtTraceEntry {
        name: names.label(&asked.node),
        id: asked.node,
        rank: asked.rank as u64,
        owner: asked.rank < owners,
        after_us: micros(asked.after),
        took_us: asked.took.map(micros),
        response,
        why: match &asked.status {
            AttemptStatus::Refused(why) => Some(why.to_string()),
            _ => None,
        },
    }
}

fn ask_failure(error: DhtError, key: &RecordKey) -> Failure {
    let message = error.to_string();
    match error {
        DhtError::Busy { .. } => Failure::new(Kind::Busy, message).hint("try again in a moment"),
        DhtError::NoRole => Failure::new(Kind::NotMember, message),
        DhtError::Quorum { .. } => Failure::new(Kind::BadRequest, message).hint("chinwag members"),
        DhtError::Timeout { .. } => Failure::new(Kind::Timeout, message).hint("chinwag members"),
        DhtError::TooSlow => Failure::new(Kind::Timeout, message)
            .because("its bytes have not stopped, but the link is too slow")
            .hint("a --timeout that is long enough for a whole chunk, such as 2h"),
        DhtError::Refused { why } => {
            let kind = match why {
                Refusal::Busy | Refusal::Leaving => Kind::Busy,
                Refusal::Disk(_) | Refusal::Full => Kind::Storage,
                Refusal::Publisher => Kind::Permission,
                // The owner is full, or considers the record expired or removed.
                // An oversized record is refused before any owner is asked.
                Refusal::Record(_) | Refusal::Expired | Refusal::Unneeded => Kind::Refused,
            };
            Failure::new(kind, message)
        }
        DhtError::Record(RecordError::TooLarge { .. }) => Failure::new(Kind::TooLarge, message),
        DhtError::Record(_) => Failure::new(Kind::BadRequest, message),
        DhtError::Cell(CellError::NoSuchRecord) => no_such_record(key),
        DhtError::Cell(CellError::Full) => Failure::new(Kind::TooLarge, message),
    }
}

pub(super) fn no_such_record(key: &RecordKey) -> Failure {
    Failure::new(Kind::NoSuchKey, format!("no such record: {}", record_name(key)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::RECORD_BYTES_MAX;
    use chinwag_dht::Text;

    /// The replies of members with these names, responses and reasons for a refusal.
    fn replies(
        result: Result<Outcome, DhtError>,
        trace: &[(&str, DhtResponse, Option<&Refusal>)],
    ) -> OwnerReplies {
        let entry = |&(name, response, why): &(&str, DhtResponse, Option<&Refusal>)| DhtTraceEntry {
            name: name.to_owned(),
            id: NodeId::from_bytes([0; 32]),
            rank: 0,
            owner: true,
            after_us: 0,
            took_us: None,
            response,
            why: why.map(Refusal::to_string),
        };

        OwnerReplies {
            key: RecordKey::Cell("a".parse().unwrap()),
            result,
            trace: trace.iter().map(entry).collect(),
            unasked: Vec::new(),
            silent: Vec::new(),
            has_sent_record: false,
            owners: trace.len(),
            after_ms: 0.0,
            lookup: None,
        }
    }

    #[test]
    fn a_timeout_blames_no_member_that_is_still_sending() {
        let because = |error| {
            let failure = replies(Err(error), &[("bob", DhtResponse::Late, None)]).outcome().unwrap_err();
            failure.because.concat()
        };
        assert!(because(DhtError::Timeout { answered: 0, needed: 1 }).contains("bob"));
        assert!(!because(DhtError::TooSlow).contains("bob"));
    }

    #[test]
    fn a_disk_error_names_its_member() {
        let why = Refusal::Disk(Text::new("the disk of its chunks is absent"));
        let trace = [("ada", DhtResponse::Absent, None), ("bob", DhtResponse::Refused, Some(&why))];
        let failure = replies(Err(DhtError::Refused { why: why.clone() }), &trace).outcome().unwrap_err();
        assert_eq!((failure.kind, failure.message.as_str()), (Kind::Storage, "bob cannot use its disk"));
        assert_eq!(failure.because, ["the disk of its chunks is absent"]);
    }

    #[test]
    fn a_refusal_by_a_record_owner_maps_to_the_matching_error_kind() {
        let key = RecordKey::Cell("a".parse().unwrap());
        let kind = |why| ask_failure(DhtError::Refused { why }, &key).kind;
        for why in ["this owner holds at most 10 records", "the record has expired 5 ms ago"] {
            assert_eq!(kind(Refusal::Record(Text::new(why))), Kind::Refused);
        }
        assert_eq!(kind(Refusal::Disk(Text::new("no space"))), Kind::Storage);
        assert_eq!(kind(Refusal::Publisher), Kind::Permission);
        let large = DhtError::Record(RecordError::TooLarge { len: RECORD_BYTES_MAX + 1 });
        assert_eq!(ask_failure(large, &key).kind, Kind::TooLarge);
    }
}
