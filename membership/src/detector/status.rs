//! Combines the view's entries with the detector's measurements, for clients.

use crate::context::Context;
use crate::detector::investigation::Investigations;
use crate::detector::links::Links;
use crate::view::View;
use crate::view::entry::Entry;
use crate::view::member::{Liveness, Member};
use chinwag_base::{MemberState, Moment, NodeId, tag};
use std::collections::BTreeSet;

/// Read-only access to the view and the detector at one moment.
pub(crate) struct Status<'a> {
    cx: &'a Context,
    view: &'a View,
    links: &'a Links,
    investigations: &'a Investigations,
    subjects: &'a BTreeSet<NodeId>,
    now: Moment,
}

impl<'a> Status<'a> {
    pub(super) fn new(
        cx: &'a Context,
        view: &'a View,
        links: &'a Links,
        investigations: &'a Investigations,
        subjects: &'a BTreeSet<NodeId>,
        now: Moment,
    ) -> Self {
        Status { cx, view, links, investigations, subjects, now }
    }

    pub(crate) fn liveness(&self, entry: &Entry) -> Liveness {
        let Status { cx, view, now, .. } = *self;
        let id = entry.record().id();
        let phi = self.investigations.phi(cx, view, self.links, now, &id);
        Liveness {
            id,
            state: entry.member_state(),
            // Without a failed probe or an accusation, nothing speaks against the member.
            phi: phi.or(entry.accuser().map(|(_, phi)| phi)).unwrap_or(0.0),
            heard: self.links.last_heard(&id).map(|heard| now.since(heard)),
            connected: cx.is_connected(&id),
            observed: self.subjects.contains(&id),
        }
    }

    /// A member's entry together with the measurements.
    pub(crate) fn member(&self, entry: &Entry) -> Member {
        let Status { cx, view, now, .. } = *self;
        let Liveness { id, state, phi, heard, connected, observed, .. } = self.liveness(entry);
        let mut suspected_by = Vec::from_iter(entry.accuser().map(|(by, _)| by));
        if entry.last_state() != MemberState::Alive
            && self.investigations.contains(&id)
            && !suspected_by.contains(&cx.me())
        {
            suspected_by.push(cx.me());
        }
        let mut tags = entry.record().statement().tags.clone();
        tags.retain(|name, _| !tag::is_reserved(name));
        Member {
            id,
            name: entry.name().clone(),
            name_conflict: entry.is_online() && view.name_conflict(&id).is_some(),
            state,
            is_silent: entry.is_silent(),
            unverified: entry.unverified().is_some(),
            offline_for: entry.offline_for(now).filter(|_| id != cx.me()),
            generation: entry.version().generation,
            incarnation: entry.version().incarnation,
            phi,
            rtt: self.links.round_trip(&id),
            heard,
            addresses: entry.addresses().to_vec(),
            rto: self.links.rto(cx, &id),
            host: entry.record().statement().host.clone(),
            tags,
            role: entry.role(),
            suspected_by,
            down_in: self.investigations.time_to_verdict(cx, view, self.links, now, &id),
            stall_mean: entry.pauses().mean(cx.config().profile.stall_floor()),
            connected,
            observed,
        }
    }
}
