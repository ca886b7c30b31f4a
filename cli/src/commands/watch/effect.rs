//! A watch that keeps a file equal to a key, or runs a command.
//!
//! A change only wakes the watch, which then reads the current state. So changes may be merged, and a lost
//! connection loses nothing. An edit of the file stays until the key changes, and then remains in a copy.

use super::{is_away, wait_for_restart};
use crate::commands::get::{register, write_to};
use crate::context::Context;
use crate::destination::{keep_copy, write_failure};
use crate::exit::Abort;
use crate::render::time::{now_unix_ms, timestamp};
use crate::select::{NAME_ENV, OVERLAY_ENV};
use chinwag_api::{CellQuery, Client, Exit, Failure, KeysQuery, Kind, Pattern, human};
use chinwag_base::key::printable;
use chinwag_base::{BlobHash, Digest, FileName, ReservedPrefix};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

/// The time without a change after which the watch acts.
const QUIET_TIME: Duration = Duration::from_millis(200);
/// The time after which it acts although the changes go on.
const DELAY_MAX: Duration = Duration::from_secs(2);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[group(conflicts_with_all = ["current", "count", "position", "json"])]
pub(super) struct EffectArgs {
    /// Write the key to this file, as `get --output` does; a deleted key leaves the file
    ///
    /// The old file is kept as a hidden copy if it has content that this watch has not written,
    /// or the value is empty.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Watch the puts of this file or folder instead of keys
    #[arg(long, value_name = "NAME", conflicts_with_all = ["to", "pattern"], value_parser = file_name)]
    file: Option<FileName>,
    /// Run this program, without a shell; with --to, only at the start and for a new value
    #[arg(last = true)]
    command: Vec<OsString>,
}

fn file_name(text: &str) -> Result<FileName, <FileName as std::str::FromStr>::Err> {
    chinwag_api::file::normalize_name(text).parse()
}

impl EffectArgs {
    pub(super) async fn run(self, context: &mut Context, pattern: Option<&str>) -> Result<Exit, Abort> {
        let key = pattern.and_then(|pattern| Some(pattern.parse::<Pattern>().ok()?.literal()?.to_owned()));
        let file = match (self.to, key.filter(|key| !key.ends_with('/'))) {
            (Some(_), None) => {
                let failure = Failure::new(Kind::BadRequest, "--to needs one key, not a pattern");
                return Err(failure.hint("chinwag watch KEY --to FILE").into());
            }
            (path, key) => {
                key.zip(path).map(|(key, path)| WatchedFile { key, path, ..WatchedFile::default() })
            }
        };
        // Only a daemon that has answered is waited for, so that a mistyped name fails at once.
        context.client()?.status().await?;
        // Each put writes a key with this prefix.
        let versions = self
            .file
            .as_ref()
            .map(|name| format!("{}{}/", ReservedPrefix::Files.as_str(), Pattern::escape(name.as_str())));
        let pattern = versions.as_deref().or(pattern);
        let put = self.file.map(|name| WatchedPut { name, last: None });
        let mut effect = WatchAction { file, put, command: self.command, is_command_due: true };
        loop {
            match effect.follow(context, pattern).await {
                Err(Abort::Failure(why))
                    if is_away(&why) || matches!(why.kind, Kind::Busy | Kind::Inconclusive) =>
                {
                    wait_for_restart(context, &why).await?;
                }
                ended => return ended,
            }
        }
    }
}

/// What a watch does after a change: it writes a file, runs a command, or both.
struct WatchAction {
    file: Option<WatchedFile>,
    put: Option<WatchedPut>,
    command: Vec<OsString>,
    /// Whether the command has yet to succeed for the file's content. It is true at the start, because an
    /// earlier watch may have ended between the write and the command.
    is_command_due: bool,
}

