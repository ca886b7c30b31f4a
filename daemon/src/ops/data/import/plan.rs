//! Plans the writes that restore a key to its content in an export.
//!
//! Both the wanted and the present content are flattened into single values: a register's value, a counter's
//! sum, one element of a set, a flag. Each value has its own expiry. The plan keeps values that are equal on
//! both sides, removes the other present values, and writes the other wanted values.
//! So planning again after an interruption continues the restore.
//!
//! A conflict is restored as a conflict: its further values and types are written with
//! [`Operation::concurrent`].

use chinwag_api::{Bytes, Cell, CellKind, Condition, Content, Count, Operation, SkipReason, WriteOp};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::{
    BATCH_OPS_MAX, ELEMENT_BYTES_MAX, MAP_FIELDS_MAX, RESTORED_VALUES_MAX, SET_ELEMENTS_MAX, TTL_MS_MAX,
};
use chinwag_crdt::CounterBase;
use std::collections::{BTreeMap, BTreeSet};

/// The writes that restore one key.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The operations, in order. Each has one value.
    pub(super) ops: Vec<Operation>,
    /// The wanted values that `ops` doesn't write.
    pub(super) omitted: Omitted,
}

/// The wanted values of a key that are not written.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Omitted {
    /// Number of values whose ttl has passed.
    pub(super) expired: u64,
    pub(super) skipped: BTreeSet<SkipReason>,
}

impl From<SkipReason> for Omitted {
    fn from(reason: SkipReason) -> Self {
        Omitted { expired: 0, skipped: [reason].into() }
    }
}

/// A field path (empty for the key itself) with one of its types.
/// A field sorts directly before its subfields.
type TypedField = (Vec<String>, CellKind);
/// The values of each field and type. A set has one value per element;
/// other types have a single value under `None`.
type Values = BTreeMap<TypedField, BTreeMap<Option<Bytes>, (Value, Lifetime)>>;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Value {
    /// The value that readers see, and the concurrent values.
    Register(Bytes, Vec<Bytes>),
    /// The sum that readers see, and those of concurrent imports.
    Counter(i128, Vec<i128>),
    Element(Bytes),
    Flag,
}

