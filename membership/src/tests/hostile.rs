//! Forged records, incarnation jumps, old records, duplicate names, and random frames.

use crate::tests::network::{Network, World, identity, keypair, overlay, record, root, s};
use crate::*;
use chinwag_base::{
    Core, Digest, Generation, Grant, GrantError, Incarnation, Keypair, MemberState, Moment, NodeId,
    OverlayId, Role,
};
use proptest::prelude::*;
use std::sync::Arc;

fn grant(n: usize) -> Grant {
    identity(n, 1).grant
}

fn statement(n: usize, generation: u64, incarnation: u64) -> Statement {
    record(n, generation, incarnation).statement().clone()
}

/// Sends `record` from node 0 to node 1, and returns the error with which node 1 refuses it, if any.
fn refusal_of_record(network: &mut Network, record: impl Into<Arc<Record>>) -> Option<RecordError> {
    network.events.clear();
    network.inject(1, 0, Update::Record(record.into()));
    network.events.iter().find_map(|(_, n, e)| match e {
        Event::RecordRefused { why, .. } if *n == 1 => Some(*why),
        _ => None,
    })
}

/// If their records were refused, a daemon would forget these members, and count too few.
#[test]
fn members_with_another_wire_protocol_stay_in_the_view() {
    let supports = |protocols| {
        let statement = Statement { protocols, ..statement(2, 1, 1) };
        Record::sign_statement(&keypair(2), grant(2), statement).verify(overlay())
    };
    assert_eq!(supports((1, 1)), Ok(()));
    assert_eq!(supports((u16::MAX, u16::MAX)), Ok(()));
}

#[test]
fn a_record_is_accepted_only_with_its_members_own_signature_and_grant() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    let signed_by_another = Record::sign_statement(&keypair(0), grant(2), statement(2, 1, 9));
    assert_eq!(refusal_of_record(&mut network, signed_by_another), Some(RecordError::Forged));
    let borrowed = Record::sign_statement(&keypair(9), grant(2), statement(9, 1, 1));
    assert_eq!(refusal_of_record(&mut network, borrowed), Some(RecordError::Grant(GrantError::Borrowed)));

    let outsider = Keypair::from_secret([3; 32]);
    let foreign = Grant::by_root(&outsider, keypair(9).id(), Role::Member);
    let self_made = Record::sign_statement(&keypair(9), foreign.clone(), statement(9, 1, 1));
    assert_eq!(refusal_of_record(&mut network, self_made), Some(RecordError::Grant(GrantError::Foreign)));
    let elsewhere = Statement { overlay: OverlayId::of_root(&outsider.id()), ..statement(9, 1, 1) };
    let elsewhere = Record::sign_statement(&keypair(9), foreign, elsewhere);
    assert_eq!(refusal_of_record(&mut network, elsewhere), Some(RecordError::Foreign));

    let shutdown = Statement { state: AnnouncedState::Stopped, ..statement(2, 1, 9) };
    let retired = Record::sign_statement(&keypair(0), grant(2), shutdown);
    assert_eq!(refusal_of_record(&mut network, retired), Some(RecordError::Forged));
    assert_eq!(network.state(1, 2), Some(MemberState::Alive));
    assert!(network.is_complete());
    assert_eq!(refusal_of_record(&mut network, record(9, 1, 1)), None, "a valid record is accepted");
}

#[test]
fn a_large_jump_in_incarnation_is_refused() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    assert_eq!(refusal_of_record(&mut network, record(2, 1, 1 << 20)), Some(RecordError::Jump));
    assert_eq!(refusal_of_record(&mut network, record(9, 1, u64::MAX)), Some(RecordError::Jump));
    // An accusation of an incarnation that never existed doesn't raise the accused's incarnation.
    let claim = Claim {
        id: network.id(1),
        generation: Generation::new(1),
        incarnation: Incarnation::new(u64::MAX),
        verdict: Verdict::Down,
        by: network.id(0),
        phi_tenths: 80,
    };
    network.inject(1, 0, Update::Claim(claim));
    assert!(network.belief(1, 1).unwrap().incarnation.get() < 100);
}