impl WatchAction {
    /// Acts after each change, until the connection fails.
    async fn follow(&mut self, context: &mut Context, pattern: Option<&str>) -> Result<Exit, Abort> {
        let client = context.client()?;
        wait_until_conclusive(context, &client, pattern).await?;
        let mut watch = client.watch(pattern).await?;
        // The first item confirms the subscription, so no change falls between it and the first read.
        watch.next().await?;
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            let (mut report, is_done) = self.act(context, &client).await?;
            report.extend((!is_done).then(|| format!("again in {}", human::duration(retry_delay))));
            if !report.is_empty() {
                context.out.line(&format!("{}  {}", timestamp(now_unix_ms()), report.join(" · ")))?;
            }
            let mut wait = if is_done { Duration::MAX } else { retry_delay };
            retry_delay = if is_done { RETRY_DELAY_MIN } else { RETRY_DELAY_MAX.min(2 * retry_delay) };
            let mut first_change = None;
            while let Ok(item) = timeout(wait, watch.next()).await {
                item?;
                wait = QUIET_TIME;
                if first_change.get_or_insert_with(Instant::now).elapsed() >= DELAY_MAX {
                    break;
                }
            }
        }
    }

    /// Writes the file and runs the command, as far as needed.
    /// Returns their results, and false if either has failed.
    async fn act(&mut self, context: &mut Context, client: &Client) -> Result<(Vec<String>, bool), Abort> {
        let mut report = Vec::new();
        if let Some(file) = &mut self.file {
            match file.write(context, client).await {
                Ok(line) => report.extend(line),
                Err(Abort::Failure(why)) if why.kind == Kind::Permission => {
                    return Ok((vec![format!("{}: {}", why.message, why.because.join("; "))], false));
                }
                Err(Abort::Failure(why)) if matches!(why.kind, Kind::NoSuchKey | Kind::WrongKind) => {
                    let path = &file.path;
                    context.out.note(&format!("! {}; {} is left as it is", why.message, path.display()))?;
                    self.is_command_due &= path.exists();
                }
                Err(end) => return Err(end),
            }
        }
        if let Some(put) = &mut self.put {
            report.extend(put.read(client).await?);
            self.is_command_due &= put.last.is_some();
        }
        self.is_command_due |= self.file.is_none() && self.put.is_none() || !report.is_empty();
        let Some((program, args)) = self.command.split_first().filter(|_| self.is_command_due) else {
            return Ok((report, true));
        };
        let mut command = Command::new(program);
        let started = Instant::now();
        // A `chinwag` in the command reaches the same daemon.
        command.envs(context.global.name.as_ref().map(|name| (NAME_ENV, name.to_string())));
        command.envs(context.global.overlay.as_ref().map(|overlay| (OVERLAY_ENV, overlay.to_string())));
        let status = command.args(args).stdin(Stdio::null()).status().await;
        self.is_command_due = !status.as_ref().is_ok_and(|status| status.success());
        let result = match status {
            Ok(status) => status.code().map_or_else(|| status.to_string(), |code| format!("exit {code}")),
            Err(error) => error.to_string(),
        };
        report.push(format!("{}: {result} after {}", program.display(), human::duration(started.elapsed())));
        Ok((report, !self.is_command_due))
    }
}

/// Waits while the daemon may have lost some of the keys. A command would take them for deleted.
async fn wait_until_conclusive(
    context: &mut Context,
    client: &Client,
    pattern: Option<&str>,
) -> Result<(), Abort> {
    let query = KeysQuery { pattern: pattern.map(str::to_owned), limit: Some(1), ..KeysQuery::default() };
    let mut has_reported = false;
    loop {
        match client.keys(&query).await {
            Err(why) if why.kind == Kind::Inconclusive => {
                if !std::mem::replace(&mut has_reported, true) {
                    context.out.note(&format!("! {}; waiting until it is repaired", why.message))?;
                }
                tokio::time::sleep(QUIET_TIME).await;
            }
            listed => return Ok(listed.map(drop)?),
        }
    }
}

/// The name of a shared file, and the hash and the time of its newest put at the last read.
struct WatchedPut {
    name: FileName,
    last: Option<(BlobHash, u64)>,
}

impl WatchedPut {
    /// Returns a line about the newest put, unless that is the same as before.
    async fn read(&mut self, client: &Client) -> Result<Option<String>, Failure> {
        let newest = match client.file_versions(self.name.as_str()).await {
            Err(why) if why.kind == Kind::NoSuchKey => None,
            versions => versions?.files.into_iter().next(),
        };
        let before =
            std::mem::replace(&mut self.last, newest.as_ref().map(|file| (file.hash, file.added_unix_ms)));
        let new = newest.filter(|_| before != self.last);
        Ok(new.map(|file| {
            format!("{} has put {} ({})", printable(&file.by), self.name, human::size(file.bytes))
        }))
    }
}

#[derive(Default)]
struct WatchedFile {
    key: String,
    path: PathBuf,
    /// The version and the value of the key at the last read.
    version: Option<Digest>,
    value: Option<Vec<u8>>,
    /// Whether this watch has written `value` to the file.
    /// Otherwise it may be an edit that no other machine keeps.
    has_written: bool,
}

impl WatchedFile {
    /// Writes the key to the file, if the key has changed. Returns a line about that, also if the new value
    /// came from the file.
    async fn write(&mut self, context: &mut Context, client: &Client) -> Result<Option<String>, Abort> {
        let cell = client.cell(&self.key, &CellQuery { siblings: true, ..CellQuery::default() }).await?;
        let path = &self.path;
        let old = self.value.as_deref();
        let new = register(&cell)?.0;
        if self.version == cell.version && path.exists() {
            return Ok(None);
        }
        // An empty value often comes from a pipe whose first command has failed.
        let own = old.filter(|_| self.has_written && !new.is_empty()).unwrap_or_default();
        if let Some(copy) = keep_copy(path, &[b"", new, own]).map_err(|error| write_failure(path, &error))? {
            context.out.note(&format!("! the old {} is kept as {}", path.display(), copy.display()))?;
        }
        let line = write_to(context, &cell, path)?;
        let is_new = old != Some(new);
        self.has_written = line.is_some() || self.has_written && !is_new;
        self.version = cell.version;
        self.value = Some(new.to_vec());
        Ok(line.or_else(|| is_new.then(|| format!("{} is up to date", path.display()))))
    }
}
