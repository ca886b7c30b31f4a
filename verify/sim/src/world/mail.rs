//! Connects the nodes to the [carrier](super::carrier), runs their jobs, and reports what the checker of mail needs.

use super::World;
use super::machine::overlay;
use super::sim_event::{ProcessId, SimEvent};
use crate::observation::{Fact, Host, MailFact, MailSample};
use crate::plan::{CarrierMode, MailCarrier};
use chinwag_base::RequestId;
use chinwag_base::mail::seal::MailboxKey;
use chinwag_base::mail::{LetterName, Mailbox, Part, Request, Sealed};
use chinwag_crdt::Clock;
use chinwag_membership::ToRelay;
use chinwag_node::mail::{self, Job, Letter, Obstacle, Outcome, Whereabouts, Work};
use chinwag_node::{Node, Output};
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;

/// The time of a request. It is constant, so that the answers keep their order.
pub(super) const REQUEST_TIME: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(crate) enum MailEvent {
    Job { number: u64, job: Box<Job> },
    Folder { number: u64, request: Request },
}

impl World {
    pub(super) fn start_mail_job(&mut self, host: Host, process: ProcessId, number: u64, job: Box<Job>) {
        let at = self.now + Duration::from_micros(self.rng.random_range(100..3_000));
        self.queue.put(at, SimEvent::Mail(host, process, MailEvent::Job { number, job }));
    }

    pub(super) fn ask_folder(&mut self, host: Host, process: ProcessId, number: u64, request: Request) {
        self.queue.put(
            self.now + REQUEST_TIME,
            SimEvent::Mail(host, process, MailEvent::Folder { number, request }),
        );
    }

    pub(super) fn on_mail_event(&mut self, host: Host, process: ProcessId, event: MailEvent) {
        if !self.is_alive(host, process) {
            return;
        }
        match event {
            MailEvent::Job { number, job } => {
                self.feed(host, mail::Input::Done { number, outcome: job.run() })
            }
            MailEvent::Folder { .. } if self.carrier.mode() == CarrierMode::Hanging => {
                self.hanging_requests.push(SimEvent::Mail(host, process, event));
            }
            MailEvent::Folder { number, request } => {
                let answer = self.carrier.answer(self.machines[host.index()].id, request, &mut self.rng);
                self.feed(host, mail::Input::FolderAnswer { number, answer });
            }
        }
    }

    pub(super) fn set_carrier_mode(&mut self, mode: CarrierMode) {
        if self.carrier.mode() == mode {
            return;
        }
        self.count("carrier_changes");
        self.carrier.set_mode(mode);
        self.observe(Fact::Mail(MailFact::CarrierChanged { is_sound: mode == CarrierMode::Sound }));
        for event in std::mem::take(&mut self.hanging_requests) {
            self.queue.put(self.now, event);
        }
    }

    /// Lets a client wait until all writes of `host` are sent.
    pub(super) fn await_sent(&mut self, host: Host) {
        if self.serving_node(host).is_some() {
            let request = RequestId(self.next_request());
            self.feed(host, mail::Input::AwaitSent { request, token: Vec::new(), until: None });
        }
    }

    pub(super) fn mail_event(&mut self, event: &mail::Event) {
        self.count(match event {
            mail::Event::Left { .. } => "writes_left",
            mail::Event::FilesLeft { .. } => "files_left",
            mail::Event::Read { .. } => "parcels_read",
            mail::Event::ChunkRead { .. } => "chunks_read",
            mail::Event::Refused { .. } => "letters_refused",
            mail::Event::MustMeet { .. } => "meetings_asked_for",
            mail::Event::Interrupted { .. } => "carriers_interrupted",
            mail::Event::Restored { .. } => "carriers_restored",
        });
    }
}