#[test]
fn an_old_record_does_not_revive_a_member() {
    let mut network = Network::converged(Profile::Lan, 1, 4, s(5));
    let old = network.membership(3).record().clone();
    network.kill(3);
    network.run(s(5));
    network.inject(1, 0, Update::Record(old));
    assert_eq!(network.state(1, 3), Some(MemberState::Down));
    network.restart(3, 3);
    network.run(s(5));
    assert_eq!(network.state(1, 3), Some(MemberState::Alive), "a real return has a new generation");
}

#[test]
fn an_offline_update_from_a_peer_does_not_mark_a_live_member_offline() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    network.inject(1, 0, Update::Offline { record: network.record(2), offline_s: 0 });
    network.inject(1, 0, Update::Offline { record: record(2, 1, 9), offline_s: 0 });
    assert_eq!(network.state(1, 2), Some(MemberState::Alive));
    let forged = Record::sign_statement(&keypair(0), grant(9), statement(9, 1, 1));
    network.inject(1, 0, Update::Offline { record: Arc::new(forged), offline_s: 0 });
    assert_eq!(network.membership(1).records().count(), 3);
}

#[test]
fn a_duplicate_name_is_reported_and_both_members_stay() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    let twin = Statement { name: "node-2".parse().unwrap(), ..statement(9, 1, 1) };
    network.inject(1, 0, Update::Record(Arc::new(Record::sign_statement(&keypair(9), grant(9), twin))));
    assert!(network.events.iter().any(|(_, n, e)| *n == 1 && matches!(e, Event::NameConflict { .. })));
    assert!(network.belief(1, 2).unwrap().name_conflict);
    assert!(!network.belief(1, 0).unwrap().name_conflict);
}

#[test]
fn a_second_process_with_our_key_is_reported_as_a_conflict() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    network.inject(1, 0, Update::Record(record(1, 7, 1)));
    let generation = Generation::new(7);
    assert!(network.events.iter().any(|(_, n, e)| *n == 1 && *e == Event::Conflict { generation }));
}

#[test]
fn a_restored_node_with_an_old_generation_is_outdated_not_a_conflict() {
    for pause in [s(0), s(60)] {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
        network.kill(1);
        network.restart_at(1, 1, 1_000);
        network.run(s(5));
        network.kill(1);
        network.run(pause);
        network.restart_at(1, 1, 2);
        network.run(s(5));
        let has = |event: Event| network.events.iter().any(|(_, n, e)| *n == 1 && *e == event);
        let generation = Generation::new(1_000);
        assert!(has(Event::Outdated { generation }) && !has(Event::Conflict { generation }), "{pause:?}");
        network.kill(1);
        network.restart_at(1, 1, 1_001);
        network.wait_for(s(10), Network::is_complete);
    }
}

#[test]
fn a_messages_size_estimate_is_at_least_its_encoded_size() {
    let root = root();
    let admin = keypair(1);
    let own = Grant::by_root(&root, admin.id(), Role::Admin);
    let longest = Grant::by_admin(&admin, &own, keypair(2).id(), Role::Member).unwrap();
    let word = "w".repeat(64);
    let statement = Statement {
        name: "n".repeat(63).parse().unwrap(),
        addresses: vec!["/ip6/2001:db8:ffff:ffff:ffff:ffff:ffff:ffff/udp/65535/quic-v1".parse().unwrap(); 16],
        tags: (0..4).map(|n| (format!("{n}{}", &word[1..]), word.clone())).collect(),
        stall_mean_ms: u32::MAX,
        protocols: (0, u16::MAX),
        release: chinwag_base::Release::current(),
        ..statement(2, u64::MAX, INCARNATION_MAX)
    };
    let record = Arc::new(Record::sign_statement(&keypair(2), longest, statement));
    let version = Version { state: State::Stopped, ..record.version() };
    let id = record.id();
    let claim = Claim {
        id,
        generation: version.generation,
        incarnation: Incarnation::new(u64::MAX),
        verdict: Verdict::Down,
        by: id,
        phi_tenths: u16::MAX,
    };

    let updates = vec![
        Update::Record(record.clone()),
        Update::Claim(claim),
        Update::Version(MemberVersion { id, version }),
    ];
    let digest = Digest::of("t", b"t");
    let sequence = u64::MAX;
    let nonce = u64::MAX;

    for message in [
        Message::Ping(Ping {
            sequence,
            purpose: Purpose::Check,
            belief: Some(version),
            digest,
            updates: updates.clone(),
        }),
        Message::Ack(Ack {
            sequence,
            next_ms: Some(u32::MAX),
            belief: Some(version),
            digest,
            updates: updates.clone(),
        }),
        Message::PingReq(PingReq { subject: id, nonce }),
        Message::PingReqReply(PingReqReply { subject: id, nonce, result: ProbeResult::Refused }),
        Message::Updates(updates),
        Message::Want(vec![id; 300]),
        Message::Hello(Hello { record, digest, access_list: digest, newcomer: true, is_answer: false }),
        Message::Summary(Summary { bits: 3, parts: vec![u64::MAX; 8], access_list: digest }),
        Message::ViewParts(ViewParts {
            bits: 10,
            parts: vec![1_000; 300],
            members: vec![MemberVersion { id, version }; 300],
        }),
    ] {
        let bytes = chinwag_base::codec::encode(&message);
        assert!(bytes.len() <= message.weight(), "{} > {}: {message:?}", bytes.len(), message.weight());
        let decoded: Message = chinwag_base::codec::decode::<{ 1 << 20 }, _>(&bytes).unwrap();
        assert_eq!(decoded, message);
    }
}

