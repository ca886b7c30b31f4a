//! The smoke test: seven steps in the life cycle of an overlay,
//! each with its measured duration and its time budget.
//!
//! The exit code depends only on behaviour, with [`STEP_TIMEOUT`] for each step: a slow machine is not a
//! broken overlay. Steps over their budget are marked.

use super::child::{self, Child};
use super::step::{self, Observer, check_failure};
use super::{Lab, STEP_TIMEOUT};
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::{
    CellQuery, Client, Content, Count, DhtOp, DhtWrite, Exit, Failure, Kind, MemberState, Outcome, Schema,
    WriteOp, WriteRequest, human,
};
use chinwag_base::key::printable;
use serde::Serialize;
use std::time::{Duration, Instant};

/// The fewest daemons for the check: with two, no second member could confirm a failure.
pub(crate) const DAEMONS_MIN: u8 = 3;

const CONVERGENCE_BUDGET: Duration = Duration::from_millis(1_000);
const SUSPECT_BUDGET: Duration = Duration::from_millis(600);
const DOWN_BUDGET: Duration = Duration::from_millis(1_500);
const SEEN_AS_STOPPED_BUDGET: Duration = Duration::from_millis(1_000);
const STOP_BUDGET: Duration = Duration::from_millis(2_000);

/// The key of the DHT record that the check writes.
const RECORD_KEY: &str = "check/record";
const RECORD_VALUE: &str = "held by its owners";

#[derive(Debug, Serialize)]
struct StepResult {
    step: Step,
    ok: bool,
    what: String,
    after_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    budget_ms: Option<f64>,
    over_budget: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    because: Vec<String>,
}

impl StepResult {
    fn print(&self, out: &mut Output) -> std::io::Result<()> {
        let StepResult { ok, what, after_ms, budget_ms, over_budget, because, .. } = self;
        let mark = match (ok, over_budget) {
            (false, _) => out.paint(Tone::Bad, "✗"),
            (true, true) => out.paint(Tone::Warning, "!"),
            (true, false) => out.paint(Tone::Good, "✓"),
        };
        let budget = match budget_ms.map(human::duration_ms) {
            None => String::new(),
            Some(budget) if *over_budget => {
                out.paint(Tone::Warning, &format!("  OVER ITS BUDGET of {budget}"))
            }
            Some(budget) => format!("  (budget {budget})"),
        };

        out.line(&format!("{mark} {what:<58} {:>8}{budget}", human::duration_ms(*after_ms)))?;
        because.iter().try_for_each(|why| out.line(&format!("    {}", printable(why))))
    }
}

/// The output of `lab --check --json`.
#[derive(Debug, Serialize)]
struct CheckReply {
    ok: bool,
    daemons: usize,
    over_budget: usize,
    steps: Vec<StepResult>,
}

impl Schema for CheckReply {
    const SCHEMA: &'static str = "chinwag.lab-check/1";
}

/// The steps of the smoke test, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Step {
    Agree,
    Write,
    Record,
    Kill,
    Restart,
    Goodbye,
    Stop,
}

const STEPS: [Step; 7] =
    [Step::Agree, Step::Write, Step::Record, Step::Kill, Step::Restart, Step::Goodbye, Step::Stop];

struct Check<'a> {
    lab: &'a mut Lab,
    context: &'a mut Context,
    step: Step,
    results: Vec<StepResult>,
}

