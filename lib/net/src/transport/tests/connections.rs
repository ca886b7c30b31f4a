//! Opening, replacing, losing and closing connections.

use super::harness::*;
use crate::transport::{DialFailure, DisconnectReason, NetEvent, NetworkError, free_port, start};
use chinwag_base::Lane;
use chinwag_base::address::{Address, Transport as Kind};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

fn connection_events(events: &[NetEvent]) -> Vec<&NetEvent> {
    let reported = |event: &&NetEvent| {
        matches!(
            event,
            NetEvent::Connected { .. } | NetEvent::Disconnected { .. } | NetEvent::DialFailed { .. }
        )
    };
    events.iter().filter(reported).collect()
}

#[tokio::test]
async fn a_simultaneous_dial_settles_on_one_connection() {
    let settles = async |listen: &str| {
        let listen = &[listen];
        let mut a = Node::start(1, listen).await;
        let mut b = Node::start(2, listen).await;
        a.dial(&b);
        b.dial(&a);
        let a_id = a.id;
        let b_id = b.id;
        tokio::join!(a.until_connected(b_id), b.until_connected(a_id));

        // Frames flow from the start, and none is lost while the two nodes choose one of their connections.
        let network_a = a.network.clone();
        let network_b = b.network.clone();
        let mut most = 0;
        let send = async {
            for i in 0..150u8 {
                network_a.send(b_id, Lane::Gossip, 0, vec![i]).unwrap();
                network_b.send(a_id, Lane::Gossip, 0, vec![i]).unwrap();
                most = most.max(network_a.shared.connections());
                tokio::time::sleep(Duration::from_millis(15)).await;
            }
        };
        let receive = async |node: &mut Node| {
            let mut frames = BTreeSet::new();
            while frames.len() < 150 {
                match node.next().await {
                    NetEvent::Frame { bytes, .. } => assert!(frames.insert(bytes), "none comes twice"),
                    other => assert!(connection_events(std::slice::from_ref(&other)).is_empty(), "{other:?}"),
                }
            }
            let later = node.collect_events_for(1_250).await;
            assert!(connection_events(&later).is_empty(), "{later:?}");
        };

        tokio::join!(send, receive(&mut a), receive(&mut b));
        assert_eq!(network_a.shared.connections(), 1);
        assert_eq!(network_b.shared.connections(), 1);
        most
    };

    let pairs = [TCP, QUIC, TCP, QUIC, TCP, QUIC, TCP, QUIC].map(settles);
    let most = futures::future::join_all(pairs).await;
    assert!(most.contains(&2), "at least one pair did dial at the same time: {most:?}");
}

/// Starts a node in its own runtime. Dropping the runtime closes its sockets without a goodbye.
async fn start_killable(seed: u8, listen: &[&str]) -> (tokio::runtime::Runtime, Node) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let admission = FakeAdmission::of(grant_for(key(seed).id()));
    let node =
        runtime.spawn(Node::start_as(config(seed, admission.clone(), listen), admission)).await.unwrap();
    (runtime, node)
}

/// Drops the runtime, and waits until all its tasks are dropped.
async fn kill(runtime: tokio::runtime::Runtime) {
    tokio::task::spawn_blocking(move || drop(runtime)).await.unwrap();
}

#[tokio::test]
async fn a_killed_tcp_peer_causes_a_reset_and_refused_dials() {
    let mut a = Node::start(1, &[TCP]).await;
    let [tcp, quic] = both_transports(fixed_port());
    let (runtime, mut b) = start_killable(2, &[&tcp, &quic]).await;
    let b_id = b.id;
    let addresses = b.addresses.clone();
    connect(&mut a, &mut b).await;
    kill(runtime).await;
    let event = a.next().await;
    assert_eq!(event, NetEvent::Disconnected { peer: b_id, reason: DisconnectReason::Reset });
    drop(b);
    // Waiting for QUIC would give `TimedOut`.
    a.network.dial(b_id, addresses);
    let event = a.next().await;
    assert_eq!(event, NetEvent::DialFailed { peer: b_id, why: DialFailure::Refused });
}

