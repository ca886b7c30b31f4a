//! Records of the DHT: put, get, find, and what is held here.

use super::read::{nearest, parse_key};
use crate::engine::{Engine, EngineError};
use crate::events::Reporter;
use crate::http::{Answered, Daemon, Refused, Reply, Segment, Text, parse_query};
use crate::store::convert::content;
use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use chinwag_api::dht::DHT_PAGE_MAX;
use chinwag_api::{
    BlobHash, DhtAsked, DhtBlob, DhtBlobQuery, DhtCell, DhtCellQuery, DhtFound, DhtKind, DhtOp, DhtRecords,
    DhtRecordsQuery, DhtRow, DhtTimeQuery, DhtVerdict, DhtWrite, DhtWritten, Failure, Kind,
};
use chinwag_base::hex::HexError;
use chinwag_base::limits::{RECORD_BYTES_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Key, Value, WallTime};
use chinwag_crdt::{Dot, Read};
use chinwag_dht::{
    Ask, AskError, Asked, Body, CellError, Content, Edit, Held, Id, Outcome, Record, RecordError, RecordKey,
    Refusal, Verdict,
};
use chinwag_node::{Node, Reply as Answer};
use chinwag_os::clock;
use std::time::Duration;

/// How long owners have for an answer, unless the client says. Below the time that the CLI waits for the daemon.
const ASK_WITHIN: Duration = Duration::from_secs(5);
/// A longer life is a typing error: a hundred years. Without an end a record is kept for good.
const LIFE_MS_MAX: u64 = 100 * 366 * 24 * 3_600 * 1_000;

pub(crate) async fn write(State(daemon): Daemon, body: Text) -> Answered<DhtWritten> {
    let request = DhtWrite::from_json(&body)?;
    let key = parse_key(&request.key)?;
    let value = |bytes: &chinwag_api::Bytes| -> Result<Value, Failure> {
        bytes.to_value().map_err(|e| {
            Failure::new(Kind::TooLarge, e.to_string())
                .hint("chinwag dht add FILE    stores files of any size")
        })
    };
    let edit = match &request.op {
        DhtOp::Set { value: bytes } => Edit::Set(value(bytes)?),
        DhtOp::Add { value: bytes } => Edit::Add(value(bytes)?),
        DhtOp::Rm { value: bytes } => Edit::Remove(value(bytes)?),
        DhtOp::Del {} => Edit::Delete,
    };
    let expires = end(request.expires_ms)?;
    let quorum = request.quorum.map(|n| n as usize);
    let engine = daemon.member_engine().await?;
    let ask = Ask::Put { key: key.clone(), edit, expires, quorum };
    let told = Told::ask(&engine, ask, RecordKey::Cell(key), request.timeout_ms).await?;
    let Outcome::Stored { holders, owners, .. } = told.outcome()? else { unreachable!("a put is stored") };
    Ok(Reply(DhtWritten {
        key: request.key,
        holders: holders as u64,
        owners: owners as u64,
        took_ms: told.took_ms,
        expires_unix_ms: expires.map(WallTime::unix_ms),
        trace: if request.trace { told.trace } else { Vec::new() },
    }))
}

/// The names of members that could not be asked. While the member list is incomplete, no miss is definite.
fn unasked_names(
    node: &chinwag_node::Node,
    reporter: &Reporter,
    members: impl Iterator<Item = chinwag_base::NodeId>,
) -> Vec<String> {
    let mut names: Vec<String> = members.map(|member| reporter.name(&member)).collect();
    names.sort();
    if !node.membership().knows_all_members() {
        names.push("members that this daemon doesn't know yet".to_owned());
    }
    names
}

