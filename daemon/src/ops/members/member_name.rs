//! Resolves the member names that clients type.

use super::summarize;
use crate::engine::Engine;
use crate::roster::Names;
use crate::roster::names::find_member;
use chinwag_api::{Failure, Kind, ReachMember};
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;
use std::collections::BTreeMap;

/// Resolves a name, an id, or a part of an id; see [`find_member`].
pub(in crate::ops) fn resolve(
    node: &Node,
    names: &Names,
    now: Moment,
    typed: &str,
) -> Result<ReachMember, Failure> {
    let members: Vec<(NodeId, String)> =
        node.membership().members(now).map(|m| (m.id, names.label(&m.id))).collect();
    let id = find_member(&members, typed)?;
    let found = node.membership().member(now, &id).expect("a member, because its id came from this view");
    Ok(summarize(names, &found))
}

/// A resolved node, which need not be a current member.
pub(in crate::ops) struct NamedNode {
    pub(in crate::ops) name: String,
    pub(in crate::ops) id: NodeId,
}

/// Resolves a member or a former member. A full id may name any node.
pub(in crate::ops) async fn resolve_with_former(
    engine: &Engine,
    typed: String,
) -> Result<NamedNode, Failure> {
    let find = move |node: &Node, names: &Names, now| {
        let failure = match resolve(node, names, now, &typed) {
            Ok(ReachMember { name, id, .. }) => return Ok(NamedNode { name, id }),
            Err(failure) if failure.kind == Kind::NoSuchMember => failure,
            Err(failure) => return Err(failure),
        };
        // A node may have a grant although its member record hasn't arrived here.
        if let Ok(id) = typed.parse() {
            return Ok(NamedNode { name: typed, id });
        }
        let id = find_former(node, names, &typed).ok_or(failure)??;
        Ok(NamedNode { name: names.label(&id), id })
    };
    engine.query(find).await?
}

/// Finds a former member by its name or its label. `None` if none has the name.
fn find_former(node: &Node, names: &Names, typed: &str) -> Option<Result<NodeId, Failure>> {
    let membership = node.membership();
    let former = membership.former_records().map(|record| (record.id(), &record.statement().name));
    // Evicted nodes are included, because repeating an eviction with the root code makes this node an admin.
    let evicted = membership.access_list().removals().map(|removal| (removal.node(), removal.name()));
    let typed_name = typed.split('~').next()?;
    let namesakes = former.chain(evicted).filter(|(_, name)| name.as_str() == typed_name);
    let labels: BTreeMap<NodeId, String> = namesakes.map(|(id, _)| (id, names.label(&id))).collect();
    (!labels.is_empty()).then(|| find_member(&Vec::from_iter(labels), typed))
}