#[test]
fn a_record_with_an_invalid_tag_is_refused() {
    let signed = |tags: &[(&str, &str)]| {
        let honest = record(1, 1, 1);
        let tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let statement = Statement { tags, ..honest.statement().clone() };
        Record::sign_statement(&keypair(1), honest.grant().clone(), statement).verify(overlay())
    };
    assert_eq!(signed(&[("role", "db")]), Ok(()));
    for tag in [("x", "1 role=db"), ("a b", "c"), ("", "c"), ("x", "\u{1b}[2J"), ("x", &"w".repeat(65))] {
        assert_eq!(signed(&[tag]), Err(RecordError::Tags), "{tag:?}");
    }
    let names: Vec<String> =
        (0..=chinwag_base::limits::RECORD_TAGS_MAX).map(|n| format!("_later{n}")).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!([signed(&many[1..]), signed(&many)], [Ok(()), Err(RecordError::Tags)]);
}

#[test]
fn a_dns_name_is_signed_encoded_and_weighed_with_its_record() {
    use chinwag_base::{HostAddress, codec};
    let plain = record(1, 1, 1);
    let host = Some(HostAddress { name: ("a.".repeat(126) + "a").parse().unwrap(), port: u16::MAX });
    let statement = Statement { host, ..plain.statement().clone() };
    let named = Record::sign_statement(&keypair(1), plain.grant().clone(), statement);
    let decode = |bytes: &[u8]| codec::decode::<4_096, Record>(bytes).unwrap();
    let mut bytes = codec::encode(&named);
    assert_eq!(named.weight() - plain.weight(), bytes.len() - codec::encode(&*plain).len());
    assert_eq!(decode(&bytes), named);
    assert_eq!(named.verify(overlay()), Ok(()));

    let name = bytes.windows(6).position(|window| window == b"a.a.a.").unwrap();
    bytes[name] = b'b';
    assert_eq!(decode(&bytes).verify(overlay()), Err(RecordError::Forged));
}

#[test]
fn two_typical_records_fit_into_a_probe_frame() {
    assert!(2 * record(1, 1 << 60, 5).weight() < 1_000, "{}", record(1, 1 << 60, 5).weight());
}

/// Ids, mostly of members, including this node's.
fn any_id() -> impl Strategy<Value = NodeId> {
    (0usize..6).prop_map(|n| if n == 5 { NodeId::from_bytes([9; 32]) } else { keypair(n).id() })
}

fn any_version() -> impl Strategy<Value = Version> {
    (prop_oneof![0u64..4, any::<u64>()], prop_oneof![0u64..9, any::<u64>()], 0usize..4).prop_map(
        |(g, i, s)| Version {
            generation: Generation::new(g),
            incarnation: Incarnation::new(i),
            state: [State::Alive, State::Suspect, State::Down, State::Stopped][s],
        },
    )
}

