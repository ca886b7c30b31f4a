//! Saves the state that changes without a request of the node.
//!
//! That is the age of each expiring value, the progress of the check of the blobs, and the writes that each
//! member has acknowledged or is reported to have. An outdated copy of these loses no data, so they are saved
//! only now and then.

use super::Storage;
use super::acknowledged::AcknowledgedClocks;
use super::ages::AgesFile;
use super::matrix::MatrixFile;
use crate::layout::DataFile;
use chinwag_base::Moment;
use chinwag_crdt::Clock;
use chinwag_node::Node;
use chinwag_os::{clock, lock};

/// Saves the state for which the node makes no request. It belongs to the task that owns the node.
pub struct Saver {
    storage: Storage,
    ages: AgesFile,
    /// `None` until the node has its keys.
    clocks: Option<(AcknowledgedClocks, MatrixFile)>,
}

impl Saver {
    pub(super) fn new(storage: Storage, ages: AgesFile) -> Self {
        Saver { storage, ages, clocks: None }
    }

    /// Call this once the node has received its keys.
    pub fn on_recovered(&mut self, now: Moment, node: &Node) {
        let matrix = MatrixFile::new(self.storage.dir.file(DataFile::Matrix), node.gossip().matrix());
        self.clocks = Some((AcknowledgedClocks::new(node.gossip(), now), matrix));
    }

    /// Call this once a second. It doesn't wait for the disk.
    pub async fn save_if_due(&mut self, now: Moment, node: &mut Node) {
        if let Some((acknowledged, matrix)) = &mut self.clocks
            && acknowledged.is_due(node.gossip(), now)
        {
            acknowledged.store(node.gossip(), &self.storage.state);
            matrix.save_if_changed(node.gossip().matrix());
        }
        let has_values =
            *node.gossip().replica().clock() != Clock::default() || node.dht().store().usage().records > 0;
        if self.ages.is_due(now, has_values) {
            self.ages.save(now, node).await;
        }
    }

    /// Saves for the last time. Later requests are refused. Returns the node for [`Storage::close`], if it
    /// has received its keys.
    pub async fn finish(self, mut node: Node) -> Option<Node> {
        let members = lock(&self.storage.members).take();
        if let Some(members) = members {
            members.close().await;
        }
        let is_recovered = self.clocks.is_some();
        if let Some((mut acknowledged, matrix)) = self.clocks {
            acknowledged.store(node.gossip(), &self.storage.state);
            matrix.close(node.gossip().matrix()).await;
        }
        self.ages.close(clock::now(), &mut node).await;
        self.storage.stop_threads();
        is_recovered.then_some(node)
    }
}
