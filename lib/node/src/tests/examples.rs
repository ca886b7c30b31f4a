//! Examples of every frame, signed object and stored row, as each release has encoded them.
//! See [`chinwag_world::examples`].
//!
//! A failure here means that members of two releases would misunderstand each other, or that a release would
//! misread the data of an earlier one. Don't change the example of a stored row;
//! `CONTRIBUTING.md` has the steps for changing a format.

use crate::wire::{self, Frame};
use chinwag_base::{AccessList, Digest, Key, Keypair, Lane, OverlayId, PROTOCOL_VERSION, ReplicaId};
use chinwag_base::{Generation, Grant, Moment, Role, Tags};
use chinwag_crdt::{Part, Replica, Row, Verifier};
use chinwag_dht::IndexEntry;
use chinwag_membership::{Config, Identity, Message as Membership, StoredMembers, Update};
use chinwag_world::examples::{self, Variants};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// The overlay for which the examples are signed.
fn overlay() -> OverlayId {
    OverlayId::of_root(&Keypair::from_secret([255; 32]).id())
}

fn frames() -> Vec<(u16, Frame)> {
    examples::read(include_str!("examples/frames.txt"))
}

fn rows() -> Vec<(u16, Row)> {
    examples::read(include_str!("examples/rows.txt"))
}

/// Adds the variants of a frame, also those that it packs by hand.
fn add_frame(variants: &mut Variants, frame: &Frame) -> bool {
    let packed = match frame {
        Frame::Gossip(chinwag_gossip::Message::Slice { slice, .. }) => variants.add(slice),
        Frame::Gossip(message) => variants.add(&message.bundles().to_vec()),
        Frame::Dht(message) => message.record().is_some_and(|record| variants.add(&record.content)),
        Frame::Membership(_) | Frame::Query(_) => false,
    };
    variants.add(frame) | packed
}

/// Whether all signatures in a frame are valid.
fn is_signed(frame: &Frame) -> bool {
    match frame {
        Frame::Membership(Membership::Hello(hello)) => hello.record.verify(overlay()).is_ok(),
        Frame::Membership(Membership::Updates(updates) | Membership::View(updates)) => {
            updates.iter().all(|update| match update {
                Update::Record(record) | Update::Offline { record, .. } => record.verify(overlay()).is_ok(),
                Update::Version(_) | Update::Claim(_) => true,
            })
        }
        Frame::Membership(Membership::AccessChanges(all)) => {
            all.iter().all(|it| it.verify(overlay()).is_ok())
        }
        frame => frame.verify(&Verifier::default(), overlay()),
    }
}

fn assert_complete<T: Serialize + DeserializeOwned + Debug>(file: &str) {
    let examples = examples::read::<T>(file);
    let mut variants = Variants::default();
    examples.iter().for_each(|(_, value)| _ = variants.add(value));
    assert_eq!(
        variants.missing(),
        [""; 0],
        "these variants of a {} need an example",
        std::any::type_name::<T>()
    );
}

#[test]
fn each_variant_of_a_frame_has_an_example() {
    let mut variants = Variants::default();
    frames().iter().for_each(|(_, frame)| _ = add_frame(&mut variants, frame));
    assert_eq!(variants.missing(), [""; 0], "these variants need an example in examples/frames.txt");
}

#[test]
fn each_variant_of_a_stored_row_has_an_example() {
    assert_complete::<Row>(include_str!("examples/rows.txt"));
    assert_complete::<(Key, Vec<Part>)>(include_str!("examples/cells.txt"));
    assert_complete::<IndexEntry>(include_str!("examples/index.txt"));
    assert_complete::<StoredMembers>(include_str!("examples/members.txt"));
    assert_complete::<chinwag_gossip::StoredMatrix>(include_str!("examples/matrix.txt"));
}

#[test]
fn released_signatures_stay_valid() {
    for (_, frame) in frames() {
        assert!(is_signed(&frame), "{frame:?}");
    }
}

/// `may_be_signed` has its own copy of the tags, which the compiler doesn't compare with the enums.
#[test]
fn frames_with_bundles_are_recognised_by_their_tags() {
    for (_, frame) in frames() {
        let Frame::Gossip(message) = &frame else { continue };
        // The tags don't show whether a chunk has bundles.
        let is_chunk = matches!(message, chinwag_gossip::Message::Chunk { .. });
        let may_have_bundles = is_chunk || !message.bundles().is_empty();
        assert_eq!(wire::may_be_signed(&wire::encode(&frame)), may_have_bundles, "{frame:?}");
    }
}

/// Version 11 had gossip's messages in another order, so this one would now be read as a `Symbols`.
#[test]
fn a_frame_from_before_the_first_release_is_refused() {
    assert_eq!(wire::decode(Lane::Gossip, &[11, 1, 18]), Err(wire::WireError::Version(11)));
}

