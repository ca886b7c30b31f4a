//! Any text typed by a person and any bytes sent by a peer are parsed or refused, without a panic.
//! Parsed values survive printing and parsing, and errors can't control the terminal that shows them.

use chinwag_base::key::is_unprintable;
use chinwag_base::{
    Address, Grant, Invite, Key, Keypair, Name, NodeId, OverlayName, ReplicaId, Role, Signature, Value,
    WallTime, codec,
};
use proptest::collection::vec;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::{Debug, Display};
use std::str::FromStr;

fn check_text_round_trip<T: FromStr<Err: Display> + Display + PartialEq + Debug>(text: &str) {
    match text.parse::<T>() {
        Ok(value) => assert_eq!(value.to_string().parse().ok(), Some(value), "{text:?}"),
        Err(why) => assert!(!why.to_string().contains(is_unprintable), "{why}"),
    }
}

fn check_bytes_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8]) {
    if let Ok(value) = codec::decode::<4_096, T>(bytes) {
        assert_eq!(codec::decode::<4_096, T>(&codec::encode(&value)), Ok(value));
    }
}

/// Nearly valid and random texts.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        ".{0,80}",
        "[a-z0-9.-]{0,70}",
        "12D3KooW[1-9A-HJ-NP-Za-km-z]{0,50}",
        "/ip[46]/[0-9a-f.:]{0,20}/(tcp|udp)/[+0-9]{0,6}(/quic-v1)?",
    ]
}

proptest! {
    #[test]
    fn any_text_is_parsed_or_refused(text in text()) {
        check_text_round_trip::<Name>(&text);
        check_text_round_trip::<OverlayName>(&text);
        check_text_round_trip::<Key>(&text);
        check_text_round_trip::<Address>(&text);
        check_text_round_trip::<NodeId>(&text);
        check_text_round_trip::<Invite>(&text);
    }

    #[test]
    fn any_bytes_are_decoded_or_refused(bytes in vec(prop_oneof![any::<u8>(), 0..4_u8, 250..=255_u8], 0..250)) {
        check_bytes_round_trip::<Grant>(&bytes);
        check_bytes_round_trip::<Key>(&bytes);
        check_bytes_round_trip::<Value>(&bytes);
        check_bytes_round_trip::<Name>(&bytes);
        check_bytes_round_trip::<Vec<Address>>(&bytes);
        check_bytes_round_trip::<(ReplicaId, Role, Option<WallTime>)>(&bytes);
        check_bytes_round_trip::<Signature>(&bytes);
    }

    /// Changing a byte can't turn a grant into another valid one.
    #[test]
    fn a_damaged_grant_is_refused(at in 0_usize..300, to: u8) {
        let [root, ada, bob] = [1, 2, 3].map(|n| Keypair::from_secret([n; 32]));
        let admin = Grant::by_root(&root, ada.id(), Role::Admin);
        let grant = Grant::by_admin(&ada, &admin, bob.id(), Role::Member).unwrap();
        let mut bytes = codec::encode(&grant);
        let at = at % bytes.len();
        prop_assume!(bytes[at] != to);
        bytes[at] = to;
        if let Ok(damaged) = codec::decode::<4_096, Grant>(&bytes) {
            prop_assert!(damaged.verify(grant.overlay(), bob.id()).is_err());
        }
    }
}
