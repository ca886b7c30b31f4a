//! Dials over a link with a long round trip.

use super::harness::*;
use crate::transport::{ANSWER_MS_MAX, DialFailure, NetEvent};
use chinwag_base::Address;
use chinwag_base::address::Transport;
use chinwag_base::limits::DIAL_MS_MAX;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

const ONE_WAY: Duration = Duration::from_millis(1_500);

/// Starts a proxy that delays the bytes to and from `target`. Returns its address.
async fn slow_link_to(target: Address) -> Address {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::new(Transport::Tcp, proxy.local_addr().unwrap());
    tokio::spawn(async move {
        let (from_dialler, to_dialler) = proxy.accept().await.unwrap().0.into_split();
        let (from_target, to_target) = TcpStream::connect(target.socket).await.unwrap().into_split();
        tokio::join!(delay(from_dialler, to_target), delay(from_target, to_dialler));
    });
    address
}

async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut in_flight) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 4_096];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            let _closed = sender.send((Instant::now() + ONE_WAY, buffer[..len].to_vec()));
        }
    };
    let write = async {
        while let Some((due, bytes)) = in_flight.recv().await {
            sleep_until(due).await;
            let _closed = to.write_all(&bytes).await;
        }
    };
    tokio::join!(read, write);
}

/// Waits for the node's first connection or failed dial, for as long as a dial may take.
async fn outcome(node: &mut Node) -> NetEvent {
    tokio::time::timeout(Duration::from_millis(DIAL_MS_MAX), node.inbox.next()).await.unwrap().unwrap()
}

/// Runs in real time, because a clock that is moved forward would count a busy machine's delays many times.
#[tokio::test]
#[ignore = "slow"]
async fn a_connection_and_a_circuit_open_over_a_round_trip_of_three_seconds() {
    let (near, relay) = pair(TCP).await;
    let mut far = Node::start(3, &[]).await;
    far.network.dial(relay.id, vec![slow_link_to(relay.addresses[0]).await]);
    let direct = outcome(&mut far).await;
    assert!(matches!(direct, NetEvent::Connected { peer, .. } if peer == relay.id), "{direct:?}");
    far.network.dial_through(near.id, vec![relay.id]);
    let relayed = outcome(&mut far).await;
    assert!(matches!(relayed, NetEvent::Connected { peer, .. } if peer == near.id), "{relayed:?}");
}

#[tokio::test]
async fn a_dial_ends_soon_without_an_answer_and_later_after_one() {
    for answer in [&b""[..], b"\x13/multistream/1.0.0\n"] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut node = Node::start(1, &[]).await;
        node.network.dial(key(2).id(), vec![Address::new(Transport::Tcp, listener.local_addr().unwrap())]);
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(answer).await.unwrap();
        // The dialler's first bytes show that it waits for an answer.
        stream.read_exact(&mut [0]).await.unwrap();
        fast_forward(ANSWER_MS_MAX + 1_000).await;
        if !answer.is_empty() {
            assert_eq!(node.collect_events_for(1).await, []);
            fast_forward(DIAL_MS_MAX - ANSWER_MS_MAX - 1_000).await;
        }
        let failed = NetEvent::DialFailed { peer: key(2).id(), why: DialFailure::TimedOut };
        assert_eq!(node.collect_events_for(100).await, [failed]);
    }
}