#[test]
fn the_examples_of_frames_are_those_of_this_protocol_version() {
    for (version, frame) in frames() {
        assert_eq!(version, PROTOCOL_VERSION, "{frame:?}");
        assert_eq!(wire::decode(Lane::Bulk, &wire::encode(&frame)), Ok(frame));
    }
}

/// Members compare these digests, so two releases must compute them alike.
/// `crdt` has more, for its sketches and slices.
#[test]
fn digests_of_the_first_release_are_unchanged() {
    let is_first = |version: &u16| *version == 11;
    let mut replica = Replica::new(ReplicaId::ZERO);
    for (_, row) in rows().into_iter().filter(|(format, _)| is_first(format)) {
        if let Row::Bundle(bundle) = row {
            replica.recover(bundle);
        }
    }

    let members = examples::read::<StoredMembers>(include_str!("examples/members.txt"));
    let members = members.into_iter().filter(|(format, _)| is_first(format));
    let members: Vec<_> = members.map(|(_, stored)| stored).collect();
    let changes: Vec<_> = members.iter().flat_map(|stored| stored.access_changes.clone()).collect();
    let access_list = AccessList::recovered(overlay(), &changes);

    let index = examples::read::<IndexEntry>(include_str!("examples/index.txt"));
    let index = index.iter().filter(|(format, _)| is_first(format));
    let ids_and_digests = index.map(|(_, entry)| format!("{} {}", entry.key.id(), entry.digest()));
    let records = Digest::of("records", ids_and_digests.collect::<String>().as_bytes());

    let keypair = Keypair::from_secret([100; 32]);
    let me = Identity {
        grant: Grant::by_root(&Keypair::from_secret([255; 32]), keypair.id(), Role::Member),
        keypair,
        name: "me".parse().unwrap(),
        generation: Generation::new(1),
        addresses: Vec::new(),
        host: None,
        tags: Tags::new(),
    };
    let view =
        chinwag_membership::Membership::new(Config::new(overlay()), me, members[0].clone(), 0, Moment::ZERO);
    assert_eq!(view.records().count(), 2);

    let digests = [
        view.digest(),
        replica.digest(),
        replica.clock_digest(),
        access_list.digest(),
        access_list.evictions_digest(),
        records,
    ];
    assert_eq!(
        digests.map(|digest| digest.to_string()),
        [
            "47febd9dd963c847da02c468942b6335",
            "92b9781bf37c8a00a0060486b5222548",
            "dd1449fb310b218476349bc5cbc9dedf",
            "9df937872a0d8dba9d6f1908e45227d7",
            "c51a4879ed280d04d3b4076c6cb85e21",
            "11e0813154a11ab540f9c3bae5e12a71"
        ]
    );
}

/// An older member would refuse what a higher limit allows, and a lower limit would refuse stored data.
#[test]
fn limits_of_frames_and_rows_are_those_of_the_first_release() {
    use chinwag_base::limits::*;
    const KIB: usize = 1_024;
    assert_eq!(Lane::ALL.map(Lane::frame_bytes_max), [1_200, 128 * KIB, 1_024 * KIB]);
    assert_eq!([UPDATES_PER_FRAME_MAX, ACCESS_CHANGES_PER_FRAME_MAX, CHUNK_ENTRIES_MAX], [1_024, 64, 1_024]);
    assert_eq!(
        [KEY_BYTES_MAX, VALUE_BYTES_MAX, ELEMENT_BYTES_MAX, MAP_DEPTH_MAX],
        [512, 64 * KIB, 4 * KIB, 8]
    );
    assert_eq!([ENTRY_BYTES_MAX, BUNDLE_BYTES_MAX, ROW_BYTES_MAX], [512 * KIB, 64 * KIB, 4_096 * KIB]);
    assert_eq!(AFTER_DOTS_MAX, 128);
    assert_eq!([BUNDLE_ENTRIES_MAX, BATCH_OPS_MAX, REMOVED_DOTS_MAX], [64, 1_024, 40_000]);
    assert_eq!(
        [NAME_BYTES_MAX, ADDRESSES_MAX, RECORD_TAGS_MAX, TAG_BYTES_MAX, RANK_MAX],
        [63, 16, 24, 64, 8]
    );
    assert_eq!([RECORD_BYTES_MAX, BLOB_BYTES_MAX, BLOB_PINS_MAX], [256 * KIB, 512 * KIB, 1_024]);
    assert_eq!([FILE_NAME_BYTES_MAX, SERVICE_VALUE_BYTES_MAX], [255, 16 * KIB]);
    let refused_in_keys = (char::MIN..=char::MAX).filter(|c| chinwag_base::key::is_unprintable(*c));
    assert_eq!(refused_in_keys.count(), 79);
}
