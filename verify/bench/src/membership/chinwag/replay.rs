//! Replays the inputs of one member to a new instance, which has the processor caches to itself.
//!
//! In the simulation each message is handled by another member, whose memory has been evicted from the caches by a
//! thousand others. A real daemon runs alone. Time and randomness are arguments, so equal inputs give equal behaviour.

use super::Chinwag;
use crate::membership::REPLAY_PASSES;
use chinwag_base::{Core, Moment};
use chinwag_membership::{Input, Membership, StoredMembers};
use std::time::Instant;

/// All inputs of one member.
pub(super) struct Recording {
    member: usize,
    seed: u64,
    started: Moment,
    inputs: Vec<(Moment, Input)>,
    /// Earlier inputs aren't timed.
    measured_from: usize,
}

impl Recording {
    pub(super) fn new(member: usize, seed: u64, started: Moment) -> Self {
        Recording { member, seed, started, inputs: Vec::new(), measured_from: 0 }
    }

    pub(super) fn add(&mut self, at: Moment, input: &Input) {
        self.inputs.push((at, input.clone()));
    }

    pub(super) fn measure(&mut self) {
        self.measured_from = self.inputs.len();
    }
}

impl Chinwag {
    /// The duration of each message, once per message and pass.
    pub(super) fn replay(&self, recording: &Recording) -> Vec<u32> {
        (0..REPLAY_PASSES).flat_map(|_| self.replay_once(recording)).collect()
    }

    fn replay_once(&self, recording: &Recording) -> Vec<u32> {
        let me = self.identities.identity(recording.member);
        let (config, seed) = (self.config.clone(), recording.seed);
        let mut membership = Membership::new(config, me, StoredMembers::default(), seed, recording.started);
        let (mut times, mut outputs) = (Vec::new(), Vec::new());
        for (which, (at, input)) in recording.inputs.iter().enumerate() {
            let is_timed = which >= recording.measured_from && matches!(input, Input::Message { .. });
            let input = input.clone();
            let begun = Instant::now();
            membership.handle(*at, input);
            while let Some(output) = membership.poll_output() {
                outputs.push(output);
            }
            if is_timed {
                times.push(u32::try_from(begun.elapsed().as_nanos()).unwrap_or(u32::MAX));
            }
            outputs.clear();
        }
        times
    }
}
