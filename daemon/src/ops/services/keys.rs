//! The registers `_services/MEMBER_ID/SERVICE_ID`, in which each member publishes its services as JSON.

use crate::engine::State;
use crate::engine::services::check_service;
use crate::ops::keys::reader;
use crate::ops::keys::write::commit;
use chinwag_api::{Failure, Service};
use chinwag_base::limits::{QUERY_STEP_VALUES_MAX, SERVICE_VALUE_BYTES_MAX};
use chinwag_base::{Key, NodeId, ReservedPrefix, Value};
use chinwag_crdt::{KeyContent, Kind, Op, Replica};
use chinwag_gossip::Wait;
use futures::future::join_all;
use std::collections::BTreeMap;

fn prefix(member: NodeId) -> String {
    format!("{}{member}/", ReservedPrefix::Services.as_str())
}

/// The keys below a member's prefix. A faulty member may have written any number, so the scan is bounded.
fn keys_of(replica: &Replica, member: NodeId) -> Vec<Key> {
    let prefix = prefix(member);
    let keys = replica.keys_after(&prefix, "").take(QUERY_STEP_VALUES_MAX);
    keys.filter(|key| !replica.kinds(key).is_empty()).collect()
}

/// The values that `member` itself has written below its prefix. Of concurrent ones, it is the newest.
pub(in crate::ops) fn published_by(replica: &Replica, member: NodeId) -> Vec<(Key, Value)> {
    let own_value = |key: Key| {
        let contents = match replica.get(&key)? {
            KeyContent::Conflict(contents) => contents,
            content => vec![content],
        };
        let mut siblings = contents.into_iter().flat_map(|content| match content {
            KeyContent::Register { siblings, .. } => siblings,
            _ => Vec::new(),
        });
        siblings.find(|sibling| sibling.dot.replica.node == member).map(|sibling| (key, sibling.value))
    };
    keys_of(replica, member).into_iter().filter_map(own_value).collect()
}

/// Parses a result of [`published_by`]; `None` if it is invalid.
pub(in crate::ops) fn parse(member: NodeId, key: &Key, value: &Value) -> Option<Service> {
    let json = Some(value.as_bytes()).filter(|json| json.len() <= SERVICE_VALUE_BYTES_MAX)?;
    let service: Service = serde_json::from_slice(json).ok()?;
    let has_its_key = key.as_str().strip_prefix(prefix(member).as_str()) == Some(service.id.as_str());
    (has_its_key && check_service(&service).is_ok()).then_some(service)
}

/// Makes the keys of `member` equal to `services`. Returns the number of keys that differed.
pub(in crate::ops) async fn replace(
    state: &State,
    member: NodeId,
    services: Vec<Service>,
) -> Result<usize, Failure> {
    let wanted = encode(member, &services);
    let engine = state.member_engine().await?;
    let batches = engine.query(move |node, _, _| plan(reader::unchecked(node), member, wanted)).await?;
    if batches.is_empty() {
        return Ok(0);
    }
    // One batch for each key, so that a key that can't be written doesn't block the others.
    let commits: Vec<_> = batches.into_iter().map(|ops| commit(state, ops, Wait::Local, None)).collect();
    let written = join_all(commits).await;
    // The driver may reply before it reports the change, and the caller must find its change in the catalog.
    state.services().invalidate_catalog();
    written.into_iter().collect::<Result<Vec<_>, _>>().map(|written| written.len())
}

fn encode(member: NodeId, services: &[Service]) -> BTreeMap<Key, Value> {
    let encode = |service: &Service| {
        let key = format!("{}{}", prefix(member), service.id).parse::<Key>().ok()?;
        Some((key, Value::new(serde_json::to_vec(service).ok()?).ok()?))
    };
    let valid =
        |service| encode(service).expect("a key and a value, because the registry bounds its services");
    services.iter().map(valid).collect()
}

/// For each key that differs from `wanted`, the operations that correct it.
fn plan(replica: &Replica, member: NodeId, wanted: BTreeMap<Key, Value>) -> Vec<Vec<Op>> {
    let delete = |key: &Key, kind: Kind| Op::IfPresent {
        op: Box::new(Op::Delete { key: key.clone(), kind: Some(kind) }),
    };
    let mut batches: Vec<Vec<Op>> = Vec::new();
    for key in keys_of(replica, member).iter().filter(|key| !wanted.contains_key(*key)) {
        batches.push(replica.kinds(key).into_iter().map(|kind| delete(key, kind)).collect());
    }
    for (key, value) in wanted {
        if let Some(KeyContent::Register { siblings, .. }) = replica.get(&key)
            && matches!(siblings.as_slice(), [only] if only.value == value && only.dot.replica.node == member)
        {
            continue;
        }
        let other_kinds = replica.kinds(&key).into_iter().filter(|kind| *kind != Kind::Register);
        let mut ops: Vec<Op> = other_kinds.map(|kind| delete(&key, kind)).collect();
        ops.push(Op::Set { key, value });
        batches.push(ops);
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_of_the_first_release_parses_also_with_a_newer_check_and_field() {
        let member = NodeId::from_bytes([1; 32]);
        let key: Key = format!("{}web", prefix(member)).parse().unwrap();
        let first = r#"{"id":"web","name":"web","port":80,"registered_address":"192.0.2.1","tags":["a"],"meta":{"k":"v"},
            "weights":{"passing":1,"warning":1},
            "checks":[{"id":"service:web","name":"port","kind":"tcp","status":"passing","notes":"","output":""}]}"#;
        let newer = first.replace(r#""kind":"tcp""#, r#""kind":"grpc","use_tls":true"#);
        for (json, kind) in [(first, chinwag_api::CheckKind::Tcp), (&newer, chinwag_api::CheckKind::Other)] {
            let service = parse(member, &key, &Value::new(json.as_bytes().to_vec()).unwrap()).unwrap();
            assert_eq!((service.name.as_str(), service.checks[0].kind), ("web", kind));
        }
    }
}
