//! Many small files, each with a name of its own, on three members: chinwag compared with rsync.
//!
//! rsync makes one durable copy on the same disk. The first member puts the files, and the second one runs
//! the other commands.

use crate::chinwag::{self, Chinwag};
use crate::cluster::{output, run};
use crate::timing::{self, PROBE_KEY, Timing, measure};
use crate::{Figures, Setup, rsync};
use anyhow::{Context as _, Result, ensure};
use chinwag_bench::report::note;
use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const MEMBERS: usize = 3;
const FILE_BYTES: usize = 1_000;

/// Put, get and list many files of 1 kB on three members, compared with rsync
#[derive(Debug, clap::Args)]
pub struct FilesArgs {
    /// The number of files for `file put` and `file get`
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    files: u32,
    /// The number of files for `file ls` and `wait`
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    listed: u32,
}

impl FilesArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        note("chinwag and rsync, put and get ...");
        let source = write_random_files(setup, self.files).await?;
        let overlay = start(setup).await?;
        let (put, ()) = measure(Some(&overlay), put_all(&overlay, source.path())).await?;
        check_list(&output(overlay.command(1, &["file", "ls"])).await?, self.files)?;
        let rsync_put = copy_with_rsync(setup, source.path()).await?;

        let copies = setup.directory()?;
        let (get, ()) =
            measure(Some(&overlay), overlay.run(1, &["file", "get", "*", "-o"], copies.path())).await?;
        check_copies(source.path(), copies.path()).await?;
        let rsync_get = copy_with_rsync(setup, source.path()).await?;
        drop(overlay);

        note("chinwag, ls and wait ...");
        let source = write_random_files(setup, self.listed).await?;
        let overlay = start(setup).await?;
        put_all(&overlay, source.path()).await?;
        let (ls, listed) = measure(Some(&overlay), output(overlay.command(1, &["file", "ls"]))).await?;
        check_list(&listed, self.listed)?;
        // The command fails unless it has found a copy of each file in time.
        let (wait, ()) = measure(Some(&overlay), run(overlay.command(1, &["wait"]))).await?;

        let jobs = [
            ("put", put, Some(rsync_put)),
            ("get", get, Some(rsync_get)),
            ("ls", ls, None),
            ("wait", wait, None),
        ];
        let title = format!(
            "put and get of {} files, ls and wait among {}; the peer is rsync",
            self.files, self.listed
        );
        Ok(timing::compare("files", &title, &jobs))
    }
}

async fn start(setup: &Setup) -> Result<Chinwag> {
    let overlay = Chinwag::start(setup, MEMBERS).await?;
    run(overlay.command(0, &["set", PROBE_KEY, "1", "--wait", "all"])).await?;
    // The handoffs that follow the joins must not count as part of a job.
    overlay.wait_for_records().await?;
    Ok(overlay)
}

async fn put_all(overlay: &Chinwag, source: &Path) -> Result<()> {
    overlay.run(0, &["file", "put"], &source.join("*")).await?;
    overlay.wait_for_records().await
}

async fn copy_with_rsync(setup: &Setup, source: &Path) -> Result<Timing> {
    let copies = setup.directory()?;
    let (timing, ()) = measure(None, run(rsync::copy_command(source, copies.path()))).await?;
    check_copies(source, copies.path()).await?;
    Ok(timing)
}

async fn write_random_files(setup: &Setup, files: u32) -> Result<TempDir> {
    let dir = setup.directory()?;
    let mut content = [0_u8; FILE_BYTES];
    for n in 0..files {
        rand::fill(&mut content);
        fs::write(dir.path().join(format!("{:08x}-{n}", rand::random::<u32>())), content)?;
    }
    // Otherwise the first flush of a measured program could have to write these files too.
    let mut sync = Command::new("sync");
    sync.arg("--file-system").arg(dir.path());
    run(sync).await?;
    Ok(dir)
}

async fn check_copies(source: &Path, copies: &Path) -> Result<()> {
    let mut diff = Command::new("diff");
    diff.arg("-rq").arg(source).arg(copies);
    run(diff).await.context("the copies differ")
}

/// Fails unless the output of `file ls` has `files` rows with a copy on each member.
fn check_list(listed: &str, files: u32) -> Result<()> {
    // The columns COPIES and BY. The former is `?` if the daemon has not counted the copies in time.
    let columns = [MEMBERS.to_string(), chinwag::name(0)];
    let is_complete = |row: &&str| {
        let words: Vec<&str> = row.split_whitespace().collect();
        words.windows(2).any(|pair| pair == columns)
    };
    let found = listed.lines().filter(is_complete).count();
    ensure!(
        found == files as usize,
        "`file ls` shows {found} files with {MEMBERS} copies, instead of {files}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_whose_copies_are_missing_or_uncounted_fails_the_check() {
        let accepts = |copies| check_list(&format!("a  1 kB  3  n0\nb  1 kB  {copies}  n0\n"), 2).is_ok();
        assert_eq!(["3", "2", "?"].map(accepts), [true, false, false]);
    }
}
