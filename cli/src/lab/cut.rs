//! Delivers a simulated partition to one daemon.
//!
//! A daemon that starts reads the partition from a file, before it connects to any peer. A running daemon
//! gets a request. It may be paused, so a request has no timeout, and the next one waits for its reply:
//! a daemon that found a cut and a heal in its queue could apply them in the wrong order.

use chinwag_api::{Client, LabCut};
use chinwag_base::NodeId;
use futures::FutureExt as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinHandle;

pub(super) struct CutDelivery {
    file: PathBuf,
    cut: LabCut,
    needs_request: bool,
    /// The request under way, which returns whether it has succeeded.
    request: Option<JoinHandle<bool>>,
}

impl CutDelivery {
    /// Stores the members that the daemon with the directory `data` must ignore from its start.
    pub(super) fn new(data: &Path, ids: Vec<NodeId>) -> io::Result<Self> {
        let file = data.join(LabCut::FILE);
        let delivery = CutDelivery { file, cut: LabCut { ids }, needs_request: false, request: None };
        delivery.store()?;
        Ok(delivery)
    }

    /// Replaces the members that the daemon must ignore.
    pub(super) fn set(&mut self, ids: Vec<NodeId>) -> io::Result<()> {
        self.cut = LabCut { ids };
        self.needs_request = true;
        self.store()
    }

    fn store(&self) -> io::Result<()> {
        if !self.cut.ids.is_empty() {
            return chinwag_os::fs::replace(&self.file, &serde_json::to_vec(&self.cut)?);
        }
        match std::fs::remove_file(&self.file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Sends or repeats the request if necessary. Returns whether the daemon has the current partition.
    pub(super) fn poll(&mut self, client: Client) -> bool {
        if let Some(request) = &mut self.request {
            let Some(result) = request.now_or_never() else { return false };
            self.needs_request |= !matches!(result, Ok(true));
            self.request = None;
        }
        if std::mem::take(&mut self.needs_request) {
            let ids = self.cut.ids.clone();
            let client = client.with_timeout(Duration::MAX);
            self.request = Some(tokio::spawn(async move { client.lab_cut(ids).await.is_ok() }));
        }
        self.request.is_none()
    }
}
