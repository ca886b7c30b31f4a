//! The top-level state machine: passes each input to its component, and then runs follow-up work in
//! [`Gossip::run_follow_up_work`].
//!
//! For example, [`Input::Write`] only queues a client's write. The follow-up work finds the disk free, and
//! emits [`Output::Persist`]. When [`Input::Persisted`] arrives, [`Gossip::on_durable`] makes the write
//! visible and answers the client. The follow-up work then sees a new state, and schedules a summary for the
//! peers.
//!
//! The crate's documentation explains the [terms](crate#terms) and lists the [components](crate#components).

mod agreement;
mod dispatch;
mod echo;
mod fetches;
mod queries;
mod receive;

use crate::agreement::Agreement;
use crate::agreement::barrier::Barriers;
use crate::agreement::completion::Completion;
use crate::agreement::echo::Echo;
use crate::agreement::matrix_exchange::MatrixExchange;
use crate::agreement::roll_call::RollCall;
use crate::agreement::stability::Stability;
use crate::anti_entropy::AntiEntropy;
use crate::anti_entropy::transfer::CellServer;
use crate::broadcast::after::Frontier;
use crate::broadcast::held::HeldBundles;
use crate::broadcast::push_pauses::PushPauses;
use crate::broadcast::{Broadcast, acknowledge_bundles};
use crate::commit::checkpoints::Checkpoints;
use crate::commit::deferred::DeferredMessages;
use crate::commit::lease_reports::LeaseReports;
use crate::commit::queue::{Batch, Write};
use crate::commit::transfer_rows::TransferRows;
use crate::commit::{Commits, expiry};
use crate::context::Context;
use crate::diagnosis::catch_up::CatchUp;
use crate::diagnosis::stuck::StuckSyncDetector;
use crate::diagnosis::trace::Traces;
use crate::state::State;
use crate::state::holdings::Holdings;
use crate::{BatchId, Config, Event, Input, Member, Output, Path, Recovered, WriteError};
use chinwag_base::{Core, Digest, DiskError, Lane, MemberState, Moment, NodeId, ReplicaId, WallTime};
use chinwag_crdt::{Bundle, Change, LeaseAges, Replica, Signer};
use std::sync::Arc;
use std::time::Duration;

/// Entries that one round drops from the log. A returning member can make the whole log needless at once, and
/// freeing that would block the node.
const ROUND_CUT_ENTRIES_MAX: usize = 32_768;

/// The replica of one node, and its protocol with other replicas. See the crate documentation.
///
/// Each component owns its state and calls no other component. This type passes inputs to the components, and
/// results between them.
pub struct Gossip {
    cx: Context,
    state: State,
    commits: Commits,
    checkpoints: Checkpoints,
    lease_reports: LeaseReports,
    broadcast: Broadcast,
    frontier: Frontier,
    held: HeldBundles,
    pauses: PushPauses,
    deferred: DeferredMessages,
    anti_entropy: AntiEntropy,
    cell_server: CellServer,
    agreement: Agreement,
    echo: Echo,
    roll_call: RollCall,
    matrix_exchange: MatrixExchange,
    stability: Stability,
    completion: Completion,
    barriers: Barriers,
    differences: StuckSyncDetector,
    catch_up: CatchUp,
    traces: Traces,
    /// When this process started.
    began: Moment,
    /// The local clock digest and state digest when the peers were last compared with the local state.
    compared: (Digest, Digest),
    /// Until this time, no bit of the echo spares a peer its own summary. See [`Input::VerifyAgreement`].
    verifies_all_until: Moment,
}

