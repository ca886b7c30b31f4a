//! Turns the nodes' events into observations, and measures sizes that have bounds.

use super::World;
use crate::observation::{Fact, Host};
use crate::trace::LineKind;
use chinwag_base::limits;
use chinwag_base::{Generation, Incarnation, NodeId};
use chinwag_gossip::Path;
use chinwag_membership::State;
use chinwag_node::{Event, Node};

impl World {
    pub(crate) fn event(&mut self, host: Host, event: Event, node: &Node) {
        if self.is_traced()
            && let Some(text) = crate::trace::describe_event(&self.index, host, &event)
        {
            self.trace(LineKind::Event, &text);
        }
        match event {
            Event::Membership(event) => self.membership_event(host, event, node),
            Event::Gossip(event) => self.gossip_event(host, event, node),
            Event::Dht(event) => {
                if let chinwag_dht::Event::Collected { blobs } = &event {
                    self.report_collected(host, node, blobs);
                }
                self.dht_event(&event);
            }
            Event::Mail(event) => self.mail_event(&event),
            Event::FrameRefused { .. } => self.count("frames_refused"),
        }
    }

    fn membership_event(&mut self, host: Host, event: chinwag_membership::Event, node: &Node) {
        use chinwag_membership::Event as E;
        match event {
            E::Alive { id, generation, incarnation, .. } => {
                if let Some(about) = self.host_of(&id) {
                    self.report_if_overruled(host, about, node.membership());
                }
                self.on_return(host, id, node);
                self.on_member_changed(host, id, State::Alive, Some(generation), Some(incarnation), false);
            }
            E::Tagged { .. } => self.count("tags_changed"),
            E::Suspect { id, generation, incarnation, unverified, .. } => {
                self.count("suspicions");
                self.on_member_changed(
                    host,
                    id,
                    State::Suspect,
                    Some(generation),
                    Some(incarnation),
                    unverified,
                );
            }
            E::Down { id, generation, incarnation, unverified, .. } => {
                self.count("verdicts");
                self.on_member_changed(
                    host,
                    id,
                    State::Down,
                    Some(generation),
                    Some(incarnation),
                    unverified,
                );
            }
            E::Stopped { id, .. } => self.on_member_changed(host, id, State::Stopped, None, None, false),
            E::Left { id, .. } => {
                if let Some(about) = self.host_of(&id) {
                    self.observe(Fact::MemberRemoved { host, about });
                }
            }
            E::Evicted { id, .. } => {
                self.count("evictions");
                if let Some(about) = self.host_of(&id) {
                    self.observe(Fact::MemberRemoved { host, about });
                }
            }
            E::EvictionUnsettled { id, .. } => {
                if let Some(about) = self.host_of(&id) {
                    self.observe(Fact::EvictionUnsettled { host, about });
                }
            }
            E::LinkUnstable { id, .. } => {
                self.count("links_unstable");
                if id == self.id_of(host) {
                    self.observe(Fact::LinkBlamed { host });
                }
            }
            E::LinkSteady { .. } => self.count("links_steady_again"),
            E::Granted { .. } => self.count("grants"),
            E::SelfRefuted { .. } => self.count("refutations"),
            E::SelfStalled { .. } => self.count("stalls_noticed"),
            E::NameConflict { .. } => self.count("name_conflicts"),
            E::Conflict { .. } => {
                // The real daemon exits if another process uses its identity key, and reports the reason.
                self.count("key_conflicts");
                let process = self.machines[host.index()].process;
                self.queue.put(self.now, super::sim_event::SimEvent::FatalError(host, process));
            }
            E::Outdated { generation } => {
                self.count("generations_raised");
                let process = self.machines[host.index()].process;
                self.queue.put(
                    self.now,
                    super::sim_event::SimEvent::Outdated(host, process, generation.to_owned()),
                );
            }
            E::RecordRefused { .. } => self.count("member_records_refused"),
            E::FrameRefused { .. } => self.count("member_frames_refused"),
            E::RelayConnected { .. } => self.count("relay servers connected"),
            E::RelayLost { .. } => self.count("relay servers lost"),
            E::HolePunchRequested { .. } => self.count("hole punches"),
            E::Discovered { .. } => unreachable!("the simulator has no mDNS"),
            E::Denied { .. } => self.count("denied"),
            E::Diverged { .. } => self.count("view_reconciliations"),
        }
    }

