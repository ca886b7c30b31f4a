//! Frames on lanes: delivery, backpressure and protocol violations.

use super::harness::*;
use crate::transport::{DisconnectReason, NetEvent, SendError};
use chinwag_base::Lane;
use chinwag_base::limits::BULK_QUEUE_BYTES_MAX;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn two_networks_exchange_frames_on_all_lanes() {
    // Many containers have no IPv6. The gate's machine must have it, for `tests/overlay`.
    let has_ipv6 = std::net::UdpSocket::bind("[::1]:0").is_ok();
    let addresses: &[&str] = if has_ipv6 { &[TCP, QUIC, TCP6, QUIC6] } else { &[TCP, QUIC] };
    for listen in addresses {
        let (mut a, mut b) = pair(listen).await;
        for lane in Lane::ALL {
            for size in [1, 100, lane.frame_bytes_max()] {
                a.network.send(b.id, lane, 0, vec![7; size]).unwrap();
                assert_eq!(b.frame().await, (a.id, lane, vec![7; size]));
                b.network.send(a.id, lane, 0, vec![8; size]).unwrap();
                assert_eq!(a.frame().await, (b.id, lane, vec![8; size]));
            }
            for size in [0, lane.frame_bytes_max() + 1] {
                assert_eq!(a.network.send(b.id, lane, 0, vec![0; size]), Err(SendError::Length));
            }
        }
        assert_eq!(a.network.send(key(9).id(), Lane::Probe, 0, vec![1]), Err(SendError::NotConnected));
    }
}

#[tokio::test]
async fn three_nodes_exchange_frames() {
    let mut nodes = Vec::new();
    for seed in 1..=3 {
        nodes.push(Node::start(seed, &[TCP, QUIC]).await);
    }
    let [a, b, c] = &mut nodes[..] else { panic!("three") };
    connect(a, b).await;
    connect(a, c).await;
    connect(b, c).await;
    for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 2)] {
        let from_id = nodes[from].id;
        let to_id = nodes[to].id;
        nodes[from].network.send(to_id, Lane::Gossip, 0, vec![from as u8 + 1]).unwrap();
        assert_eq!(nodes[to].frame().await, (from_id, Lane::Gossip, vec![from as u8 + 1]));
    }
}

