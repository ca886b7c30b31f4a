//! Marks: a member's state at one moment, as one byte with a height, a glyph and a colour.
//!
//! The daemon's history stores marks. `chinwag top`, the web page and the simulator's plots draw them alike: height shows
//! how well a member does, colour shows why.

/// A member's state, as one observer sees it. Marks are ordered by severity, so a coarser picture is the maximum of a
/// finer one, and a fault of one second remains visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mark(u8);

/// The kind of a [`Mark`], without its degree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MarkKind {
    /// Nothing is recorded: the observer was off or paused, or did not know the member yet.
    Blank,
    /// The member is stopped.
    Stopped,
    /// The member is alive according to others. The observer is not connected to it.
    Indirect,
    /// The member answers and has every write.
    InSync,
    /// The member answers, and has lacked a write for at least a second.
    Behind,
    /// The member is alive in the member list, but has not answered for some seconds.
    Silent,
    /// The member is suspected.
    Suspect,
    /// The member is down.
    Down,
}

/// An sRGB colour.
pub type Rgb = [u8; 3];

/// The colour of the upper edge of a bar that is in sync. It is visible on light and on dark backgrounds.
pub const EDGE: Rgb = [0x3f, 0x9d, 0x84];

impl Mark {
    /// Nothing is recorded.
    pub const BLANK: Mark = Mark(0x00);
    /// The member is stopped.
    pub const STOPPED: Mark = Mark(0x10);
    /// The member is alive according to others.
    pub const INDIRECT: Mark = Mark(0x20);
    /// The member has every write.
    pub const IN_SYNC: Mark = Mark(0x30);
    /// The member is down.
    pub const DOWN: Mark = Mark(0x60);

    /// A member that lacks this many writes; the degree is 1 + log₂ of them.
    pub const fn behind(writes: u64) -> Mark {
        match writes.checked_ilog2() {
            None => Mark::IN_SYNC,
            Some(log) => Mark(0x30 | if log < 14 { log as u8 + 1 } else { 15 }),
        }
    }

    /// A member that has not answered for some seconds, with its suspicion level φ (see `chinwag-membership`).
    pub fn silent(phi: f64) -> Mark {
        Mark(0x40 | degree(phi))
    }

    /// A suspected member, with its suspicion level φ.
    pub fn suspect(phi: f64) -> Mark {
        Mark(0x50 | degree(phi))
    }

    /// The byte of the mark, as the daemon's history stores and sends it.
    pub const fn byte(self) -> u8 {
        self.0
    }

    /// The mark of a byte. An unknown byte, of a later version, is the nearest less severe kind.
    pub const fn from_byte(byte: u8) -> Mark {
        Mark(byte)
    }

    /// The kind of the mark.
    pub const fn kind(self) -> MarkKind {
        match self.0 {
            0x00..=0x0f => MarkKind::Blank,
            0x10..=0x1f => MarkKind::Stopped,
            0x20..=0x2f => MarkKind::Indirect,
            0x30 => MarkKind::InSync,
            0x31..=0x3f => MarkKind::Behind,
            0x40..=0x4f => MarkKind::Silent,
            0x50..=0x5f => MarkKind::Suspect,
            0x60.. => MarkKind::Down,
        }
    }
}

/// φ as a degree of 0 to 15.
fn degree(phi: f64) -> u8 {
    phi.clamp(0.0, 15.0) as u8
}

impl MarkKind {
    /// All kinds, the least severe first.
    pub const ALL: [MarkKind; 8] = [
        MarkKind::Blank,
        MarkKind::Stopped,
        MarkKind::Indirect,
        MarkKind::InSync,
        MarkKind::Behind,
        MarkKind::Silent,
        MarkKind::Suspect,
        MarkKind::Down,
    ];

    /// The state in words.
    pub const fn name(self) -> &'static str {
        match self {
            MarkKind::Blank => "nothing recorded",
            MarkKind::Stopped => "stopped",
            MarkKind::Indirect => "alive, as others say",
            MarkKind::InSync => "in sync",
            MarkKind::Behind => "behind",
            MarkKind::Silent => "not heard",
            MarkKind::Suspect => "suspected",
            MarkKind::Down => "down",
        }
    }

    /// The height of the bar in percent.
    pub const fn height(self) -> u8 {
        match self {
            MarkKind::Blank => 0,
            MarkKind::Stopped => 8,
            MarkKind::Down => 12,
            MarkKind::Silent | MarkKind::Suspect => 50,
            MarkKind::Behind => 78,
            MarkKind::Indirect | MarkKind::InSync => 100,
        }
    }

    /// The bar as one character of a terminal.
    pub const fn glyph(self) -> char {
        match self {
            MarkKind::Blank => ' ',
            MarkKind::Stopped => '·',
            MarkKind::Indirect | MarkKind::InSync => '▇',
            MarkKind::Behind => '▆',
            MarkKind::Silent => '░',
            MarkKind::Suspect => '▄',
            MarkKind::Down => '▁',
        }
    }

    /// The colour on a light background.
    pub const fn light(self) -> Rgb {
        match self {
            MarkKind::Blank => [0xe4, 0xe7, 0xea],
            MarkKind::Stopped | MarkKind::Silent => [0x7d, 0x85, 0x90],
            MarkKind::Indirect | MarkKind::InSync => [0xcf, 0xea, 0xe1],
            MarkKind::Behind => [0x3a, 0x78, 0xd4],
            MarkKind::Suspect => [0xc2, 0x7c, 0x00],
            MarkKind::Down => [0xc2, 0x34, 0x1a],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_ordered_by_severity() {
        let marks = [
            Mark::BLANK,
            Mark::STOPPED,
            Mark::INDIRECT,
            Mark::IN_SYNC,
            Mark::behind(1),
            Mark::behind(u64::MAX),
            Mark::silent(3.0),
            Mark::suspect(0.5),
            Mark::suspect(f64::INFINITY),
            Mark::DOWN,
        ];
        assert!(marks.is_sorted_by(|a, b| a < b), "{marks:?}");
        let mut kinds = marks.map(Mark::kind).to_vec();
        kinds.dedup();
        assert_eq!(kinds, MarkKind::ALL);
        assert_eq!((Mark::behind(0), Mark::behind(16).byte()), (Mark::IN_SYNC, 0x35));
    }

    #[test]
    fn every_byte_has_a_kind_and_no_byte_changes_on_the_way() {
        let kinds: Vec<MarkKind> = (0..=255).map(|byte| Mark::from_byte(byte).kind()).collect();
        assert!(kinds.is_sorted());
        assert!((0..=255).all(|byte| Mark::from_byte(byte).byte() == byte));
    }
}
