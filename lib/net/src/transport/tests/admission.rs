//! Admission by grant and by invite, and the errors of refused peers.

use super::harness::*;
use crate::transport::admission::RefusalReason;
use crate::transport::{DialFailure, NetEvent, RedeemError, Redeemed, identify, redeem};
use chinwag_base::auth::invite::{OverlayHint, Secret};
use chinwag_base::{Grant, GrantError, Invite, Role};
use std::sync::atomic::Ordering;

/// Dials with `grant`, and returns the dialler's and the listener's error.
async fn refused_dial_errors(listen: &str, grant: Grant) -> (DialFailure, RefusalReason) {
    let mut listener = Node::start(1, &[listen]).await;
    let mut dialler = Node::start_with(2, FakeAdmission::of(grant), &[]).await;
    dialler.dial(&listener);
    let (NetEvent::DialFailed { why: reported, .. }, NetEvent::Refused { why, peer, .. }) =
        tokio::join!(dialler.next(), listener.next())
    else {
        panic!("both sides report the refusal")
    };
    assert_eq!(peer, Some(dialler.id));
    (reported, why)
}

#[tokio::test]
async fn a_grant_for_another_overlay_or_key_is_refused() {
    let me = key(2).id();
    let other_root = key(201);
    let cases = [
        (Grant::by_root(&other_root, me, Role::Member), RefusalReason::Foreign),
        (Grant::by_root(&root(), key(3).id(), Role::Member), RefusalReason::NotGranted),
    ];
    for listen in [TCP, QUIC] {
        for (grant, expected) in &cases {
            let (reported, why) = refused_dial_errors(listen, grant.clone()).await;
            assert_eq!((reported, why), (DialFailure::Denied(*expected), *expected), "over {listen}");
        }
    }
}

#[tokio::test]
async fn the_dialler_refuses_a_listener_with_an_invalid_grant() {
    let borrowed = grant_for(key(3).id());
    let listener = Node::start_with(1, FakeAdmission::of(borrowed), &[TCP]).await;
    let mut dialler = Node::start(2, &[]).await;
    dialler.dial(&listener);
    let event = dialler.next().await;
    let why = DialFailure::Denied(RefusalReason::NotGranted);
    assert_eq!(event, NetEvent::DialFailed { peer: listener.id, why });
}

#[tokio::test]
async fn a_dial_fails_with_wrong_peer_if_another_node_answers() {
    let listener = Node::start(1, &[TCP]).await;
    let mut dialler = Node::start(2, &[]).await;
    let wanted = key(3).id();
    dialler.network.dial(wanted, listener.addresses.clone());
    let why = DialFailure::WrongPeer(listener.id);
    assert_eq!(dialler.next().await, NetEvent::DialFailed { peer: wanted, why });
}

fn secret(seed: u8) -> Secret {
    Secret::from_bytes([seed; 10])
}

fn invite(inviter: &Node, seed: u8) -> Invite {
    Invite {
        overlay_name: "home".parse().unwrap(),
        overlay: OverlayHint::of(inviter.admission.grant.overlay()),
        secret: secret(seed),
        addresses: inviter.addresses.clone(),
        host: None,
        relay: None,
    }
}

fn refusal_reason(result: Result<Redeemed, RedeemError>) -> RefusalReason {
    match result {
        Err(RedeemError::Failed(DialFailure::Denied(why))) => why,
        other => panic!("refused, not {other:?}"),
    }
}

#[tokio::test]
async fn an_invite_can_be_redeemed_repeatedly_but_only_by_its_first_key() {
    for listen in [TCP, QUIC] {
        let mut inviter = Node::start(1, &[listen]).await;
        inviter.admission.invite(secret(5), NOW.plus_ms(HOUR_MS));
        inviter.admission.invite(secret(6), NOW);
        let good = invite(&inviter, 5);
        let redeemed = redeem(&key(2), &good, TIMEOUT).await.unwrap();
        let Redeemed { grant, inviter: found, address } = redeemed.clone();
        assert_eq!(grant.verify(inviter.admission.grant.overlay(), key(2).id()), Ok(Role::Member));
        assert_eq!((found, address), (inviter.id, Some(inviter.addresses[0])));
        // The same key may redeem the invite again, in case the reply was lost. Another key may not.
        assert_eq!(redeem(&key(2), &good, TIMEOUT).await.unwrap(), redeemed);
        assert_eq!(refusal_reason(redeem(&key(3), &good, TIMEOUT).await), RefusalReason::InviteUsed);
        assert_eq!(
            refusal_reason(redeem(&key(3), &invite(&inviter, 7), TIMEOUT).await),
            RefusalReason::InviteUnknown
        );
        // The issued grant admits the joiner.
        let mut joiner = Node::start_with(2, FakeAdmission::of(grant), &[]).await;
        connect(&mut joiner, &mut inviter).await;
    }
}