/// Construction.
impl Gossip {
    /// Creates the replication core from the state recovered from disk. The generation in `me` must be new.
    pub fn new(
        config: Config,
        me: ReplicaId,
        signer: Signer,
        recovered: Recovered,
        seed: u64,
        now: Moment,
    ) -> Self {
        let checkpoints = Checkpoints::new(&recovered.checkpoint, now);
        let mut replica = Replica::recovered(me, recovered.checkpoint, recovered.rows);
        replica.cut_log_to(config.log_bytes_max);

        let mut cx = Context::new(config, me, signer, seed, now);
        if replica.loss().has_lost_writes() {
            cx.event(Event::Incomplete);
        }

        let agreement = Agreement::new(recovered.acknowledged.is_empty(), now);
        let stability = Stability::new(recovered.matrix.reported());
        let holdings = Holdings::recover(recovered.acknowledged, recovered.confirmed, recovered.matrix);
        let state = State::new(replica, holdings);

        let replica = state.replica();
        Gossip {
            commits: Commits::new(replica, now),
            checkpoints,
            lease_reports: LeaseReports::default(),
            broadcast: Broadcast::default(),
            frontier: Frontier::new(replica, state.versions()),
            held: HeldBundles::default(),
            pauses: PushPauses::default(),
            deferred: DeferredMessages::default(),
            anti_entropy: AntiEntropy::new(&mut cx),
            cell_server: CellServer::default(),
            agreement,
            echo: Echo::new(now),
            roll_call: RollCall::default(),
            matrix_exchange: MatrixExchange::default(),
            stability,
            completion: Completion::default(),
            barriers: Barriers::default(),
            differences: StuckSyncDetector::new(now),
            catch_up: CatchUp::default(),
            traces: Traces::default(),
            began: now,
            verifies_all_until: now,
            compared: (replica.clock_digest(), replica.digest()),
            state,
            cx,
        }
    }

    /// Resumes the ttls of the recovered leases from an earlier process's [`Replica::lease_ages`].
    /// Call this before the first input.
    #[must_use]
    pub fn with_lease_ages(mut self, ages: &LeaseAges) -> Self {
        self.cx.resume_uptime(ages.uptime());
        self.state.replica_mut().recover_lease_ages(ages);
        self
    }
}

impl Core for Gossip {
    type Input = Input;
    type Output = Output;
    const TICK: Input = Input::Tick;

    fn handle(&mut self, now: Moment, input: Input) {
        // This follows each frame, and causes no work.
        if let Input::Seen { member, at } = input {
            return self.state.holdings_mut().row_mut(member).on_seen(at);
        }
        self.pass_time(now, &input);
        self.on_input(now, input);
        self.run_follow_up_work();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.cx.poll_output()
    }

    fn next_deadline(&self) -> Option<Moment> {
        let deadlines = [
            Some(self.anti_entropy.next_deadline(&self.cx)),
            self.commits.next_deadline(),
            self.held.next_deadline(),
            self.echo.next_deadline(),
            self.roll_call.next_deadline(),
            self.matrix_exchange.next_deadline(),
            self.stability.next_deadline(),
            self.barriers.next_deadline(),
            self.state.next_backoff_end(),
            self.lease_reports.next_deadline(),
            self.checkpoints.next_deadline(),
            expiry::next_deadline(&self.cx, &self.state),
        ];
        Moment::earliest(&deadlines)
    }
}

/// The steps of each input.
impl Gossip {
    /// Sets the clocks before `input` is handled, so that no step sees a value whose lease has ended.
    fn pass_time(&mut self, now: Moment, input: &Input) {
        self.cx.pass_time(now);
        self.state.expire_backoffs(self.cx.now());

        if let Input::Wall(wall) = *input {
            // The age of a recovered write is unknown until the first reading.
            if !self.cx.has_wall() {
                self.record_recovered_write_age(wall);
            }
            self.state.holdings_mut().rows_mut().for_each(|row| row.forget_hearsay_after(wall));
            self.cx.set_wall_time(wall);
        }

        self.state.replica_mut().pass_uptime(self.cx.uptime().at(self.cx.now()));
        if self.cx.has_wall() {
            self.state.replica_mut().pass_time(self.cx.wall());
        }
        self.lease_reports.step(&mut self.cx, self.state.replica_mut(), matches!(input, Input::Tick));
    }

