//! The requests of clients that concern more than one core: waits, queries for other members, and the leave.
//!
//! For example, a client waits for bob's acknowledgement in gossip. If that takes long, the node asks membership
//! to probe him.

use super::{AWAITED_PROBE_DELAY, Node};
use crate::io::{Output, Reply};
use crate::leave::{Leave, LeaveError, Left, Step};
use crate::queries::{self, Question, ReceivedQuery, TooManyQueries};
use crate::wire::Frame;
use chinwag_base::{AccessChange, Core, Lane, Moment, NodeId, RequestId, Tags, tag};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Node {
    pub(super) fn cancel(&mut self, now: Moment, request: RequestId) {
        // Once the data is handed over, a peer may store the leave, so it goes on without its client.
        if self.leave.as_ref().is_some_and(|leave| leave.request() == request && !leave.is_sent()) {
            self.set_leave(now, None);
        }
        // The id doesn't show which part has the request. The others ignore it.
        self.pending_reads.cancel(request);
        self.queries.cancel(request);
        self.mail.cancel(request);
        self.gossip.handle(now, chinwag_gossip::Input::Cancel { request });
        self.dht.handle(now, chinwag_dht::Input::Cancel { request });
    }

    pub(super) fn pass_to_dht(&mut self, now: Moment, input: chinwag_dht::Input) {
        use chinwag_dht::Input::{CheckHandoffs, Message};
        // A client waits for the result of this check. The latest removals of files may free room, without
        // which this node would count as full. So the pins are reviewed now, and not within the next second.
        let is_check = matches!(
            input,
            CheckHandoffs { .. } | Message { message: chinwag_dht::Message::HandoffQuery(_), .. }
        );
        if is_check {
            self.review_pins(now);
        }
        if let chinwag_dht::Input::DiskSpace { usable_bytes } = input {
            self.gossip.handle(now, chinwag_gossip::Input::DiskSpace { usable_bytes });
        }
        if matches!(input, chinwag_dht::Input::Request { .. }) {
            self.awaited_since.get_or_insert(now);
        }
        self.dht.handle(now, input);
    }

    /// Announces `tags` with the state of the disk, which explains to peers why this node has no room.
    /// The time of the join stays, unless `tags` has another.
    pub(super) fn set_tags(&mut self, now: Moment, mut tags: Tags) {
        if let Some(joined) = self.membership.record().statement().tags.get(tag::JOINED) {
            tags.entry(tag::JOINED.to_owned()).or_insert_with(|| joined.clone());
        }
        tags.remove(tag::DISK);
        if let Some(state) = self.dht.store().blob_disk().tag() {
            tags.insert(tag::DISK.to_owned(), state.to_owned());
        }
        self.membership.handle(now, chinwag_membership::Input::Tags(tags));
    }

    pub(super) fn review_pins(&mut self, now: Moment) {
        if self.is_recovered() && !self.has_sent_leave() {
            self.pins.update(now, &self.gossip, &mut self.dht);
        }
    }

    pub(super) fn accept_loss(&mut self, now: Moment) {
        self.gossip.handle(now, chinwag_gossip::Input::AcceptLoss);
        // A lost list of members is given up only without a peer, because a peer is about to send its own.
        if self.membership.connected().next().is_none() {
            self.membership.handle(now, chinwag_membership::Input::AcceptPartialView);
        }
    }

    /// Asks membership to check the members that keep a client waiting, and repeats that while any does.
    pub(super) fn probe_awaited_members(&mut self, now: Moment) {
        let Some(since) = self.awaited_since else { return };
        if now < since + AWAITED_PROBE_DELAY {
            return;
        }
        self.awaited_since = None;
        let writers = self.pending_reads.awaited_writers(self.gossip.replica());
        // Across a quiet link, a request for a record would time out before the next regular ping.
        let is_quiet = |owner: &NodeId| self.membership.quiet_peers().any(|peer| peer == *owner);
        let quiet_owners = self.dht.awaited_members_except_for_chunks().filter(is_quiet);
        let awaited = BTreeSet::from_iter(self.gossip.awaited_members().chain(writers).chain(quiet_owners));
        for peer in awaited {
            self.membership.handle(now, chinwag_membership::Input::Awaited { peer, since });
            self.awaited_since = Some(now);
        }
        // A connected owner may take long for a chunk, so the other owners are only dialled, and not probed.
        let owners = Vec::from_iter(self.dht.awaited_members());
        if !owners.is_empty() {
            self.membership.handle(now, chinwag_membership::Input::Wanted(owners));
            self.awaited_since = Some(now);
        }
    }
}

/// Queries for the logs and the keys of members: see [`queries`].
impl Node {
    pub(super) fn ask_member(&mut self, now: Moment, request: RequestId, member: NodeId, question: Question) {
        if !self.queries.add_request(request, member, question.clone()) {
            let reply = match question {
                Question::Log(_) => Reply::Log(Err(TooManyQueries)),
                Question::Key(_) => Reply::Key(Err(TooManyQueries)),
            };
            return self.outputs.push_back(Output::Reply { request, reply });
        }
        // A partial mesh connects the member, and stays connected while the client polls.
        self.membership.handle(now, chinwag_membership::Input::ConnectionNeeded { peer: member });
        self.send_query(request, member, question);
    }