pub(crate) async fn cell(State(daemon): Daemon, Segment(key): Segment, uri: Uri) -> Answered<DhtCell> {
    let key = parse_key(&key)?;
    let query: DhtCellQuery = parse_query(&uri)?;
    let engine = daemon.engine().await?;
    let wanted = RecordKey::Cell(key.clone());
    let ask = Ask::Get { key: wanted.clone(), quorum: query.quorum.map(|n| n as usize) };
    let told = Told::ask(&engine, ask, wanted, query.timeout_ms).await?;
    let found = match told.outcome()? {
        Outcome::Found(Some(Record { content: Content::Cell(cell), expires, .. })) => {
            cell.read().map(|read| (cell, read, expires))
        }
        _ => None,
    };
    let Some((cell, read, expires)) = found else {
        told.check_definite()?;
        return Err(missing(&engine, &key).await?.into());
    };
    let content = engine
        .query(move |_, reporter, _| {
            // The member that has signed a value is its author, whatever its dot says.
            let author = |dot: &Dot| reporter.name(&cell.author(dot).unwrap_or(dot.replica.node));
            content(&read, query.siblings, &author)
        })
        .await?;
    Ok(Reply(DhtCell {
        key: key.to_string(),
        content,
        expires_unix_ms: expires.map(WallTime::unix_ms),
        took_ms: told.took_ms,
        trace: if query.trace { told.trace } else { Vec::new() },
    }))
}

pub(crate) async fn find_cell(State(daemon): Daemon, Segment(key): Segment, uri: Uri) -> Answered<DhtFound> {
    let key = RecordKey::Cell(parse_key(&key)?);
    find(&*daemon.engine().await?, key, &uri).await
}

pub(crate) async fn find_blob(State(daemon): Daemon, Segment(hash): Segment, uri: Uri) -> Answered<DhtFound> {
    let key = RecordKey::Blob(parse_hash(&hash)?);
    find(&*daemon.engine().await?, key, &uri).await
}

async fn find(engine: &Engine, key: RecordKey, uri: &Uri) -> Answered<DhtFound> {
    let query: DhtTimeQuery = parse_query(uri)?;
    let mut told = Told::ask(engine, Ask::Find { key: key.clone() }, key.clone(), query.timeout_ms).await?;
    // The trace shows members that did not answer in time, so a timeout is no error here.
    if !matches!(told.result, Err(AskError::Timeout { .. })) {
        told.outcome()?;
    }
    told.trace.sort_by_key(|asked| asked.rank);
    Ok(Reply(DhtFound {
        record: String::from_utf8_lossy(&key.to_bytes()).into_owned(),
        owners: told.owners as u64,
        holders: told.trace.iter().filter(|asked| asked.verdict.holds()).count() as u64,
        took_ms: told.took_ms,
        asked: told.trace,
        unasked: told.unasked,
    }))
}

pub(crate) async fn put_blob(State(daemon): Daemon, uri: Uri, body: Text) -> Answered<DhtBlob> {
    let query: DhtBlobQuery = parse_query(&uri)?;
    if body.len() > RECORD_BYTES_MAX {
        return Err(Failure::new(Kind::TooLarge, format!("a blob of {} bytes is too large", body.len()))
            .because(format!("a blob has at most {RECORD_BYTES_MAX} bytes"))
            .hint("chinwag dht add FILE    splits a large file into blobs")
            .into());
    }
    let expires = end(query.expires_ms)?;
    let hash = BlobHash::of(&body);
    let quorum = query.quorum.map(|n| n as usize);
    let ask = Ask::PutBlob { bytes: (&*body).into(), expires, quorum };
    let engine = daemon.member_engine().await?;
    let told = Told::ask(&engine, ask, RecordKey::Blob(hash), query.timeout_ms).await?;
    let Outcome::Stored { holders, owners, .. } = told.outcome()? else { unreachable!("a put is stored") };
    Ok(Reply(DhtBlob {
        hash,
        holders: holders as u64,
        owners: owners as u64,
        took_ms: told.took_ms,
        expires_unix_ms: expires.map(WallTime::unix_ms),
    }))
}

