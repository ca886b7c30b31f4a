//! This machine as the internet sees it.
//!
//! - `exposure` collects its public addresses: those that peers see, that the router forwards, and that the operator announces.
//! - `mapper` decides when to ask the router for a port mapping, and `gateway` asks it.
//! - `meeting` exchanges addresses through the BitTorrent DHT, as encrypted `note`s, when all members have moved.
//! - `report` puts the result into words for `status` and `doctor`.
//!
//! Knocks and the choice of relays are in `chinwag_membership`, circuits in `network::relay`.

mod external_addresses;
mod mapped_port;
mod mapper;
pub(crate) mod rendezvous;
mod report;

pub(crate) use external_addresses::Exposure;
pub(crate) use mapper::Mapper;
pub(crate) use report::Report;
