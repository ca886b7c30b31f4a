//! Reach queries: find out which members answer, and which can't reach each other.
//!
//! For example, `chinwag doctor --reach` on ada's machine, the *origin*, finds that bob receives cleo's
//! frames, but cleo doesn't receive his.
//!
//! A query is flooded over all connections. A member that receives it for the first time forwards it,
//! remembers the sender, checks which of its peers it hears, and returns a report along the path of the
//! query. This is the echo algorithm (Chang: *Echo Algorithms: Depth Parallel Operations on General Graphs*,
//! IEEE Transactions on Software Engineering, 1982) with two changes. Reports are forwarded one by one
//! instead of being aggregated, so a dead neighbour delays no report. And each report takes the first two
//! paths on which the query arrived, in case one of them is cut in the other direction.
//!
//! A member reports which peers it *hears* (receives frames from), since that is all it knows for certain;
//! combining the reports distinguishes a path that is cut one way from one cut both ways. Reports are
//! information for people: no decision uses them. The pings of a query are ordinary ones, and a failed one
//! may open an investigation as usual. Forwarding members could alter a report, because it isn't signed.
//!
//! A frame that was under way when the query began says nothing about its path now. So a peer counts as heard
//! only by a frame that it has sent later: the query itself, the ack of a ping that was sent since, or any
//! frame that arrives after [`IN_FLIGHT_MAX`].

