//! What an eavesdropper sees of a TCP connection. QUIC has no mode without encryption.

use super::harness::*;
use chinwag_base::address::Transport;
use chinwag_base::{Address, Lane};
use std::sync::mpsc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

/// Starts a proxy to `target`. Returns its address, and a copy of all bytes that it forwards.
async fn recording_proxy_to(target: Address) -> (Address, mpsc::Receiver<Vec<u8>>) {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::new(Transport::Tcp, proxy.local_addr().unwrap());
    let (copies, recorded) = mpsc::channel();
    tokio::spawn(async move {
        let (from_dialler, to_dialler) = proxy.accept().await.unwrap().0.into_split();
        let (from_target, to_target) = TcpStream::connect(target.socket).await.unwrap().into_split();
        tokio::join!(forward(from_dialler, to_target, &copies), forward(from_target, to_dialler, &copies));
    });
    (address, recorded)
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, copies: &mpsc::Sender<Vec<u8>>) {
    let mut buffer = vec![0; 4_096];
    while let Ok(len @ 1..) = from.read(&mut buffer).await {
        let _closed = copies.send(buffer[..len].to_vec());
        let _closed = to.write_all(&buffer[..len]).await;
    }
}

#[tokio::test]
async fn an_eavesdropper_on_tcp_cannot_read_a_frame() {
    const SECRET: &[u8] = b"the door code is 4711";
    let mut listener = Node::start(1, &[TCP]).await;
    let mut dialler = Node::start(2, &[]).await;
    let (proxy, recorded) = recording_proxy_to(listener.addresses[0]).await;
    dialler.network.dial(listener.id, vec![proxy]);
    dialler.until_connected(listener.id).await;
    listener.until_connected(dialler.id).await;

    let frame = SECRET.repeat(1_000);
    dialler.network.send(listener.id, Lane::Bulk, 0, frame.clone()).unwrap();
    assert_eq!(listener.frame().await, (dialler.id, Lane::Bulk, frame.clone()));

    let seen: Vec<u8> = recorded.try_iter().flatten().collect();
    assert!(seen.len() > frame.len(), "the frame has crossed the proxy");
    assert!(!seen.windows(SECRET.len()).any(|bytes| bytes == SECRET));
}
