//! The daemon's name, socket path and entry in the runtime directory,
//! by which local clients and daemons find it.

use chinwag_api::runtime::{Claim, Entry};
use chinwag_os::lock;
use std::path::PathBuf;
use std::sync::Mutex;

/// The daemon's claim on its name. It is empty for a daemon without an API, and after
/// [`Registration::release`].
pub(crate) struct Registration(Mutex<Option<ClaimedName>>);

struct ClaimedName {
    claim: Claim,
    /// The runtime directory entry that was written last.
    published: Option<Entry>,
}

impl Registration {
    pub(super) fn new(claim: Option<Claim>) -> Self {
        Registration(Mutex::new(claim.map(|claim| ClaimedName { claim, published: None })))
    }

    /// The path of the API's socket; empty without a claim.
    pub(crate) fn socket(&self) -> PathBuf {
        lock(&self.0).as_ref().map(|claimed| claimed.claim.socket().to_owned()).unwrap_or_default()
    }

    /// Replaces the claim. The new claim has no runtime entry until the next `publish`.
    pub(crate) fn replace(&self, claim: Claim) {
        *lock(&self.0) = Some(ClaimedName { claim, published: None });
    }

    /// Removes the runtime entry, but keeps the claim on the name.
    pub(crate) fn withdraw(&self) {
        if let Some(claimed) = lock(&self.0).as_ref() {
            claimed.claim.withdraw();
        }
    }

    /// Frees the name for other daemons.
    pub(crate) fn release(&self) {
        lock(&self.0).take();
    }

    /// Writes the entry that `entry` builds for the socket's path, if it has changed or its file was deleted.
    /// Returns whether it was written.
    pub(super) fn publish(&self, entry: impl FnOnce(PathBuf) -> Entry) -> Result<bool, String> {
        let mut claimed = lock(&self.0);
        let Some(ClaimedName { claim, published }) = claimed.as_mut() else { return Ok(false) };
        let entry = entry(claim.socket().to_owned());
        if published.as_ref() == Some(&entry) && !is_entry_deleted(claim) {
            return Ok(false);
        }
        claim.publish(&entry).map_err(|error| error.to_string())?;
        *published = Some(entry);
        Ok(true)
    }

    /// Whether the entry's file must be written again, for example after a cleaner of temporary directories
    /// ran.
    pub(crate) fn is_entry_deleted(&self) -> bool {
        lock(&self.0).as_ref().is_some_and(|claimed| is_entry_deleted(&claimed.claim))
    }
}

/// Whether the entry's file is missing while the socket exists.
/// Without the socket, a new entry would mislead clients.
fn is_entry_deleted(claim: &Claim) -> bool {
    !claim.is_published() && claim.socket().exists()
}
