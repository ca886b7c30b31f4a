//! Members that are never awake together converge by mail, and then leave the carrier alone.
//!
//! A *turn* is a time in which a member runs and reaches the carrier, and a *round* ends when each member has had one.
//!
//! 1. Three rounds after the last fault, write and news of a join, all members have the same writes, or one says that they must meet.
//!    Two rounds later they have the files too.
//! 2. Until the first fault, a write that is reported as left arrives in the recipient's next turn, and before a
//!    condition there is decided. Between two members, no write is then posted twice, except after a
//!    crash, which may lose the recipient's last word.
//! 3. Two rounds after they have converged, members post only a note for a start or a new day. One note for each
//!    mailbox remains at a relay server.
//! 4. No letter is posted for a member whose eviction the sender knows, and no parcel for one that has left no note.
//!
//! The checkers of causality and of known writes cover the letters too.

use super::Checker;
use crate::observation::{Fact, Host, MailFact, MailSample, Observation, Stop};
use crate::plan::RelayMode;
use chinwag_base::Moment;
use chinwag_base::mail::LetterName;
use chinwag_crdt::Clock;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A folder is listed each five seconds.
pub const TURN: Duration = Duration::from_secs(7);
/// A longer time without a sample ends a turn.
const SAMPLE_GAP_MAX: Duration = Duration::from_millis(1_500);
const KEY_ROUNDS: u32 = 3;
const FILE_ROUNDS: u32 = 5;
const IDLE_ROUNDS: u32 = 2;

#[derive(Debug, Default)]
pub struct Mail {
    is_carrier_faulty: bool,
    is_relay_faulty: bool,
    has_had_fault: bool,
    evicted: BTreeSet<Host>,
    /// The hosts that have crashed since their last write.
    crashed: BTreeSet<Host>,
    samples: BTreeMap<Host, (Moment, MailSample)>,
    /// When each host's present turn has begun.
    turns: BTreeMap<Host, Moment>,
    /// The hosts that have had a turn in this round.
    done: BTreeSet<Host>,
    rounds: u32,
    converged_in: Option<u32>,
    /// The writes that are left for each host, and those that were left before its last start or waking.
    left: BTreeMap<Host, Clock>,
    due: BTreeMap<Host, Clock>,
    /// The senders and recipients of all notes so far, and of those since the last start of either.
    noted: BTreeSet<(Host, Host)>,
    renewed: BTreeSet<(Host, Host)>,
    coverage: BTreeMap<&'static str, u64>,
}

impl Mail {
    fn restart_rounds(&mut self) {
        self.turns.clear();
        self.done.clear();
        self.rounds = 0;
        self.converged_in = None;
    }

    fn on_fault(&mut self) {
        self.has_had_fault = true;
        self.restart_rounds();
    }

    fn on_return(&mut self, host: Host) {
        self.turns.remove(&host);
        self.due.insert(host, self.left.get(&host).cloned().unwrap_or_default());
    }

    fn count(&mut self, name: &'static str) {
        *self.coverage.entry(name).or_default() += 1;
    }

    fn is_idle(&self) -> bool {
        self.converged_in.is_some_and(|round| self.rounds >= round + IDLE_ROUNDS)
    }

    fn on_sample(&mut self, now: Moment, host: Host, sample: &MailSample, violations: &mut Vec<String>) {
        for member in &sample.left_for {
            self.left.entry(*member).or_default().merge(&sample.clock);
        }
        let before = self.samples.insert(host, (now, sample.clone()));
        if before.as_ref().is_some_and(|(_, earlier)| earlier.members.len() < sample.members.len()) {
            self.restart_rounds();
        }
        if before.is_none_or(|(at, _)| now.since(at) > SAMPLE_GAP_MAX)
            || self.is_carrier_faulty
            || self.is_relay_faulty
        {
            self.turns.remove(&host);
        }
        if now.since(*self.turns.entry(host).or_insert(now)) < TURN || self.evicted.contains(&host) {
            return;
        }

        self.check_arrival(host, &sample.clock, "its turn", violations);
        if self.is_idle() && sample.has_surplus {
            violations.push(format!("{host} is idle, and has more than one letter in a mailbox"));
        }
        self.done.insert(host);
        if sample.members.iter().all(|member| self.done.contains(member) || self.evicted.contains(member)) {
            self.end_round(violations);
        }
    }

    fn check_arrival(&mut self, host: Host, clock: &Clock, what: &str, violations: &mut Vec<String>) {
        let Some(due) = self.due.get(&host).filter(|due| !due.is_empty() && !self.has_had_fault) else {
            return;
        };
        if !clock.contains_all(due) {
            violations.push(format!("{host} lacks a write that was left for it, at the end of {what}"));
        }
        self.count("arrivals of left writes");
    }

