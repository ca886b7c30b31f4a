//! A few daemons on this machine: a demonstration, a development bench and a smoke test.
//!
//! The daemons are processes of this program, and form an overlay through init, invite and join, as on
//! several machines. No daemon outlives the lab: each stops when its standard input closes, which also
//! happens if the lab is killed.

pub(crate) mod check;
mod child;
mod control;
mod cut;
mod dir;
pub(crate) mod restart;
mod socket;
mod startup;
mod step;
mod suggestions;
pub(crate) mod tour;

use crate::context::Context;
use crate::exit::Abort;
use crate::render::fold::{Burst, Folded};
use crate::render::log::LogFormat;
use crate::render::output::{Output, Tone};
use crate::render::time::now_unix_ms;
use crate::web::LabCutChange;
pub(crate) use child::DaemonOptions;
use child::{Child, Line, Log};
use chinwag_api::{Digest, Exit, Failure, InviteRequest, Kind, NodeEvent, Schema, Status, from_json, human};
use chinwag_base::key::printable;
use chinwag_base::{Address, NodeId};
use control::Controls;
pub(crate) use control::no_such_member;
pub(crate) use dir::LabDir;
use serde::Serialize;
pub(crate) use socket::RunningLab;
use startup::StartupFilter;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use step::Observer;

/// The most daemons in one lab. Each is a process with a few threads and up to 30 MB.
pub(crate) const DAEMONS_MAX: u8 = 64;
/// The timeout of one step of a lab, such as a daemon's start or the daemons' convergence.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which daemons are polled. A request costs well below a millisecond.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The most daemons that get a line at the start. With the instructions below them, they fit 24 rows.
const LISTED_DAEMONS_MAX: usize = 8;
/// The names of the first ten daemons. Further daemons are named node11, node12 and so on.
const NAMES: [&str; 10] =
    ["alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta", "iota", "kappa"];

/// The output of `lab --json`, printed once the daemons have converged.
#[derive(Debug, Serialize)]
struct LabReply {
    members: Vec<LabMember>,
    digest: Digest,
    after_ms: u64,
    dir: PathBuf,
    /// The address of the lab's web page; `None` without `--web`.
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
}

#[derive(Debug, Serialize)]
struct LabMember {
    name: String,
    id: NodeId,
    pid: u32,
    addresses: Vec<Address>,
    socket: PathBuf,
}

impl Schema for LabReply {
    const SCHEMA: &'static str = "chinwag.lab/1";
}

/// A local test overlay: its daemon processes and their directories.
pub(crate) struct Lab {
    lab_dir: LabDir,
    children: Vec<Child>,
    count: usize,
    options: DaemonOptions,
    /// The labels of the daemons on one side of the simulated partition; empty without a partition.
    cut: Vec<String>,
    /// The latest changes of `cut`, oldest first.
    cuts: Vec<LabCutChange>,
    log: Log,
    has_passed: bool,
}

impl Lab {
    /// A lab of `count` daemons, none of which runs yet.
    pub(crate) fn new(count: usize, lab_dir: LabDir, options: DaemonOptions) -> Self {
        Lab {
            lab_dir,
            children: Vec::new(),
            count,
            options,
            cut: Vec::new(),
            cuts: Vec::new(),
            log: Log::new(),
            has_passed: false,
        }
    }

    /// Whether all steps of a tour or a check have passed.
    pub(crate) fn has_passed(&self) -> bool {
        self.has_passed
    }

    /// Starts the daemons, waits until they agree, and prints their further logs until all have ended.
    pub(crate) async fn run(
        &mut self,
        context: &mut Context,
        with_page: bool,
        unfold: bool,
    ) -> Result<Exit, Abort> {
        let (controls, filter) = self.open(context, with_page).await?;
        if !context.out.is_json() {
            suggestions::print(context, controls.url(), &suggestions::at_start(&self.children))?;
        }
        self.print_logs_and_run_jobs(context, filter, unfold, controls).await
    }

    /// Starts the daemons, waits until they agree, and accepts requests.
    async fn open(
        &mut self,
        context: &mut Context,
        with_page: bool,
    ) -> Result<(Controls, StartupFilter), Abort> {
        self.start(context, true).await?;
        let statuses = self.wait_converged().await?;
        let filter = StartupFilter::Hiding { agreed_unix_ms: now_unix_ms() };
        let controls = Controls::serve(&self.lab_dir.runtime, with_page).await?;
        self.print_converged(context, &statuses, controls.url().map(str::to_owned))?;
        Ok((controls, filter))
    }