/// A simultaneous dial leaves a retired connection open for a second.
/// Its end must not hide why the other one has ended.
#[tokio::test]
async fn the_loss_of_the_connection_in_use_is_the_reason_of_the_disconnect() {
    use DisconnectReason::{ClosedByUs, Reset};
    for (is_draining, reason) in [(false, Reset), (true, Reset), (false, ClosedByUs), (true, ClosedByUs)] {
        let mut node = Node::start(1, &[TCP]).await;
        let mut retired = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
        let mut lanes = retired.lanes().await;
        let peer = key(2).id();
        node.until_connected(peer).await;

        let mut in_use = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
        let other_lanes = in_use.lanes().await;
        assert!(matches!(node.next().await, NetEvent::Rerouted { .. }));
        if is_draining {
            assert_eq!(retired.read_frame(&mut lanes[0]).await, [0; 0], "a goodbye");
        }

        if reason == ClosedByUs {
            node.network.close(peer);
        }
        drop((in_use, other_lanes));
        while node.network.shared.connections() > 1 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        drop((retired, lanes));

        let is_disconnect = |event: &NetEvent| matches!(event, NetEvent::Disconnected { .. });
        let event = node.wait_for_event(|event| is_disconnect(event).then(|| event.clone())).await;
        assert_eq!(event, NetEvent::Disconnected { peer, reason }, "draining: {is_draining}");
    }
}

#[tokio::test]
async fn a_restarted_peer_replaces_its_old_connection() {
    let mut a = Node::start(1, &[QUIC]).await;
    let (runtime, mut b) = start_killable(2, &[QUIC]).await;
    let b_id = b.id;
    connect(&mut a, &mut b).await;
    // The node dies silently, which QUIC notices only after its idle timeout.
    kill(runtime).await;
    drop(b);
    let mut b = Node::start(2, &[QUIC]).await;
    b.dial(&a);
    b.until_connected(a.id).await;
    let reported = [a.next().await, a.next().await];
    assert!(
        matches!(&reported[0], NetEvent::Disconnected { peer, .. } if *peer == b_id)
            && matches!(&reported[1], NetEvent::Connected { peer, .. } if *peer == b_id),
        "{reported:?}"
    );
    a.network.send(b_id, Lane::Probe, 0, vec![1]).unwrap();
    assert_eq!(b.frame().await, (a.id, Lane::Probe, vec![1]));
}

/// Frames on the half-open connection are lost, so the node must learn that its requests will have no answer.
#[tokio::test]
async fn a_peer_that_has_lost_its_end_of_a_connection_replaces_the_other_end() {
    let mut a = Node::start(1, &[TCP]).await;
    let mut b = Node::start(2, &[TCP]).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert!(b.network.dial(a.id, vec![Address::new(Kind::Tcp, proxy.local_addr().unwrap())]));
    let (mut to_b, _) = timeout(TIMEOUT, proxy.accept()).await.unwrap().unwrap();
    let mut to_a = TcpStream::connect(a.addresses[0].socket).await.unwrap();
    let a_id = a.id;
    let b_id = b.id;
    tokio::select! {
        ended = tokio::io::copy_bidirectional(&mut to_a, &mut to_b) => panic!("{ended:?}"),
        _ = async { tokio::join!(a.until_connected(b_id), b.until_connected(a_id)) } => {}
    }
    drop(to_b);
    b.wait_for_event(|event| matches!(event, NetEvent::Disconnected { .. }).then_some(())).await;
    b.dial(&a);
    assert_eq!(a.next().await, NetEvent::Disconnected { peer: b_id, reason: DisconnectReason::Superseded });
    assert!(matches!(a.next().await, NetEvent::Connected { peer, .. } if peer == b_id));
}

#[tokio::test]
async fn shutdown_flushes_frames_ends_the_inbox_and_frees_the_port() {
    let [tcp, _] = both_transports(fixed_port());
    let mut a = Node::start(1, &[&tcp]).await;
    let mut b = Node::start(2, &[TCP]).await;
    connect(&mut a, &mut b).await;
    let address = a.addresses[0];
    a.network.send(b.id, Lane::Bulk, 0, b"last words".to_vec()).unwrap();
    timeout(TIMEOUT, a.network.shutdown()).await.unwrap();
    assert_eq!(b.frame().await, (a.id, Lane::Bulk, b"last words".to_vec()));
    assert_eq!(b.next().await, NetEvent::Disconnected { peer: a.id, reason: DisconnectReason::ClosedByPeer });
    while let Some(event) = a.inbox.next().await {
        assert!(matches!(event, NetEvent::Disconnected { .. }), "{event:?}");
    }
    // The port is free again.
    let admission = FakeAdmission::of(grant_for(key(1).id()));
    let again = Node::start_with(1, admission, &[&address.to_string()]).await;
    assert_eq!(again.addresses, [address]);
}

