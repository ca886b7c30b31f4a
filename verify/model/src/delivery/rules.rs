//! The rules of delivery, and their mutants.

/// The daemon's rules, or a mutant of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    Correct,

    /// `after` has only the dots that the write removes.
    NamesOnlyRemovedDots,
    /// The first push of a process has an empty `after`.
    NoDigestAfterStart,
    /// The writes that a state transfer has brought are missing from the next `after`.
    NoDigestAfterTransfer,
    RelayDropsAfter,
    /// A held bundle counts as received.
    CountsHeldBundles,

    /// A failed commit drops only its own bundle.
    QueueSurvivesFailedCommit,
    /// The answer to a `Want` from before a failed commit is taken.
    WantSurvivesFailedCommit,
    PositionSurvivesFailedCommit,
    /// The position advances although the queue had no room for the chunk.
    FullQueueAdvancesPosition,

    /// A peer sends all writes of one writer before those of the next.
    FetchesByWriter,
    /// A peer never answers `Cut`.
    TakesFromCutLog,
    /// A peer looks for missing rows only at position 0.
    ChecksCutOnce,
    /// A fetched bundle waits for its writer's previous dot, as a pushed one does.
    HoldsFetchedBundles,
    /// A member never takes the rest of a cut log, even if no peer can serve a state transfer.
    NeverAcceptsGaps,
}