fn any_update() -> impl Strategy<Value = Update> {
    prop_oneof![
        (0usize..6, any_version(), any::<u32>(), 0usize..6).prop_map(|(n, v, stall, signer)| {
            let statement = Statement {
                incarnation: v.incarnation,
                state: if v.state == State::Stopped {
                    AnnouncedState::Stopped
                } else {
                    AnnouncedState::Alive
                },
                stall_mean_ms: stall,
                ..statement(n, v.generation.get(), 0)
            };
            // Half of the records have a valid signature.
            let signer = if signer < 3 { n } else { signer };
            Update::Record(Arc::new(Record::sign_statement(&keypair(signer), grant(n), statement)))
        }),
        (any_id(), any_version()).prop_map(|(id, version)| Update::Version(MemberVersion { id, version })),
        (any_id(), any_version(), any_id(), any::<u16>()).prop_map(|(id, v, by, phi_tenths)| Update::Claim(
            Claim {
                id,
                generation: v.generation,
                incarnation: v.incarnation,
                verdict: if v.state == State::Down { Verdict::Down } else { Verdict::Suspect },
                by,
                phi_tenths,
            }
        )),
    ]
}

fn any_message() -> impl Strategy<Value = Message> {
    let updates = || prop::collection::vec(any_update(), 0..4);
    let digest = || any::<u8>().prop_map(|n| Digest::of("t", &[n]));
    let belief = || prop::option::of(any_version());
    let result = (0usize..3).prop_map(|n| [ProbeResult::Alive, ProbeResult::Silent, ProbeResult::Refused][n]);

    prop_oneof![
        (any::<u64>(), any::<bool>(), belief(), digest(), updates()).prop_map(
            |(sequence, turn, belief, digest, updates)| {
                let purpose = if turn { Purpose::Observe } else { Purpose::Check };
                Message::Ping(Ping { sequence, purpose, belief, digest, updates })
            }
        ),
        (0u64..40, any::<Option<u32>>(), belief(), digest(), updates()).prop_map(
            |(sequence, next_ms, belief, digest, updates)| Message::Ack(Ack {
                sequence,
                next_ms,
                belief,
                digest,
                updates
            })
        ),
        (any_id(), any::<u64>()).prop_map(|(subject, nonce)| Message::PingReq(PingReq { subject, nonce })),
        (any_id(), any::<u64>(), result).prop_map(|(subject, nonce, result)| Message::PingReqReply(
            PingReqReply { subject, nonce, result }
        )),
        updates().prop_map(Message::Updates),
        prop::collection::vec(any_id(), 0..9).prop_map(Message::Want),
        (any_update(), digest(), any::<bool>()).prop_filter_map("a record", |(update, digest, newcomer)| {
            match update {
                Update::Record(record) => Some(Message::Hello(Hello {
                    record,
                    digest,
                    access_list: digest,
                    newcomer,
                    is_answer: false,
                })),
                _ => None,
            }
        }),
        (any::<u8>(), prop::collection::vec(any::<u64>(), 0..9))
            .prop_map(|(bits, parts)| Message::Summary(Summary { bits, parts, access_list: Digest::EMPTY })),
        (0u8..4).prop_map(|bits| Message::Summary(Summary {
            bits,
            parts: vec![1; 1 << bits],
            access_list: Digest::EMPTY
        })),
        (
            0u8..20,
            prop::collection::vec(any::<u16>(), 0..3),
            prop::collection::vec((any_id(), any_version()), 0..9)
        )
            .prop_map(|(bits, parts, members)| Message::ViewParts(ViewParts {
                bits,
                parts,
                members: members.into_iter().map(|(id, version)| MemberVersion { id, version }).collect(),
            })),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_frames_cause_no_panic_and_leave_this_node_alive(
        frames in prop::collection::vec((any_id(), any_message(), 0u64..3_000), 1..40)
    ) {
        let me = identity(0, 2);
        let id = me.keypair.id();
        let mut now = Moment::from_millis(1);
        let mut membership = Membership::new(Config::new(overlay()), me, StoredMembers::default(), 1, now);
        for (from, message, wait) in frames {
            if from != id {
                membership.handle(now, Input::Connected { peer: from });
            }
            membership.handle(now, Input::Message { from, message });
            now += std::time::Duration::from_millis(wait);
            while membership.next_deadline().is_some_and(|at| at <= now) {
                let at = membership.next_deadline().unwrap();
                membership.handle(at, Input::Tick);
                while membership.poll_output().is_some() {}
            }
        }
        let own = membership.member(now, &id).unwrap();
        prop_assert_eq!(own.state, MemberState::Alive);
        prop_assert!(own.incarnation.get() <= INCARNATION_MAX);
        prop_assert!(membership.members(now).all(|m| m.phi.is_finite()));
    }
}