#[tokio::test]
async fn redeem_distinguishes_an_expired_invite_an_unknown_invite_and_an_unreachable_inviter() {
    let inviter = Node::start(1, &[TCP]).await;
    inviter.admission.invite(secret(5), chinwag_base::WallTime::from_unix_ms(1));
    assert_eq!(
        refusal_reason(redeem(&key(2), &invite(&inviter, 5), TIMEOUT).await),
        RefusalReason::InviteExpired
    );
    assert_eq!(
        refusal_reason(redeem(&key(2), &invite(&inviter, 6), TIMEOUT).await),
        RefusalReason::InviteUnknown
    );

    let unreachable =
        Invite { addresses: vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()], ..invite(&inviter, 5) };
    let result = redeem(&key(2), &unreachable, TIMEOUT).await;
    assert!(matches!(result, Err(RedeemError::Failed(DialFailure::Refused))), "{result:?}");
    let no_address = Invite { addresses: vec![], ..invite(&inviter, 5) };
    let result = redeem(&key(2), &no_address, TIMEOUT).await;
    assert!(matches!(result, Err(RedeemError::Failed(DialFailure::NoAddress))), "{result:?}");
}

#[tokio::test]
async fn redeem_skips_another_node_at_one_of_the_addresses() {
    let inviter = Node::start(1, &[TCP]).await;
    inviter.admission.invite(secret(5), NOW.plus_ms(HOUR_MS));
    let outsider = Node::start(3, &[TCP]).await;
    let addresses = [&outsider.addresses[..], &inviter.addresses[..]].concat();
    let both = Invite { addresses, ..invite(&inviter, 5) };
    assert_eq!(identify(&key(2), &both, TIMEOUT).await.unwrap().0, outsider.id);
    assert_eq!(redeem(&key(2), &both, TIMEOUT).await.unwrap().inviter, inviter.id);
    // Like `InviteUnknown`, the outsider's `Revoked` doesn't prove that it is the inviter, so the next
    // address is tried.
    outsider.admission.evicted.lock().unwrap().push(key(4).id());
    inviter.admission.invite(secret(6), NOW.plus_ms(HOUR_MS));
    let both = Invite { secret: secret(6), ..both };
    assert_eq!(redeem(&key(4), &both, TIMEOUT).await.unwrap().inviter, inviter.id);
}

/// An impostor issues a grant, but can't prove that it knows the secret.
#[tokio::test]
async fn an_inviter_without_the_secret_is_rejected() {
    let inviter = Node::start(1, &[]).await;
    let pretender = Node::start(3, &[TCP]).await;
    pretender.admission.admit_all.store(true, Ordering::Relaxed);
    let misdirected = Invite { addresses: pretender.addresses.clone(), ..invite(&inviter, 5) };
    let result = redeem(&key(2), &misdirected, TIMEOUT).await;
    let wrong = DialFailure::WrongPeer(pretender.id);
    assert!(matches!(&result, Err(RedeemError::Failed(why)) if *why == wrong), "{result:?}");
}

#[tokio::test]
async fn an_inviter_with_an_invalid_grant_is_rejected() {
    let borrowed = grant_for(key(3).id());
    let inviter = Node::start_with(1, FakeAdmission::of(borrowed), &[TCP]).await;
    inviter.admission.invite(secret(5), NOW.plus_ms(HOUR_MS));
    let result = redeem(&key(2), &invite(&inviter, 5), TIMEOUT).await;
    assert!(matches!(result, Err(RedeemError::Invalid(GrantError::Borrowed))), "{result:?}");
}

#[tokio::test]
async fn a_joiner_tries_again_while_the_admission_queue_is_full() {
    let inviter = Node::start(1, &[TCP]).await;
    inviter.admission.invite(secret(5), NOW.plus_ms(HOUR_MS));
    let connect = |_| std::net::TcpStream::connect(inviter.addresses[0].socket).unwrap();
    let _others: Vec<_> = (0..chinwag_base::limits::ADMISSIONS_MAX).map(connect).collect();
    assert_eq!(redeem(&key(2), &invite(&inviter, 5), TIMEOUT).await.unwrap().inviter, inviter.id);
}

#[tokio::test]
async fn a_joiner_tries_again_after_repeated_resets() {
    let inviter = Node::start(1, &[TCP]).await;
    inviter.admission.invite(secret(5), NOW.plus_ms(HOUR_MS));
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("/ip4/127.0.0.1/tcp/{}", proxy.local_addr().unwrap().port()).parse().unwrap();
    let target = inviter.addresses[0].socket;
    tokio::spawn(async move {
        for _ in 0..4 {
            // Closing a socket with unread bytes resets the connection.
            proxy.accept().await.unwrap().0.peek(&mut [0]).await.unwrap();
        }
        while let Ok((mut joiner, _)) = proxy.accept().await {
            let mut inviter = tokio::net::TcpStream::connect(target).await.unwrap();
            let _closed = tokio::io::copy_bidirectional(&mut joiner, &mut inviter).await;
        }
    });
    let through_proxy = Invite { addresses: vec![address], ..invite(&inviter, 5) };
    assert_eq!(redeem(&key(2), &through_proxy, 4 * TIMEOUT).await.unwrap().inviter, inviter.id);
}