#[tokio::test]
async fn probe_round_trips_complete_while_the_clock_is_paused() {
    let (mut a, mut b) = pair(TCP).await;
    tokio::time::pause();
    // A paused clock doesn't advance while a blocking task runs.
    let (_release, released) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || released.recv_timeout(TIMEOUT));
    let start_time = Instant::now();
    for _ in 0..200 {
        a.network.send(b.id, Lane::Probe, 0, vec![1; 60]).unwrap();
        b.frame().await;
        b.network.send(a.id, Lane::Probe, 0, vec![2; 60]).unwrap();
        a.frame().await;
    }
    assert_eq!(start_time.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn many_frames_arrive_in_order_and_none_is_lost() {
    let (a, mut b) = pair(TCP).await;
    let b_id = b.id;
    let sender = async {
        for i in 0..500u32 {
            let frame = [i.to_be_bytes().to_vec(), vec![0; 50_000]].concat();
            while a.network.send(b_id, Lane::Bulk, 0, frame.clone()).is_err() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    };
    let receiver = async {
        for i in 0..500u32 {
            let (_, _, bytes) = b.frame().await;
            assert_eq!(bytes[..4], i.to_be_bytes());
            assert_eq!(bytes.len(), 50_004);
        }
    };
    tokio::join!(sender, receiver);
}

#[tokio::test]
async fn frames_sent_before_close_arrive_before_the_disconnect() {
    for listen in [TCP, QUIC] {
        let (mut a, mut b) = pair(listen).await;
        // A busy machine needs longer than the close's timeout. QUIC paces its packets by timers, so the
        // clock must advance, but only as this thread gets its turns.
        tokio::time::pause();
        for i in 0..100 {
            a.network.send(b.id, Lane::Gossip, 0, vec![i; 10_000]).unwrap();
        }
        a.network.send(b.id, Lane::Probe, 0, b"leaving".to_vec()).unwrap();
        a.network.close(b.id);
        assert_eq!(a.network.send(b.id, Lane::Probe, 0, vec![1]), Err(SendError::NotConnected));
        let received = tokio::select! {
            received = count_frames_until_disconnect(&mut b) => received,
            () = advance_clock_by_turns() => unreachable!("it never ends"),
        };
        assert_eq!(received, (101, DisconnectReason::ClosedByPeer), "on {listen}");
        tokio::time::resume();
        assert_eq!(a.wait_for_event(disconnect_reason).await, DisconnectReason::ClosedByUs);
    }
}

/// Advances the paused clock a little whenever the other tasks and the sockets have been polled.
async fn advance_clock_by_turns() {
    const STEP: Duration = Duration::from_micros(20);
    loop {
        // The kernel's timers are real, so the clock must not be faster than they are.
        std::thread::sleep(STEP);
        tokio::time::advance(STEP).await;
    }
}

async fn count_frames_until_disconnect(node: &mut Node) -> (usize, DisconnectReason) {
    let mut frames = 0;
    let reason = node.wait_for_event(|event| {
        frames += usize::from(matches!(event, NetEvent::Frame { .. }));
        disconnect_reason(event)
    });
    let reason = reason.await;
    (frames, reason)
}

fn disconnect_reason(event: &NetEvent) -> Option<DisconnectReason> {
    match event {
        NetEvent::Disconnected { reason, .. } => Some(reason.clone()),
        _ => None,
    }
}

/// Sends `bytes` on each lane, closes the lane if `close`, and checks the disconnect reason.
async fn assert_disconnected_for_violation(listen: &str, bytes: &[u8], close: bool, expected: &'static str) {
    for lane in Lane::ALL {
        let mut node = Node::start(1, &[listen]).await;
        let mut raw = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
        let mut lanes = raw.lanes().await;
        node.until_connected(key(2).id()).await;
        raw.write(&mut lanes[lane as usize], bytes).await;
        if close {
            use futures::AsyncWriteExt;
            let stream = &mut lanes[lane as usize];
            let _closed = crate::transport::admission::exchange::run_with_muxer(&mut raw.muxer, async {
                stream.close().await
            })
            .await;
        }
        let reason = tokio::select! {
            reason = node.wait_for_event(disconnect_reason) => reason,
            () = async { crate::transport::admission::exchange::linger(&mut raw.muxer).await; std::future::pending().await } => unreachable!(),
        };
        assert_eq!(reason, DisconnectReason::Misbehaved(expected), "{lane:?} over {listen}");
        // The node still accepts other peers.
        let mut other = Node::start(3, &[listen]).await;
        connect(&mut other, &mut node).await;
    }
}

#[tokio::test]
async fn an_oversized_or_truncated_frame_ends_the_connection() {
    for listen in [TCP, QUIC] {
        assert_disconnected_for_violation(
            listen,
            &[0xff; 4],
            false,
            "it announced a frame above its lane's limit",
        )
        .await;
        assert_disconnected_for_violation(listen, &[0, 0, 0, 9, 1, 2], true, "a frame was cut short").await;
    }
}

#[tokio::test]
async fn a_second_substream_of_a_lane_ends_the_connection() {
    let mut node = Node::start(1, &[TCP]).await;
    let mut raw = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
    let _lanes = raw.lanes().await;
    node.until_connected(key(2).id()).await;
    let _fourth = raw.negotiate("/chinwag/probe/1").await;
    let (reason, ()) = tokio::join!(node.wait_for_event(disconnect_reason), raw.wait_until_closed());
    assert_eq!(reason, DisconnectReason::Misbehaved("it opened a lane twice"));
}

#[tokio::test]
async fn a_stalled_reader_gets_the_newest_probe_and_the_newest_gossip() {
    const PROBES: u32 = 3_000;
    const GOSSIP: u32 = 200;
    let mut node = Node::start(1, &[TCP]).await;
    let peer = key(2).id();
    let mut raw = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
    let mut lanes = raw.lanes().await;
    node.until_connected(peer).await;

    let numbered = |number: u32, len: usize| [number.to_be_bytes().to_vec(), vec![0; len]].concat();
    for i in 0..PROBES {
        node.network.send(peer, Lane::Probe, 0, numbered(i, 1_000)).unwrap();
        if i % 50 == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    for i in 0..GOSSIP {
        node.network.send(peer, Lane::Gossip, 0, numbered(i, 100_000)).unwrap();
        tokio::task::yield_now().await;
    }

    let mut refused = 0;
    for i in 0..BULK_QUEUE_BYTES_MAX as u32 / 1_000_000 + 20 {
        refused += u32::from(node.network.send(peer, Lane::Bulk, 0, numbered(i, 1_000_000)).is_err());
        tokio::task::yield_now().await;
    }
    assert!(refused > 0, "the bulk lane refuses what is too much");

    for (lane, last) in [(Lane::Probe, PROBES - 1), (Lane::Gossip, GOSSIP - 1)] {
        let mut count = 0;
        let mut before = None;
        loop {
            let frame = raw.read_frame(&mut lanes[lane as usize]).await;
            let number = u32::from_be_bytes(frame[..4].try_into().unwrap());
            assert!(before < Some(number), "in order");
            before = Some(number);
            count += 1;
            if number == last {
                break;
            }
        }
        assert!(count < last, "{lane:?}: {count} of {last} frames came, so some were dropped");
    }
}

#[tokio::test]
async fn an_unread_inbox_applies_backpressure_but_passes_probes() {
    let (a, mut b) = pair(TCP).await;
    // Sends until the lane blocks: `b`'s inbox and the flow-control windows are then full.
    let mut sent = 0u32;
    let mut waited = 0;
    while waited < 100 {
        match a.network.send(b.id, Lane::Bulk, 0, [sent.to_be_bytes().to_vec(), vec![0; 900_000]].concat()) {
            Ok(()) => {
                sent += 1;
                waited = 0;
            }
            Err(_) => waited += 1,
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    // A probe still arrives although the bulk lane is blocked.
    a.network.send(b.id, Lane::Probe, 0, b"quick".to_vec()).unwrap();
    while b.frame().await.1 != Lane::Probe {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
