//! A member's liveness and replication state at one moment, as one byte.
//!
//! The daemon's history stores one for each member and second; `chinwag top` and the web page draw them.

/// A member's state, as the local daemon sees it. Values are ordered by severity, so taking the maximum over
/// an interval keeps a one-second fault visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MemberHealth(u8);

/// The kind of a [`MemberHealth`], without the degree (writes behind, or suspicion level).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HealthKind {
    /// Nothing is recorded: the local daemon was off or paused, or did not know the member yet.
    Blank,
    /// The local machine slept. Only the local daemon has this state.
    Asleep,
    Stopped,
    /// Other members report the member as alive. The local daemon is not connected to it.
    Indirect,
    /// The member answers and has every write.
    InSync,
    /// The member answers, and has lacked a write for at least a second.
    Behind,
    /// The member is alive in the member list, but has not answered for some seconds.
    Silent,
    Suspect,
    /// The member is down by the local daemon's evidence alone, so the local network may be at fault.
    Unreachable,
    Down,
}

impl MemberHealth {
    /// Nothing is recorded.
    pub const BLANK: MemberHealth = MemberHealth(0x00);
    pub const ASLEEP: MemberHealth = MemberHealth(0x01);
    pub const STOPPED: MemberHealth = MemberHealth(0x10);
    /// Other members report the member as alive; the local daemon is not connected to it.
    pub const INDIRECT: MemberHealth = MemberHealth(0x20);
    /// The member has every write.
    pub const IN_SYNC: MemberHealth = MemberHealth(0x30);
    pub const UNREACHABLE: MemberHealth = MemberHealth(0x5f);
    pub const DOWN: MemberHealth = MemberHealth(0x60);

    /// The state of a member that lacks `writes` writes. The degree is 1 + log₂(`writes`).
    pub const fn behind(writes: u64) -> MemberHealth {
        match writes.checked_ilog2() {
            None => MemberHealth::IN_SYNC,
            Some(log) => MemberHealth(0x30 | if log < 14 { log as u8 + 1 } else { 15 }),
        }
    }

    /// A member that has not answered for some seconds, with its suspicion level φ (see
    /// `chinwag-membership`).
    pub fn silent(phi: f64) -> MemberHealth {
        MemberHealth(0x40 | degree(phi))
    }

    /// A suspected member, with its suspicion level φ.
    pub fn suspect(phi: f64) -> MemberHealth {
        MemberHealth(0x50 | degree(phi))
    }

    /// The byte, as the daemon's history stores and sends it.
    pub const fn byte(self) -> u8 {
        self.0
    }

    /// Decodes a byte. A byte defined by a later version maps to the nearest less severe kind.
    pub const fn from_byte(byte: u8) -> MemberHealth {
        MemberHealth(byte)
    }

    /// The kind, without the degree.
    pub const fn kind(self) -> HealthKind {
        match self.0 {
            0x00 => HealthKind::Blank,
            0x01..=0x0f => HealthKind::Asleep,
            0x10..=0x1f => HealthKind::Stopped,
            0x20..=0x2f => HealthKind::Indirect,
            0x30 => HealthKind::InSync,
            0x31..=0x3f => HealthKind::Behind,
            0x40..=0x4f => HealthKind::Silent,
            0x50..=0x5e => HealthKind::Suspect,
            0x5f => HealthKind::Unreachable,
            0x60.. => HealthKind::Down,
        }
    }
}

/// Clamps the suspicion level φ to 0..=14, so that it fits four bits and leaves the last value free.
fn degree(phi: f64) -> u8 {
    phi.clamp(0.0, 14.0) as u8
}

impl HealthKind {
    /// All kinds, the least severe first.
    pub const ALL: [HealthKind; 10] = [
        HealthKind::Blank,
        HealthKind::Asleep,
        HealthKind::Stopped,
        HealthKind::Indirect,
        HealthKind::InSync,
        HealthKind::Behind,
        HealthKind::Silent,
        HealthKind::Suspect,
        HealthKind::Unreachable,
        HealthKind::Down,
    ];

    /// The state in words.
    pub const fn name(self) -> &'static str {
        match self {
            HealthKind::Blank => "nothing recorded",
            HealthKind::Asleep => "asleep",
            HealthKind::Stopped => "stopped",
            HealthKind::Indirect => "alive, as others say",
            HealthKind::InSync => "in sync",
            HealthKind::Behind => "behind",
            HealthKind::Silent => "silent",
            HealthKind::Suspect => "suspected",
            HealthKind::Unreachable => "unreachable",
            HealthKind::Down => "down",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_health_values_are_ordered_by_severity() {
        let values = [
            MemberHealth::BLANK,
            MemberHealth::ASLEEP,
            MemberHealth::STOPPED,
            MemberHealth::INDIRECT,
            MemberHealth::IN_SYNC,
            MemberHealth::behind(1),
            MemberHealth::behind(u64::MAX),
            MemberHealth::silent(3.0),
            MemberHealth::suspect(0.5),
            MemberHealth::suspect(f64::INFINITY),
            MemberHealth::UNREACHABLE,
            MemberHealth::DOWN,
        ];
        assert!(values.is_sorted_by(|a, b| a < b), "{values:?}");
        let mut kinds = values.map(MemberHealth::kind).to_vec();
        kinds.dedup();
        assert_eq!(kinds, HealthKind::ALL);
        assert_eq!((MemberHealth::behind(0), MemberHealth::behind(16).byte()), (MemberHealth::IN_SYNC, 0x35));
    }

    #[test]
    fn every_byte_decodes_to_a_health_kind_and_round_trips() {
        let kinds: Vec<HealthKind> = (0..=255).map(|byte| MemberHealth::from_byte(byte).kind()).collect();
        assert!(kinds.is_sorted());
        assert!((0..=255).all(|byte| MemberHealth::from_byte(byte).byte() == byte));
    }
}