    fn end_round(&mut self, violations: &mut Vec<String>) {
        self.rounds += 1;
        self.turns.clear();
        let samples =
            Vec::from_iter(std::mem::take(&mut self.done).into_iter().map(|host| &self.samples[&host].1));
        if samples.iter().any(|sample| sample.must_meet || !sample.is_active) {
            return self.count("rounds of members that must meet");
        }
        let has_all_writes = samples.array_windows().all(|[one, next]| one.clock == next.clock);
        let has_all_files = samples.iter().all(|sample| !sample.lacks_chunks);
        if has_all_writes && has_all_files && samples.iter().any(|sample| sample.awaits_other_holders) {
            self.count("rounds with a file that its author lacks");
        } else if has_all_writes && has_all_files {
            self.converged_in.get_or_insert(self.rounds);
        } else if has_all_writes && samples.iter().any(|sample| sample.seems_silent) {
            self.count("rounds without chunks for a wrong clock");
        } else if self.rounds >= if has_all_writes { FILE_ROUNDS } else { KEY_ROUNDS } {
            let what = if has_all_writes { "chunks" } else { "writes" };
            violations.push(format!("a member lacks {what} after {} rounds of wakings", self.rounds));
        }
        if self.rounds == KEY_ROUNDS {
            self.count("third rounds of wakings");
        }
        if self.is_idle() {
            self.count("idle rounds of wakings");
        }
    }

    fn on_post(&mut self, host: Host, to: Host, name: LetterName, violations: &mut Vec<String>) {
        let is_note = matches!(name, LetterName::Note(_));
        let is_renewal = is_note && self.renewed.insert((host, to));
        if self.is_idle() && !is_renewal && !self.evicted.contains(&host) {
            violations.push(format!("{host} is idle, and posts {name} for {to}"));
        }
        if is_note {
            self.noted.insert((host, to));
        } else if !self.noted.contains(&(to, host)) {
            violations.push(format!("{host} posts {name} for {to}, which has left no note"));
        }
        self.count("letters posted");
    }
}

impl Checker for Mail {
    fn name(&self) -> &'static str {
        "mail"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match observation.fact {
            Fact::Stopped { host, how: Stop::Killed | Stop::PowerCut } => _ = self.crashed.insert(host),
            Fact::Applied { host, local: true, .. } => _ = self.crashed.remove(&host),
            _ => {}
        }
        match &observation.fact {
            Fact::Mail(MailFact::CarrierChanged { is_sound }) => {
                self.is_carrier_faulty = !is_sound;
                self.on_fault();
            }
            Fact::RelayChanged { relay: 0, mode } if observation.at > Moment::ZERO => {
                self.is_relay_faulty = *mode != RelayMode::Sound;
                self.on_fault();
            }
            // Another relay may carry the connection between two members, which then need notes.
            Fact::RelayChanged { .. } => self.restart_rounds(),
            Fact::Damaged { .. } | Fact::Mail(MailFact::ClockChanged) => self.on_fault(),
            // Each member learns of it at another time, and the first one ends the evicted member's letters.
            Fact::Evicted { about, .. } if self.evicted.insert(*about) => self.on_fault(),
            Fact::Applied { local: true, .. } | Fact::Metered { .. } | Fact::Healed => self.restart_rounds(),
            Fact::Started { host } => {
                if !self.samples.contains_key(host) {
                    self.restart_rounds();
                }
                self.renewed.retain(|(from, to)| from != host && to != host);
                self.on_return(*host);
            }
            Fact::Resumed { host } => self.on_return(*host),
            // A member that was connected needs a note once it is away.
            Fact::Stopped { host, .. } | Fact::Paused { host } | Fact::Unplugged { host } => {
                let is_awake = |member| {
                    self.samples
                        .get(member)
                        .is_some_and(|(at, _)| observation.at.since(*at) <= SAMPLE_GAP_MAX)
                };
                let woken =
                    Vec::from_iter(self.samples.keys().filter(|it| *it != host && is_awake(it)).copied());
                self.renewed.retain(|(from, to)| {
                    !(to == host && woken.contains(from) || from == host && woken.contains(to))
                });
            }
            Fact::TimeSkipped { .. } => self.renewed.clear(),
            Fact::Mail(MailFact::Sampled { host, sample }) => {
                self.on_sample(observation.at, *host, sample, violations)
            }
            Fact::Mail(MailFact::BarrierPassed { host, clock }) => {
                self.check_arrival(*host, clock, "a barrier", violations);
            }
            &Fact::Mail(MailFact::Posted { host, to, name, is_evicted, is_repeat, .. }) => {
                if is_evicted {
                    violations.push(format!("{host} posts {name} for {to}, whose eviction it knows"));
                }
                if is_repeat && !self.has_had_fault && !self.crashed.contains(&host) {
                    violations
                        .push(format!("{host} posts {name} for {to}, although all its writes wait there"));
                }
                self.on_post(host, to, name, violations);
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        self.coverage.clone().into_iter().collect()
    }
}
