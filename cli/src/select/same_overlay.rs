//! Keeps a command that runs for long to the overlay in which it began.
//!
//! For example, `chinwag watch vimrc --to ~/.vimrc` runs while its machine leaves `home`, and joins `work`.
//! The daemon has the same user and data directory afterwards, but a member of `work` must not write that
//! file. Overlays are compared by their ids, so a machine that joins the same one again keeps its commands.

use super::Selection;
use chinwag_api::{Client, Failure, Kind, Overlay};
use std::time::Duration;

/// The interval at which a command looks for a change of the overlay. A daemon keeps its streams open when it
/// joins.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whether a command that only reads has failed because its daemon has joined another overlay.
pub(crate) fn is_overlay_change(failure: &Failure) -> bool {
    failure.kind == Kind::HasOverlay
}

impl Selection {
    /// Asks the daemon for its overlay. Call this before you act on its values: the entry that
    /// [`client`](Self::client) checks is updated a moment after a join, and a forwarded socket has none.
    ///
    /// # Errors
    /// `has_overlay` if it is another than at first, `no_overlay` if the daemon has lost its overlay,
    /// or the error of the request.
    pub(crate) async fn check_overlay(&self, client: &Client) -> Result<(), Failure> {
        match client.status().await?.overlay {
            Some(overlay) => self.keep_to(&overlay),
            None if self.overlay.get().is_none() => Ok(()),
            None => Err(Failure::new(Kind::NoOverlay, "the daemon no longer belongs to an overlay")),
        }
    }

    /// Runs `command`, and ends it with an error once its daemon belongs to another overlay.
    pub(crate) async fn in_same_overlay<T, E: From<Failure>>(
        &self,
        command: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        tokio::select! {
            // The command selects its daemon first, for example by `--data`.
            biased;
            ended = command => ended,
            failure = self.overlay_change() => Err(failure.into()),
        }
    }

    async fn overlay_change(&self) -> Failure {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let checked = match self.client() {
                Ok(forwarded) if self.first_reached.get().is_none() => self.check_overlay(&forwarded).await,
                found => found.map(drop),
            };
            if let Err(failure) = checked
                && is_overlay_change(&failure)
            {
                return failure;
            }
        }
    }

    /// Records the first overlay of the command's daemon, and refuses each other one.
    pub(super) fn keep_to(&self, overlay: &Overlay) -> Result<(), Failure> {
        if *self.overlay.get_or_init(|| overlay.id) == overlay.id {
            return Ok(());
        }
        let name = &overlay.name;
        Err(Failure::new(Kind::HasOverlay, format!("the daemon now belongs to another overlay, {name}"))
            .because("a command stays with the overlay in which it began")
            .hint(format!("run the command again, if it is meant for {name}")))
    }
}
