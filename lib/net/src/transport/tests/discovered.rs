//! Dials of discovered addresses, which a stranger may have named.

use super::harness::*;
use crate::transport::{ANSWER_MS_MAX, DialFailure, NetEvent};
use chinwag_base::Address;
use chinwag_base::address::Transport;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::timeout;

#[tokio::test]
async fn a_false_address_reports_no_failure_and_does_not_block_the_true_one() {
    let mut ada = Node::start(1, &[]).await;
    let bob = Node::start(2, &[TCP]).await;
    let other_node = Node::start(3, &[TCP]).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent_address = Address::new(Transport::Tcp, silent.local_addr().unwrap());
    let closed_port = "/ip4/127.0.0.1/tcp/1".parse().unwrap();

    for address in [silent_address, closed_port, other_node.addresses[0]] {
        ada.network.dial_discovered(bob.id, vec![address], TIMEOUT);
    }
    assert_eq!(ada.collect_events_for(500).await, []);

    ada.network.dial_discovered(bob.id, bob.addresses.clone(), TIMEOUT);
    ada.until_connected(bob.id).await;
}

#[tokio::test]
async fn a_denial_by_the_announced_peer_is_reported() {
    let mut ada = Node::start(1, &[]).await;
    let bob = Node::start(2, &[TCP]).await;
    bob.admission.evicted.lock().unwrap().push(ada.id);

    ada.network.dial_discovered(bob.id, bob.addresses.clone(), TIMEOUT);
    let event = ada.next().await;
    assert!(matches!(event, NetEvent::DialFailed { why: DialFailure::Evicted(_), .. }), "{event:?}");
}

#[tokio::test]
async fn a_stranger_that_answers_slowly_cannot_prolong_the_dial() {
    let ada = Node::start(1, &[]).await;
    let stranger = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::new(Transport::Tcp, stranger.local_addr().unwrap());
    let limit = Duration::from_millis(ANSWER_MS_MAX);
    ada.network.dial_discovered(key(2).id(), vec![address], limit);

    // After its first byte, any other dial would wait for twenty seconds.
    let (mut stream, _) = stranger.accept().await.unwrap();
    stream.write_all(b"\x13").await.unwrap();
    let _reset = timeout(3 * limit, stream.read_to_end(&mut Vec::new())).await.expect("the dial has ended");
}
