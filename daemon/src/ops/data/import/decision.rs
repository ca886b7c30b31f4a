//! Decides what an import does with one key of its file.

use super::counters::Counters;
use super::plan::{self, Omitted, Plan};
use super::record::Record;
use chinwag_api::{Cell, Existing, Operation, SkipReason};

pub(super) enum Decision {
    /// The key has the file's content already.
    Unchanged,
    /// The key has another content, which [`Existing`] leaves as it is.
    Kept,
    /// The file has nothing for the key that can be written.
    Omitted(Omitted),
    /// The key exists, which is an error under [`Existing::Fail`].
    Exists,
    Write {
        plan: Plan,
        /// The condition that the key is as it was read. Under [`Existing::Fail`] it is that the key is absent,
        /// so a key that exists refuses its whole batch.
        guard: Operation,
        /// Whether the plan replaces the present content.
        overwrites: bool,
    },
}

/// The inputs that are the same for each key.
pub(super) struct Rules<'a> {
    pub(super) existing: Existing,
    pub(super) counters: &'a Counters,
    pub(super) now_unix_ms: u64,
}

impl Rules<'_> {
    pub(super) fn decide(&self, record: &Record, present: Option<&Cell>) -> Decision {
        let wanted = &record.cell;
        let expected = present.filter(|_| self.existing != Existing::Fail);
        // A type that is added beside the key's other types replaces nothing.
        let is_added =
            self.existing == Existing::AddType && !present.is_some_and(|it| shares_type(it, wanted));
        let compared = expected.filter(|_| !is_added);

        let mut plan = Plan::new(wanted, compared, self.existing == Existing::Skip, self.now_unix_ms);
        plan.omitted.skipped.extend(record.skipped);
        for op in &mut plan.ops {
            op.concurrent |= is_added;
        }

        let differs = !plan.ops.is_empty() || plan.omitted != Omitted::default();
        if !differs && present.is_some() {
            Decision::Unchanged
        } else if compared.is_some() && self.existing != Existing::Overwrite {
            Decision::Kept
        } else if plan.ops.is_empty() {
            Decision::Omitted(plan.omitted)
        } else if !plan.writes_counter() || self.counters.allows(wanted) {
            Decision::Write { plan, guard: plan::guard(wanted, expected), overwrites: compared.is_some() }
        } else if self.existing == Existing::Fail && present.is_some() {
            Decision::Exists
        } else {
            // The whole key is skipped, because `Existing::Skip` would never add the counter to a map.
            Decision::Omitted(SkipReason::Counter.into())
        }
    }
}

fn shares_type(present: &Cell, wanted: &Cell) -> bool {
    wanted.content.types().iter().any(|content| present.content.has_type(content.kind()))
}
