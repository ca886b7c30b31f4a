//! The parts of a node that the benchmarks need and that the library hides. Not a stable interface.

use crate::config::Config;
use crate::handle::Handle;
use crate::library::{Node, Result};
use crate::net::transport::Network;
use chinwag_base::OverlayId;

/// Starts a node with exactly these settings.
pub async fn start(config: Config) -> Result<Node> {
    Handle::start(config).await.map(Node::new)
}

pub async fn overlay(node: &Node) -> Option<OverlayId> {
    Some(node.handle().overlay().await.ok()??.overlay())
}

/// The transport, through which a benchmark sends the frames of a hostile member.
pub async fn network(node: &Node) -> Option<Network> {
    node.state().engine().await.ok()?.network().cloned()
}
