//! The fields that a merged log adds to an event when it tells several events in one line. No daemon logs them.

/// On a verdict: the phi of the suspicion before it.
pub const SUSPECTED_PHI: &str = "suspected_phi";
/// On a waking: the members that the machine has reached.
pub const REACHED: &str = "reached";
/// On a waking: the members that it hasn't reached.
pub const UNREACHED: &str = "unreached";
/// On a waking: the members for which it has left writes in the mail.
pub const MAILED: &str = "mailed";
/// On a waking, or on a receipt after it: the number of missed writes that have arrived.
pub const WRITES: &str = "fetched";
/// The authors of those writes.
pub const AUTHORS: &str = "from";
/// Their keys.
pub const KEYS: &str = "keys";
/// The way on which they have all arrived, such as `mail`.
pub const DETOUR: &str = "by";

/// All of these.
pub const FIELDS: [&str; 8] = [SUSPECTED_PHI, REACHED, UNREACHED, MAILED, WRITES, AUTHORS, KEYS, DETOUR];
