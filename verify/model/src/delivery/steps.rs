//! The steps that a member can take, and the faults that it can have.

use super::{Delivery, others};

/// A step of one member. `write` is the number of a write in the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The member makes the next write of the script.
    Write,
    ReceivePush {
        write: usize,
    },
    /// A held bundle enters the queue, because its past has arrived.
    Release {
        write: usize,
    },
    DropHeld {
        write: usize,
    },
    Commit,
    Want {
        peer: usize,
    },
    /// The peer answers this member's `Want`.
    Answer {
        peer: usize,
    },
    ReceiveChunk {
        peer: usize,
    },
    /// The member gives up its position, and no longer waits for an answer.
    EndFetch {
        peer: usize,
    },
    AcceptGaps {
        peer: usize,
    },
    OpenTransfer {
        peer: usize,
    },
    FinishTransfer,
    /// `write` selects the row, and is 0 for a fault that concerns no row.
    Suffer {
        fault: Fault,
        write: usize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    FailedCommit,
    Restart,
    AbortedTransfer,
    /// The log loses a row and all rows before it.
    CutLog,
    /// A row becomes unreadable, but the checkpoint has its write, so the clock still covers it.
    DamagedRow,
    /// A row is destroyed before a checkpoint has its write, and the member restarts without that write.
    LostRow,
}

impl Fault {
    pub(super) fn concerns_row(self) -> bool {
        matches!(self, Fault::CutLog | Fault::DamagedRow | Fault::LostRow)
    }
}

impl Step {
    /// The steps with which a member catches up by itself, in the order in which it takes them.
    pub(super) fn of_catch_up(me: usize) -> impl Iterator<Item = Step> {
        others(me).flat_map(|peer| {
            [
                Step::Want { peer },
                Step::Answer { peer },
                Step::ReceiveChunk { peer },
                Step::Commit,
                Step::AcceptGaps { peer },
                Step::OpenTransfer { peer },
                Step::FinishTransfer,
            ]
        })
    }

    pub(super) fn all(model: &Delivery, me: usize) -> impl Iterator<Item = Step> {
        let writes = model.script.len();
        let pushes = (0..writes).flat_map(|write| {
            [Step::ReceivePush { write }, Step::Release { write }, Step::DropHeld { write }]
        });

        let fetches = others(me).flat_map(|peer| {
            [
                Step::Want { peer },
                Step::Answer { peer },
                Step::ReceiveChunk { peer },
                Step::EndFetch { peer },
                Step::AcceptGaps { peer },
                Step::OpenTransfer { peer },
            ]
        });

        let own_faults = model.faults.iter().filter(move |(member, _)| *member == me);
        let faults = own_faults.flat_map(move |&(_, fault)| {
            let rows = if fault.concerns_row() { writes } else { 1 };
            (0..rows).map(move |write| Step::Suffer { fault, write })
        });

        [Step::Write, Step::Commit, Step::FinishTransfer]
            .into_iter()
            .chain(pushes)
            .chain(fetches)
            .chain(faults)
    }
}