pub(crate) async fn blob(
    State(daemon): Daemon,
    Segment(hash): Segment,
    uri: Uri,
) -> Result<Response, Refused> {
    let hash = parse_hash(&hash)?;
    let query: DhtTimeQuery = parse_query(&uri)?;
    let key = RecordKey::Blob(hash);
    let engine = daemon.engine().await?;
    let told = Told::ask(&engine, Ask::Get { key: key.clone(), quorum: None }, key, query.timeout_ms).await?;
    let found = match told.outcome()? {
        Outcome::Found(Some(Record { content: Content::Blob(bytes), .. })) => Some(bytes.to_vec()),
        // What came in through this daemon's own open door is kept apart, and is no member's record.
        _ => match engine.kad_gateway().and_then(|door| door.get(&hash)) {
            Some(bytes) => Some(bytes.to_vec()),
            // A daemon that has just joined may not know the owners yet, and those that it knows may.
            None => engine.find_blob(hash).await,
        },
    };
    if found.is_none() {
        told.check_definite()?;
    }
    let bytes = found.ok_or_else(|| {
        let failure = Failure::new(Kind::NoSuchKey, format!("no such blob: {hash}"));
        failure.hint(format!("chinwag dht find {hash} --trace"))
    })?;
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

pub(crate) async fn records(State(daemon): Daemon, uri: Uri) -> Answered<DhtRecords> {
    let query: DhtRecordsQuery = parse_query(&uri)?;
    let limit = query.limit.unwrap_or(DHT_PAGE_MAX).clamp(1, DHT_PAGE_MAX) as usize;
    let after = query.after.as_deref().map(parse_place).transpose()?;
    let prefix = query.prefix.unwrap_or_default();
    let engine = daemon.engine().await?;
    Ok(Reply(engine.query(move |node, reporter, _| page(node, reporter, after, &prefix, limit)).await?))
}

/// Looks at so many rows that the driver's task is not held up, and no more.
fn page(node: &Node, reporter: &Reporter, after: Option<Id>, prefix: &str, limit: usize) -> DhtRecords {
    let me = node.membership().me();
    let unasked = unasked_names(node, reporter, node.dht().absent_holders());
    let mut page = DhtRecords { records: Vec::new(), next: None, unasked };
    for (looked_at, (id, held, _)) in node.dht().store().after(after).enumerate() {
        if looked_at == SCAN_RECORDS_MAX || page.records.len() == limit {
            return page;
        }
        page.next = Some(id.to_string());
        if name(&held.key).starts_with(prefix) {
            let rank = node.dht().owners_of(&held.key).iter().position(|owner| *owner == me);
            page.records.push(row(held, rank, reporter));
        }
    }
    page.next = None;
    page
}

fn name(key: &RecordKey) -> String {
    match key {
        RecordKey::Cell(key) => key.to_string(),
        RecordKey::Blob(hash) => hash.to_string(),
    }
}

fn row(held: &Held, rank: Option<usize>, reporter: &Reporter) -> DhtRow {
    let (kind, bytes) = match &held.body {
        Body::Blob { len } => (DhtKind::Blob, *len as usize),
        Body::Cell(cell) => {
            let kind = match cell.read() {
                None => DhtKind::Tombstone,
                Some(Read::Register { .. }) => DhtKind::Register,
                Some(Read::Set(_)) => DhtKind::Set,
                Some(_) => DhtKind::Conflict,
            };
            (kind, cell.weight())
        }
    };
    let (key, hash) = match &held.key {
        RecordKey::Cell(key) => (Some(key.to_string()), None),
        RecordKey::Blob(hash) => (None, Some(*hash)),
    };
    DhtRow {
        key,
        hash,
        kind,
        bytes: bytes as u64,
        rank: rank.map(|rank| rank as u64),
        expires_unix_ms: held.expires.map(WallTime::unix_ms),
        publisher: reporter.name(&held.publisher),
    }
}

/// Asks the owners of a record, and waits at most `timeout` for their answers.
pub(crate) async fn ask_owners(
    engine: &Engine,
    ask: Ask,
    timeout: Duration,
) -> Result<chinwag_dht::Reply, EngineError> {
    let until = clock::now() + timeout;
    let ask = move |request| chinwag_dht::Input::Ask { request, ask, until };
    let Answer::Dht(reply) = engine.call(ask).await? else { unreachable!("the DHT has one reply") };
    Ok(reply)
}

/// The outcome of a request, and the members that were asked.
struct Told {
    key: RecordKey,
    result: Result<Outcome, AskError>,
    trace: Vec<DhtAsked>,
    /// After a miss: the names of possible holders that could not be asked.
    unasked: Vec<String>,
    owners: usize,
    took_ms: f64,
}

impl Told {
    async fn ask(
        engine: &Engine,
        ask: Ask,
        key: RecordKey,
        timeout_ms: Option<u64>,
    ) -> Result<Self, Failure> {
        let begun = clock::now();
        let within = timeout_ms.map_or(ASK_WITHIN, Duration::from_millis);
        let chinwag_dht::Reply { result, trace, unasked } = ask_owners(engine, ask, within).await?;
        let took_ms = clock::now().since(begun).as_secs_f64() * 1_000.0;
        let wanted = key.clone();
        let (trace, unasked, owners) = engine
            .query(move |node, reporter, _| {
                let owners = node.dht().owners_of(&wanted).len();
                let unasked = unasked_names(node, reporter, unasked.into_iter());
                (trace.iter().map(|a| asked(a, owners, reporter)).collect(), unasked, owners)
            })
            .await?;
        Ok(Told { key, result, trace, unasked, owners, took_ms })
    }

    /// Fails if the request was a miss that isn't definite.
    fn check_definite(&self) -> Result<(), Failure> {
        if self.unasked.is_empty() {
            Ok(())
        } else {
            Err(Failure::inconclusive(&name(&self.key), &self.unasked))
        }
    }

    fn outcome(&self) -> Result<Outcome, Failure> {
        if self.result.is_err() {
            self.check_definite()?;
        }
        self.result.clone().map_err(|error| {
            let failure = ask_failure(error, &self.key);
            if failure.kind != Kind::Timeout {
                return failure;
            }
            // The names of the silent members are what helps.
            let silent = self.trace.iter().filter(|a| !a.verdict.holds() && a.took_us.is_none());
            silent.fold(failure, |failure, a| failure.because(format!("{}: {}", a.name, a.verdict)))
        })
    }
}

fn asked(asked: &Asked, owners: usize, reporter: &Reporter) -> DhtAsked {
    let verdict = match &asked.verdict {
        Verdict::Waiting => DhtVerdict::Waiting,
        Verdict::Late => DhtVerdict::Late,
        Verdict::Unreachable => DhtVerdict::Unreachable,
        Verdict::Stored => DhtVerdict::Stored,
        Verdict::Holds => DhtVerdict::Holds,
        Verdict::Stale => DhtVerdict::Stale,
        Verdict::Deleted => DhtVerdict::Deleted,
        Verdict::Absent => DhtVerdict::Absent,
        Verdict::Refused(_) => DhtVerdict::Refused,
    };
    let micros = |duration: Duration| duration.as_micros() as u64;
    DhtAsked {
        name: reporter.name(&asked.node),
        id: asked.node,
        rank: asked.rank as u64,
        owner: asked.rank < owners,
        after_us: micros(asked.after),
        took_us: asked.took.map(micros),
        verdict,
        why: match &asked.verdict {
            Verdict::Refused(why) => Some(why.to_string()),
            _ => None,
        },
    }
}

/// Why a request failed.
fn ask_failure(error: AskError, key: &RecordKey) -> Failure {
    let message = error.to_string();
    match error {
        AskError::Busy { .. } => Failure::new(Kind::Busy, message).hint("try again in a moment"),
        AskError::Reader => Failure::new(Kind::ReadOnly, message),
        AskError::Quorum { .. } => Failure::new(Kind::BadRequest, message).hint("chinwag members"),
        AskError::Timeout { .. } => Failure::new(Kind::Timeout, message).hint("chinwag members"),
        AskError::Refused { why } => {
            let kind = match why {
                Refusal::Busy | Refusal::Leaving => Kind::Busy,
                Refusal::Disk(_) => Kind::Storage,
                Refusal::Reader => Kind::ReadOnly,
                Refusal::Publisher => Kind::Permission,
                // The owner's reason: no room, another kind of cell, an end in the past. A record that is too large by itself
                // is refused before any owner is asked.
                Refusal::Record(_) => Kind::Refused,
            };
            Failure::new(kind, message)
        }
        AskError::Record(RecordError::TooLarge { .. }) => Failure::new(Kind::TooLarge, message),
        AskError::Record(_) => Failure::new(Kind::BadRequest, message),
        AskError::Cell(CellError::WrongKind { .. }) => {
            Failure::new(Kind::WrongKind, message).hint(format!("chinwag dht get {}", name(key)))
        }
        AskError::Cell(CellError::NoSuchRecord) => no_such(key),
        AskError::Cell(CellError::NoSuchElement) => Failure::new(Kind::NoSuchElement, message),
        AskError::Cell(CellError::ElementTooLong { .. } | CellError::Full) => {
            Failure::new(Kind::TooLarge, message)
        }
    }
}

fn no_such(key: &RecordKey) -> Failure {
    Failure::new(Kind::NoSuchKey, format!("no such record: {}", name(key)))
}

/// No such cell, with a similar key of those on this daemon.
async fn missing(engine: &Engine, key: &Key) -> Result<Failure, Failure> {
    let keys: Vec<Key> = engine
        .query(|node, _, _| {
            let held = node.dht().store().after(None).take(SCAN_RECORDS_MAX);
            let live = held.filter(|(_, held, _)| !held.is_tombstone());
            live.filter_map(|(_, held, _)| match &held.key {
                RecordKey::Cell(key) => Some(key.clone()),
                RecordKey::Blob(_) => None,
            })
            .collect()
        })
        .await?;
    let failure = no_such(&RecordKey::Cell(key.clone()));
    Ok(match nearest(key.as_str(), &keys) {
        Some(near) => failure.hint(format!("chinwag dht get {near}")),
        None => failure,
    })
}

/// When a life that begins now ends.
fn end(life_ms: Option<u64>) -> Result<Option<WallTime>, Failure> {
    match life_ms {
        None => Ok(None),
        Some(ms) if (1..=LIFE_MS_MAX).contains(&ms) => Ok(Some(clock::wall().plus_ms(ms))),
        Some(_) => {
            Err(Failure::new(Kind::BadRequest, "`expires_ms` is between a millisecond and a hundred years")
                .hint("leave it out to keep the record without an end"))
        }
    }
}

fn parse_hash(text: &str) -> Result<BlobHash, Failure> {
    text.parse().map_err(|e: HexError| {
        Failure::new(Kind::BadRequest, "the hash of a blob is not valid").because(e.to_string())
    })
}

fn parse_place(text: &str) -> Result<Id, Failure> {
    // A place has the form of a hash, though it is another's.
    let place: Result<BlobHash, _> = text.parse();
    place.map(|place| Id::from_bytes(*place.as_bytes())).map_err(|_| {
        Failure::new(Kind::BadRequest, "`after` is not valid").hint("pass the `next` of the page before")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_dht::Text;

    #[test]
    fn a_refusal_keeps_its_kind() {
        let key = RecordKey::Cell("a".parse().unwrap());
        let kind = |why| ask_failure(AskError::Refused { why }, &key).kind;
        for why in ["this owner holds at most 10 records", "the record has expired 5 ms ago"] {
            assert_eq!(kind(Refusal::Record(Text::new(why))), Kind::Refused);
        }
        assert_eq!(kind(Refusal::Disk(Text::new("no space"))), Kind::Storage);
        assert_eq!(kind(Refusal::Publisher), Kind::Permission);
        let large = AskError::Record(RecordError::TooLarge { len: RECORD_BYTES_MAX + 1 });
        assert_eq!(ask_failure(large, &key).kind, Kind::TooLarge);
    }
}