    /// Passes an input to the components that it concerns.
    fn on_input(&mut self, now: Moment, input: Input) {
        let Gossip { cx, state, .. } = self;
        match input {
            // Time.
            Input::Tick => self.on_tick(),
            // `handle` has taken these.
            Input::Wall(_) | Input::Seen { .. } => {}
            Input::Resumed => {
                self.barriers.on_resumed(cx.now());
                for peer in Vec::from_iter(state.peers().keys().copied()) {
                    state.mark(peer);
                }
                self.agreement.on_member_reachable(cx.now());
            }

            // Connections.
            Input::Message { from, message } => self.on_message(from, message),
            Input::PeerUp { peer } => self.on_peer_up(peer),
            Input::ConnectionReplaced { peer } => {
                if state.peers().contains_key(&peer) {
                    self.anti_entropy.on_connection_replaced(cx, state, peer);
                    self.matrix_exchange.on_message_lost(cx, state, peer);
                }
            }
            Input::BulkProgress { peer, bytes } => {
                if state.peers().contains_key(&peer) {
                    cx.activity_mut().record(peer, now);
                    self.anti_entropy.on_partial_frame(cx, peer, bytes);
                }
            }
            Input::SendRefused { to, lane: Lane::Bulk } => {
                self.anti_entropy.lane_full(cx, state, to);
                self.matrix_exchange.on_message_lost(cx, state, to);
            }
            // Anti-entropy repairs the loss of a frame on the gossip lane.
            Input::SendRefused { .. } => {}
            Input::PeerDown { peer } => self.on_peer_down(peer),

            // Mail.
            Input::MailedWrites { from, bundles } => {
                _ = self.enqueue_in_order(bundles, Path::Mailed { from })
            }
            Input::MailedWord { from, generation, clock, at } => {
                if let Err(why) = state.record_mailed_word(from, generation, &clock) {
                    cx.refuse(from, why);
                }
                // A wall clock that is ahead would make the member seem present until then.
                if at <= cx.wall() && state.is_other_member(from) {
                    state.holdings_mut().row_mut(from).on_letter_dated(at);
                }
            }
            Input::UnreadMail(mail) => self.barriers.set_unread_mail(mail),

            // Members.
            Input::MembersChanged { members, gone } => self.on_members(members, gone),
            Input::MembersKnown(are_known) => {
                state.members_mut().set_known(are_known);
                // No wait for other members succeeds while the list is incomplete, so the open waits are
                // checked again.
                self.commits.waits_mut().members_changed(cx, state.members());
                self.stability.on_members_changed(cx, state);
            }
            Input::PartialMesh(is_partial) => {
                state.set_partial_mesh(is_partial);
                self.echo.on_overlay_grown(cx, state);
                self.echo.on_news(cx, state);
            }

            // Clients.
            Input::Write { request, ops, wait, wait_until: until, has_undo } => {
                let write = Write { request, ops, wait, until, has_undo, asked: cx.now() };
                if let Err(error) = self.commits.write(cx, state, write) {
                    cx.reply_to_write(request, Err(error));
                }
            }
            Input::Barrier { request, purpose, until } => {
                self.barriers.add(cx, request, purpose, until, self.commits.backlog().dots)
            }
            Input::SearchEnded => self.barriers.on_search_ended(),
            Input::CompareAll { since } => {
                self.anti_entropy.compare_all(cx, state, since);
                self.verify_all_bits();
            }
            Input::VerifyAgreement => self.verify_all_bits(),
            Input::AcceptLoss => self.end_loss(true),
            Input::ForgetLoss => state.integrity_mut().forget_loss(),
            Input::Cancel { request } => {
                self.commits.cancel(request);
                self.barriers.cancel(request);
            }

            // The disk.
            Input::Written { batch } => {
                let own = self.commits.take_early_push(cx, batch);
                self.push_own(own);
            }
            Input::Persisted { batch } => {
                if let Some(batch) = self.commits.take_in_flight_batch(batch) {
                    self.on_durable(batch);
                }
            }
            Input::PersistFailed { batch, why } => self.on_persist_failed(batch, &why),
            Input::UndoFailed { batch } => {
                if let Some(batch) = self.commits.take_in_flight_batch(batch) {
                    batch.abort(cx, state.replica_mut(), &WriteError::UndoFailed);
                }
            }
            Input::RequestCheckpoint => {
                state.cut_log(cx.config().log_bytes_max, usize::MAX);
                self.checkpoints.request();
            }
            Input::DiskSpace { usable_bytes } => self.checkpoints.set_disk_space(usable_bytes),
            Input::Checkpointed => self.checkpoints.on_written(),
            Input::CheckpointFailed { why } => {
                self.checkpoints.on_write_failed(cx, state.replica_mut(), why.to_string())
            }
        }
    }