    /// Starts the first daemon, and then all other daemons concurrently,
    /// which join with the first daemon's invite.
    async fn start(&mut self, context: &mut Context, verbose: bool) -> Result<(), Abort> {
        let first = name(0);
        self.lab_dir.init_overlay(&first)?;
        let mut alpha = self.spawn(&first, None)?;
        alpha.wait_until_up(&self.lab_dir.runtime, STEP_TIMEOUT).await?;

        let print = |context: &mut Context, line: &str| -> Result<(), Abort> {
            if verbose && !context.out.is_json() {
                context.out.line(line)?;
            }
            Ok(())
        };
        print(context, &alpha.line(""))?;
        let through = alpha.name().to_owned();
        let client = alpha.client()?;
        self.children.push(alpha);
        if self.count == 1 {
            return Ok(());
        }

        let uses = Some(self.count as u32 - 1);
        let invite = client.invite(&InviteRequest { uses, ..InviteRequest::default() }).await?.token;
        for number in 1..self.count {
            let child = self.spawn(&name(number), Some(&invite))?;
            self.children.push(child);
        }

        let begun = Instant::now();
        for number in 1..self.count {
            let child = &mut self.children[number];
            child.wait_until_up(&self.lab_dir.runtime, STEP_TIMEOUT.saturating_sub(begun.elapsed())).await?;
            let took = child.wait_until_joined(STEP_TIMEOUT.saturating_sub(begun.elapsed())).await?;
            if number < LISTED_DAEMONS_MAX {
                print(context, &child.line(&format!("joined {through} in {}", human::duration(took))))?;
            }
        }
        if self.count > LISTED_DAEMONS_MAX {
            print(context, &format!("  … and {} more", self.count - LISTED_DAEMONS_MAX))?;
        }
        Ok(())
    }

    fn spawn(&self, name: &str, invite: Option<&str>) -> Result<Child, Failure> {
        Child::spawn(&self.lab_dir, name, invite, &self.options, self.other_side(name), self.log.writer())
    }

    /// Waits until all running daemons see each other alive and have the same state.
    async fn wait_converged(&self) -> Result<Vec<Status>, Failure> {
        step::wait_converged(&self.observers()?).await
    }

    /// The running daemons.
    fn observers(&self) -> Result<Vec<Observer>, Failure> {
        self.children.iter().filter(|child| child.is_running()).map(Observer::of).collect()
    }

    fn print_converged(
        &self,
        context: &mut Context,
        statuses: &[Status],
        url: Option<String>,
    ) -> Result<(), Abort> {
        let after = context.started.elapsed();
        let digest = statuses.first().map(|s| s.digest).unwrap_or_default();
        let members = statuses.iter().map(member).collect();
        let after_ms = after.as_millis() as u64;
        let dir = self.lab_dir.dir().to_owned();
        let reply = LabReply { members, digest, after_ms, dir, url };
        if context.out.json(&reply)? {
            return Ok(());
        }

        let agree = match statuses.len() {
            1 => "1 member is alone".to_owned(),
            n => format!("{n} members agree"),
        };
        let all = match self.count {
            1 => "it".to_owned(),
            2 => "both".to_owned(),
            n => format!("all {}", number_as_word(n)),
        };
        context.out.done(&format!(
            "{agree} (digest {digest:#}) after {}. Ctrl-C stops {all}.",
            human::duration(after)
        ))?;
        Ok(())
    }

    /// Prints the daemons' log lines and runs the jobs of requests, until all daemons have exited.
    async fn print_logs_and_run_jobs(
        &mut self,
        context: &mut Context,
        mut filter: StartupFilter,
        unfold: bool,
        mut controls: Controls,
    ) -> Result<Exit, Abort> {
        let mut burst = Burst::default();
        let mut check = tokio::time::interval(Duration::from_millis(200));
        loop {
            tokio::select! {
                line = self.log.next() => {
                    if filter.admit(&line.text) {
                        self.print_log_line(&mut context.out, &line, (!unfold).then_some(&mut burst))?;
                    }
                }
                () = burst.wait_until_due() => self.print_folded(&mut context.out, &burst.take())?,
                Some(job) = controls.next_job() => job(self),
                _ = check.tick() => self.poll_children(&mut context.out, &mut filter)?,
            }

            // A page can restart the daemons, so the lab then outlasts them.
            if controls.url().is_none() && !self.children.iter().any(Child::is_running) {
                self.print_folded(&mut context.out, &burst.take())?;
                return Err(Failure::new(Kind::Gone, "all daemons of the lab have ended").into());
            }
        }
    }

    /// Notices the daemons that have started, reports those that have ended, and delivers the partition.
    fn poll_children(&mut self, out: &mut Output, filter: &mut StartupFilter) -> io::Result<()> {
        self.read_entries();
        for child in &mut self.children {
            if let Some(how) = child.poll_exit() {
                // A killed daemon logs nothing, and its next start would be taken for the lab's own.
                *filter = StartupFilter::Showing;
                let name = child.name();
                out.message(&format!("{name} has ended: {how}. To start it: chinwag -n {name} up"))?;
            }
        }
        self.poll_cut();
        Ok(())
    }

