//! Counts the fsyncs of another process with `strace`. That slows the process down, so nothing else is measured
//! meanwhile.

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStderr, Command, Stdio};

/// The counted system calls.
const SYNC_SYSCALLS: [&str; 4] = ["fsync", "fdatasync", "sync_file_range", "msync"];

/// Whether `strace` is installed.
pub fn can_be_counted() -> bool {
    let version = Command::new("strace").arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

/// An `strace` attached to a process. The traced process continues when this is dropped.
#[derive(Debug)]
pub struct FsyncTracer {
    strace: Child,
    output: BufReader<ChildStderr>,
}

impl FsyncTracer {
    /// Starts tracing all threads of a process.
    ///
    /// # Errors
    /// If tracing isn't permitted.
    pub async fn of(pid: u32) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args([
            "-f",
            "-c",
            "-e",
            &format!("trace={}", SYNC_SYSCALLS.join(",")),
            "-p",
            &pid.to_string(),
        ]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut strace = command.spawn().context("cannot run strace; try: apt-get install strace")?;
        let stderr = strace.stderr.take().context("strace has no standard error")?;
        let mut output = BufReader::new(stderr);
        let mut line = String::new();
        tokio::task::block_in_place(|| output.read_line(&mut line))?;
        let counting = FsyncTracer { strace, output };
        ensure!(line.contains("attached"), "strace: {}", line.trim());
        Ok(counting)
    }

    /// Stops tracing and returns the number of calls.
    ///
    /// # Errors
    /// If strace prints no table.
    pub async fn end(mut self) -> Result<u64> {
        let pid = Pid::from_raw(self.strace.id() as i32).context("strace has no id")?;
        kill_process(pid, Signal::INT)?;
        let mut text = String::new();
        tokio::task::block_in_place(|| self.output.read_to_string(&mut text))?;
        Ok(parse_call_count(&text))
    }
}

impl Drop for FsyncTracer {
    fn drop(&mut self) {
        // `kill` and `wait` fail only if strace has already ended.
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}

/// Calls in the table that strace ends with: `% time, seconds, usecs/call, calls, errors, syscall`.
fn parse_call_count(table: &str) -> u64 {
    let of = |line: &str| -> Option<u64> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let name = words.last()?;
        if SYNC_SYSCALLS.contains(name) { words.get(3)?.parse().ok() } else { None }
    };
    table.lines().filter_map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fsync_calls_are_summed_from_the_strace_summary() {
        let table = "strace: Process 1 detached\n% time     seconds  usecs/call     calls    errors syscall\n\
                     ------ ----------- ----------- --------- --------- ----------------\n \
                     99.00    0.5         100           40           fdatasync\n  \
                     1.00    0.1          10            2         1 fsync\n\
                     100.00    0.6                        42         1 total\n";
        assert_eq!(parse_call_count(table), 42);
        assert_eq!(parse_call_count("strace: no such process"), 0);
    }
}