    /// Runs the follow-up work of all components after an input,
    /// in the order in which they produce work for each other.
    fn run_follow_up_work(&mut self) {
        // This comes first, because a deferred message may be about the new state.
        let has_changed = self.propagate_local_change();
        self.release_deferred_messages();
        self.propagate_peer_updates();
        self.release_held_bundles();
        self.commit();

        let Gossip { cx, state, commits, .. } = self;
        self.anti_entropy.request_missing_and_finish_exchanges(cx, state, commits.backlog());
        // Anti-entropy may have rows for the disk.
        self.commit();
        self.propagate_peer_updates();
        self.review_push_pauses();

        if !self.replica().integrity().may_read_all() && self.completion.check(&self.state) {
            self.end_loss(false);
        }
        self.catch_up.finish_if_over(&mut self.cx, &self.state);
        self.update_agreement(has_changed);

        let Gossip { cx, state, .. } = self;
        let is_current = |peer| self.anti_entropy.is_current(state, peer);
        self.barriers.update(cx, state, self.commits.backlog().dots, is_current);
        self.anti_entropy.refresh(cx, state, self.barriers.awaited());

        self.checkpoints.write_due(cx, state.replica_mut());

        // The input may have been about the writer of ephemeral values.
        self.lease_reports.step(cx, state.replica_mut(), false);
        let have_leases_changed = self.lease_reports.take_has_stepped();
        // The rounds stay short while they have work. Besides comparing states, a round repeats the dials for
        // waiting clients, and deletes expired values.
        if has_changed
            || self.agreement.is_differing()
            || self.commits.waits().len() > 0
            || !state.integrity().may_read_all()
            || have_leases_changed
        {
            self.anti_entropy.exchanges_mut().on_activity(cx);
        }
    }

    /// If the local state has changed since the last call, compares the peers with the new state and plans to
    /// tell them of it. Returns whether it has changed.
    fn propagate_local_change(&mut self) -> bool {
        let ours = (self.replica().clock_digest(), self.replica().digest());
        if self.compared == ours {
            return false;
        }
        self.compared = ours;
        self.agreement.on_local_change();
        self.compare_members(Vec::from_iter(self.state.peers().keys().copied()));
        self.echo.on_local_change();
        self.roll_call.on_local_change();
        self.stability.on_clock_changed(&self.cx);
        self.anti_entropy.state_changed(&self.cx, &self.state);
        true
    }

    /// Makes an incomplete replica complete. `is_accepted` means that an operator has ended the wait.
    fn end_loss(&mut self, is_accepted: bool) {
        if self.replica().integrity().may_read_all() {
            return;
        }
        // An ordinary join has reported no warning that would have to end.
        if is_accepted || self.replica().loss().has_lost_writes() {
            self.cx.event(Event::Complete { is_accepted });
        }
        self.state.end_loss();
    }

    /// Notifies the components of each peer whose known clock or state has changed.
    fn propagate_peer_updates(&mut self) {
        let updated = self.state.take_updated();
        for peer in &updated {
            self.catch_up.on_known_clock_advanced(&self.cx, &self.state, *peer);
            self.commits.on_known_clock_advanced(&mut self.cx, &self.state, *peer);
            self.stability.on_clock_changed(&self.cx);
        }
        if self.compare_members(updated) {
            self.echo.on_news(&self.cx, &self.state);
            self.anti_entropy.summaries_mut().on_progress();
        }
    }