use crate::context::{Context, Effect};
use crate::io::{Output, ReachResult, Reply};
use crate::message::{
    Message, Purpose, ReachQuery, ReachReply, ReachReport, UnreachablePeer, UnreachableReason,
};
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::limits::{
    REACH_QUERIES_MAX, REACH_QUERIES_PER_PEER_MAX, REACH_QUERIES_SEEN_MAX, REACH_SILENT_MAX,
};
use chinwag_base::{Lane, Moment, NodeId, RequestId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval at which silent peers are pinged again, since a datagram may be lost in either direction.
const PING_INTERVAL: Duration = Duration::from_millis(150);
/// Time after which a member reports the peers from which it has received no frame.
/// At 20 % loss each way, all of these pings fail once in twenty thousand times.
pub(crate) const LISTEN_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time for which arriving frames may be older than the query. On a congested link an ack takes longer than
/// [`LISTEN_TIMEOUT`], so after this time other frames must count too.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(750);
/// Time for which the origin waits for reports: twice `LISTEN_TIMEOUT` plus the travel time.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// Number of peers through which a report is sent back to the query's origin.
const RETURN_PATHS: usize = 2;
/// Time for which another member's query is tracked, to recognise duplicates and route its reports.
const QUERY_TTL: Duration = Duration::from_secs(6);

/// Recent reach queries, including our own.
#[derive(Debug, Default)]
pub(crate) struct ReachQueries {
    queries: Vec<TrackedQuery>,
}

#[derive(Debug)]
struct TrackedQuery {
    query: ReachQuery,
    started: Moment,
    next_ping: Moment,
    /// The peers from which the query arrived, in order. Empty for our own query.
    via: Vec<NodeId>,
    /// Number of expected peers that have been heard since the query started.
    heard: u32,
    /// Expected peers that haven't been heard yet. Empty once this node's report is sent.
    silent: BTreeSet<NodeId>,
    /// Our report, once sent.
    report: Option<ReachReport>,
    /// Authors whose reports were forwarded.
    forwarded: BTreeSet<NodeId>,
    own: Option<OwnQuery>,
}

/// The reports collected for a client.
#[derive(Debug)]
struct OwnQuery {
    request: RequestId,
    asked: BTreeSet<NodeId>,
    reports: BTreeMap<NodeId, (ReachReport, Duration)>,
}

impl TrackedQuery {
    fn next_deadline(&self) -> Moment {
        if self.report.is_none() {
            return self.next_ping.min(self.started + LISTEN_TIMEOUT);
        }
        let lifetime = if self.own.is_some() { QUERY_TIMEOUT } else { QUERY_TTL };
        self.started + lifetime
    }

    fn is_report_due(&self, now: Moment) -> bool {
        let has_listened_enough = self.silent.is_empty() || now >= self.started + LISTEN_TIMEOUT;
        self.report.is_none() && has_listened_enough
    }

    /// Returns whether `peer` was the last silent one.
    fn hear(&mut self, peer: NodeId) -> bool {
        if !self.silent.remove(&peer) {
            return false;
        }
        self.heard += 1;
        self.silent.is_empty()
    }

    fn take_report(&mut self, cx: &Context, view: &View) -> ReachReport {
        let mut unreachable = Vec::new();
        for id in std::mem::take(&mut self.silent) {
            if !expects_frames_from(cx, view, &id) {
                continue;
            }
            let why =
                if cx.is_connected(&id) { UnreachableReason::Silent } else { UnreachableReason::Unconnected };
            unreachable.push(UnreachablePeer { id, why });
        }
        let more = u32::try_from(unreachable.len().saturating_sub(REACH_SILENT_MAX)).unwrap_or(u32::MAX);
        unreachable.truncate(REACH_SILENT_MAX);
        // Members that are down only fill the remaining room, and don't count in `more`.
        for (&id, entry) in view.iter() {
            if entry.is_down() && unreachable.len() < REACH_SILENT_MAX {
                unreachable.push(UnreachablePeer { id, why: UnreachableReason::Down });
            }
        }
        ReachReport { by: cx.me(), heard: self.heard, unreachable, more }
    }
}

impl ReachQueries {
    /// Starts a query for a client. Answered by [`Reply::Reach`].
    pub(crate) fn start(&mut self, cx: &mut Context, view: &View, request: RequestId) {
        if self.queries.iter().filter(|tracked| tracked.own.is_some()).count() >= REACH_QUERIES_PER_PEER_MAX {
            return cx.output(Output::Reply { request, reply: Reply::Reach(None) });
        }
        let query = ReachQuery { origin: cx.me(), number: cx.nonce() };
        let own = OwnQuery { request, asked: view.online_peers().collect(), reports: BTreeMap::new() };
        self.track(cx, view, None, query, Some(own));
    }

    /// Tracks and forwards a new query. A duplicate adds a return path, and shows that its sender is heard.
    pub(crate) fn on_query(&mut self, cx: &mut Context, view: &View, from: NodeId, query: ReachQuery) {
        let is_own = query.origin == cx.me();
        if let Some(tracked) = self.find(query) {
            if !is_own && tracked.via.len() < RETURN_PATHS && !tracked.via.contains(&from) {
                tracked.via.push(from);
                if let Some(report) = tracked.report.clone() {
                    send_report(cx, from, query, report);
                }
            }
            if tracked.hear(from) {
                self.send_due_reports(cx, view);
            }
        } else if !is_own
            && view.is_online(&query.origin)
            && !view.has_stopped()
            && self.has_capacity_for(query.origin)
        {
            self.track(cx, view, Some(from), query, None);
        }
    }

    /// Collects a report on our own query, and forwards any other towards its origin.
    pub(crate) fn on_reply(&mut self, cx: &mut Context, view: &View, from: NodeId, reply: ReachReply) {
        let query = ReachQuery { origin: reply.origin, number: reply.number };
        let author = reply.report.by;
        if author == cx.me() || !view.contains(&author) {
            return;
        }
        let Some(tracked) = self.find(query) else { return };
        if let Some(own) = &mut tracked.own {
            own.reports.entry(author).or_insert((reply.report, cx.now().since(tracked.started)));
            self.finish_queries(cx, view);
        } else if tracked.forwarded.insert(author) {
            for to in tracked.via.iter().filter(|to| **to != from && **to != author) {
                send_report(cx, *to, query, reply.report.clone());
            }
        }
    }

    /// Counts `peer` as heard in the queries that are too old for its frame to have been under way.
    pub(crate) fn on_frame(&mut self, cx: &mut Context, view: &View, peer: NodeId) {
        let now = cx.now();
        self.hear(cx, view, peer, |started| now.since(started) >= IN_FLIGHT_MAX);
    }

    /// Counts `peer` as heard in the queries that had started when the acknowledged ping was sent.
    pub(crate) fn on_ack(&mut self, cx: &mut Context, view: &View, peer: NodeId, ping_sent: Moment) {
        self.hear(cx, view, peer, |started| started <= ping_sent);
    }

    /// Counts `peer` as heard in each query for whose start `is_after` says that the frame was sent later.
    fn hear(&mut self, cx: &mut Context, view: &View, peer: NodeId, is_after: impl Fn(Moment) -> bool) {
        let mut is_complete = false;
        for tracked in self.queries.iter_mut().filter(|tracked| is_after(tracked.started)) {
            if tracked.hear(peer) {
                is_complete = true;
            }
        }
        if is_complete {
            self.send_due_reports(cx, view);
        }
    }

    /// Pings the silent peers again, and sends the reports that are due.
    pub(crate) fn on_timer(&mut self, cx: &mut Context, view: &View) {
        let mut silent = BTreeSet::new();
        for tracked in &mut self.queries {
            if tracked.report.is_some() || cx.now() < tracked.next_ping {
                continue;
            }
            tracked.next_ping = cx.now() + PING_INTERVAL;
            tracked.silent.retain(|id| expects_frames_from(cx, view, id));
            silent.extend(tracked.silent.iter().copied());
        }
        for peer in silent {
            cx.effect(Effect::Ping(peer));
        }
        self.send_due_reports(cx, view);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queries.is_empty()
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.queries.len()
    }

    /// Floods a new query, and probes all peers from which this node expects frames.
    fn track(
        &mut self,
        cx: &mut Context,
        view: &View,
        via: Option<NodeId>,
        query: ReachQuery,
        own: Option<OwnQuery>,
    ) {
        // The origin gets its query back, so that it hears this node even if its own pings are lost.
        for to in cx.peers().into_iter().filter(|to| Some(*to) != via) {
            cx.send(to, Lane::Bulk, Message::ReachQuery(query));
        }

        let mut silent: BTreeSet<NodeId> =
            view.online_peers().filter(|id| expects_frames_from(cx, view, id)).collect();
        // The peer that forwarded the query counts as heard.
        let mut heard = 0;
        if let Some(via) = via
            && silent.remove(&via)
        {
            heard = 1;
        }

        // Unconnected peers are dialled only now, because each failure postpones the next planned dial.
        for peer in &silent {
            cx.effect(Effect::Probe(*peer, Purpose::Check));
        }

        self.queries.push(TrackedQuery {
            query,
            started: cx.now(),
            next_ping: cx.now() + PING_INTERVAL,
            via: Vec::from_iter(via),
            heard,
            silent,
            report: None,
            forwarded: BTreeSet::new(),
            own,
        });
        self.send_due_reports(cx, view);
    }

    /// Sends the reports of queries whose peers are all heard or whose listening time is over.
    fn send_due_reports(&mut self, cx: &mut Context, view: &View) {
        let queries = std::mem::take(&mut self.queries);
        let (due, open): (Vec<_>, Vec<_>) =
            queries.into_iter().partition(|tracked| tracked.is_report_due(cx.now()));
        self.queries = open;
        for mut tracked in due {
            let report = tracked.take_report(cx, view);
            if let Some(own) = &mut tracked.own {
                own.reports.insert(cx.me(), (report.clone(), cx.now().since(tracked.started)));
            }
            for via in &tracked.via {
                send_report(cx, *via, tracked.query, report.clone());
            }
            tracked.report = Some(report);
            self.queries.push(tracked);
        }
        self.finish_queries(cx, view);
    }

    /// Answers the clients whose queries are complete or timed out,
    /// and drops the expired queries of other members.
    fn finish_queries(&mut self, cx: &mut Context, view: &View) {
        self.queries.retain_mut(|tracked| {
            let after = cx.now().since(tracked.started);
            let Some(own) = &mut tracked.own else { return after < QUERY_TTL };
            let is_answered = |id: &NodeId| own.reports.contains_key(id) || !view.is_online(id);
            let is_complete = tracked.report.is_some() && own.asked.iter().all(is_answered);
            if !is_complete && after < QUERY_TIMEOUT {
                return true;
            }
            let asked = std::mem::take(&mut own.asked);
            let reports = std::mem::take(&mut own.reports).into_values().collect();
            let reply = Reply::Reach(Some(ReachResult { asked, reports, after }));
            cx.output(Output::Reply { request: own.request, reply });
            false
        });
        cx.update_timer(Timer::Reach, self.queries.iter().map(TrackedQuery::next_deadline).min());
    }

    fn find(&mut self, query: ReachQuery) -> Option<&mut TrackedQuery> {
        self.queries.iter_mut().find(|tracked| tracked.query == query)
    }

    /// Whether another member's query may be processed. Finished queries have a separate limit.
    fn has_capacity_for(&self, origin: NodeId) -> bool {
        let open = self.queries.iter().filter(|tracked| tracked.own.is_none() && tracked.report.is_none());
        let of_origin = open.clone().filter(|tracked| tracked.query.origin == origin).count();
        open.count() < REACH_QUERIES_MAX
            && of_origin < REACH_QUERIES_PER_PEER_MAX
            && self.queries.len() < REACH_QUERIES_SEEN_MAX
    }
}

/// Whether this node expects frames from a member. It doesn't if the member is offline, or their unused
/// connection was closed.
fn expects_frames_from(cx: &Context, view: &View, id: &NodeId) -> bool {
    view.is_online(id) && (cx.is_connected(id) || view.should_dial(id))
}

fn send_report(cx: &mut Context, to: NodeId, ReachQuery { origin, number }: ReachQuery, report: ReachReport) {
    cx.send(to, Lane::Bulk, Message::ReachReply(ReachReply { origin, number, report }));
}
