//! One member's fetch from one peer's log, with the message that is on its way.
//!
//! ```text
//! Idle --Want--> Asked --the peer reads its log--> Answered --Chunk--> Idle, at the next position
//!                  \-----the log lacks a write---> Cut --> a state transfer, or Idle with `accepts_gaps`
//! ```

use super::member::Member;
use super::writes::{After, Bits, Bundle, bit, contains, numbers};
use super::{Delivery, Rules};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Fetch {
    position: usize,
    accepts_gaps: bool,
    stage: Stage,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    #[default]
    Idle,
    Asked {
        clock: Bits,
    },
    /// `next` is `None` at the end of the log.
    Answered {
        writes: Vec<usize>,
        next: Option<usize>,
    },
    Cut,
}

impl Fetch {
    pub(super) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(super) fn has_open_want(&self) -> bool {
        matches!(self.stage, Stage::Asked { .. } | Stage::Answered { .. })
    }

    pub(super) fn is_log_cut(&self) -> bool {
        self.stage == Stage::Cut || self.accepts_gaps
    }

    pub(super) fn want(&mut self, clock: Bits) {
        self.stage = Stage::Asked { clock };
    }

    /// The peer answers the `Want`. Returns the writes that the requester has agreed to skip.
    pub(super) fn answer(&mut self, model: &Delivery, peer: &Member) -> Bits {
        let Stage::Asked { clock } = self.stage else { unreachable!("only a `Want` is answered") };
        let unavailable = peer.clock() & !clock & !peer.logged();
        let checks_log = match model.rules {
            Rules::TakesFromCutLog => false,
            Rules::ChecksCutOnce => self.position == 0,
            _ => true,
        };
        if unavailable != 0 && checks_log && !self.accepts_gaps {
            *self = Fetch { stage: Stage::Cut, ..Fetch::default() };
            return 0;
        }
        self.stage = match model.rules {
            Rules::FetchesByWriter => read_by_writer(model, peer.logged() & !clock),
            _ => read_log(model, peer.log(), self.position, clock),
        };
        if self.accepts_gaps { unavailable } else { 0 }
    }

    /// The requester receives the chunk. `pushes` has each write's bundle, by its number.
    pub(super) fn on_chunk(&mut self, model: &Delivery, member: &mut Member, pushes: &[Bundle]) {
        let Stage::Answered { writes, next } = std::mem::take(&mut self.stage) else {
            unreachable!("only an answer is received")
        };
        for number in writes {
            let bundle = Bundle { after: After::NOTHING, ..pushes[number] };
            if model.rules == Rules::HoldsFetchedBundles && !member.has_past_of(bundle, model.rules) {
                continue;
            }
            let had_room = member.enqueue(model, bundle);
            if !had_room && model.rules != Rules::FullQueueAdvancesPosition {
                return;
            }
        }
        match next {
            Some(position) => self.position = position,
            None => self.end(),
        }
    }

    pub(super) fn accept_gaps(&mut self) {
        *self = Fetch { accepts_gaps: true, ..Fetch::default() };
    }

    /// The position and the clock of an open `Want` have counted bundles that the queue no longer has.
    pub(super) fn on_failed_commit(&mut self, rules: Rules) {
        match rules {
            Rules::WantSurvivesFailedCommit if self.has_open_want() => {}
            Rules::PositionSurvivesFailedCommit => self.stage = Stage::Idle,
            _ => self.end(),
        }
    }

    /// A fetch can't affect a member that has all writes. And a position is as good as 0 if the member has
    /// applied all rows before it.
    pub(super) fn forget_unused(&mut self, model: &Delivery, log: &[Option<usize>], clock: Bits) {
        if clock.count_ones() as usize == model.script.len() {
            self.end();
        }
        let mut passed = log[..self.position].iter().flatten();
        if self.stage == Stage::Idle && passed.all(|number| contains(clock, bit(*number))) {
            self.position = 0;
        }
    }

    /// Forgets the position. An answer that is still on its way will be ignored.
    pub(super) fn end(&mut self) {
        *self = Fetch::default();
    }
}

/// The next writes from `position` on that `clock` lacks.
fn read_log(model: &Delivery, log: &[Option<usize>], mut position: usize, clock: Bits) -> Stage {
    let mut writes = Vec::new();
    while position < log.len() && writes.len() < model.chunk_max {
        if let Some(number) = log[position]
            && !contains(clock, bit(number))
        {
            writes.push(number);
        }
        position += 1;
    }
    Stage::Answered { writes, next: (position < log.len()).then_some(position) }
}

fn read_by_writer(model: &Delivery, lacking: Bits) -> Stage {
    let mut writes: Vec<usize> = numbers(lacking).collect();
    writes.sort_by_key(|number| model.script[*number].0);
    writes.truncate(model.chunk_max);
    Stage::Answered { writes, next: None }
}