/// Runs the steps in order, and stops at the first failure unless `keep_going` is set.
/// The last step stops the lab.
pub(crate) async fn run(lab: &mut Lab, context: &mut Context, keep_going: bool) -> Result<Exit, Abort> {
    let daemons = lab.count;
    let mut check = Check { lab, context, step: Step::Agree, results: Vec::new() };
    for step in STEPS {
        check.step = step;
        let begun = Instant::now();
        let result = step::run(check.run_step(step)).await;
        check.lab.log.collect();
        let failure = match result {
            Ok(()) => continue,
            Err(Abort::Failure(failure)) => failure,
            Err(end) => return Err(end),
        };
        check.record_result(failure.message, begun.elapsed(), None, Some(failure.because))?;
        // If the daemons never agreed, no later step can run.
        if !keep_going || step == Step::Agree {
            break;
        }
    }

    let Check { lab, context, results: steps, .. } = check;
    let failed = steps.iter().filter(|results| !results.ok).count();
    lab.has_passed = failed == 0;
    let over_budget = steps.iter().filter(|results| results.over_budget).count();

    if context.out.json(&CheckReply { ok: failed == 0, daemons, over_budget, steps })? {
        return Ok(if failed == 0 { Exit::Yes } else { Exit::No });
    }
    if failed > 0 {
        let what = format!("{} failed", text::count(failed as u64, "step"));
        return Err(Failure::new(Kind::CheckFailed, what).into());
    }
    let over = match over_budget {
        0 => "every time within its budget".to_owned(),
        n => format!("{} over budget", text::count(n as u64, "time")),
    };
    context.out.done(&format!("{daemons} daemons passed; {over}."))?;
    Ok(Exit::Yes)
}

/// Reads the smoke test's DHT record through a daemon.
async fn find_record(through: &Child) -> Result<(), Failure> {
    Observer::of(through)?.check_record(RECORD_KEY, RECORD_VALUE).await
}

