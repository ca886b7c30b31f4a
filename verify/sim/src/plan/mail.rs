//! The parts of a plan that concern mail.

use serde::{Deserialize, Serialize};

/// The one carrier of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MailCarrier {
    /// The first relay server.
    Relay,
    /// A folder that each host has.
    Folder,
}

/// How the carrier treats the letters. Each fault hits about half of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CarrierMode {
    #[default]
    Sound,
    /// It confirms a put, and loses the letter.
    Dropping,
    /// It hides a new letter from its recipient, until the next change of the mode.
    Delaying,
    /// It changes a byte of a new letter, or cuts it short.
    Damaging,
    /// It brings deleted letters back.
    Resurrecting,
    /// It answers a get with another letter.
    Swapping,
    /// It fails to read each large letter, like a placeholder that is only online.
    Unreadable,
    /// It has lost all its letters when this mode begins.
    Erased,
    /// It refuses each request, like an unplugged stick.
    Absent,
    /// It answers only when this mode has ended.
    Hanging,
}
