//! The script of `chinwag lab --tour`: eight steps that show each algorithm at work.
//!
//! Nothing is staged. Each command runs as a process of its own, and each log line and each phi comes from a
//! daemon. A step ends with one sentence, which is printed only after the daemons have shown what it says.

mod log;
mod phi;
mod session;

use super::step::{self, Observer, Poll, check_failure, wait_converged, wait_for_values};
use super::{Lab, StartupFilter, socket, suggestions};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::event::EventKind;
use chinwag_api::{Exit, Failure};
use phi::Reading;
use session::Session;
use std::time::{Duration, Instant};

pub(crate) const DAEMONS: u8 = 3;
/// The number of the daemon that is paused and cut off, which is the last one.
const GAMMA: usize = 2;
/// The time between two rows of phi. Phi grows by about one in this time.
const PHI_ROW_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy)]
enum Step {
    Write,
    Pause,
    Cut,
    Heal,
    Resolve,
    Lookup,
    Turns,
    Mail,
}

const STEPS: [(Step, &str); 8] = [
    (Step::Write, "A write spreads (gossip)"),
    (Step::Pause, "A member falls silent (SWIM, phi-accrual)"),
    (Step::Cut, "The network splits"),
    (Step::Heal, "The cut heals (anti-entropy, CRDTs)"),
    (Step::Resolve, "One write resolves the conflict"),
    (Step::Lookup, "A lookup finds a record (Kademlia)"),
    (Step::Turns, "Laptops are awake in turn (matrix clock)"),
    (Step::Mail, "No two laptops are awake together (mail)"),
];

/// Starts the daemons, and runs the steps. On a terminal, the daemons then keep running.
pub(crate) async fn run(lab: &mut Lab, context: &mut Context, with_page: bool) -> Result<Exit, Abort> {
    context.out.line("A tour of chinwag in eight steps, with three real daemons on this machine:")?;
    let (mut controls, _) = lab.open(context, with_page).await?;
    if let Some(url) = controls.url() {
        context.out.line(&format!("To watch it in a browser on this machine:\n  {url}"))?;
    }

    let all = lab.observers()?;
    let [alpha, beta, gamma] = &all[..] else { unreachable!("the command allows only three daemons") };
    let session = Session::new(lab, &mut controls, &mut context.out);
    let mut tour = Tour { session, all: &all, alpha, beta, gamma };
    tour.wait_until_logged_in_sync(&all).await?;
    tour.session.skip_log().await;

    for (number, (step, title)) in (1..).zip(STEPS) {
        tour.session.print_heading(&format!("{number}/{}  {title}", STEPS.len())).await?;
        let mut result = step::run(tour.run_step(step)).await;
        if let Err(Abort::Failure(failure)) = &mut result {
            tour.session.print_log()?;
            failure.because.extend(tour.session.ended_daemons());
            failure.message = format!("step {number} of the tour failed: {}", failure.message);
        }
        result?;
    }

    tour.session.print_end().await?;
    lab.has_passed = true;
    if !context.out.is_terminal() {
        return Ok(Exit::Yes);
    }

    context.out.line("The daemons keep running until Ctrl-C, and their log continues here.")?;
    suggestions::print(context, controls.url(), &suggestions::after_tour(&lab.children))?;
    lab.print_logs_and_run_jobs(context, StartupFilter::Showing, false, controls).await
}

struct Tour<'a> {
    session: Session<'a>,
    all: &'a [Observer],
    // A name has a suffix if another daemon of the user has taken it, so no text spells one out.
    alpha: &'a Observer,
    beta: &'a Observer,
    gamma: &'a Observer,
}

