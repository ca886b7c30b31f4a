//! Saves the state that changes without a request of the node.
//!
//! That is the age of each expiring value, the progress of the check of the blobs, and the writes that each
//! member has acknowledged. An outdated copy of these loses no data, so they are saved only now and then.

use super::Storage;
use super::acknowledged::AcknowledgedClocks;
use super::ages::AgesFile;
use chinwag_base::Moment;
use chinwag_crdt::Clock;
use chinwag_node::Node;
use chinwag_os::{clock, lock};

/// Saves the state for which the node makes no request. It belongs to the task that owns the node.
pub struct Saver {
    storage: Storage,
    ages: AgesFile,
    /// `None` until the node has its keys.
    acknowledged: Option<AcknowledgedClocks>,
}

impl Saver {
    pub(super) fn new(storage: Storage, ages: AgesFile) -> Self {
        Saver { storage, ages, acknowledged: None }
    }

    /// Call this once the node has received its keys.
    pub fn on_recovered(&mut self, now: Moment, node: &Node) {
        self.acknowledged = Some(AcknowledgedClocks::new(node.gossip(), now));
    }

    /// Call this once a second. It doesn't wait for the disk.
    pub async fn save_if_due(&mut self, now: Moment, node: &mut Node) {
        if let Some(acknowledged) = &mut self.acknowledged {
            acknowledged.store_if_due(node.gossip(), &self.storage.state, now);
        }
        let has_values =
            *node.gossip().replica().clock() != Clock::default() || node.dht().store().usage().records > 0;
        if self.ages.is_due(now, has_values) {
            self.ages.save(now, node).await;
        }
    }

    /// Saves for the last time. Later requests are refused. Returns the node for [`Storage::close`], if it
    /// has received its keys.
    pub async fn finish(mut self, mut node: Node) -> Option<Node> {
        let members = lock(&self.storage.members).take();
        if let Some(members) = members {
            members.close().await;
        }
        if let Some(acknowledged) = &mut self.acknowledged {
            acknowledged.store(node.gossip(), &self.storage.state);
        }
        self.ages.close(clock::now(), &mut node).await;
        self.storage.stop_threads();
        self.acknowledged.map(|_| node)
    }
}
