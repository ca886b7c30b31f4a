//! The quorums that a client can choose: how many owners of a record must answer a put or a get.
//!
//! For example, a record has three owners, and ada is cut off from the other two. She meets neither
//! [`Quorum::ALL`] nor [`Quorum::MAJORITY`], because offline and silent members count, as they do when a
//! client waits for a replicated key. Only [`Quorum::ONLINE`] and the default, a majority of the online
//! owners, shrink to the members that answer, so with those she can work alone.

/// The owners that must answer an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quorum {
    size: Size,
    awaits_offline: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Size {
    Online,
    Majority,
    All,
    Count(usize),
}

impl Quorum {
    /// The owners that are online at the start, without those that go offline or fall silent.
    pub const ONLINE: Quorum = Quorum::new(Size::Online);
    pub const MAJORITY: Quorum = Quorum::new(Size::Majority);
    pub const ALL: Quorum = Quorum::new(Size::All);

    pub const fn of(owners: usize) -> Self {
        Quorum::new(Size::Count(owners))
    }

    const fn new(size: Size) -> Self {
        Quorum { size, awaits_offline: false }
    }

    /// With `true`, the operation waits until its deadline for offline members to return. Otherwise it ends
    /// as soon as too few members are online, once those have answered.
    #[must_use]
    pub const fn awaiting_offline(self, awaits_offline: bool) -> Self {
        Quorum { awaits_offline, ..self }
    }

    pub(crate) fn awaits_offline(self) -> bool {
        self.awaits_offline && self.size != Size::Online
    }

    /// The number of answers for a record that has `full` owners while every member is online;
    /// `None` for [`Quorum::ONLINE`], whose size depends on the members that answer.
    pub fn fixed_size(self, full: usize) -> Option<usize> {
        match self.size {
            Size::Online => None,
            Size::Majority => Some(full / 2 + 1),
            Size::All => Some(full.max(1)),
            Size::Count(owners) => Some(owners),
        }
    }
}