    /// Starts commits as long as the disk is free. A batch with nothing to write is finished at once.
    fn commit(&mut self) {
        while self.commits.is_disk_free() {
            let Gossip { cx, state, .. } = self;
            if let Some(rows) = self.anti_entropy.transfer_mut().next_rows(state.replica()) {
                return self.commits.write_rows(cx, state.replica(), rows);
            }
            let empty = self.commits.commit(cx, state);
            for (dot, why) in self.commits.take_refused() {
                self.anti_entropy.pull_mut().back_off_refused_dot(dot, &why, cx.now());
            }
            if self.commits.take_has_dropped() {
                self.anti_entropy.pull_mut().on_queue_dropped(cx.now(), state);
            }
            match empty {
                Some(batch) => self.on_durable(batch),
                None => return,
            }
        }
    }
}

/// Handling of ticks, connections and membership changes.
impl Gossip {
    fn on_peer_up(&mut self, peer: NodeId) {
        if peer == self.cx.me().node {
            return;
        }
        // Only the row is kept from an earlier connection, because the peer may have returned with another disk.
        self.on_peer_down(peer);
        let Gossip { cx, state, .. } = self;
        self.catch_up.on_peer_connected(cx, state, peer);
        state.connect(peer);
        self.barriers.on_peer_connected(cx.now(), peer);
        self.anti_entropy.on_peer_connected(cx, state, peer);
        self.matrix_exchange.plan_announcement(cx, state);
        self.on_member_reachable();
    }

    fn on_peer_down(&mut self, peer: NodeId) {
        let Gossip { cx, state, .. } = self;
        cx.activity_mut().remove(&peer);
        self.catch_up.on_peer_disconnected(peer);
        let was_connected = state.disconnect(peer);
        if was_connected {
            self.broadcast.end_pause(peer);
            self.held.on_peer_disconnected(peer);
            self.pauses.on_peer_disconnected(peer);
            self.deferred.on_peer_disconnected(peer);
            self.echo.on_peer_disconnected(peer);
            self.completion.on_peer_disconnected(peer);
            self.roll_call.on_peer_disconnected(peer);
            self.matrix_exchange.on_peer_disconnected(peer);
            self.cell_server.on_peer_disconnected(peer);
            self.anti_entropy.on_peer_disconnected(cx, state, peer);
        }
    }

    fn on_tick(&mut self) {
        self.retry_refused_bundles();
        let Gossip { cx, state, commits, .. } = self;
        commits.waits_mut().expire(cx, state.members());
        self.stability.on_tick(cx, state);
        self.checkpoints.continue_copying(cx, state.replica_mut());

        if !self.anti_entropy.pull().is_closing_gap(cx.now()) {
            self.held.drop_timed_out(cx.now());
        }
        for peer in self.held.take_overdue_senders(cx) {
            self.anti_entropy.request_past_of_held(cx, state, commits.backlog(), peer);
        }

        let have_just_diverged = self.agreement.has_just_diverged(state, cx.now());
        let tick = self.anti_entropy.on_tick(cx, state, have_just_diverged);
        self.advance_echo(tick);
        if tick.is_round {
            self.on_round();
        }
    }

    /// Does the periodic work that has no timer of its own, once in each round of anti-entropy.
    fn on_round(&mut self) {
        // A question or its answer may have been lost.
        self.verify_bits();
        for peer in Vec::from_iter(self.state.peers().keys().copied()) {
            self.plan_confirmation(peer);
        }

        let Gossip { cx, state, commits, .. } = self;
        commits.waits().request_connections(cx, state);
        state.cut_log(cx.config().log_bytes_max, ROUND_CUT_ENTRIES_MAX);

        let transferred_cells = self.anti_entropy.transfer_progress().map(|progress| progress.cells);
        self.differences.check_progress(cx, state, transferred_cells);
        if self.agreement.online_peers_agree() {
            state.record_online_agreement();
        }
        // A node that seems to be alone may have lost its list of members together with its keys. It must not
        // conclude that no member has its lost writes.
        if state.members().count() > 1 {
            state.record_synced_members();
        }

        if commits.may_delete(cx) {
            commits.delete_expired(expiry::values_to_delete(cx, state, self.began));
        }
    }

