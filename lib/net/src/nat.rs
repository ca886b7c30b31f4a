//! NAT traversal: this node's external addresses.
//!
//! - `external_addresses` collects the addresses that peers observe, the router forwards,
//!   and the operator announces.
//! - `mapper` decides when to request a port mapping, and `mapped_port` speaks the router's protocols.
//! - `report` describes the result for `status` and `doctor`.
//!
//! Hole punching and the choice of relays are in `chinwag_membership`, circuits in `transport::relay`.
//! The steps, of which none runs on one LAN:
//!
//! | when | step | module |
//! |---|---|---|
//! | a peer across the internet connects | it reports our observed address, which enters our record | `external_addresses` |
//! | a member with a DNS name is dialled | the name is resolved beside the dial, and new addresses join it | `crate::dns` |
//! | a dial has run for 500 ms | a hole-punch request makes the peer dial too; a circuit is dialled | `transport::relay` |
//! | a better connection opens | it takes over the peer's queues | `transport::links` |
//! | no direct connection for 3 s | the router is asked for a port | `mapper` |

mod announced_host;
mod external_addresses;
mod mapped_port;
mod mapper;
mod report;

pub use announced_host::track_announced_host;
pub use external_addresses::ExternalAddresses;
pub use mapper::Mapper;
pub use report::NatReport;
