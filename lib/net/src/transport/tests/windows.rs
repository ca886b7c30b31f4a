//! The send window on a real connection. `window/tests.rs` has its sizes in virtual time.

use super::harness::*;
use crate::transport::admission::exchange;
use crate::transport::lanes::window::Signal;
use crate::transport::{NetEvent, RETIRE_DELAY_MS};
use chinwag_base::Lane;
use futures::AsyncReadExt;
use libp2p::core::muxing::SubstreamBox;
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::time::timeout;

const FRAME_BYTES: usize = 100_000;
/// The frame with its length prefix.
const LANE_BYTES: usize = FRAME_BYTES + 4;

/// A peer that confirms bulk bytes only when the test says so.
struct Receiver {
    raw: RawPeer,
    lanes: [SubstreamBox; 3],
    read: usize,
}

impl Receiver {
    /// Connects to `node`, which then begins to send a large frame.
    async fn of_large_frame(node: &mut Node) -> Self {
        let mut raw = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
        let lanes = raw.lanes().await;
        node.until_connected(key(2).id()).await;
        node.network.send(key(2).id(), Lane::Bulk, 0, vec![7; FRAME_BYTES]).unwrap();
        Receiver { raw, lanes, read: 0 }
    }

    /// Reads the bulk lane until it has brought bytes and then pauses. Returns the number of those bytes.
    async fn read_until_pause(&mut self) -> usize {
        let before = self.read;
        let mut buffer = vec![0; LANE_BYTES];
        while self.read < LANE_BYTES {
            let wait = if self.read == before { TIMEOUT } else { Duration::from_millis(100) };
            let read = self.lanes[Lane::Bulk as usize].read(&mut buffer[self.read..]);
            let Ok(len) = timeout(wait, exchange::run_with_muxer(&mut self.raw.muxer, read)).await else {
                break;
            };
            self.read += len.unwrap();
        }
        self.read - before
    }

    async fn confirm(&mut self) {
        let signal = Signal::Read(NonZeroU64::new(self.read as u64).unwrap()).encode();
        let frame = [&(signal.len() as u32).to_be_bytes()[..], &signal].concat();
        self.raw.write(&mut self.lanes[Lane::Probe as usize], &frame).await;
    }

    /// Reads the rest of the frame, and checks that the node never sends most of it unconfirmed.
    async fn assert_paced(&mut self) {
        while self.read < LANE_BYTES {
            let unconfirmed = self.read_until_pause().await;
            assert!((1..FRAME_BYTES * 2 / 3).contains(&unconfirmed), "{unconfirmed} bytes");
            self.confirm().await;
        }
    }
}

#[tokio::test]
async fn a_large_frame_is_sent_only_as_its_bytes_are_confirmed() {
    for listen in [TCP, QUIC] {
        let mut node = Node::start(1, &[listen]).await;
        Receiver::of_large_frame(&mut node).await.assert_paced().await;
        let events = node.collect_events_for(1).await;
        assert!(!events.iter().any(|event| matches!(event, NetEvent::Frame { .. })), "{events:?}");
    }
}

#[tokio::test]
async fn a_replaced_connection_keeps_its_window_until_its_frame_has_ended() {
    let mut node = Node::start(1, &[TCP]).await;
    let mut retired = Receiver::of_large_frame(&mut node).await;
    retired.read_until_pause().await;

    let mut in_use = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
    let _lanes = in_use.lanes().await;
    node.wait_for_event(|event| matches!(event, NetEvent::Rerouted { .. }).then_some(())).await;
    fast_forward(2 * RETIRE_DELAY_MS).await;

    retired.confirm().await;
    retired.assert_paced().await;
    assert_eq!(retired.raw.read_frame(&mut retired.lanes[Lane::Bulk as usize]).await, [0; 0], "a goodbye");
}
