//! The members whose keys a new or a damaged member awaits, and the step that ends the wait for them.

use crate::roster::Names;
use chinwag_api::status::{AWAITED_PROBLEM, JOINING_PROBLEM};
use chinwag_api::{Problem, on_member};
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;

/// The hint for a member that has lost keys, or its list of members.
pub(crate) const ACCEPT_LOSS_HINT: &str =
    "start another member, which sends what is lost; if none will: chinwag data accept-loss";

/// Any one member ends the wait of a new member, so its message needn't list a large overlay.
const NAMED_MEMBERS_MAX: usize = 4;

fn members(node: &Node) -> impl Iterator<Item = NodeId> {
    let others =
        node.membership().records().map(|record| record.id()).filter(|id| *id != node.membership().me());
    others.filter(|id| node.gossip().replica().integrity().awaits(*id))
}

fn sorted_list(names: &Names, members: impl Iterator<Item = NodeId>) -> Option<String> {
    let mut labels: Vec<String> = members.map(|id| names.label(&id)).collect();
    labels.sort();
    (!labels.is_empty()).then(|| labels.join(", "))
}

/// The step that ends the wait.
pub(crate) fn hint(node: &Node, names: &Names) -> String {
    let membership = node.membership();
    let integrity = node.gossip().replica().integrity();
    let last_resort = match integrity.may_read_all() {
        true => on_member("an admin", "chinwag evict NAME"),
        false => "chinwag data accept-loss".to_owned(),
    };
    if !membership.knows_all_members() {
        ACCEPT_LOSS_HINT.to_owned()
    } else if let Some(offline) = sorted_list(names, members(node).filter(|id| !membership.is_alive(id))) {
        format!("start {offline}; if a member is gone for good: {last_resort}")
    } else if members(node).next().is_some() {
        format!("chinwag wait    and if this lasts: {last_resort}")
    } else {
        format!("no other member can send what is lost: {last_resort}")
    }
}

/// The wait of a new member for the overlay's keys, while it knows no other member.
pub(crate) fn inviter_problem() -> Problem {
    joining_problem_for("its inviter")
}

/// The wait of a new member for the overlay's keys; `None` for any other member.
pub(crate) fn joining_problem(node: &Node, names: &Names) -> Option<Problem> {
    if !node.gossip().replica().loss().is_newcomer() {
        return None;
    }
    let Some(listed) = sorted_list(names, members(node).take(NAMED_MEMBERS_MAX)) else {
        return Some(inviter_problem());
    };
    Some(joining_problem_for(&match members(node).count() {
        1 => listed,
        2..=NAMED_MEMBERS_MAX => format!("one of {listed}"),
        _ => format!("{listed} or another member"),
    }))
}

fn joining_problem_for(senders: &str) -> Problem {
    Problem {
        kind: JOINING_PROBLEM.into(),
        message: format!("this member is new, and refuses reads until it has the keys of {senders}"),
        hint: Some(
            "chinwag wait    and if the other members are gone for good: chinwag data accept-loss".into(),
        ),
    }
}

/// The wait of a member that serves its keys again. An incomplete one has a health problem instead.
pub(crate) fn problem(node: &Node, names: &Names, _: Moment) -> Option<Problem> {
    let integrity = node.gossip().replica().integrity();
    let listed = sorted_list(names, members(node)).filter(|_| integrity.may_read_all())?;
    let message = format!("{listed} may have writes that this member's disk has lost");
    Some(Problem { kind: AWAITED_PROBLEM.into(), message, hint: Some(hint(node, names)) })
}
