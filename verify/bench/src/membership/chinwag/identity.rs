//! Identities of the members. Keys and grants are created once for all runs of a process,
//! because they don't affect timing.

use chinwag_base::{Generation, Grant, Keypair, NodeId, OverlayId, Role};
use chinwag_membership::Identity;
use std::collections::BTreeMap;

/// All identities of an overlay.
#[derive(Debug)]
pub struct Identities {
    overlay: OverlayId,
    all: Vec<Identity>,
}

impl Identities {
    /// Creates the identities of `count` members.
    pub fn new(count: usize) -> Self {
        let root = Keypair::from_secret([255; 32]);
        let identity = |n: usize| {
            let mut secret = [7; 32];
            secret[..8].copy_from_slice(&(n as u64).to_le_bytes());
            let keypair = Keypair::from_secret(secret);
            let address = format!("/ip4/10.0.{}.{}/tcp/7171", n / 256, n % 256);
            Identity {
                grant: Grant::by_root(&root, keypair.id(), Role::Member),
                name: format!("node-{n}").parse().expect("a name, because it is short and plain"),
                generation: Generation::new(1),
                addresses: vec![address.parse().expect("an address, because n is below 65,536")],
                host: None,
                tags: BTreeMap::new(),
                keypair,
            }
        };
        Identities { overlay: OverlayId::of_root(&root.id()), all: (0..count).map(identity).collect() }
    }

    /// The id of the overlay that the members belong to.
    pub fn overlay(&self) -> OverlayId {
        self.overlay
    }

    /// The identity of the member with this index.
    pub fn identity(&self, member: usize) -> Identity {
        self.all[member].clone()
    }

    /// The node id of the member with this index.
    pub fn id(&self, member: usize) -> NodeId {
        self.all[member].keypair.id()
    }
}
