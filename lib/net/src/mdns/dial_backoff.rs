//! Back-off for dials to peers that announce themselves by mDNS.
//!
//! An announced peer that isn't connected is passed to membership, which dials it. If it still isn't
//! connected at a later announcement, the back-off doubles. So a node that announces our service but doesn't
//! admit us (a non-member, or an evicted member) is dialled ever more rarely.
//! Dials to unknown peers per minute and the number of tracked peers are bounded.

use chinwag_base::limits::{ADDRESSES_MAX, LAN_PEERS_MAX, LAN_UNKNOWN_DIALS_PER_MINUTE_MAX};
use chinwag_base::{Address, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first back-off, long enough for a dial of both transports.
const BACKOFF_MIN: Duration = Duration::from_secs(3);
/// The longest back-off for a peer that isn't a known member.
const BACKOFF_UNKNOWN_MAX: Duration = Duration::from_secs(3_600);
/// The longest back-off for a known member, which may have been unreachable only for a while.
const BACKOFF_MEMBER_MAX: Duration = Duration::from_secs(60);
const MINUTE: Duration = Duration::from_secs(60);

/// The membership protocol's view of an announced peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerStatus {
    Connected,
    /// A known member without a connection.
    Member,
    /// Not in the member list.
    Unknown,
}

#[derive(Debug)]
struct Peer {
    /// The peer's announced addresses, newest first.
    /// A member announces itself on each network that it shares with us.
    addresses: Vec<Address>,
    dials: u32,
    last_announced: Moment,
    next_dial: Moment,
}

/// The announced peers that aren't connected.
#[derive(Debug, Default)]
pub(super) struct DialBackoff {
    peers: BTreeMap<NodeId, Peer>,
    window_start: Moment,
    unknown_dials: usize,
}

impl DialBackoff {
    /// Records an announcement. Returns the addresses to dial, if a dial is due.
    pub(super) fn on_announcement(
        &mut self,
        now: Moment,
        peer: NodeId,
        addresses: &[Address],
        status: PeerStatus,
    ) -> Option<Vec<Address>> {
        if status == PeerStatus::Connected {
            self.peers.remove(&peer);
            return None;
        }
        if !self.peers.contains_key(&peer) && self.peers.len() >= LAN_PEERS_MAX {
            self.evict_most_failed();
        }
        let entry = self.peers.entry(peer).or_insert_with(|| Peer {
            addresses: Vec::new(),
            dials: 0,
            last_announced: now,
            next_dial: now,
        });
        entry.last_announced = now;
        let older: Vec<Address> =
            entry.addresses.iter().filter(|a| !addresses.contains(a)).copied().collect();
        entry.addresses = addresses.iter().copied().chain(older).take(ADDRESSES_MAX).collect();
        if now < entry.next_dial {
            return None;
        }
        if status == PeerStatus::Unknown {
            if now.since(self.window_start) >= MINUTE {
                self.window_start = now;
                self.unknown_dials = 0;
            }
            if self.unknown_dials >= LAN_UNKNOWN_DIALS_PER_MINUTE_MAX {
                return None;
            }
            self.unknown_dials += 1;
        }
        let longest = if status == PeerStatus::Member { BACKOFF_MEMBER_MAX } else { BACKOFF_UNKNOWN_MAX };
        entry.next_dial = now + (BACKOFF_MIN * (1 << entry.dials.min(11))).min(longest);
        entry.dials += 1;
        Some(entry.addresses.clone())
    }

    /// Peers that were dialled more than once without success, each with the time of its last announcement.
    pub(super) fn unreachable(&self) -> Vec<(NodeId, Moment)> {
        let dials = self.peers.iter().filter(|(_, entry)| entry.dials > 1);
        dials.map(|(peer, entry)| (*peer, entry.last_announced)).collect()
    }

    fn evict_most_failed(&mut self) {
        let worst =
            self.peers.iter().max_by_key(|(_, entry)| (entry.dials, entry.next_dial)).map(|(peer, _)| *peer);
        if let Some(peer) = worst {
            self.peers.remove(&peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u32) -> NodeId {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&n.to_be_bytes());
        NodeId::from_bytes(bytes)
    }

    fn at_second(s: u64) -> Moment {
        Moment::from_millis(s * 1_000)
    }

    fn address(n: u8) -> Address {
        format!("/ip4/10.0.0.{n}/tcp/7171").parse().unwrap()
    }

    #[test]
    fn failed_dials_back_off_exponentially() {
        let mut backoff = DialBackoff::default();
        // One announcement per second, for a day.
        let dials = |backoff: &mut DialBackoff, status| {
            (0..86_400)
                .filter(|s| backoff.on_announcement(at_second(*s), id(1), &[address(1)], status).is_some())
                .count()
        };
        let unknown = dials(&mut backoff, PeerStatus::Unknown);
        assert!((20..40).contains(&unknown), "{unknown}");
        assert_eq!(backoff.unreachable(), [(id(1), at_second(86_399))]);
        let member = dials(&mut DialBackoff::default(), PeerStatus::Member);
        assert!((1_400..1_500).contains(&member), "{member}");
    }

    #[test]
    fn a_connection_resets_the_backoff() {
        let mut backoff = DialBackoff::default();
        for s in 0..1_000 {
            backoff.on_announcement(at_second(s), id(1), &[address(1)], PeerStatus::Unknown);
        }
        assert_eq!(
            backoff.on_announcement(at_second(1_000), id(1), &[address(1)], PeerStatus::Connected),
            None
        );
        assert!(backoff.unreachable().is_empty());
        assert_eq!(
            backoff.on_announcement(at_second(1_001), id(1), &[address(1)], PeerStatus::Member),
            Some(vec![address(1)])
        );
    }

    #[test]
    fn addresses_from_several_networks_are_merged_newest_first() {
        let mut backoff = DialBackoff::default();
        assert_eq!(
            backoff.on_announcement(at_second(0), id(1), &[address(1)], PeerStatus::Member),
            Some(vec![address(1)])
        );
        assert_eq!(backoff.on_announcement(at_second(1), id(1), &[address(2)], PeerStatus::Member), None);
        let both = backoff.on_announcement(at_second(9), id(1), &[address(2)], PeerStatus::Member);
        assert_eq!(both, Some(vec![address(2), address(1)]));
        for n in 0..=255 {
            backoff.on_announcement(at_second(10), id(1), &[address(n)], PeerStatus::Member);
        }
        let all = backoff.on_announcement(at_second(99), id(1), &[address(1)], PeerStatus::Member).unwrap();
        assert_eq!((all.len(), all[0]), (ADDRESSES_MAX, address(1)));
    }

    #[test]
    fn announcements_of_unknown_peers_cause_bounded_dials_and_memory_use() {
        let mut backoff = DialBackoff::default();
        let dialled = (0..10_000).filter(|n| {
            backoff
                .on_announcement(at_second(u64::from(*n) / 1_000), id(*n), &[address(1)], PeerStatus::Unknown)
                .is_some()
        });
        assert_eq!(dialled.count(), LAN_UNKNOWN_DIALS_PER_MINUTE_MAX);
        assert!(backoff.peers.len() <= LAN_PEERS_MAX, "{}", backoff.peers.len());
        // A known member is still dialled, and an unknown peer in the next minute.
        assert!(
            backoff.on_announcement(at_second(10), id(70_000), &[address(2)], PeerStatus::Member).is_some()
        );
        assert!(
            backoff.on_announcement(at_second(61), id(70_001), &[address(2)], PeerStatus::Unknown).is_some()
        );
    }
}