    fn on_member_changed(
        &mut self,
        host: Host,
        id: NodeId,
        state: State,
        generation: Option<Generation>,
        incarnation: Option<Incarnation>,
        unverified: bool,
    ) {
        if let Some(about) = self.host_of(&id)
            && about != host
        {
            self.machines[host.index()].shown.insert(about);
            if state != State::Alive {
                self.machines[host.index()].away.insert(about);
            }
            self.observe(Fact::MemberChanged { host, about, state, generation, incarnation, unverified });
        }
    }

    fn gossip_event(&mut self, host: Host, event: chinwag_gossip::Event, node: &Node) {
        use chinwag_gossip::Event as E;
        match event {
            E::Applied { change, path, .. } => {
                self.count(match path {
                    Path::Local => "applied_local",
                    Path::Pushed { .. } => "applied_pushed",
                    Path::Relayed { .. } => "applied_relayed",
                    Path::Synced { .. } => "applied_synced",
                    Path::Transferred { .. } => "applied_joined",
                    Path::Mailed { .. } => "applied_mailed",
                });
                if let chinwag_crdt::ChangeKind::Set { concurrent: true, .. } = change.what {
                    self.count("concurrent_writes");
                }
                self.report_delivery(host, &change, path);
                let local = path == Path::Local;
                self.observe(Fact::Applied { host, key: change.key, what: change.what, local });
            }
            E::ExchangeDone { equal: true, .. } => self.count("exchanges_equal"),
            E::ExchangeDone { .. } => self.count("exchanges"),
            E::CatchUpBegan | E::CaughtUp { .. } => {}
            E::ExchangeAbandoned { .. } => self.count("exchanges_abandoned"),
            E::Converged { .. } => {
                self.count("converged");
                self.on_convergence_report(host, node);
                self.on_agreement_report(host, node);
                self.on_writes_report(host, node, node.gossip().replica().clock().clone(), false);
            }
            E::Partial { .. } => {
                self.count("partial");
                self.on_agreement_report(host, node);
            }
            E::Known { writes, .. } => {
                self.count("known");
                self.on_writes_report(host, node, writes, true);
            }
            E::Stuck { peer, .. } => {
                self.count("stuck");
                if let Some(peer) = self.host_of(&peer) {
                    self.observe(Fact::DifferenceReported { host, peer });
                }
            }
            E::Diverged { .. } => self.count("diverged"),
            E::Behind { .. } => self.count("behind"),
            E::Corrupt { .. } => {
                self.count("corrupt");
                self.observe(Fact::Measured {
                    host,
                    bound: "equal clocks with unequal states",
                    value: 1,
                    max: 0,
                });
            }
            E::ClockAhead { .. } => self.count("clocks_ahead"),
            E::EntryRefused { .. } => self.count("entries_refused"),
            E::MessageRefused { .. } => self.count("messages_refused"),
            E::TransferProgress { .. } | E::VisibilityChanged { .. } => {}
            E::TransferDone { .. } => self.count("transfers"),
            E::Incomplete => self.count("starts_incomplete"),
            E::Complete { .. } => self.count("losses_repaired"),
            E::Replaced { .. } => self.count("transfers_that_deleted"),
            E::TransferRefused { .. } => self.count("cells_refused"),
            E::Forked { .. } => self.count("forks"),
            E::Skipped { .. } => self.count("skips"),
            E::CheckpointFailed { .. } => self.count("checkpoints_refused"),
            E::Overflow { .. } => self.count("overflows"),
            E::StorageFailed { .. } => self.count("commits_refused"),
        }
    }