    pub(super) fn on_query_message(&mut self, now: Moment, from: NodeId, message: queries::Message) {
        match message {
            queries::Message::LogQuery { number, start } => {
                self.queries.on_query(ReceivedQuery { peer: from, number, question: Question::Log(start) })
            }
            queries::Message::KeyQuery { number, question } => {
                self.queries.on_query(ReceivedQuery { peer: from, number, question: Question::Key(question) })
            }
            queries::Message::KeyAnswer { number, report } => {
                if let Some(request) = self.queries.on_key_answer(from, number, &report.answer) {
                    self.outputs.push_back(Output::Reply { request, reply: Reply::Key(Ok(report)) });
                }
            }
            queries::Message::Page { number, page } => {
                if let Some(request) = self.queries.on_page(from, number, &page) {
                    self.outputs.push_back(Output::Reply { request, reply: Reply::Log(Ok(page)) });
                }
            }
        }
        self.answer_query_if_due(now);
    }

    pub(super) fn answer_query_if_due(&mut self, now: Moment) {
        if let Some(ReceivedQuery { peer, number, question }) = self.queries.take_due_query(now) {
            self.outputs.push_back(match question {
                Question::Log(start) => Output::ReadLog { peer, number, start },
                Question::Key(question) => Output::ReadKey { peer, number, question },
            });
        }
    }

    /// Does nothing until the member is connected.
    pub(super) fn send_query(&mut self, request: RequestId, member: NodeId, question: Question) {
        if self.admitted.contains(&member) {
            let message = match question {
                Question::Log(start) => queries::Message::LogQuery { number: request.0, start },
                Question::Key(question) => queries::Message::KeyQuery { number: request.0, question },
            };
            self.send([member], Lane::Bulk, &Frame::Query(message));
        }
    }
}

/// Leaving the overlay. `Leave` decides the steps, and these methods carry them out.
impl Node {
    pub(super) fn on_leave_request(
        &mut self,
        now: Moment,
        request: RequestId,
        force: bool,
        until: Option<Moment>,
    ) {
        let Some(leave) = &mut self.leave else {
            self.set_leave(now, Some(Leave::new(request, force, until, now)));
            return;
        };
        if leave.retry(request, force, now) {
            // The earlier attempt has handed over the data, so only the signed leave is sent again.
            let signed = self.membership.sign_leave(self.gossip.wall());
            self.membership.handle(now, chinwag_membership::Input::Leave(signed));
        } else {
            let reply = Reply::Left(Err(LeaveError::InProgress));
            self.outputs.push_back(Output::Reply { request, reply });
        }
    }

    fn set_leave(&mut self, now: Moment, leave: Option<Leave>) {
        self.membership.handle(now, chinwag_membership::Input::Leaving(leave.is_some()));
        self.dht.handle(now, chinwag_dht::Input::Leaving(leave.is_some()));
        self.leave = leave;
    }

    pub(super) fn advance_leave(&mut self, now: Moment) {
        let Some(leave) = &mut self.leave else { return };
        let request = leave.request();

        let signed = || self.membership.sign_leave(self.gossip.wall());
        match leave.advance(now, &self.membership, &self.gossip, &self.dht) {
            Step::Wait => return,
            Step::Store => self.membership.handle(now, chinwag_membership::Input::StoreLeave(signed())),
            Step::Send => self.membership.handle(now, chinwag_membership::Input::Leave(signed())),
            Step::Finish(result) => self.finish_leave(now, request, result),
        }
        self.drain(now);
    }

    /// Ends an attempt to leave, and answers the client's `request`.
    fn finish_leave(&mut self, now: Moment, request: RequestId, result: Result<Left, LeaveError>) {
        if let Ok(Left { is_confirmed: false, .. }) = result {
            // No peer has confirmed this forced leave, so the node adds it to its access list itself.
            let leave = self.membership.sign_leave(self.gossip.wall());
            self.membership.handle(now, chinwag_membership::Input::AccessChanges(vec![leave]));
        }
        if let Err(LeaveError::NoSuccessor(_)) = result {
            // The leave has failed without dialling the offline members. They are dialled now, so
            // that a second attempt finds one that has returned.
            let members = self.membership.records().map(|record| record.id()).collect();
            self.membership.handle(now, chinwag_membership::Input::Wanted(members));
        }

        // After a success, keep the cores in the leaving state, so that peers that ask still learn
        // that this node is leaving.
        match result {
            Ok(_) => self.leave = None,
            Err(LeaveError::Unconfirmed) => {}
            Err(_) => self.set_leave(now, None),
        }

        self.outputs.push_back(Output::Reply { request, reply: Reply::Left(result) });
    }

    /// Continues the leave that an earlier process has stored.
    pub(super) fn resume_leave(&mut self, now: Moment, leave: Arc<AccessChange>) {
        self.set_leave(now, Some(Leave::recovered()));
        self.membership.handle(now, chinwag_membership::Input::StoreLeave(leave.clone()));
        self.membership.handle(now, chinwag_membership::Input::Leave(leave));
    }

    /// Whether this node has sent its signed leave.
    /// From then on, no peer may count this node as a holder of any data.
    pub(super) fn has_sent_leave(&self) -> bool {
        self.leave.as_ref().is_some_and(Leave::is_sent)
            || self.membership.access_list().leave(&self.membership.me()).is_some()
    }
}
