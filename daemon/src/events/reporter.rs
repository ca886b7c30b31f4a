//! Reports the node's events: as log events to the [`EventSink`].
//!
//! The default log says which members came and went, what was written, what conflicted, and when all agreed.
//! It also has each change of security or settings, each warning, and its end. Work that the daemon does by
//! itself and that needs no action is at `debug`. So are the totals of a sync, which would repeat the lines
//! about its writes.
//!
//! A line for each of a thousand writes a second would hide a member that has gone down. So beyond
//! `LOG_LINES_PER_SECOND_MAX`, one line counts the further writes and names their keys, up to a second late.
//! Records and files share this limit. All chunks of one file make one line, once none has arrived for a
//! second.
//!
//! The log has keys, but no values, because more people read a log than the database. It has no hash of a
//! value either, because a reader could find a short value, such as a PIN, by hashing all candidates. The
//! digest of the state is therefore hashed together with the overlay's id, which no log contains. Tests that
//! need the values use the hidden flag `--log-private`.

mod absences;
mod describe;
mod effect;
mod known;
mod mail;
mod moves;
mod network;
mod probes;
mod records;
mod routes;
mod separation;
mod throttle;
mod warnings;
mod writes;

pub(crate) use describe::arrival_path;

use crate::events::members::MemberEvent;
use crate::events::{EventSink, LogEvent, LogLine};
use crate::roster::{LastSeen, Names, Roster};
use absences::Absences;
use chinwag_api::event::{EventKind, Level};
use chinwag_base::limits::LOG_LINES_PER_SECOND_MAX;
use chinwag_base::{Address, Lane, Moment, NodeId, ReservedPrefix, WallTime};
use chinwag_crdt::{Change, ChangeKind, Replica};
use chinwag_gossip::{Event as Gossip, Path};
use chinwag_membership::Event as Membership;
use chinwag_net::transport::Host;
use chinwag_net::transport::admission::RefusalReason;
use chinwag_node::{Event, Node, relays};
use chinwag_os::clock;
use describe::Describer;
use known::KnownLog;
use mail::MailLog;
use moves::Moves;
use network::NetworkLog;
use records::RecordLog;
use routes::RouteLog;
use separation::Separation;
use std::net::IpAddr;
use std::time::Duration;
use warnings::WarningResolver;
use writes::{WriteLog, attribution, relay_line, service_line};

/// Converts the node's events to log events, and publishes them.
#[derive(Debug)]
pub(crate) struct Reporter {
    events: EventSink,
    absences: Absences,
    warnings: WarningResolver,
    writes: WriteLog,
    known: KnownLog,
    separation: Separation,
    records: RecordLog,
    routes: RouteLog,
    moves: Moves,
    network: NetworkLog,
    mail: MailLog,
    /// Whether events include values and generations, which the history checkers of tests need.
    /// A generation would help an attacker to guess a short value from two digests.
    is_private: bool,
}

impl Reporter {
    pub(crate) fn new(events: EventSink, is_private: bool) -> Self {
        let writes = WriteLog::new(events.clone());
        Reporter {
            events,
            absences: Absences::default(),
            warnings: WarningResolver::default(),
            writes,
            known: KnownLog::default(),
            separation: Separation::default(),
            records: RecordLog::default(),
            routes: RouteLog::default(),
            moves: Moves::default(),
            network: NetworkLog::default(),
            mail: MailLog::default(),
            is_private,
        }
    }

    /// Records the members that a starting node has stored, so that they aren't logged as new.
    pub(crate) fn start(&mut self, membership: &chinwag_membership::Membership, last_seen: &LastSeen) {
        self.absences = Absences::new(membership, last_seen);
    }

    /// Call it before the node gets the failure of that dial.
    pub(crate) fn set_relay_failure(&mut self, relay: NodeId, why: String) {
        self.network.set_relay_failure(relay, why);
    }

    /// Logs that this machine has other addresses.
    pub(crate) fn on_moved(&mut self, now: Moment, lost: &[IpAddr], gained: &[IpAddr], node: &Node) {
        let no_route = Host::lacks_route(node.membership().peer_addresses());
        self.events.emit(self.network.change_line(now, lost, gained, no_route));
    }

    /// Logs and publishes an event of the node. `seen` has the changes that it causes for readers.
    pub(crate) fn on_event(
        &mut self,
        now: Moment,
        at: WallTime,
        event: &Event,
        seen: &[chinwag_api::Change],
        node: &Node,
        roster: &mut Roster,
    ) {
        self.warnings.on_event(at, event);

        match event {
            Event::Gossip(event) => self.on_gossip_event((now, at), event, seen, node, roster),
            // The last dials of a member that has left are refused, which deserves no warning on either side.
            Event::Membership(Membership::Denied { peer, .. })
                if has_left(node, peer) || has_left(node, &node.membership().me()) => {}
            Event::Membership(Membership::Denied { peer, why }) if !is_or_was_member(node, peer) => {
                self.events.count_refusal(why);
            }
            Event::Membership(event) => self.on_membership_event(now, at, event, node, roster),
            Event::Dht(event) => {
                self.records.on_event((now, at), event, node);
                // Lines about records share the rate limit of the writes.
                self.writes
                    .log((now, at), Describer::new(roster.names(), self.is_private).record_event(event));
            }
            Event::Mail(event) => self.writes.log((now, at), self.mail.line(event, node, roster.names())),
            Event::FrameRefused { from, lane, why } => {
                let peer = roster.names().label(from);
                let lane = Some(format!("{lane:?}").to_lowercase());
                self.events.emit_at(at, LogEvent::FrameRefused { peer, lane, why: why.to_string() });
            }
        }
    }