impl Tour<'_> {
    async fn run_step(&mut self, step: Step) -> Result<(), Abort> {
        let sentence = match step {
            Step::Write => self.write().await?,
            Step::Pause => self.pause().await?,
            Step::Cut => self.cut().await?,
            Step::Heal => self.heal().await?,
            Step::Resolve => self.resolve().await?,
            Step::Lookup => self.lookup().await?,
            Step::Turns => self.turns().await?,
            Step::Mail => self.mail().await?,
        };
        Ok(self.session.print_sentence(&sentence)?)
    }

    async fn write(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, gamma, .. } = *self;
        self.session.run(&format!("-n {alpha} set lunch soup")).await?;
        self.wait_until_logged_in_sync(all).await?;
        self.session.print_log()?;
        self.session.run_and_expect(&format!("-n {gamma} get lunch"), &["soup"]).await?;
        Ok(format!(
            "There is no server: {alpha} gossiped the write to its peers, and all three now have the same \
             digest of their data."
        ))
    }

    async fn pause(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, gamma, .. } = *self;
        let before = alpha.client().explain(gamma.name()).await?;
        self.session.pause_daemon(GAMMA).await?;
        self.print_phi_until_down().await?;
        self.wait_until_logged_down(&all[..GAMMA], &all[GAMMA..]).await?;
        self.session.print_log()?;

        self.session.resume_daemon(GAMMA).await?;
        self.session.wait_for_log(|log| log.check_event(alpha, EventKind::MemberAlive)).await?;
        self.wait_until_logged_in_sync(all).await?;
        self.session.print_log()?;
        Ok(format!(
            "As SWIM's pings went unanswered, phi accrued to the threshold of {}, so {gamma} was declared \
             down, and it refuted that verdict as soon as it woke.",
            before.phi_down
        ))
    }

    /// Prints the phi that alpha and beta have for gamma, until gamma is down for both.
    async fn print_phi_until_down(&mut self) -> Result<(), Abort> {
        let Tour { alpha, beta, gamma, .. } = *self;
        let paused = Instant::now();
        let poll = Poll::start();
        let mut has_shown_suspicion = false;
        let mut next_row = Duration::ZERO;
        self.session.print(|out| phi::heading(out, gamma.name(), [alpha.name(), beta.name()]))?;

        loop {
            let both = async { tokio::try_join!(Reading::take(alpha, gamma), Reading::take(beta, gamma)) };
            let readings = <[Reading; 2]>::from(self.session.serve_until(both).await?);
            let is_down = readings.iter().all(Reading::is_down);
            let elapsed = paused.elapsed();

            if is_down || elapsed >= next_row {
                self.session.print(|out| phi::row(out, elapsed, &readings))?;
                has_shown_suspicion |= readings.iter().any(Reading::is_suspect);
                next_row = elapsed + PHI_ROW_INTERVAL;
            }

            if is_down && !has_shown_suspicion {
                return Err(check_failure(
                    "phi did not climb",
                    format!("{gamma} was down before it was suspect"),
                )
                .into());
            }
            if is_down {
                return Ok(());
            }
            let why = format!("it has been paused for {} s", elapsed.as_secs());
            poll.retry(check_failure(format!("{gamma} is not declared down"), why)).await?;
        }
    }

    async fn cut(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, gamma, .. } = *self;
        let (majority, minority) = all.split_at(GAMMA);
        self.session.run(&format!("lab cut {gamma}")).await?;
        // A write before the verdicts would wait in a connection, and arrive without anti-entropy.
        self.session.print_waiting("waiting until each side has declared the other down")?;
        self.wait_until_logged_down(majority, minority).await?;
        self.wait_until_logged_down(minority, majority).await?;
        self.session.print_log()?;

        for (side, writer, lunch, guests) in
            [(majority, alpha, "pizza", "3"), (minority, gamma, "sushi", "2")]
        {
            self.session.run(&format!("-n {writer} set lunch {lunch}")).await?;
            self.session.run(&format!("-n {writer} incr guests {guests}")).await?;
            self.session.serve_until(wait_for_values(side, "lunch", &[lunch])).await?;
            self.session.serve_until(wait_for_values(side, "guests", &[guests])).await?;
            self.wait_until_logged_in_sync(side).await?;
            self.session.print_log()?;
        }
        Ok("Both sides still accept writes, so now they disagree: pizza for 3 guests on one side, and \
             sushi for 2 on the other."
            .to_owned())
    }

    async fn heal(&mut self) -> Result<String, Abort> {
        let Tour { all, beta, gamma, .. } = *self;
        let is_only_lab = socket::listening_sockets(self.session.runtime())?.len() == 1;
        let selector = if is_only_lab { String::new() } else { format!("-n {gamma} ") };
        self.session.run(&format!("{selector}lab heal")).await?;
        self.session.serve_until(wait_for_values(all, "guests", &["5"])).await?;
        self.session.serve_until(wait_for_values(all, "lunch", &["pizza", "sushi"])).await?;
        self.session.wait_for_log(|log| log.check_anti_entropy(gamma)).await?;
        self.wait_until_all_log(EventKind::Conflict).await?;
        self.wait_until_logged_in_sync(all).await?;
        self.session.print_log()?;
        self.session.run_and_expect(&format!("-n {beta} get guests --all"), &[" 5 ", "agree"]).await?;
        self.session.run_and_expect(&format!("-n {beta} get lunch --siblings"), &["pizza", "sushi"]).await?;
        Ok("Anti-entropy fetched what each side had missed, and CRDTs merged it without a loss: the \
             counter is 3 + 2, and both lunches are kept."
            .to_owned())
    }

    async fn resolve(&mut self) -> Result<String, Abort> {
        let Tour { all, beta, gamma, .. } = *self;
        self.session.run(&format!("-n {beta} set lunch tacos")).await?;
        self.session.serve_until(wait_for_values(all, "lunch", &["tacos"])).await?;
        self.wait_until_all_log(EventKind::ConflictResolved).await?;
        self.wait_until_logged_in_sync(all).await?;
        self.session.print_log()?;
        self.session.run_and_expect(&format!("-n {gamma} get lunch --siblings"), &["tacos"]).await?;
        Ok(format!("A write replaces the values that its writer has seen, and {beta} had seen both."))
    }

    async fn lookup(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, beta, gamma, .. } = *self;
        self.session.run(&format!("-n {alpha} dht put recipe salsa --wait {}", all.len())).await?;
        self.session.wait_for_log(|log| log.check_event(alpha, EventKind::RecordPut)).await?;
        for owner in [beta, gamma] {
            self.session.wait_for_log(|log| log.check_event(owner, EventKind::RecordReceived)).await?;
        }
        self.session.print_log()?;
        self.session.run(&format!("-n {gamma} dht find recipe --lookup")).await?;
        self.session.wait_for_log(|log| log.check_event(gamma, EventKind::RecordLookup)).await?;
        self.session.serve_until(gamma.check_record("recipe", "salsa")).await?;
        self.session.print_log()?;
        Ok(format!(
            "A record lives only on the five members nearest to its key by XOR distance (here, all \
             three), and {gamma} found them with a Kademlia lookup."
        ))
    }

    async fn turns(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, beta, gamma, .. } = *self;
        self.session.run(&format!("-n {gamma} down")).await?;
        self.session.run(&format!("-n {alpha} set trip Rome")).await?;
        self.session.serve_until(wait_for_values(&all[..GAMMA], "trip", &["Rome"])).await?;
        self.wait_until_logged_in_sync(&all[..GAMMA]).await?;
        self.session.print_log_of_writes()?;

        self.session.run(&format!("-n {alpha} down")).await?;
        self.session.run(&format!("-n {gamma} up")).await?;
        for member in [beta, gamma] {
            self.session.wait_for_log(|log| log.check_event(member, EventKind::ConvergedKnown)).await?;
        }
        self.session.print_log_of_writes()?;

        self.session.run(&format!("-n {alpha} up")).await?;
        self.session.wait_for_log(|log| log.check_event(alpha, EventKind::Converged)).await?;
        self.wait_until_logged_in_sync(all).await?;
        self.session.print_log_of_writes()?;
        Ok(format!(
            "{beta} passed on the write, and also that {alpha} has it. So {gamma} knew that it had reached \
             everyone, before the two were up together again."
        ))
    }

    async fn mail(&mut self) -> Result<String, Abort> {
        let Tour { all, alpha, beta, gamma, .. } = *self;
        self.session.create_dir("Dropbox")?;
        for member in [gamma, beta, alpha] {
            self.session.run_quietly(&format!("-n {member} mail folder Dropbox")).await?;
        }
        for member in [beta, gamma] {
            self.session.run(&format!("-n {member} down")).await?;
        }
        self.session.skip_log().await;
        self.session.run_quietly(&format!("-n {alpha} set trip Oslo --wait sent")).await?;
        self.session.wait_for_log(|log| log.check_event(alpha, EventKind::MailLeft)).await?;
        self.session.print_log_of_writes()?;

        self.session.run(&format!("-n {alpha} down")).await?;
        self.session.run(&format!("-n {gamma} up")).await?;
        self.session.wait_for_log(|log| log.check_event(gamma, EventKind::WriteReceived)).await?;
        self.session.print_log_of_writes()?;
        self.session.run_and_expect(&format!("-n {gamma} get trip"), &["Oslo"]).await?;

        for member in [alpha, beta] {
            self.session.run(&format!("-n {member} up")).await?;
        }
        self.wait_until_logged_in_sync(all).await?;
        self.session.skip_log().await;
        Ok(format!(
            "{alpha} left the write in a sealed letter, and {gamma} read it later. A relay, or a folder that \
             Dropbox syncs, carries such letters, and cannot read them."
        ))
    }

    async fn wait_until_all_log(&mut self, event: EventKind) -> Result<(), Failure> {
        for member in self.all {
            self.session.wait_for_log(|log| log.check_event(member, event)).await?;
        }
        Ok(())
    }

    async fn wait_until_logged_down(
        &mut self,
        observers: &[Observer],
        subjects: &[Observer],
    ) -> Result<(), Failure> {
        for observer in observers {
            for subject in subjects {
                self.session.wait_for_log(|log| log.check_verdict(observer, subject)).await?;
            }
        }
        Ok(())
    }

    /// Waits until the members of `side` agree, see all others down, and have logged that. A daemon logs its
    /// agreement last, so the log is then complete.
    async fn wait_until_logged_in_sync(&mut self, side: &[Observer]) -> Result<(), Failure> {
        let statuses = self.session.serve_until(wait_converged(side)).await?;
        for (member, status) in side.iter().zip(statuses) {
            self.session.wait_for_log(|log| log.check_agreement(member, side.len(), status.digest)).await?;
        }
        Ok(())
    }
}
