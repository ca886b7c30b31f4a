//! Carrying out what the failure detector finds.
//!
//! The [`Detector`] only reads the view. Its verdicts change the view here, as accepted claims of peers do: the belief is
//! spread as news, an event reports it, and a member that is down is dialled again later.

use crate::Event;
use crate::detector::{Context, Detector, Effects, Step};
use crate::evidence::Evidence;
use crate::io::Output;
use crate::membership::Membership;
use crate::message::Found;
use crate::view::Unverified;
use crate::view::version::State;
use chinwag_base::{Lane, Moment, NodeId};
use std::time::Duration;

impl Membership {
    /// What the failure detector reads.
    pub(crate) fn context(&self, now: Moment) -> Context<'_> {
        let Membership { config, me, view, mesh, .. } = self;
        Context { now, config, me, view, mesh }
    }

    /// Calls the failure detector, then carries out what follows.
    pub(crate) fn detect<T>(
        &mut self,
        now: Moment,
        call: impl FnOnce(&mut Detector, &Context, &mut Effects) -> T,
    ) -> T {
        let Membership { config, me, view, mesh, rng, agenda, detector, .. } = self;
        let mut effects = Effects { rng, agenda, steps: Vec::new() };
        let result = call(detector, &Context { now, config, me, view, mesh }, &mut effects);
        for step in effects.steps {
            match step {
                Step::Probe(peer, purpose) => self.probe(now, peer, purpose),
                Step::Dial(peer) => self.dial_now(now, peer),
                Step::Send(to, message) => self.send(to, Lane::Probe, message),
                Step::Alive(id) => self.alive_after_all(now, id),
                Step::Accuse { id, state, by, phi } => self.accuse(now, id, state, by, phi),
                Step::GiveUp { id, silent, phi } => self.give_up(now, id, silent, phi),
            }
        }
        result
    }

    /// Records that a frame from this peer arrived.
    pub(crate) fn sign_of_life(&mut self, now: Moment, peer: NodeId) {
        self.notice_common_silence(now);
        self.detector.on_frame(now, peer);
        self.alive_after_all(now, peer);
        if !self.calls.is_empty() {
            self.hear_for_calls(now, peer);
        }
    }

    /// Closes the investigation of a member after a sign of life, received here or by a verifier.
    fn alive_after_all(&mut self, now: Moment, id: NodeId) {
        if self.detector.is_idle()
            && self.view.get(&id).is_some_and(|e| e.version.state == State::Alive && e.unverified.is_none())
        {
            return; // Nearly always: every frame is a sign of life.
        }
        let accused =
            self.view.get(&id).is_some_and(|e| matches!(e.version.state, State::Suspect | State::Down));
        self.detector.close_investigation(&mut self.agenda, &id);
        self.detect(now, |d, _, fx| d.answer_verifications(fx, id, Found::Life));
        if accused {
            self.tell(now, id, None);
        }
        if self.view.set_unverified(&id, None, now) {
            self.news.mark(id);
            self.detector.note(now, id, Evidence::Answered);
            self.show_alive(id);
        }
    }

    /// Applies an accusation, our own or an accepted claim.
    pub(crate) fn accuse(&mut self, now: Moment, id: NodeId, state: State, by: NodeId, phi: f64) {
        let Some(entry) = self.view.get(&id) else { return };
        let (name, incarnation) = (entry.record.statement().name.clone(), entry.version.incarnation);
        let was_lost = entry.is_lost();
        self.view.accuse(&id, state, by, phi, now);
        self.detector.note(now, id, Evidence::Accused { state, by, phi });
        self.news.mark(id);
        if state == State::Suspect {
            return self.event(Event::Suspect { id, name, incarnation, by, phi });
        }
        self.event(Event::Down { id, name, incarnation, by, phi, unverified: false });
        self.lose(now, id);
        if !was_lost {
            self.plan_redial(now, id);
        }
    }

    /// Considers a member down by silence alone. This belief is not gossiped.
    pub(crate) fn give_up(&mut self, now: Moment, id: NodeId, silent: Duration, phi: f64) {
        let Some(entry) = self.view.get(&id) else { return };
        let (name, incarnation) = (entry.record.statement().name.clone(), entry.version.incarnation);
        self.view.set_unverified(&id, Some(Unverified::Silent), now);
        self.detector.note(now, id, Evidence::GivenUp { silent });
        self.event(Event::Down { id, name, incarnation, by: self.me.id(), phi, unverified: true });
        self.lose(now, id);
        self.plan_redial(now, id);
    }

    /// Stops all activity towards a member that is down.
    fn lose(&mut self, now: Moment, id: NodeId) {
        self.detector.close_investigation(&mut self.agenda, &id);
        self.detector.forget_pings(&id);
        // A silent connection would stay half-open for minutes; one that still carries frames is kept.
        let heard = self.detector.heard(&id);
        let is_silent = heard.is_none_or(|heard| now.since(heard) > self.config.profile.period());
        if is_silent && self.is_connected(&id) {
            self.emit(Output::Close { peer: id });
        }
    }
}