    fn on_gossip_event(
        &mut self,
        (now, at): (Moment, WallTime),
        event: &Gossip,
        seen: &[chinwag_api::Change],
        node: &Node,
        roster: &Roster,
    ) {
        let replica = node.gossip().replica();
        let describer = Describer::new(roster.names(), self.is_private);
        let mut line = || describer.gossip_line(at, event, node, &mut self.separation, &mut self.known);
        match event {
            Gossip::Applied { change, path, age_ms } => {
                // Without debug logging the event is only counted, because building it takes longer than
                // applying the write.
                if self.events.is_enabled(EventKind::WriteApplied) {
                    self.events.emit_at(at, line());
                } else {
                    self.events.count(EventKind::WriteApplied);
                }

                if is_expiry(change, seen) {
                    self.writes.on_expiry();
                    self.known.on_expiry(change);
                } else {
                    self.known.on_write(change);
                    self.log_write((now, at), change, (*path, *age_ms), replica, roster);
                }
            }
            Gossip::VisibilityChanged { .. } => self.events.emit_at(at, line()),
            _ => self.writes.event((now, at), event, line(), replica, roster.names()),
        }

        if let Gossip::Converged { .. } = event {
            self.known.on_converged();
        }
        if let Gossip::Converged { .. } | Gossip::Partial { .. } = event {
            self.absences.on_members_known(node.membership());
        }
    }

    /// Logs a write at the level `info`, unless it was made before this node joined.
    fn log_write(
        &mut self,
        now: (Moment, WallTime),
        change: &Change,
        (path, age_ms): (Path, u64),
        replica: &Replica,
        roster: &Roster,
    ) {
        self.writes.on_write();
        if roster.join_time().is_after(change, path) {
            return;
        }

        // A file, a service or a relay is logged by its name, and not by its key.
        let writer = || attribution(change, path, roster.names());
        let line = match ReservedPrefix::of(change.key.as_str()) {
            Some(ReservedPrefix::Files) => self.records.on_applied(change, path, writer(), replica),
            Some(ReservedPrefix::Services) => service_line(change, writer()),
            Some(ReservedPrefix::Extensions) if relays::address_in(&change.key).is_some() => {
                relay_line(change, writer())
            }
            _ => return self.writes.on_applied(now, change, (path, age_ms), replica, roster.names()),
        };
        if let Some(line) = line {
            self.writes.log(now, line);
        }
    }

    fn on_membership_event(
        &mut self,
        now: Moment,
        at: WallTime,
        event: &Membership,
        node: &Node,
        roster: &mut Roster,
    ) {
        if let Membership::Alive { id, .. } = event {
            self.writes.on_member_alive(id);
            if let Some(seen) = roster.last_seen().sampled_unix_ms(id) {
                let unseen = Duration::from_millis(at.unix_ms().saturating_sub(seen));
                self.absences.lengthen(now, id, unseen);
                // After a start, `member.alive` doesn't have this time.
                self.separation.on_return(at, unseen);
            }
        }
        if let Membership::SelfStalled { ms, is_sleep } = event {
            if *is_sleep {
                self.network.on_waking(now);
            }
            self.writes.on_resumed(Duration::from_millis(*ms));
            self.separation.on_return(at, Duration::from_millis(*ms));
        }

        let circumstances = self.absences.on_event(now, at, event, node);
        let describer = Describer::new(roster.names(), self.is_private);
        let line = describer.membership_line(event, node, circumstances, &mut self.network);
        if let LogEvent::MemberAlive { away_ms: Some(away), .. } = line.event() {
            self.separation.on_return(at, *away);
        }
        self.log_member_line(at, line, roster.last_seen_mut());

        if let Some(event) = MemberEvent::of_grant_or_tags(event, roster.names()) {
            self.events.bus().member_channel().send(event);
        }
    }

    /// Logs one `member.down` for one absence, although a verdict may arrive again, as after a restart.
    fn log_member_line(&mut self, at: WallTime, mut line: LogLine, last_seen: &mut LastSeen) {
        if let Some(event) = MemberEvent::of_state(line.event()) {
            self.events.bus().member_channel().send(event);
        }

        match *line.event() {
            LogEvent::MemberDown { id, .. } if last_seen.is_logged_offline(&id) => {
                line = line.with_level(Level::Debug);
            }
            LogEvent::MemberDown { id, .. } | LogEvent::MemberStopped { id, .. } => {
                last_seen.set_logged_offline(id, true);
            }
            LogEvent::MemberAlive { id, .. }
            | LogEvent::MemberJoined { id, .. }
            | LogEvent::MemberSuspect { id, .. } => {
                last_seen.set_logged_offline(id, false);
            }
            _ => {}
        }
        self.events.emit_at(at, line);
    }

