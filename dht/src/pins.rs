//! Pins: the marks that make owners keep the blobs of files.
//!
//! A file's name is a key of the replicated state, and its content is blobs in the DHT. Before ada uploads a
//! file, she writes a key for it. The id of that write, its [`Dot`], is the file's *pin*, and each of the
//! blobs carries it. A blob that several files share has the pins of all of them. The owner bob looks a pin
//! up in his own replica of the state:
//!
//! - If he hasn't applied that write, he doesn't know of the file yet, and keeps the blob.
//! - If he has applied it and has a value for it, the value says whether the file exists or is removed.
//! - If he has applied it and the value is gone, the file was deleted for good, and the pin is *released*. He
//!   drops that pin, and deletes a blob with its last pin.
//!
//! So a name that is merely absent deletes nothing, for example on a newcomer or after a backup was restored.
//! By the same rule, an observed-remove set tells a removed element from one that hasn't arrived (Almeida,
//! Shoker, Baquero: *Delta state replicated data types*, 2018, section 7).

use chinwag_base::limits::BLOB_PINS_MAX;
use chinwag_crdt::{Clock, Dot};
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::{BTreeMap, BTreeSet};

/// The pins of one blob, sorted. A stored or received blob has at most [`BLOB_PINS_MAX`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Pins(Box<[Dot]>);

impl Pins {
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().copied()
    }

    pub fn contains(&self, pin: Dot) -> bool {
        self.0.binary_search(&pin).is_ok()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no pin.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn union(&self, other: &Pins) -> Pins {
        self.iter().chain(other.iter()).collect()
    }
}

impl FromIterator<Dot> for Pins {
    fn from_iter<I: IntoIterator<Item = Dot>>(pins: I) -> Self {
        Pins(BTreeSet::from_iter(pins).into_iter().collect())
    }
}

impl<'de> Deserialize<'de> for Pins {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let pins = Vec::<Dot>::deserialize(deserializer)?;
        if pins.len() > BLOB_PINS_MAX || !pins.is_sorted_by(|one, next| one < next) {
            return Err(de::Error::custom("a blob's pins are too many, or not in order"));
        }
        Ok(Pins(pins.into()))
    }
}

/// Encodes pins as [`chinwag_crdt::Dots`]. The versions of a file mostly have one writer,
/// and then cost a byte each.
pub(crate) mod by_replica {
    use super::{BLOB_PINS_MAX, Pins};
    use chinwag_crdt::Dots;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(pins: &Pins, serializer: S) -> Result<S::Ok, S::Error> {
        Dots::from_iter(pins.iter()).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Pins, D::Error> {
        let dots = Dots::deserialize(deserializer)?;
        if dots.len() > BLOB_PINS_MAX {
            return Err(de::Error::custom("a blob's pins are too many"));
        }
        // One byte of a frame becomes a pin of 48, so the list is allocated once.
        // The dots are already sorted.
        let mut pins = Vec::with_capacity(dots.len());
        pins.extend(dots.iter());
        Ok(Pins(pins.into()))
    }
}

/// What a pin asks of the owners, from the weakest claim to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PinState {
    /// The file is purged or has expired, or its upload was abandoned.
    Released,
    /// The file is removed, and the removal can be undone. Owners keep the blobs while they have room, and
    /// don't hand them off.
    Removed,
    /// Damage to this node's disk has destroyed the file's name, and no member has it. The node keeps the
    /// blobs until an operator deletes them. It doesn't hand them off, because no other owner could ever
    /// release the pin.
    Nameless,
    /// The file has a name or is being uploaded, or the replica doesn't know the pin yet.
    Held,
}

/// Which blobs an owner may delete for lack of a held pin.
///
/// When a new version replaces a file, an owner may learn that the old pin is released before the shared
/// blobs get the new pin. So it first reads the *manifest* of each named or removed file, which
/// [lists](crate::Input::Listed) the file's blobs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CollectionMode {
    /// None, because manifests are yet to be read.
    Paused,
    /// Only those whose room is needed, because a manifest can't be reached.
    ForRoom {
        /// The pins of the removed versions that have the name of such a file. It probably shares most of
        /// their blobs, so these go last.
        replaced: Pins,
    },
    /// All of them, because the owner waits for no manifest.
    #[default]
    All,
}

impl CollectionMode {
    pub(crate) fn replaced(&self) -> impl Iterator<Item = Dot> + '_ {
        let pins: &[Dot] = match self {
            CollectionMode::ForRoom { replaced } => &replaced.0,
            CollectionMode::Paused | CollectionMode::All => &[],
        };
        pins.iter().copied()
    }
}

/// The state of every pin, according to one replica at one time. The default releases nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PinStates {
    clock: Clock,
    present: BTreeMap<Dot, PinState>,
}

impl PinStates {
    /// `present` must have each pin for which the replica with this `clock` has a value: all others that
    /// `clock` covers are released.
    pub fn new(clock: Clock, present: BTreeMap<Dot, PinState>) -> Self {
        PinStates { clock, present }
    }

    pub fn of(&self, pin: Dot) -> PinState {
        match self.present.get(&pin) {
            Some(state) => *state,
            None if self.clock.covers(pin) => PinState::Released,
            None => PinState::Held,
        }
    }
}
