//! Writes the keys of a file: an import, the restore of a snapshot, and the undo of a delete.
//!
//! 1. The whole file is verified, and then read in pages ([`source`]).
//! 2. For each key of a page, the present content is read, and compared with the file's ([`decision`]).
//! 3. The writes that turn one into the other ([`plan`]) are made in batches ([`writer`]). A key is written only
//!    if it still has the version that was read, so an import never overwrites a value that it hasn't seen.
//!
//! Planning again after an interruption continues the import. Only a counter can count twice, so it has a rule
//! of its own ([`counters`]).

mod consul;
mod counters;
mod decision;
mod document;
mod line;
mod origin;
mod plan;
mod record;
mod report;
mod source;
mod writer;

#[cfg(test)]
pub(crate) use {record::Record, writer::ImportWriter};

use super::snapshots;
use crate::engine::State;
use crate::ops::keys::key::parse_pattern;
use crate::ops::keys::{barrier, reader, write};
use bytes::Bytes;
use chinwag_api::{Failure, ImportQuery, Imported, Kind, Pattern, SkipReason};
use chinwag_base::limits::IMPORTS_MAX;
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::unsent;
use counters::Counters;
use document::Document;
use futures::{Stream, TryStreamExt as _};
use source::{LineLimits, ReadOptions};
use std::fs::File;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Imports `body`, or the snapshot that `query` names. Skipped values and an unmet wait are not errors: see
/// [`Imported::is_complete`].
///
/// # Errors
/// If the file is damaged, or a pattern matches none of its keys, nothing is written. After a refused
/// batch, the earlier batches stay written.
pub(crate) async fn import(
    state: &State,
    query: ImportQuery,
    body: impl Stream<Item = Result<Bytes, Failure>>,
) -> Result<Imported, Failure> {
    let started = clock::now();
    let timeout = query.timeout_ms.map(Duration::from_millis);

    // These refusals don't depend on the body, which may be large.
    let engine = state.overlay_engine().await?;
    if !query.dry_run {
        let complete = reader::check_complete(&engine).await;
        complete.map_err(|failure| {
            failure.because("it may lack keys that the import would write a second time")
        })?;
        write::wait_for_holders(state, query.wait, Some(Duration::ZERO)).await?;
    }
    barrier::pass(state, timeout).await?;
    let Some(_slot) = state.locks().imports.try_take() else {
        return Err(Failure::new(Kind::Busy, format!("{IMPORTS_MAX} imports are already running")));
    };
    let patterns = query.pattern.as_deref().unwrap_or("*").split('\n').map(|text| parse_pattern(Some(text)));
    let patterns: Vec<Pattern> = patterns.collect::<Result<_, _>>()?;
    let document = Document::of(&query)?;

    let mut done = Imported::default();
    let file = Arc::new(open(state, &query, body, &mut done).await?);
    let is_snapshot = query.snapshot.is_some();
    let is_own = !is_snapshot && origin::is_own_file(state, file.clone()).await?;
    // The daemon must restore whatever it has held and saved itself.
    let limits = if is_snapshot || is_own || query.force { LineLimits::LIFTED } else { LineLimits::DEFAULT };
    let options = ReadOptions { is_partial: query.partial, limits, document };

    if let Some(document) = &options.document {
        let document = document.clone();
        let file = file.clone();
        let read = move || source::read_document(&file, &document, limits, &mut |_| true);
        let outline = spawn_blocking(read).await.map_err(panicked)??;
        outline.compare_with_prefix(state, &mut done).await?;
    }
    if !query.dry_run && !query.force {
        origin::check_not_awaited(state, is_snapshot, file.clone(), options.clone()).await?;
    }

    // This member has had the increments of an undo file, and those of unsent keys will never arrive.
    let counters = Counters::new(query.counters || is_own);
    let mut writer = writer::ImportWriter::new(state, &query, counters, done);
    let written = write_pages(&mut writer, file.clone(), options, patterns).await;
    let mut done = writer.finish();
    let survey = written.map_err(|failure| report::with_progress(failure, &query, &done))?;
    if !survey.unmatched.is_empty() {
        return Err(report::no_keys_failure(&query, &done, &survey.unmatched));
    }
    done.unverified = survey.unverified;
    if query.dry_run {
        return Ok(done);
    }

    let waited = write::wait_for_holders(state, query.wait, timeout).await;
    let mut replication = waited.map_err(|failure| report::with_progress(failure, &query, &done))?;
    let has_all = done.kept.count == 0 && !done.skipped.contains_key(&SkipReason::Changed);
    if has_all && query.pattern.is_none() {
        let dir = state.data_dir().path().to_owned();
        // If this fails, `join` and `doctor` keep naming the file.
        let _ = spawn_blocking(move || unsent::mark_imported(&dir, &file)).await;
    }
    replication.after_ms = clock::now().since(started).as_secs_f64() * 1_000.0;
    done.replication = Some(replication);
    Ok(done)
}

/// Opens the snapshot of `query`, and names it in `done`. Without one, it receives `body`.
async fn open(
    state: &State,
    query: &ImportQuery,
    body: impl Stream<Item = Result<Bytes, Failure>>,
    done: &mut Imported,
) -> Result<File, Failure> {
    let dir = state.data_dir().path();
    let Some(name) = &query.snapshot else {
        let limits = if query.force { LineLimits::LIFTED } else { LineLimits::DEFAULT };
        return source::receive(dir, body, query.format.map(|_| limits)).await;
    };
    if pin!(body).try_next().await?.is_some() {
        return Err(Failure::new(Kind::BadRequest, "an import has a body or a snapshot, not both"));
    }
    let (file, name) = snapshots::open(dir, name)?;
    done.snapshot = Some(name);
    Ok(file)
}

/// Writes one page of the file while another thread reads the next.
async fn write_pages(
    writer: &mut writer::ImportWriter<'_>,
    file: Arc<File>,
    options: ReadOptions,
    patterns: Vec<Pattern>,
) -> Result<source::Survey, Failure> {
    let (sender, mut pages) = tokio::sync::mpsc::channel(1);
    let reader = spawn_blocking(move || source::send_pages(&file, &options, &patterns, &sender));
    while let Some(page) = pages.recv().await {
        writer.plan(page).await?;
        writer.flush().await?;
    }
    reader.await.map_err(panicked)?
}

fn panicked(panic: impl std::fmt::Display) -> Failure {
    Failure::new(Kind::Internal, panic.to_string())
}
