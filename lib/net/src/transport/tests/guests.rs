//! Joiners that reach their inviter through a relay server.

use super::harness::*;
use crate::transport::DialFailure;
use crate::transport::admission::exchange::{self, run_with_muxer};
use crate::transport::admission::{RefusalReason, guest};
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::GUESTS_MAX;
use libp2p::core::muxing::SubstreamBox;

/// An inviter, and a server that takes each invite for one of that inviter's.
async fn inviter_and_server() -> (Node, Node) {
    // Over TCP the inviter would accept no more circuits than there are places for guests.
    let (inviter, server) = pair(QUIC).await;
    *server.admission.inviter_of_guests.lock().unwrap() = Some(inviter.id);
    (inviter, server)
}

async fn ask_for_circuit(guest: &mut RawPeer) -> Result<Option<SubstreamBox>, DialFailure> {
    guest::open_circuit(&mut guest.muxer, Secret::from_bytes([1; 10]).key().relay_proof()).await
}

#[tokio::test]
async fn a_grant_admits_no_machine_in_the_circuit_of_a_guest() {
    let (inviter, server) = inviter_and_server().await;
    let mut outer = RawPeer::connect(8, server.addresses[0]).await;
    let circuit = ask_for_circuit(&mut outer).await.unwrap().unwrap();

    let member = key(9);
    let show_grant = async {
        let (_, mut connection) = guest::secure(&member, circuit).await?;
        let admission = FakeAdmission::of(grant_for(member.id()));
        Ok(exchange::dial(connection.muxer(), inviter.id, &*admission, 1).await.err())
    };
    let refusal = run_with_muxer(&mut outer.muxer, show_grant).await.unwrap();
    assert_eq!(refusal, Some(DialFailure::Denied(RefusalReason::NotGranted)));
}

/// A guest that finds all places taken displaces an old one, or is told to try again.
#[tokio::test]
async fn idle_guests_keep_no_joiner_out() {
    let (_inviter, server) = inviter_and_server().await;
    let mut served = Vec::new();
    while served.len() <= GUESTS_MAX {
        let mut guest = RawPeer::connect(8, server.addresses[0]).await;
        match ask_for_circuit(&mut guest).await {
            Ok(circuit) => served.push((circuit.expect("the inviter is connected"), guest)),
            Err(failure) => assert_eq!(failure, DialFailure::Denied(RefusalReason::Busy)),
        }
    }
}
