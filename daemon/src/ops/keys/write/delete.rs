//! Deletes any number of keys, by name or by pattern, in several writes with one undo file.

use super::{check_not_reserved, check_reads, commit, undo, wait_for_holders};
use crate::engine::{Engine, State};
use crate::ops::keys::barrier;
use crate::ops::keys::key::{parse_key, parse_pattern};
use crate::ops::keys::pages::{self, PageQuery, Row};
use crate::roster::Names;
use chinwag_api::cell::KEYS_PAGE_MAX;
use chinwag_api::convert::write_token;
use chinwag_api::{DeleteRequest, Failure, Kind, Outcome, Pattern, WriteReply, english};
use chinwag_base::Key;
use chinwag_base::limits::BATCH_OPS_MAX;
use chinwag_crdt::{Op, View};
use chinwag_gossip::Wait;
use chinwag_os::clock;
use chinwag_os::hints::quote;
use std::path::PathBuf;
use std::time::Duration;

/// A key to delete.
struct Target {
    key: Key,
    /// Whether a pattern has matched a key with several types in conflict. It deletes all of them, whereas the
    /// client must choose one for a key that it names.
    has_all_types: bool,
}

impl Target {
    fn ops(&self) -> impl Iterator<Item = Op> {
        let all = chinwag_crdt::Kind::ALL.map(Some).into_iter().filter(|_| self.has_all_types);
        let kinds = all.chain((!self.has_all_types).then_some(None));
        kinds.map(|kind| Op::IfPresent { op: Box::new(Op::Delete { key: self.key.clone(), kind }) })
    }
}

/// What the writes so far have done.
#[derive(Default)]
struct Progress {
    /// One for each target.
    results: Vec<Outcome>,
    tokens: Vec<String>,
    undo_file: Option<PathBuf>,
}

/// Deletes the keys of `request`, and then waits for the members in its `wait`. Of the keys that match a pattern,
/// only those are deleted for which `is_selected` is true.
///
/// # Errors
/// If a write is refused. The failure says how many keys were deleted before, and its hint undoes that.
pub(crate) async fn delete(
    state: &State,
    request: DeleteRequest,
    is_selected: impl Fn(&str) -> bool,
) -> Result<WriteReply, Failure> {
    let began = clock::now();
    let timeout = request.timeout_ms.map(Duration::from_millis);
    let engine = state.overlay_engine().await?;
    if let Some(chinwag_api::Wait::Members(members)) = request.wait {
        super::check_enough_members(&engine, members as usize).await?;
    }
    // The list must have the keys that this member has missed.
    let behind = barrier::pass_for_removal(state, timeout).await?.behind;
    let timeout = timeout.map(|timeout| timeout.saturating_sub(clock::now().since(began)));
    let targets = list(&engine, &request, is_selected).await?;

    let mut progress = Progress::default();
    let waited = async {
        progress.delete(state, &engine, &targets, request.undo).await?;
        wait_for_holders(state, request.wait, timeout).await
    };
    let reply = waited.await.map_err(|failure| progress.add_to(failure, targets.len()))?;
    Ok(WriteReply {
        token: if progress.tokens.is_empty() { reply.token } else { progress.tokens.join(",").into() },
        met: reply.met && (request.wait.is_none() || behind.is_empty()),
        after_ms: clock::now().since(began).as_secs_f64() * 1_000.0,
        results: progress.results,
        undo_file: progress.undo_file,
        behind,
        ..reply
    })
}

/// The named keys, whether they exist or not, and those that match a pattern, sorted.
async fn list(
    engine: &Engine,
    request: &DeleteRequest,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Vec<Target>, Failure> {
    let mut targets = Vec::new();
    for pattern in &request.patterns {
        targets.extend(matches(engine, parse_pattern(Some(pattern))?).await?);
    }
    targets.retain(|target| is_selected(target.key.as_str()));
    for key in &request.keys {
        targets.push(Target { key: parse_key(key)?, has_all_types: false });
    }
    // The sort is stable, so a match precedes the same key by name.
    targets.sort_by(|one, other| one.key.cmp(&other.key));
    targets.dedup_by(|later, first| later.key == first.key);
    Ok(targets)
}

async fn matches(engine: &Engine, pattern: Pattern) -> Result<Vec<Target>, Failure> {
    let to_row = |view: &View<'_>, _: &Names, key: &Key| {
        let kinds = view.kinds(key).len();
        let item = Target { key: key.clone(), has_all_types: kinds > 1 };
        (kinds > 0).then_some(Row { item, bytes: 0, values: 1 })
    };
    let mut targets = Vec::new();
    let mut cursor = None;
    loop {
        let query = PageQuery::of_pattern(pattern.clone(), cursor, KEYS_PAGE_MAX);
        let (page, next) = pages::read(engine, query, to_row).await?;
        targets.extend(page);
        cursor = next;
        if cursor.is_none() {
            return Ok(targets);
        }
    }
}

impl Progress {
    async fn delete(
        &mut self,
        state: &State,
        engine: &Engine,
        mut left: &[Target],
        has_undo: bool,
    ) -> Result<(), Failure> {
        let mut size = BATCH_OPS_MAX;
        while !left.is_empty() {
            let (batch, rest) = left.split_at(size.min(left.len()));
            match self.write(state, engine, batch, has_undo).await {
                Ok(()) => {
                    left = rest;
                    size = (2 * size).min(BATCH_OPS_MAX);
                }
                // Each field of a map, and each element of a set, counts towards the size of a write.
                Err(failure) if failure.kind == Kind::TooLarge && batch.len() > 1 => size = batch.len() / 2,
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    async fn write(
        &mut self,
        state: &State,
        engine: &Engine,
        batch: &[Target],
        has_undo: bool,
    ) -> Result<(), Failure> {
        let ops = Vec::from_iter(batch.iter().flat_map(Target::ops));
        check_not_reserved(&ops)?;
        check_reads(engine, &ops).await?;
        let (written, undo_file) = match has_undo {
            true => undo::commit(state, ops, Wait::Local, None, self.undo_file.clone()).await?,
            false => (commit(state, ops, Wait::Local, None).await?, None),
        };

        self.undo_file = self.undo_file.take().or(undo_file);
        self.tokens.push(write_token(&written.token).to_string());
        let mut outcomes = written.outcomes.iter();
        for Target { key, has_all_types } in batch {
            let own = outcomes.by_ref().take(if *has_all_types { chinwag_crdt::Kind::ALL.len() } else { 1 });
            let changed = own.filter(|outcome| **outcome != chinwag_crdt::Outcome::Absent).count() > 0;
            self.results.push(Outcome::Del { key: key.as_str().to_owned(), changed });
        }
        Ok(())
    }

    /// Adds to `failure` what was done before it. `all` is the number of targets.
    fn add_to(&self, mut failure: Failure, all: usize) -> Failure {
        failure.op = None;
        if !self.results.is_empty() {
            let done = english::count(self.results.len() as u64, "key");
            let left = all - self.results.len();
            failure.because.retain(|cause| cause != undo::NOTHING_DELETED);
            failure = failure.because(format!("{done} deleted before that; {left} may be left"));
        }
        match &self.undo_file {
            Some(file) => {
                failure.hint(format!("chinwag data import {} --existing skip    undoes that", quote(file)))
            }
            None => failure,
        }
    }
}
