//! Resolves the member names that clients type.

use super::summarize;
use crate::engine::Engine;
use crate::events::{Reporter, names};
use chinwag_api::{Failure, Kind, ReachMember};
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;
use std::collections::BTreeMap;

/// Resolves a name, an id, or a part of an id; see [`names::find`].
pub(in crate::ops) fn resolve(
    node: &Node,
    reporter: &Reporter,
    now: Moment,
    typed: &str,
) -> Result<ReachMember, Failure> {
    let members: Vec<(NodeId, String)> =
        node.membership().members(now).map(|m| (m.id, reporter.name(&m.id))).collect();
    let id = names::find(&members, typed)?;
    let found = node.membership().member(now, &id).expect("a member, because its id came from this view");
    Ok(summarize(reporter, &found))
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
    let find = move |node: &Node, reporter: &Reporter, now| {
        let failure = match resolve(node, reporter, now, &typed) {
            Ok(ReachMember { name, id, .. }) => return Ok(NamedNode { name, id }),
            Err(failure) if failure.kind == Kind::NoSuchMember => failure,
            Err(failure) => return Err(failure),
        };
        // A node may have a grant although its member record hasn't arrived here.
        if let Ok(id) = typed.parse() {
            return Ok(NamedNode { name: typed, id });
        }
        let id = find_former(node, reporter, &typed).ok_or(failure)??;
        Ok(NamedNode { name: reporter.name(&id), id })
    };
    engine.query(find).await?
}

/// Finds a former member by its name or its label. `None` if none has the name.
fn find_former(node: &Node, reporter: &Reporter, typed: &str) -> Option<Result<NodeId, Failure>> {
    let membership = node.membership();
    let former = membership.former_records().map(|record| (record.id(), &record.statement().name));
    // Evicted nodes are included, because repeating an eviction with the root code makes this node an admin.
    let evicted = membership.access_list().removals().map(|removal| (removal.node(), removal.name()));
    let typed_name = typed.split('~').next()?;
    let namesakes = former.chain(evicted).filter(|(_, name)| name.as_str() == typed_name);
    let labels: BTreeMap<NodeId, String> = namesakes.map(|(id, _)| (id, reporter.name(&id))).collect();
    (!labels.is_empty()).then(|| names::find(&Vec::from_iter(labels), typed))
}