    fn on_members(&mut self, members: Vec<Member>, gone: Vec<NodeId>) {
        for member in members {
            let Member { node, state: after, .. } = member;
            let before = self.state.members().get(node).map(|before| before.state);
            self.catch_up.on_member(&mut self.cx, &self.state, &member);
            self.state.set_member(member);
            if before.is_none() {
                self.echo.on_overlay_grown(&self.cx, &self.state);
            }

            let may_have_returned =
                after.is_online() && before != Some(after) && before != Some(MemberState::Alive);
            if may_have_returned {
                self.on_member_reachable();
            } else if !after.is_online() && before.is_some_and(|before| before.is_online()) {
                self.roll_call.outdate();
            }
        }

        let count = self.state.members().count();
        for node in gone {
            self.state.remove_member(node);
        }
        if self.state.members().count() < count {
            self.state.record_synced_members();
            self.roll_call.outdate();
        }

        // The members decide how many generations of a writer the replica accepts.
        self.anti_entropy.pull_mut().mark_planning_due();
        self.matrix_exchange.on_members_changed();
        self.stability.on_members_changed(&self.cx, &self.state);
        self.echo.on_news(&self.cx, &self.state);
        self.commits.waits_mut().members_changed(&mut self.cx, self.state.members());
    }

    /// Makes the reported time until convergence start at the oldest recovered write that some member still
    /// lacks.
    fn record_recovered_write_age(&mut self, wall: WallTime) {
        let replica = self.state.replica();
        let lacked = replica.logged_after(0).find(|(_, dot)| self.state.holdings().any_lacks(*dot));
        if let Some(entry) = lacked.and_then(|(_, dot)| replica.entry(dot)) {
            let age = Duration::from_millis(wall.unix_ms().saturating_sub(entry.hlc.millis()));
            self.agreement.record_missing_write(age, self.cx.now());
        }
    }
}

/// Completed commits.
impl Gossip {
    /// Pushes the own bundles of a batch. Call this before the batch is committed, because they follow only
    /// what was committed before.
    fn push_own(&mut self, own: Vec<Arc<Bundle>>) {
        if !own.is_empty() {
            let after = self.frontier.take(self.state.replica(), self.agreement.online_peers_agree());
            self.broadcast.push(&mut self.cx, &self.state, own, after);
        }
    }

    /// Commits a durable batch: applies its entries, sends and acknowledges them to peers,
    /// and answers its clients.
    fn on_durable(&mut self, mut batch: Batch) {
        if let Some(rows) = batch.transferred.take() {
            return self.on_transfer_rows_durable(rows);
        }

        if !batch.is_pushed {
            self.push_own(batch.own_bundles(self.cx.me()));
        }

        let Gossip { cx, state, .. } = self;
        let changes = state.commit(&batch.bundles);
        for (writer, after) in &batch.received {
            self.frontier.on_applied(state.replica(), state.versions(), *writer, after);
        }
        self.anti_entropy.on_bundles_committed(&batch.bundles, &batch.paths);
        self.commits.remove_pending(batch.bundles.iter().flat_map(|bundle| bundle.dots()));

        for (write, (dots, _)) in &batch.writes {
            let asked = cx.wall_at(write.asked);
            for dot in dots {
                self.traces.record_arrival(*dot, Path::Local, asked);
            }
        }
        for change in changes {
            let path = change.dot.map_or(Path::Local, |dot| batch.path_of(dot));
            self.on_change_applied(change, path);
        }

        let Gossip { cx, state, .. } = self;
        acknowledge_bundles(cx, state, &batch.bundles, &batch.paths);
        let has_empty_write = batch.writes.iter().any(|(_, (dots, _))| dots.is_empty());
        self.commits.answer_clients(cx, state, batch);
        state.replica_mut().cut_log_to(cx.config().log_bytes_max);
        if has_empty_write {
            // No acknowledgement follows a write that has changed nothing. The peers' summaries end its wait
            // at once, unless other members keep writing. Then it needs their clocks.
            for peer in self.commits.waits().awaited_members(state.members()) {
                self.anti_entropy.exchanges_mut().plan(peer, cx.now());
            }
            self.verify_bits();
        }
    }

