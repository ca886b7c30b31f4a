//! Accepting a loss that no other member can repair.

use serde::{Deserialize, Serialize};

/// The query of `POST /v1/accept-loss`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AcceptLossQuery {
    /// Give up the absent disk of the chunks, instead of the lost keys.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub disk: bool,
}

/// The reply to `POST /v1/accept-loss`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossAccepted {
    /// False if the daemon had no such loss, so that nothing has changed.
    pub accepted: bool,
    /// The paths of the files with saved keys that no other member has, for an import.
    pub unsent: Vec<String>,
    /// The wait for the members that may still return lost writes, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<crate::Problem>,
}
