//! Resolves the member names that clients type.

use super::members::summarize;
use crate::engine::Engine;
use crate::events::{Reporter, names};
use chinwag_api::{Failure, Kind, ReachMember};
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;
use std::collections::BTreeMap;

/// Resolves a name, an id, or a prefix of either; see [`names::find`].
pub(super) fn resolve(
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
pub(super) struct NamedNode {
    pub(super) name: String,
    pub(super) id: NodeId,
}

/// Resolves a member for an irreversible `command`, and refuses a prefix of its name.
/// A full id may name any node.
async fn resolve_exact(engine: &Engine, member: String, command: &str) -> Result<NamedNode, Failure> {
    let typed = member.clone();
    let found = engine.query(move |node, reporter, now| resolve(node, reporter, now, &typed)).await?;
    match (found, member.parse::<NodeId>()) {
        (Ok(found), _) if is_prefix(&member, &found.name) => {
            let message = format!("{command} needs the member's full name, not {}", member.escape_debug());
            Err(Failure::new(Kind::BadRequest, message).hint(format!("chinwag {command} {}", found.name)))
        }
        (Ok(ReachMember { name, id, .. }), _) => Ok(NamedNode { name, id }),
        // A node may have a grant although its member record hasn't arrived here.
        (Err(failure), Ok(id)) if failure.kind == Kind::NoSuchMember => Ok(NamedNode { name: member, id }),
        (Err(failure), _) => Err(failure),
    }
}

/// Whether `typed` abbreviates `name`. In a script that runs twice, an abbreviation may match another member
/// the second time.
fn is_prefix(typed: &str, name: &str) -> bool {
    name.starts_with(typed) && name != typed && name.split('~').next() != Some(typed)
}

/// Like [`resolve_exact`], but also finds former members.
pub(super) async fn resolve_with_former(
    engine: &Engine,
    member: String,
    command: &str,
) -> Result<NamedNode, Failure> {
    match resolve_exact(engine, member.clone(), command).await {
        Err(failure) if failure.kind == Kind::NoSuchMember => {}
        resolved => return resolved,
    }
    let former = engine.query(|node, _, _| {
        let former = node.membership().former_records();
        former.map(|record| (record.id(), record.statement().name.to_string())).collect::<Vec<_>>()
    });
    let former = former.await?.into_iter();
    // Evicted nodes are included, because repeating an eviction with the root code makes this node an admin.
    let access_list = engine.authorizer().access_list();
    let evicted = access_list.removals().map(|eviction| (eviction.node(), eviction.name().to_string()));
    let matching: BTreeMap<NodeId, String> =
        former.chain(evicted).filter(|(_, name)| *name == member).collect();
    let id = names::find(&matching.into_iter().collect::<Vec<_>>(), &member)?;
    Ok(NamedNode { name: member, id })
}