    /// Reads the daemons' names and sockets again. `chinwag restart` can change both within one process.
    fn read_entries(&mut self) {
        // After an error, the next call tries again.
        let entries = self.lab_dir.runtime.entries().unwrap_or_default();
        for child in &mut self.children {
            child.update_entry(&entries);
        }
    }

    /// Prints a daemon's line, or adds it to the `burst` that is being folded.
    fn print_log_line(&self, out: &mut Output, line: &Line, burst: Option<&mut Burst>) -> io::Result<()> {
        let number = self.number_of(line);
        let name = self.children[number].name();
        let width = self.children.iter().map(|c| c.name().len()).max().unwrap_or(0);
        let source = out.paint_message(Tone::Source(number), &format!("{name:<width$}  "));
        match (from_json::<NodeEvent>(line.text.as_bytes()), burst) {
            (Ok(event), Some(burst)) => self.print_folded(out, &burst.push(number, name, event)),
            (Ok(event), None) => out.message(&out.message_log_format().event(&source, Some(name), &event)),
            (Err(_), _) => out.message(&format!("{source}{}", printable(&line.text))),
        }
    }

    /// The number of the daemon that has logged a line.
    fn number_of(&self, line: &Line) -> usize {
        // The daemon's name for `-n` may have a numeric suffix that its directory's name lacks.
        self.children.iter().position(|c| c.label() == line.source).unwrap_or(0)
    }

    fn print_folded(&self, out: &mut Output, lines: &[Folded]) -> io::Result<()> {
        let names = Vec::from_iter(self.children.iter().map(Child::name));
        lines.iter().try_for_each(|line| out.message(&out.message_log_format().folded(line, &names)))
    }

    /// Stops all daemons, and kills those that miss the deadline.
    /// Returns whether all daemons exited by themselves.
    pub(crate) async fn stop(&mut self) -> bool {
        for child in &mut self.children {
            child.terminate();
        }
        let deadline = Instant::now() + child::EXIT_TIMEOUT;
        let mut in_time = true;
        for child in &mut self.children {
            in_time &= child.wait_until_ended(deadline).await;
        }
        in_time
    }

    pub(crate) async fn kill(&mut self) -> bool {
        for child in &mut self.children {
            child.kill().await;
        }
        true
    }

    /// Appends the last lines of the daemons' logs to `failure`, because they may show its cause.
    pub(crate) fn with_log(&mut self, mut failure: Failure) -> Failure {
        const LINES: usize = 30;
        self.log.collect();
        let lines: Vec<String> = self
            .log
            .last(LINES)
            .map(|l| format!("{}: {}", l.source, format_log_line(&l.source, &l.text)))
            .collect();
        failure.because.extend(lines);
        failure
    }
}

fn member(status: &Status) -> LabMember {
    LabMember {
        name: status.name.clone(),
        id: status.id,
        pid: status.pid,
        addresses: status.addresses.clone(),
        socket: status.socket.clone(),
    }
}

/// Formats a daemon's JSON log event as `chinwag logs` does.
/// Other output, such as an error message, is only escaped.
fn format_log_line(member: &str, line: &str) -> String {
    match from_json::<NodeEvent>(line.as_bytes()) {
        Ok(event) => LogFormat::new(true, false, None).event("", Some(member), &event),
        Err(_) => printable(line).into_owned(),
    }
}

/// Returns the name of the daemon with index `number`.
fn name(number: usize) -> String {
    NAMES.get(number).map_or_else(|| format!("node{}", number + 1), |name| (*name).to_owned())
}

fn number_as_word(n: usize) -> String {
    const WORDS: [&str; 11] =
        ["none", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];
    WORDS.get(n).map_or_else(|| n.to_string(), |word| (*word).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_names_are_unique_and_valid() {
        let names: std::collections::BTreeSet<String> = (0..usize::from(DAEMONS_MAX)).map(name).collect();
        assert_eq!(names.len(), usize::from(DAEMONS_MAX));
        assert_eq!((name(0), name(9), name(10)), ("alpha".into(), "kappa".into(), "node11".into()));
        assert!(names.iter().all(|n| n.parse::<chinwag_base::Name>().is_ok()));
        assert_eq!((number_as_word(3), number_as_word(11)), ("three".into(), "11".into()));
    }

    #[test]
    fn the_log_of_a_lab_has_local_times() {
        let event = r#"{"at_unix_ms":1797602602118,"level":"info","event":"member.alive","fields":{"away_ms":52000}}"#;
        let line = format_log_line("alpha", event);
        let end = ":22.118 INFO  member.alive     alpha hears from a member again after 52 s";
        assert!(line.ends_with(end) && !line.contains('Z'), "{line}");
        for other in ["", "error: port 7171 is taken", "thread 'main' panicked"] {
            assert_eq!(format_log_line("alpha", other), other);
        }
    }
}