    /// Traces a frame that this node sends or receives. It isn't counted, because the count would depend on
    /// the readers.
    pub(crate) fn on_frame(&self, from: NodeId, to: NodeId, lane: Lane, bytes: &[u8], names: &Names) {
        // All events about probes have the area and the level of a ping.
        if lane == Lane::Probe
            && self.events.is_enabled(EventKind::SwimPing)
            && let Some(line) = probes::line(from, to, bytes, names)
        {
            self.events.publish(clock::wall(), line.into());
        }
    }

    /// Logs unreached members, conflicts of records and files, ends of warnings, changes of routes,
    /// unreachable relays, and moves.
    pub(crate) fn on_second(&mut self, now: Moment, at: WallTime, node: &Node, roster: &mut Roster) {
        if node.gossip().is_converged() {
            self.separation.on_agreeing(at);
        }
        if let Some(line) = self.absences.unreached_line(now, node.membership(), roster.names()) {
            self.events.emit_at(at, line);
        }
        for line in self.absences.lines_of_expected_members(now, node.membership(), roster.names()) {
            self.log_member_line(at, line.into(), roster.last_seen_mut());
        }
        let open = self.events.open_warnings().into_iter();
        let ends = open.filter_map(|warning| self.warnings.line(at, warning, node, roster.names()));
        ends.take(LOG_LINES_PER_SECOND_MAX).for_each(|line| self.events.emit_at(at, line));
        for line in self.routes.lines(node.membership(), roster.names()) {
            self.events.emit_at(at, line);
        }
        if let Some(line) = self.network.late_loss_line(now) {
            self.events.emit_at(at, line);
        }
        for warning in
            self.network.sample(&Vec::from_iter(node.membership().relays()), Host::has_default_route)
        {
            self.events.emit_at(at, warning);
        }
        self.log_moves(at, node, roster.names());
        let lines = self.records.flush((Some(now), at), node, roster.names());
        lines.into_iter().for_each(|line| self.writes.log((now, at), line));
    }

    fn log_moves(&mut self, at: WallTime, node: &Node, names: &Names) {
        for (id, ips) in self.moves.sample(node.membership()) {
            let name = names.label(&id);
            let addresses = ips.iter().map(ToString::to_string).collect();
            self.events.emit_at(at, LogEvent::MemberMoved { name: name.clone(), addresses, id });
            self.events.bus().member_channel().send(MemberEvent::Moved { id, name, ips });
        }
    }

    /// Logs the deferred lines that are due. Call it after the node's outputs, and at
    /// [`Reporter::next_deadline`].
    pub(crate) fn flush(&mut self, now: Moment, at: impl FnOnce() -> WallTime, node: &Node, names: &Names) {
        if self.writes.is_due(now) {
            self.writes.flush((now, at()), node.gossip().replica(), names);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.writes.next_deadline()
    }

    /// Logs all deferred lines. Call it when the node stops.
    pub(crate) fn close(&mut self, now: Moment, at: WallTime, node: &Node, names: &Names) {
        let lines = self.records.flush((None, at), node, names);
        lines.into_iter().for_each(|line| self.writes.log((now, at), line));
        self.writes.close((now, at), node.gossip().replica(), names);
    }
}

/// Logs that this node has refused a connection. `peer` is the key that the other side has proved, if any.
pub(crate) fn log_refusal(
    events: &EventSink,
    peer: Option<NodeId>,
    address: Option<Address>,
    why: RefusalReason,
    node: &Node,
    names: &Names,
) {
    match peer {
        Some(peer) if has_left(node, &peer) => {}
        Some(peer) if is_or_was_member(node, &peer) && !why.is_temporary() => {
            let address = address.map(|address| address.to_string());
            events.emit(LogEvent::GrantRefused { peer: names.label(&peer), why: why.to_string(), address });
        }
        _ => events.count_refusal(&why.to_string()),
    }
}

/// Whether a change only removes expired values. `seen` is what readers see of it.
fn is_expiry(change: &Change, seen: &[chinwag_api::Change]) -> bool {
    // A state transfer has no entries, so an expiry shows only as a removal that no reader sees.
    let is_removal = matches!(change.what, ChangeKind::Deleted { .. } | ChangeKind::Removed { .. });
    change.is_expiry || change.dot.is_none() && is_removal && seen.is_empty()
}

pub(crate) fn is_or_was_member(node: &Node, id: &NodeId) -> bool {
    let membership = node.membership();
    membership.is_member(id)
        || membership.access_list().removal(id).is_some()
        || membership.former_records().any(|record| record.id() == *id)
}

/// Whether a member has left of its own accord. Its last dials are refused like those of an evicted one, but
/// deserve no warning.
fn has_left(node: &Node, id: &NodeId) -> bool {
    node.membership().access_list().removal(id).is_some_and(|removal| removal.is_leave())
}

#[cfg(test)]
mod tests;