impl Value {
    fn concurrent_len(&self) -> usize {
        match self {
            Value::Register(_, concurrent) => concurrent.len(),
            Value::Counter(_, concurrent) => concurrent.len(),
            Value::Element(_) | Value::Flag => 0,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lifetime {
    Permanent,
    Until { unix_ms: u64 },
    Ephemeral,
}

impl Plan {
    /// Plans the writes that change a key from `present` to `wanted`. Values that have expired at
    /// `now_unix_ms` are omitted. If `is_default`, its counters lose to concurrent imports.
    pub(super) fn new(wanted: &Cell, present: Option<&Cell>, is_default: bool, now_unix_ms: u64) -> Self {
        let key = &wanted.key;
        let mut omitted = Omitted::default();
        if ReservedPrefix::of(key).is_some() {
            omitted.skipped.insert(SkipReason::Reserved);
            return Plan { ops: Vec::new(), omitted };
        }

        let wanted = flatten_cell(wanted);
        let present = present.map(flatten_cell).unwrap_or_default();
        let (outcome, written) = select_values_to_write(&wanted, &present, now_unix_ms, &mut omitted);
        // If all wanted values have expired or are skipped, the key keeps its present content.
        if outcome.is_empty() {
            return Plan { ops: Vec::new(), omitted };
        }

        let mut plan = Plan { ops: Vec::new(), omitted };
        plan.remove(key, &wanted, &present, &outcome, &written);
        for (place, values) in written {
            let is_beside_other_type = has_type_conflict(&place, &outcome);
            for (value, lifetime) in values.into_values() {
                let ttl_ms = match lifetime {
                    Lifetime::Until { unix_ms } => Some((unix_ms - now_unix_ms).min(TTL_MS_MAX)),
                    Lifetime::Permanent | Lifetime::Ephemeral => None,
                };
                for (number, op) in ops_for_value(key, value, is_default).into_iter().enumerate() {
                    let concurrent = is_beside_other_type || number > 0;
                    plan.ops.push(Operation { field: place.0.clone(), ttl_ms, concurrent, ..op.into() });
                }
            }
        }
        plan
    }

    /// Whether the plan gives a counter a value.
    pub(super) fn writes_counter(&self) -> bool {
        self.ops.iter().any(|operation| matches!(operation.op, WriteOp::Base { .. }))
    }

    /// Appends operations that remove the present values which aren't wanted,
    /// or which conflict with a wanted value.
    fn remove(
        &mut self,
        key: &str,
        wanted: &Values,
        present: &Values,
        outcome: &ValueCounts,
        written: &Values,
    ) {
        let key = || key.to_owned();
        for (place @ (field, kind), values) in present {
            let concurrent = has_type_conflict(place, outcome);
            let has_siblings = matches!(kind, CellKind::Register | CellKind::Counter);
            let stays = match wanted.get(place) {
                None => false,
                // Beside another type, a write doesn't replace the present values.
                Some(_) if has_siblings && concurrent && written.contains_key(place) => false,
                Some(_) => outcome.contains_key(place) || !concurrent,
            };

            if !stays {
                self.ops.push(Operation {
                    field: field.clone(),
                    ..WriteOp::Del { key: key(), kind: Some(*kind) }.into()
                });
                continue;
            }

            let is_wanted = |element| wanted.get(place).is_some_and(|wanted| wanted.contains_key(element));
            for element in values.keys().filter(|element| !is_wanted(element)).flatten() {
                let op = WriteOp::Rm { key: key(), elements: vec![element.clone()] };
                self.ops.push(Operation { field: field.clone(), concurrent, ..op.into() });
            }
        }
    }
}

/// The number of values of each field and type.
type ValueCounts = BTreeMap<TypedField, usize>;

/// Decides whether each wanted value is kept, written or omitted. Returns the number of values that each
/// field will have, and the values to write.
fn select_values_to_write(
    wanted: &Values,
    present: &Values,
    now_unix_ms: u64,
    omitted: &mut Omitted,
) -> (ValueCounts, Values) {
    let mut outcome = ValueCounts::new();
    let mut missing = Vec::new();
    for (place, values) in wanted {
        for (element, value) in values {
            if present.get(place).and_then(|present| present.get(element)) == Some(value) {
                *outcome.entry(place.clone()).or_default() += 1;
            } else {
                missing.push((place, element, value));
            }
        }
    }

    let mut written = Values::new();
    for (place, element, (value, lifetime)) in missing {
        let is_too_large = match (value, outcome.get(place)) {
            (Value::Counter(sum, concurrent), _) if !concurrent.iter().chain([sum]).all(fits_base) => true,
            (_, Some(elements)) => *elements >= SET_ELEMENTS_MAX,
            (_, None) => outcome.len() >= MAP_FIELDS_MAX,
        };
        match lifetime {
            Lifetime::Until { unix_ms } if *unix_ms <= now_unix_ms => omitted.expired += 1,
            Lifetime::Ephemeral => _ = omitted.skipped.insert(SkipReason::Ephemeral),
            _ if is_too_large => _ = omitted.skipped.insert(SkipReason::TooLarge),
            _ => {
                if value.concurrent_len() >= RESTORED_VALUES_MAX {
                    omitted.skipped.insert(SkipReason::TooLarge);
                }
                *outcome.entry(place.clone()).or_default() += 1;
                written.entry(place.clone()).or_default().insert(element.clone(), (value.clone(), *lifetime));
            }
        }
    }
    (outcome, written)
}

/// Whether `others` has another type at this field, at a parent or at a subfield.
/// Only a concurrent write is allowed then.
fn has_type_conflict(place @ (field, _): &TypedField, others: &ValueCounts) -> bool {
    let from =
        |field: &[String]| others.range((field.to_vec(), CellKind::Register)..).map(|(other, _)| other);
    let is_taken = |field: &[String]| from(field).next().is_some_and(|(other, _)| other == field);
    (0..field.len()).any(|depth| is_taken(&field[..depth]))
        || from(field).take_while(|(other, _)| other.starts_with(field)).any(|other| other != place)
}

fn fits_base(sum: &i128) -> bool {
    CounterBase::new(*sum, false).is_some()
}

fn ops_for_value(key: &str, value: Value, is_default: bool) -> Vec<WriteOp> {
    let key = key.to_owned();
    match value {
        Value::Register(value, concurrent) => {
            winner_last(value, concurrent).map(|value| WriteOp::Set { key: key.clone(), value }).collect()
        }
        Value::Counter(sum, concurrent) => {
            let base = |sum| WriteOp::Base { key: key.clone(), count: Count(sum), default: is_default };
            winner_last(sum, concurrent).map(base).collect()
        }
        Value::Element(element) => vec![WriteOp::Add { key, elements: vec![element] }],
        Value::Flag => vec![WriteOp::Enable { key }],
    }
}

/// The values of a conflict in the order of their writes. Readers see the value that is written last.
fn winner_last<T>(winner: T, concurrent: Vec<T>) -> impl Iterator<Item = T> {
    concurrent.into_iter().take(RESTORED_VALUES_MAX - 1).rev().chain([winner])
}

/// Flattens a cell into its values. An empty set and a disabled flag have no values.
fn flatten_cell(cell: &Cell) -> Values {
    let lifetime = |expires_unix_ms, is_ephemeral| match expires_unix_ms {
        _ if is_ephemeral => Lifetime::Ephemeral,
        Some(unix_ms) => Lifetime::Until { unix_ms },
        None => Lifetime::Permanent,
    };
    let mut values = Values::new();
    let of_all = if cell.expiries.is_empty() {
        lifetime(cell.expires_unix_ms, cell.ephemeral)
    } else {
        Lifetime::Permanent
    };
    flatten(&cell.content, &cell.field, of_all, &mut values);
    for expiry in &cell.expiries {
        let at_place = values.get_mut(&(expiry.field.clone(), expiry.kind));
        if let Some((_, its_lifetime)) = at_place.and_then(|values| values.get_mut(&expiry.element)) {
            *its_lifetime = lifetime(expiry.expires_unix_ms, expiry.ephemeral);
        }
    }
    values
}

#[warn(clippy::wildcard_enum_match_arm)]
fn flatten(content: &Content, field: &[String], lifetime: Lifetime, values: &mut Values) {
    let mut insert = |element, value, lifetime| {
        values.entry((field.to_vec(), content.kind())).or_default().insert(element, (value, lifetime));
    };

    match content {
        Content::Register { value, siblings } => {
            let concurrent = siblings.iter().map(|sibling| &sibling.value).filter(|other| *other != value);
            insert(None, Value::Register(value.clone(), concurrent.cloned().collect()), lifetime);
        }
        Content::Counter { count, siblings } => {
            let sums = siblings.iter().filter_map(|sibling| sibling.value.as_text()?.parse().ok());
            let concurrent = sums.filter(|other| *other != count.0).collect();
            insert(None, Value::Counter(count.0, concurrent), Lifetime::Permanent);
        }
        Content::Set { elements } => {
            elements
                .iter()
                .for_each(|element| insert(Some(element.clone()), Value::Element(element.clone()), lifetime));
        }
        Content::Flag { on: true } => insert(None, Value::Flag, lifetime),
        Content::Flag { .. } => {}
        Content::Map { fields } => {
            for (name, content) in fields {
                flatten(content, &[field, std::slice::from_ref(name)].concat(), lifetime, values);
            }
        }
        Content::Conflict { contents } => {
            contents.iter().for_each(|content| flatten(content, field, lifetime, values))
        }
        // Skipping it would plan the deletion of the present value.
        other => {
            unreachable!("the lint demands an arm for each type, and there is none for a {}", other.kind())
        }
    }
}

/// An operation that changes nothing, and has the condition that the key or field of `wanted` is still
/// `present`. A condition on the first write would not do, because that may be on one field of a map.
pub(super) fn guard(wanted: &Cell, present: Option<&Cell>) -> Operation {
    let key = wanted.key.clone();
    let kinds = [CellKind::Flag, CellKind::Counter, CellKind::Register, CellKind::Set, CellKind::Map];
    let is_absent = |kind: &CellKind| !present.is_some_and(|cell| cell.content.has_type(*kind));
    let op = match kinds.into_iter().find(is_absent) {
        Some(kind) => WriteOp::Del { key, kind: Some(kind) }.into(),
        // A conflict of all types has a set, and no set has an element of this length.
        None => {
            let elements = vec![vec![0; ELEMENT_BYTES_MAX + 1].into()];
            Operation { concurrent: true, ..WriteOp::Rm { key, elements }.into() }
        }
    };
    let condition = present.and_then(|cell| cell.version).map_or(Condition::Absent, Condition::Version);
    Operation { field: wanted.field.clone(), condition: Some(condition), ..op }
}

/// The weight of one batch: 1 MiB, or a quarter of the operations that the node takes.
/// That leaves room for each key's [`guard`], and for removals of expired values.
pub(super) const BATCH_WEIGHT_MAX: usize = BATCH_OPS_MAX / 4 * ELEMENT_BYTES_MAX;

/// The bytes of an operation's value, but at least those of the largest element.
pub(super) fn weight(operation: &Operation) -> usize {
    let WriteOp::Set { value, .. } = &operation.op else { return ELEMENT_BYTES_MAX };
    value.as_bytes().len().max(ELEMENT_BYTES_MAX)
}

/// The number of operations at the start of `ops` that fit into one batch; at least one.
pub(super) fn batch_len(ops: &[Operation]) -> usize {
    let mut total = 0;
    let fitting = ops.iter().take_while(|op| {
        total += weight(op);
        total <= BATCH_WEIGHT_MAX
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value as Json, json};

    const NOW: u64 = 1_000;

    fn plan(mut wanted: Json, present: Option<Json>) -> (Json, Omitted) {
        let cell = |content: &mut Json| -> Cell {
            content["key"] = "k".into();
            serde_json::from_value(content.take()).unwrap()
        };
        let plan =
            Plan::new(&cell(&mut wanted), present.map(|mut present| cell(&mut present)).as_ref(), false, NOW);
        (json!(plan.ops), plan.omitted)
    }

    fn set_cell_json(elements: &[&str]) -> Json {
        json!({"kind": "set", "elements": elements, "ephemeral": true, "expires_unix_ms": NOW, "expiries": [
            {"kind": "set", "element": "expired", "expires_unix_ms": NOW},
            {"kind": "set", "element": "timed", "expires_unix_ms": NOW + 7},
            {"kind": "set", "element": "ephemeral", "ephemeral": true},
        ]})
    }

    #[test]
    fn each_restored_set_element_keeps_its_own_expiry() {
        let (ops, omitted) = plan(set_cell_json(&["ephemeral", "expired", "lasting", "timed"]), None);
        let lasting = json!({"op": "sadd", "key": "k", "elements": ["lasting"]});
        assert_eq!(ops, json!([lasting, {"op": "sadd", "key": "k", "elements": ["timed"], "ttl_ms": 7}]));
        assert_eq!(omitted, Omitted { expired: 1, skipped: [SkipReason::Ephemeral].into() });
    }

    #[test]
    fn a_value_that_is_already_present_is_not_rewritten_or_reported_as_skipped() {
        let (ops, omitted) =
            plan(set_cell_json(&["ephemeral", "lasting"]), Some(set_cell_json(&["ephemeral", "new"])));
        let of = |op, element| json!({"op": op, "key": "k", "elements": [element]});
        assert_eq!(ops, json!([of("srem", "new"), of("sadd", "lasting")]));
        assert_eq!(omitted, Omitted::default());
    }

    #[test]
    fn restoring_an_expired_value_leaves_the_present_key_unchanged() {
        let expired = json!({"kind": "flag", "on": true, "expires_unix_ms": NOW});
        assert_eq!(plan(expired, Some(json!({"kind": "counter", "count": 1}))).0, json!([]));
    }

    #[test]
    fn a_conflict_is_restored_with_all_its_values_and_types() {
        let sibling = |value| json!({"value": value, "origin": "ada", "at_unix_ms": 1});
        let set = |value| json!({"op": "set", "key": "k", "value": value, "concurrent": true});
        let siblings = ["a", "b", "c"].map(sibling);
        let register = json!({"kind": "register", "value": "a", "siblings": siblings});
        let values = json!([{"op": "set", "key": "k", "value": "c"}, set("b"), set("a")]);
        let map = json!({"kind": "map", "fields": {"f": {"kind": "flag", "on": true}}});
        let conflict = json!({"kind": "conflict", "contents": [{"kind": "register", "value": "a"}, map]});
        let enable = json!({"op": "enable", "key": "k", "field": ["f"], "concurrent": true});
        for (wanted, ops) in [(register, values), (conflict.clone(), json!([set("a"), enable]))] {
            assert_eq!(plan(wanted.clone(), None), (ops, Omitted::default()));
            assert_eq!(plan(wanted.clone(), Some(wanted)), (json!([]), Omitted::default()));
        }
        let (ops, _) = plan(conflict, Some(json!({"kind": "register", "value": "newer"})));
        assert_eq!(ops, json!([{"op": "del", "key": "k", "kind": "register"}, set("a"), enable]));
    }

    #[test]
    fn a_counter_is_replaced_by_one_base_for_each_of_its_sums() {
        let sibling = |value| json!({"value": value, "origin": "ada", "at_unix_ms": 1});
        let wanted = json!({"kind": "counter", "count": 5, "siblings": [sibling("5"), sibling("-7")]});
        let (ops, _) = plan(wanted.clone(), Some(json!({"kind": "counter", "count": 5})));
        let winner = json!({"op": "base", "key": "k", "count": 5, "concurrent": true});
        assert_eq!(ops, json!([{"op": "base", "key": "k", "count": -7}, winner]));
        assert_eq!(plan(wanted.clone(), Some(wanted)).0, json!([]));
    }

    #[test]
    fn oversized_content_is_restored_up_to_the_limit_of_its_type() {
        let elements: Vec<String> = (0..=SET_ELEMENTS_MAX).map(|n| n.to_string()).collect();
        let flag = |n: usize| (n.to_string(), json!({"kind": "flag", "on": true}));
        let fields: serde_json::Map<_, _> = (0..=MAP_FIELDS_MAX).map(flag).collect();
        let sibling = |n: usize| json!({"value": n.to_string(), "origin": "ada", "at_unix_ms": 1});
        let siblings: Vec<Json> = (0..=RESTORED_VALUES_MAX).map(sibling).collect();
        for (wanted, writes) in [
            (json!({"kind": "register", "value": "0", "siblings": siblings}), RESTORED_VALUES_MAX),
            (json!({"kind": "set", "elements": elements}), SET_ELEMENTS_MAX),
            (json!({"kind": "map", "fields": fields}), MAP_FIELDS_MAX),
            (json!({"kind": "counter", "count": "18446744073709551616"}), 0),
        ] {
            let (ops, omitted) = plan(wanted, None);
            let ops: Vec<Operation> = serde_json::from_value(ops).unwrap();
            assert!(batch_len(&ops) <= BATCH_OPS_MAX / 4);
            assert_eq!(ops.len(), writes);
            assert_eq!(omitted.skipped, [SkipReason::TooLarge].into());
        }
    }
}