    /// Merges the durable rows of a state transfer into the replica.
    fn on_transfer_rows_durable(&mut self, rows: TransferRows) {
        let (changes, is_over) = self.anti_entropy.apply_transfer_rows(&mut self.cx, &mut self.state, rows);
        for (from, change) in changes {
            self.on_change_applied(change, Path::Transferred { from });
        }

        self.frontier.on_transfer(self.state.versions());
        self.anti_entropy.summaries_mut().address_all();
        if is_over {
            self.anti_entropy.end_transfer(&mut self.cx, &mut self.state);
        }
    }

    fn on_change_applied(&mut self, change: Change, path: Path) {
        if change.is_only_of_leases() {
            let changes = change.leases.map(|leases| leases.before).unwrap_or_default();
            return self.cx.event(Event::VisibilityChanged { key: change.key, changes });
        }
        let wall = self.cx.wall();
        let age_ms = change.hlc.map_or(0, |hlc| wall.unix_ms().saturating_sub(hlc.millis()));
        let now = self.cx.now();
        let mut missing_for = match path {
            // Writes from a state transfer may be very old, so they count with age zero.
            Path::Transferred { .. } => Duration::ZERO,
            _ => Duration::from_millis(age_ms),
        };
        // If the writer's wall clock is behind, the write seems older than it is. But the last complete
        // exchange with its writer didn't bring it, so its age is capped at the time since then.
        if let Some(dot) = change.dot
            && let Some(exchanged_at) = self.anti_entropy.exchanges().last_exchange(dot.replica.node)
        {
            missing_for = missing_for.min(now.since(exchanged_at));
        }

        self.agreement.record_missing_write(missing_for, now);
        let author = change.dot.map(|dot| dot.replica.node);
        // The sender of a letter takes no part in the echo, so it begins here, as for a local write.
        let parent = path.sender().filter(|_| !matches!(path, Path::Mailed { .. }));
        self.echo.on_write_applied(now, change.hlc.zip(author), parent);
        self.catch_up.on_write_applied(change.dot, path);
        self.traces.record_applied(&change, path, wall);
        self.cx.event(Event::Applied { change: Box::new(change), path, age_ms });
    }

    /// Discards a batch that the disk failed to write, and sends its clients an error.
    fn on_persist_failed(&mut self, id: BatchId, why: &DiskError) {
        let Some(batch) = self.commits.take_in_flight_batch(id) else { return };
        let Gossip { cx, state, .. } = self;
        let rows = batch.transferred.as_ref().map_or(0, |transferred| transferred.rows.len());
        let entries = state.replica().staged().len() + rows;
        batch.abort(cx, state.replica_mut(), &WriteError::Storage(why.clone()));
        cx.event(Event::StorageFailed { entries, why: why.to_string() });

        if let Some(rows) = batch.transferred {
            self.anti_entropy.transfer_mut().on_write_failed(cx, rows);
        } else if self.commits.drop_received(&batch, cx.now()) {
            self.anti_entropy.pull_mut().on_queue_dropped(cx.now(), state);
        }
    }
}

/// Internal state, for tests.
#[cfg(test)]
impl Gossip {
    pub(crate) fn known_clock(&self, peer: NodeId) -> &chinwag_crdt::Clock {
        self.state.peers()[&peer].known_clock()
    }

    pub(crate) fn commits(&self) -> u64 {
        self.state.versions().now().commit
    }

    /// The numbers of the last requests for entries and for cells.
    pub(crate) fn last_request_numbers(&self) -> (u32, u32) {
        self.anti_entropy.last_request_numbers()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.commits.backlog().dots.runs() == 0 && !self.anti_entropy.pull().has_open_requests()
    }
}