#[tokio::test]
async fn shutdown_does_not_wait_for_an_unresponsive_peer() {
    let mut node = Node::start(1, &[TCP]).await;
    let mut raw = RawPeer::connect_and_authenticate(2, node.addresses[0]).await;
    let _lanes = raw.lanes().await;
    node.until_connected(key(2).id()).await;
    tokio::time::pause();
    let start_time = Instant::now();
    node.network.shutdown().await;
    assert!(start_time.elapsed() < Duration::from_secs(2), "{:?}", start_time.elapsed());
}

#[tokio::test]
async fn a_listen_error_names_the_address_in_use() {
    let first = Node::start(1, &[TCP, QUIC]).await;
    for address in &first.addresses {
        let admission = FakeAdmission::of(grant_for(key(2).id()));
        let free = "/ip4/127.0.0.1/tcp/0";
        let error = start(config(2, admission, &[free, &address.to_string()]))
            .await
            .err()
            .expect("the port is taken");
        let NetworkError::Listen { address: reported, ref source } = error else { panic!("{error}") };
        assert_eq!((reported, source.kind()), (*address, std::io::ErrorKind::AddrInUse), "{error}");
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}

#[tokio::test]
async fn both_transports_share_one_port_number() {
    // Another test may take the ephemeral port between `free_port` and the bind.
    let mut attempts = 0..3;
    let (port, network, mut inbox) = loop {
        attempts.next().expect("a port that stays free");
        let port = free_port([127, 0, 0, 1].into()).unwrap();
        let [tcp, quic] = both_transports(port);
        match start(config(1, FakeAdmission::of(grant_for(key(1).id())), &[&tcp, &quic])).await {
            Ok((network, inbox)) => break (port, network, inbox),
            Err(NetworkError::Listen { source, .. }) if source.kind() == std::io::ErrorKind::AddrInUse => {}
            Err(error) => panic!("{error}"),
        }
    };
    let Some(NetEvent::Listening(addresses)) = inbox.next().await else { panic!("listening comes first") };
    assert_eq!(addresses.iter().map(|address| address.socket.port()).collect::<Vec<_>>(), [port; 2]);
    let admission = FakeAdmission::of(grant_for(key(1).id()));
    let mut a = Node { id: key(1).id(), network, inbox, addresses, admission };
    let mut b = Node::start(2, &[]).await;
    connect(&mut b, &mut a).await;
}

#[tokio::test]
async fn a_wildcard_listener_reports_interface_addresses() {
    let node = Node::start(1, &["/ip4/0.0.0.0/tcp/0"]).await;
    assert!(node.addresses.iter().all(|address| !address.socket.ip().is_unspecified()));
}

#[tokio::test]
async fn tcp_is_preferred_on_loopback() {
    let mut a = Node::start(1, &[QUIC, TCP]).await;
    let mut b = Node::start(2, &[]).await;
    b.dial(&a);
    let address = b
        .wait_for_event(|event| match event {
            NetEvent::Connected { path, grant, .. } => {
                assert!(path.dialled && grant.role() == chinwag_base::Role::Member);
                path.address
            }
            _ => None,
        })
        .await;
    assert_eq!(address.transport, Kind::Tcp);
    a.until_connected(b.id).await;
    // A dial to a connected peer has no effect.
    b.dial(&a);
    assert_eq!(connection_events(&b.collect_events_for(300).await), Vec::<&NetEvent>::new());
}

#[tokio::test]
async fn a_dial_fails_if_it_has_no_addresses_or_only_the_nodes_own() {
    let mut node = Node::start(1, &[TCP]).await;
    let own = node.addresses.clone();
    for (peer, addresses) in [(key(2).id(), own.clone()), (key(2).id(), vec![]), (node.id, own)] {
        node.network.dial(peer, addresses);
        assert_eq!(node.next().await, NetEvent::DialFailed { peer, why: DialFailure::NoAddress });
    }
}

#[tokio::test]
async fn keep_alives_prevent_the_quic_idle_timeout() {
    let (mut a, mut b) = pair(QUIC).await;
    fast_forward(12_000).await;
    assert_eq!(connection_events(&a.collect_events_for(1).await), Vec::<&NetEvent>::new());
    a.network.send(b.id, Lane::Probe, 0, vec![1]).unwrap();
    b.frame().await;
}

/// Runs in real time, because the swarm's idle timer doesn't use tokio's clock.
#[tokio::test]
#[ignore = "slow"]
async fn an_idle_connection_stays_open() {
    let stays = async |listen| {
        let (mut a, mut b) = pair(listen).await;
        // The wait is longer than the idle timeouts of QUIC and of the swarm.
        assert_eq!(connection_events(&a.collect_events_for(12_000).await), Vec::<&NetEvent>::new());
        a.network.send(b.id, Lane::Probe, 0, vec![1]).unwrap();
        b.frame().await;
    };
    tokio::join!(stays(TCP), stays(QUIC));
}

#[tokio::test]
async fn a_killed_quic_peer_times_out() {
    let mut a = Node::start(1, &[]).await;
    let (runtime, mut b) = start_killable(2, &[QUIC]).await;
    let b_id = b.id;
    connect(&mut a, &mut b).await;
    kill(runtime).await;
    tokio::time::pause();
    let killed = Instant::now();
    let NetEvent::Disconnected { peer, reason } = a.next().await else { panic!("the connection is lost") };
    assert_eq!((peer, reason), (b_id, DisconnectReason::TimedOut));
    assert!(killed.elapsed() < Duration::from_secs(12), "{:?}", killed.elapsed());
}

#[tokio::test]
async fn a_killed_quic_peer_on_a_quiet_link_times_out_after_a_minute() {
    let mut a = Node::start(1, &[]).await;
    let (runtime, mut b) = start_killable(2, &[QUIC]).await;
    connect(&mut a, &mut b).await;
    a.network.set_quiet_peers([b.id].into_iter());
    kill(runtime).await;

    // The first keep-alive restarts the timeout, after 25 s.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(50)).await;
    assert_eq!(a.network.shared.connections(), 1);
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(a.next().await, NetEvent::Disconnected { peer: b.id, reason: DisconnectReason::TimedOut });
}

#[tokio::test]
async fn a_quic_link_that_stops_being_quiet_stays_open() {
    let (mut a, mut b) = pair(QUIC).await;
    a.network.set_quiet_peers([b.id].into_iter());
    b.network.set_quiet_peers([a.id].into_iter());
    fast_forward(12_000).await;
    a.network.set_quiet_peers([].into_iter());
    fast_forward(12_000).await;
    assert_eq!(connection_events(&a.collect_events_for(1).await), Vec::<&NetEvent>::new());
    a.network.send(b.id, Lane::Probe, 0, vec![1]).unwrap();
    b.frame().await;
}

#[tokio::test]
async fn a_tcp_reset_fails_the_dial_without_waiting_for_quic() {
    let port = fixed_port();
    let resetting = tokio::net::TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    tokio::spawn(async move { while resetting.accept().await.is_ok() {} });
    let [tcp, quic] = both_transports(port).map(|address| address.parse().unwrap());
    let mut node = Node::start(1, &[]).await;
    // Waiting for QUIC would give `TimedOut`.
    node.network.dial(key(2).id(), vec![quic, tcp]);
    let why = DialFailure::Reset;
    assert_eq!(node.next().await, NetEvent::DialFailed { peer: key(2).id(), why });
}

#[tokio::test]
async fn a_quic_port_is_free_again_once_its_connections_have_drained() {
    let [_, quic] = both_transports(fixed_port());
    let mut a = Node::start(1, &[&quic]).await;
    let mut b = Node::start(2, &[]).await;
    connect(&mut b, &mut a).await;
    a.network.shutdown().await;
    crate::transport::wait_until_released(&a.addresses).await;
    assert_eq!(Node::start(1, &[&quic]).await.addresses, a.addresses);
}

/// Runs in real time, because the housekeeping doesn't use tokio's clock.
#[tokio::test]
async fn a_listener_whose_port_was_taken_is_opened_later() {
    let [tcp, _] = both_transports(fixed_port());
    let address: Address = tcp.parse().unwrap();
    let taken = std::net::TcpListener::bind(address.socket).unwrap();
    let mut node = Node::start(1, &[]).await;
    assert!(node.network.listen(vec![address]));
    // Commands are handled in order, so the first attempt has failed once this one is answered.
    node.network.buckets().await.unwrap();
    drop(taken);
    assert_eq!(node.next().await, NetEvent::Listening(vec![address]));
}