impl Check<'_> {
    async fn run_step(&mut self, step: Step) -> Result<(), Abort> {
        match step {
            Step::Agree => self.check_convergence().await,
            Step::Write => self.write().await,
            Step::Record => self.check_dht_record().await,
            Step::Kill => self.kill().await,
            Step::Restart => self.restart().await,
            Step::Goodbye => self.check_clean_stop().await,
            Step::Stop => self.stop().await,
        }
    }

    fn record_passed_step(
        &mut self,
        what: String,
        took: Duration,
        budget: Option<Duration>,
    ) -> Result<(), Abort> {
        self.record_result(what, took, budget, None)
    }

    /// Records and prints a step's result. The step has failed if `because` is given.
    fn record_result(
        &mut self,
        what: String,
        took: Duration,
        budget: Option<Duration>,
        because: Option<Vec<String>>,
    ) -> Result<(), Abort> {
        let ms = |d: Duration| (d.as_secs_f64() * 1e6).round() / 1e3;
        let result = StepResult {
            step: self.step,
            ok: because.is_none(),
            what,
            after_ms: ms(took),
            budget_ms: budget.map(ms),
            over_budget: budget.is_some_and(|budget| took > budget),
            because: because.unwrap_or_default(),
        };

        if !self.context.out.is_json() {
            result.print(&mut self.context.out)?;
        }
        self.results.push(result);
        Ok(())
    }

    async fn check_convergence(&mut self) -> Result<(), Abort> {
        self.lab.start(self.context, false).await?;
        let members = self.lab.wait_converged().await?.len();
        let took = self.context.started.elapsed();
        self.record_passed_step(format!("{members} members agree"), took, Some(CONVERGENCE_BUDGET))
    }

    /// Returns the label and client of the first daemon, which writes, and of the last daemon, which reads.
    fn writer_and_reader(&self) -> Result<[(String, Client); 2], Failure> {
        let first = &self.lab.children[0];
        let last = &self.lab.children[self.lab.count - 1];
        Ok([(first.label().to_owned(), first.client()?), (last.label().to_owned(), last.client()?)])
    }

    /// Writes a register, a counter and a set through the first daemon,
    /// and reads them through the last daemon.
    async fn write(&mut self) -> Result<(), Abort> {
        let [(from, writes), (to, reads)] = self.writer_and_reader()?;
        let key = |kind: &str| format!("check/{kind}");
        type ContentCheck = fn(&Content) -> bool;
        let ops: [(&str, WriteOp, ContentCheck); 3] = [
            (
                "register",
                WriteOp::Set { key: key("register"), value: "hello".into() },
                |held| matches!(held, Content::Register { value, .. } if *value == "hello".into()),
            ),
            // With --dir, the counter may include increments of an earlier check.
            (
                "counter",
                WriteOp::Incr { key: key("counter"), by: 42 },
                |held| matches!(held, Content::Counter { count, .. } if *count >= Count(42)),
            ),
            (
                "set",
                WriteOp::Add { key: key("set"), elements: vec!["a".into()] },
                |held| matches!(held, Content::Set { elements } if *elements == ["a".into()]),
            ),
        ];

        for (kind, op, is_written) in ops {
            let begun = Instant::now();
            let got = read_after(&writes, &reads, op).await?;
            if !got.as_ref().is_some_and(is_written) {
                let what = format!("{to} reads another {kind} than {from} wrote");
                return Err(check_failure(what, format!("it reads {got:?}")).into());
            }
            self.record_passed_step(
                format!("a {kind} written through {from}, read through {to}"),
                begun.elapsed(),
                None,
            )?;
        }

        let begun = Instant::now();
        if let Some(got) =
            read_after(&writes, &reads, WriteOp::Del { key: key("register"), kind: None }).await?
        {
            let what = format!("{to} still reads what {from} deleted");
            return Err(check_failure(what, format!("it reads {got:?}")).into());
        }
        self.record_passed_step(
            format!("the register deleted through {from}, gone from {to}"),
            begun.elapsed(),
            None,
        )
    }

    /// Puts a DHT record through the first daemon, and reads it through the last daemon.
    async fn check_dht_record(&mut self) -> Result<(), Abort> {
        let [(from, writes), (to, _)] = self.writer_and_reader()?;
        let begun = Instant::now();
        let op = DhtOp::Set { value: RECORD_VALUE.into() };
        writes.dht_write(&DhtWrite::new(RECORD_KEY, op)).await?;
        self.record_passed_step(format!("a record put through {from}"), begun.elapsed(), None)?;
        let begun = Instant::now();
        find_record(&self.lab.children[self.lab.count - 1]).await?;
        self.record_passed_step(format!("the record found through {to}"), begun.elapsed(), None)
    }

    /// Kills the last daemon, and checks that all other daemons suspect it and then declare it down, without
    /// accusing a running member. The DHT record must still be readable with one of its owners dead.
    async fn kill(&mut self) -> Result<(), Abort> {
        let victim = self.lab.count - 1;
        let begun = Instant::now();
        self.lab.children[victim].kill().await;
        let name = self.lab.children[victim].name().to_owned();
        self.wait_for_state(&name, |state| state != MemberState::Alive, "suspect").await?;
        self.record_passed_step(
            format!("{name} killed with -9, suspected by all"),
            begun.elapsed(),
            Some(SUSPECT_BUDGET),
        )?;
        self.wait_for_state(&name, |state| state == MemberState::Down, "see down").await?;
        self.record_passed_step(
            format!("{name} down for all, no other member accused"),
            begun.elapsed(),
            Some(DOWN_BUDGET),
        )?;
        let begun = Instant::now();
        let reader = &self.lab.children[1];
        find_record(reader).await?;
        let what = format!("the record found through {}, with an owner killed", reader.label());
        self.record_passed_step(what, begun.elapsed(), None)
    }

    async fn restart(&mut self) -> Result<(), Abort> {
        let victim = self.lab.count - 1;
        let label = self.lab.children[victim].label().to_owned();
        // A write that the killed daemon misses.
        let missed = WriteOp::Incr { key: "check/counter".into(), by: 1 };
        let writer = self.lab.children[0].client()?;
        let written =
            writer.write(&WriteRequest { ops: vec![missed.into()], ..WriteRequest::default() }).await?;
        let Some(Outcome::Incr { count: expected, .. }) = written.results.first() else {
            return Err(Failure::new(Kind::Internal, "an increment was answered without its sum").into());
        };
        let begun = Instant::now();
        let mut child = self.lab.spawn(&label, None)?;
        child.wait_until_up(&self.lab.lab_dir.runtime, STEP_TIMEOUT).await?;
        self.lab.children[victim] = child;
        let members = self.lab.wait_converged().await?.len();
        let took = begun.elapsed();
        let cell = self.lab.children[victim].client()?.cell("check/counter", &CellQuery::default()).await?;
        if cell.content != (Content::counter(expected.0)) {
            let why = format!("it reads {:?}", cell.content);
            return Err(check_failure(format!("{label} has not caught up"), why).into());
        }
        self.record_passed_step(format!("{label} restarted, {members} members agree again"), took, None)
    }

    /// Stops the second daemon cleanly, and checks that all other daemons see it as stopped.
    async fn check_clean_stop(&mut self) -> Result<(), Abort> {
        let stopping = 1;
        let begun = Instant::now();
        let name = self.lab.children[stopping].name().to_owned();
        self.lab.children[stopping].client()?.stop(chinwag_api::StopRequest::default()).await?;
        self.wait_for_state(&name, |state| state == MemberState::Stopped, "see that it stopped").await?;
        let took = begun.elapsed();
        if !self.lab.children[stopping].wait_until_ended(begun + STEP_TIMEOUT).await {
            return Err(Failure::new(
                Kind::CheckFailed,
                format!("{name} announced its stop but did not exit"),
            )
            .into());
        }
        check_clean_exit(&self.lab.children[stopping])?;
        self.record_passed_step(
            format!("{name} stopped cleanly, seen by all"),
            took,
            Some(SEEN_AS_STOPPED_BUDGET),
        )
    }

    async fn stop(&mut self) -> Result<(), Abort> {
        let begun = Instant::now();
        let running: Vec<usize> =
            (0..self.lab.children.len()).filter(|i| self.lab.children[*i].is_running()).collect();
        if !self.lab.stop().await {
            let why = format!("it was killed after {} s", child::EXIT_TIMEOUT.as_secs());
            return Err(check_failure("a daemon did not end in time".to_owned(), why).into());
        }
        for number in running {
            check_clean_exit(&self.lab.children[number])?;
        }
        self.record_passed_step("all stopped".to_owned(), begun.elapsed(), Some(STOP_BUDGET))
    }

    /// Waits until every other daemon sees the member `name` in a wanted state.
    /// Fails if a daemon accuses a running member.
    async fn wait_for_state(
        &self,
        name: &str,
        wanted: fn(MemberState) -> bool,
        verb: &str,
    ) -> Result<(), Failure> {
        let mut observers = self.lab.observers()?;
        observers.retain(|observer| observer.name() != name);
        step::wait_for_state(&observers, name, wanted, verb).await
    }
}

/// Writes `op` through the client `writes`, and reads the key through `reads` once the write has arrived
/// there.
async fn read_after(writes: &Client, reads: &Client, op: WriteOp) -> Result<Option<Content>, Failure> {
    let key = op.key().to_owned();
    let reply = writes.write(&WriteRequest { ops: vec![op.into()], ..WriteRequest::default() }).await?;
    let timeout_ms = Some(STEP_TIMEOUT.as_millis() as u64);
    let query = CellQuery { token: Some(reply.token), timeout_ms, ..CellQuery::default() };
    match reads.cell(&key, &query).await {
        Ok(cell) => Ok(Some(cell.content)),
        Err(failure) if failure.kind == Kind::NoSuchKey => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Fails if the daemon's process has exited with an error.
fn check_clean_exit(child: &Child) -> Result<(), Failure> {
    match child.exit_status() {
        Some(status) if !status.success() => {
            let what = format!("{} (pid {}) ended with an error", child.name(), child.pid());
            Err(check_failure(what, status.to_string()))
        }
        _ => Ok(()),
    }
}
