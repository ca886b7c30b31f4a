use serde::{Deserialize, Serialize};

/// The properties of a shared file besides its name and its bytes.
/// The member that puts the file chooses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileAttributes {
    /// Whether the bytes are a tar archive of one folder.
    pub folder: bool,
    /// The permission bits, as on Unix.
    pub mode: Option<u32>,
    /// The time of the last change to the original.
    pub modified_unix_s: Option<u64>,
}
