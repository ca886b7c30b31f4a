//! One member: its disk, the queue in front of the disk, and the frontier from which it makes `after`.

use super::writes::{After, Bits, Bundle, bit, contains, removed_by};
use super::{Delivery, Rules};

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Member {
    /// The durable clock.
    clock: Bits,
    /// The number of the write at each position, or `None` if the row was cut or is unreadable.
    log: Vec<Option<usize>>,
    queue: Vec<Bundle>,
    held: Bits,
    /// The writes that the running state transfer brings.
    transfer: Option<Bits>,
    /// The latest writes that the next own write follows. It is unknown after a start or a transfer.
    frontier: Option<Bits>,
    /// The last own write of this generation.
    previous: Bits,
    /// The digests that the clock has had since the start: bit `n` stands for the clock `n`.
    digests: u16,
}

/// What the member has.
impl Member {
    /// A member that has run for a while, so that its frontier is known.
    pub(super) fn new() -> Self {
        Member { frontier: Some(0), ..Member::started(0, Vec::new()) }
    }

    fn started(clock: Bits, log: Vec<Option<usize>>) -> Self {
        let digests = 1 << clock;
        Member {
            clock,
            log,
            queue: Vec::new(),
            held: 0,
            transfer: None,
            frontier: None,
            previous: 0,
            digests,
        }
    }

    pub(super) fn clock(&self) -> Bits {
        self.clock
    }

    pub(super) fn log(&self) -> &[Option<usize>] {
        &self.log
    }

    pub(super) fn logged(&self) -> Bits {
        self.log.iter().flatten().fold(0, |all, number| all | bit(*number))
    }

    pub(super) fn queue(&self) -> &[Bundle] {
        &self.queue
    }

    pub(super) fn held(&self) -> Bits {
        self.held
    }

    pub(super) fn transfer(&self) -> Option<Bits> {
        self.transfer
    }

    /// The writes that are applied, queued, or covered by the running state transfer.
    pub(super) fn received(&self, rules: Rules) -> Bits {
        let queued = self.queue.iter().fold(0, |all, bundle| all | bit(bundle.number));
        let held = if rules == Rules::CountsHeldBundles { self.held } else { 0 };
        self.clock | queued | held | self.transfer.unwrap_or(0)
    }

    /// Clears what can't affect a later step, so that equivalent states are counted once.
    pub(super) fn forget_unused(&mut self, will_write: bool, digests_in_use: u16) {
        if !will_write {
            self.frontier = None;
            self.previous = 0;
        }
        self.digests &= digests_in_use;
    }
}

/// Receiving bundles.
impl Member {
    pub(super) fn on_push(&mut self, model: &Delivery, bundle: Bundle) {
        let write = bit(bundle.number);
        if self.has_past_of(bundle, model.rules) {
            self.held &= !write;
            self.enqueue(model, bundle);
        } else if self.held.count_ones() < model.held_max && !contains(self.received(model.rules), write) {
            self.held |= write;
        }
    }

    pub(super) fn has_past_of(&self, bundle: Bundle, rules: Rules) -> bool {
        let received = self.received(rules);
        let has_after = match bundle.after {
            After::Writes(writes) => contains(received, writes),
            After::Clock(digest) => self.has_had(digest),
        };
        has_after && contains(received, bundle.previous)
    }

    fn has_had(&self, digest: Bits) -> bool {
        self.digests & (1 << digest) != 0
    }

    pub(super) fn drop_held(&mut self, number: usize) {
        self.held &= !bit(number);
    }

    /// Queues the bundle unless it is a duplicate. Returns false if the queue has no room for it.
    pub(super) fn enqueue(&mut self, model: &Delivery, bundle: Bundle) -> bool {
        if contains(self.received(model.rules), bit(bundle.number)) {
            return true;
        }
        if self.queue.len() == model.queue_max {
            return false;
        }
        self.drop_held(bundle.number);
        self.queue.push(bundle);
        true
    }
}

/// Commits.
impl Member {
    /// Commits an own write, and returns its push. The write follows the durable clock, but not the queue.
    pub(super) fn write(&mut self, model: &Delivery, number: usize) -> Bundle {
        let after = match self.frontier {
            _ if model.rules == Rules::NamesOnlyRemovedDots => {
                After::Writes(removed_by(model.script, number, self.clock))
            }
            Some(frontier) if frontier.count_ones() <= model.after_max => After::Writes(frontier),
            _ => After::Clock(self.clock),
        };
        let bundle = Bundle { number, previous: self.previous, after };
        self.append(number);
        self.frontier = Some(0);
        self.previous = bit(number);
        bundle
    }

    /// Commits the first bundle of the queue. Returns it, unless a state transfer has brought it meanwhile.
    pub(super) fn commit(&mut self) -> Option<Bundle> {
        let bundle = self.queue.remove(0);
        if contains(self.clock, bit(bundle.number)) {
            return None;
        }
        let followed = match bundle.after {
            After::Writes(writes) => writes,
            After::Clock(digest) if self.has_had(digest) => digest,
            After::Clock(_) => 0,
        };
        if let Some(frontier) = &mut self.frontier {
            *frontier &= !(followed | bundle.previous);
            *frontier |= bit(bundle.number);
        }
        self.append(bundle.number);
        Some(bundle)
    }

    fn append(&mut self, number: usize) {
        self.log.push(Some(number));
        self.extend_clock(bit(number));
    }

    fn extend_clock(&mut self, writes: Bits) {
        self.clock |= writes;
        self.digests |= 1 << self.clock;
    }

    pub(super) fn fail_commit(&mut self, rules: Rules) {
        if rules == Rules::QueueSurvivesFailedCommit {
            self.queue.remove(0);
        } else {
            self.queue.clear();
        }
    }
}

/// State transfers. Their writes enter the clock, but not the log.
impl Member {
    pub(super) fn open_transfer(&mut self, context: Bits) {
        self.transfer = Some(context);
    }

    pub(super) fn finish_transfer(&mut self, rules: Rules) {
        let context = self.transfer.take().expect("the step is allowed only while a transfer runs");
        self.extend_clock(context);
        if rules != Rules::NoDigestAfterTransfer {
            self.frontier = None;
        }
    }

    pub(super) fn abort_transfer(&mut self) {
        self.transfer = None;
    }
}

/// Restarts, and rows that leave the log.
impl Member {
    pub(super) fn restart(&mut self, rules: Rules) {
        *self = Member::started(self.clock, std::mem::take(&mut self.log));
        if rules == Rules::NoDigestAfterStart {
            self.frontier = Some(0);
        }
    }

    pub(super) fn cut_log_through(&mut self, number: usize) {
        let position = self.position_of(number);
        self.log[..=position].fill(None);
    }

    pub(super) fn damage_row(&mut self, number: usize) {
        let position = self.position_of(number);
        self.log[position] = None;
    }

    pub(super) fn lose_row(&mut self, number: usize) {
        self.log.remove(self.position_of(number));
        self.clock &= !bit(number);
    }

    fn position_of(&self, number: usize) -> usize {
        let position = self.log.iter().position(|row| *row == Some(number));
        position.expect("a fault is allowed only for a write in the log")
    }
}