    fn dht_event(&mut self, event: &chinwag_dht::Event) {
        use chinwag_dht::Event as E;
        self.count(match event {
            E::Stored { .. } | E::ChunkReceived { .. } => return,
            E::Refused { .. } => "records_refused",
            E::Damaged { .. } => "records_damaged",
            E::Repaired { .. } => "records_repaired",
            E::Irreparable { .. } => "records_irreparable",
            E::ReadRepaired { .. } => "reads_repaired",
            E::HandedOff { .. } => "handoffs",
            E::HandoffPaused { .. } => "handoffs_paused",
            E::Dropped { .. } => "records_dropped",
            E::Collected { .. } => "collections",
            E::Expired { .. } => "records_expired",
        });
    }

    /// Measures the queues and tables of `host` that a peer or a client could grow,
    /// and reports those above their limit.
    pub(crate) fn measure(&mut self, host: Host) {
        let Some(node) = &self.machines[host.index()].node else { return };
        let gossip = node.gossip();
        let dht = node.dht();
        let usage = dht.store().usage();
        // The count includes the commit in progress.
        let machine = &self.machines[host.index()];
        // A node considers a dial finished once the peer is connected,
        // although the simulated dial may still be running.
        let dials = machine.dials.keys().filter(|peer| !machine.links.contains_key(*peer)).count();
        let sizes = [
            (
                "STAGED_ENTRIES_MAX",
                gossip.queued_entries(),
                limits::STAGED_ENTRIES_MAX + limits::COMMIT_ENTRIES_MAX,
            ),
            ("STAGED_BYTES_MAX", gossip.queued_bytes(), limits::STAGED_BYTES_MAX + limits::COMMIT_BYTES_MAX),
            ("HELD_BYTES_MAX", gossip.held_bytes(), limits::HELD_BYTES_MAX),
            ("WAITS_MAX", gossip.open_waits(), limits::WAITS_MAX),
            ("log_bytes", gossip.replica().log_bytes(), self.plan.state.log_bytes),
            ("PENDING_REMOVALS_MAX", gossip.replica().pending_removals(), limits::PENDING_REMOVALS_MAX),
            ("STATE_BYTES_MAX", gossip.replica().state_bytes(), 2 * limits::STATE_BYTES_MAX),
            ("DHT_OPERATIONS_MAX", dht.open_requests(), limits::DHT_OPERATIONS_MAX),
            ("RECORDS_MAX", usage.records, limits::RECORDS_MAX),
            ("CONNECTIONS_MAX", machine.links.len(), limits::CONNECTIONS_MAX),
            // The failure detector may dial in addition to the node's planned dials.
            ("INVESTIGATIONS_MAX", dials, limits::INVESTIGATIONS_MAX),
        ];

        self.count("bounds_measured");
        for (bound, value, max) in sizes {
            if value > max {
                self.observe(Fact::Measured { host, bound, value: value as u64, max: max as u64 });
            }
        }
    }

    /// At the end of the run, measures the largest frames and send queues against their limits.
    pub(crate) fn measure_traffic(&mut self) {
        let traffic = self.traffic;
        let host = Host(0);
        let longest = ["PROBE_FRAME_BYTES_MAX", "GOSSIP_FRAME_BYTES_MAX", "BULK_FRAME_BYTES_MAX"];
        for (lane, bound) in chinwag_base::Lane::ALL.into_iter().zip(longest) {
            let value = traffic.longest[lane as usize];
            let max = lane.frame_bytes_max() as u64;
            self.observe(Fact::Measured { host, bound, value, max });
        }
        let [gossip, bulk] = traffic.waited;
        for (bound, value, max) in [
            ("GOSSIP_QUEUE_FRAMES_MAX", gossip.0, limits::GOSSIP_QUEUE_FRAMES_MAX),
            ("GOSSIP_QUEUE_BYTES_MAX", gossip.1, limits::GOSSIP_QUEUE_BYTES_MAX),
            ("BULK_QUEUE_FRAMES_MAX", bulk.0, limits::BULK_QUEUE_FRAMES_MAX),
            ("BULK_QUEUE_BYTES_MAX", bulk.1, limits::BULK_QUEUE_BYTES_MAX),
        ] {
            self.observe(Fact::Measured { host, bound, value: value as u64, max: max as u64 });
        }
    }
}