/// Reports.
impl World {
    /// Reports the letter that an output posts, if any.
    pub(super) fn report_post(&mut self, host: Host, output: &Output, node: &Node) {
        let request = match output {
            Output::MailFolder { request, .. } => request.clone(),
            Output::Send { to, bytes, .. }
                if self.plan.mail().is_some() && self.relay_number(to).is_some() =>
            {
                let Some(ToRelay::Mail { request, .. }) = ToRelay::decode(bytes) else { return };
                request
            }
            _ => return,
        };
        let Request::Put { mailbox, name, letter } = request else { return };
        let to = self.host_of(&mailbox.to).expect("a host, because only hosts are members");
        let is_evicted = !node.membership().access_list().admits(&self.machines[to.index()].grant);
        let brings = self.writes_in(mailbox, name, &letter);

        let mut waiting = Clock::new();
        if matches!(name, LetterName::Parcel(_)) && self.plan.hosts == 2 {
            for ((_, name), letter) in self.carrier.letters().iter().filter(|((at, _), _)| *at == mailbox) {
                waiting.merge(&self.writes_in(mailbox, *name, letter));
            }
        }
        let is_repeat = !waiting.is_empty() && waiting.contains_all(&brings);
        let bytes = letter.0.len();
        self.observe(Fact::Mail(MailFact::Posted { host, to, name, bytes, is_evicted, is_repeat }));
    }

    /// The writes that a letter brings; none unless it is an intact parcel.
    fn writes_in(&self, mailbox: Mailbox, name: LetterName, letter: &Sealed) -> Clock {
        let sender = self.host_of(&mailbox.from).map(|host| &self.machines[host.index()].keypair);
        let key = sender.filter(|_| matches!(name, LetterName::Parcel(_)));
        let Some(key) = key.and_then(|keypair| MailboxKey::new(keypair, overlay(), mailbox)) else {
            return Clock::new();
        };
        let verifier = self.verifier.clone();
        let work = Work::Open {
            letter: letter.clone(),
            part: Part::Head,
            sender: mailbox.from,
            overlay: overlay(),
            verifier,
        };
        match (Job { key: Arc::new(key), name, work }).run() {
            Outcome::Opened(Ok(Letter::Parcel(head, _))) => head.brings.clone(),
            _ => Clock::new(),
        }
    }

    fn reaches_carrier(&self, host: Host) -> bool {
        match self.plan.mail() {
            Some(MailCarrier::Folder) => true,
            Some(MailCarrier::Relay) => self.relays[0]
                .session_of(host)
                .is_some_and(|session| self.does_session_work(0, host, session)),
            None => false,
        }
    }

    pub(super) fn report_barrier(&mut self, host: Host, node: &Node) {
        if self.reaches_carrier(host) && node.mail().obstacle().is_none() {
            let clock = node.gossip().replica().clock().clone();
            self.observe(Fact::Mail(MailFact::BarrierPassed { host, clock }));
        }
    }

    /// Call this each second.
    pub(super) fn report_mail(&mut self, host: Host) {
        let Some(node) = self.serving_node(host).filter(|_| self.reaches_carrier(host)) else { return };
        let view = node.mail();
        let clock = node.gossip().replica().clock().clone();
        let seems_silent = self.machines.iter().any(|it| it.ahead_ms.unsigned_abs() > 15 * 24 * 3_600_000);
        let incomplete = self.incomplete_files(host, node);
        let mut sample = MailSample {
            is_active: view.obstacle().is_none(),
            lacks_chunks: view.carries_files() && incomplete.contains(&true),
            awaits_other_holders: incomplete.contains(&false),
            seems_silent,
            ..MailSample::default()
        };
        for id in node.membership().records().map(|record| record.id()) {
            let Some(member) = self.host_of(&id).filter(|member| *member != host) else { continue };
            let whereabouts = view.writes(id, &clock);
            sample.members.push(member);
            sample.left_for.extend(matches!(whereabouts, Whereabouts::Left(_)).then_some(member));
            sample.must_meet |=
                whereabouts == Whereabouts::OnlyHere(Obstacle::MustMeet) || view.is_behind(id);

            let mailbox = Mailbox { from: self.id_of(host), to: id };
            let letters = self.carrier.letters().keys().filter(|(at, _)| *at == mailbox).count();
            // A restored founder may have lost its eviction of a host that never returns.
            sample.has_surplus |= letters > 1
                && !self.removed.contains(&member)
                && self.plan.mail() == Some(MailCarrier::Relay);
        }
        self.observe(Fact::Mail(MailFact::Sampled { host, sample: MailSample { clock, ..sample } }));
    }
}
