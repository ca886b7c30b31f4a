//! The queue of the steps that the [coordinator](super) has yet to take for its puts and gets.
//!
//! For example, a put queues five [`Step::AskNext`], one for each owner of the record, and then a
//! [`Step::Advance`]. If this node is the first owner, the first step queues a [`Step::Local`], which runs
//! before the other four. The queue takes the place of nested calls, because the coordinator must return to
//! its caller to reach this node's store.

use crate::context::{AttemptId, PinRequest};
use crate::distance::Id;
use crate::message::Want;
use crate::owner::PutSource;
use crate::record::ValidRecord;
use chinwag_base::Blob;

/// A request of the coordinator to this node's own store.
#[derive(Debug)]
pub(crate) enum LocalRequest {
    Put {
        record: ValidRecord,
        source: PutSource,
    },
    Get {
        attempt: AttemptId,
        id: Id,
        want: Want,
    },
    /// The holder that a peer's pin names has returned the blob.
    Pin {
        pin: PinRequest,
        bytes: Blob,
    },
}

/// A queued action of the coordinator. Each `u64` is the number of an operation, which may have closed since.
#[derive(Debug)]
pub(super) enum Step {
    Local(Box<LocalRequest>),
    /// Ask the next member by distance from the key.
    AskNext(u64),
    /// Check whether the operation has reached its quorum, and decide its next action.
    Advance(u64),
    /// The request of this attempt didn't reach its member.
    Unreachable(AttemptId),
    /// Set a timer to repeat lost requests.
    RetryLater(u64),
    RunTimers,
    Close(u64),
}

/// A depth-first queue: steps pushed together run in that order, and before all older ones.
/// So the consequences of a step are complete before the next one starts.
#[derive(Debug, Default)]
pub(super) struct Steps {
    /// Steps pushed since the last `pop`.
    new: Vec<Step>,
    stack: Vec<Step>,
}

impl Steps {
    pub(super) fn push(&mut self, step: Step) {
        self.new.push(step);
    }

    /// Makes an operation ask its next `count` members.
    pub(super) fn ask_members(&mut self, operation: u64, count: usize) {
        for _ in 0..count {
            self.push(Step::AskNext(operation));
        }
    }

    pub(super) fn push_local(&mut self, request: LocalRequest) {
        self.push(Step::Local(Box::new(request)));
    }

    pub(super) fn pop(&mut self) -> Option<Step> {
        self.stack.extend(self.new.drain(..).rev());
        self.stack.pop()
    }
}
