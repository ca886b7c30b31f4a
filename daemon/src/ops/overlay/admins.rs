//! Names the admins that can do what this member can't, or else the root code.

use crate::engine::Engine;
use crate::ops::members::wait_for_first_dials;
use crate::roster::Names;
use chinwag_api::english;
use chinwag_api::{Failure, Kind, on_member};
use chinwag_base::limits::RANK_MAX;
use chinwag_base::{MemberState, Moment, NodeId, Role};
use chinwag_node::Node;

/// The most admins that one error names.
const NAMED_MAX: usize = 8;

/// A request that needs an admin.
#[derive(Clone, Copy)]
pub(in crate::ops) enum AdminTask {
    /// An invite or a promotion.
    Grant(Role),
    Pardon(NodeId),
    Evict(NodeId),
}

pub(in crate::ops) struct Admin {
    pub(in crate::ops) id: NodeId,
    pub(in crate::ops) name: String,
    state: MemberState,
    /// The admins from the one that the root has appointed down to this one. Their number is the rank.
    chain: Vec<NodeId>,
}

impl Admin {
    pub(in crate::ops) fn is_online(&self) -> bool {
        self.state.is_online()
    }
}

/// The admins, the online ones first, and then by rank.
pub(in crate::ops) struct Admins(Vec<Admin>);

impl Admins {
    pub(in crate::ops) fn of(node: &Node, names: &Names, now: Moment) -> Self {
        let membership = node.membership();
        let members = membership.members(now).filter(|member| member.role == Some(Role::Admin));
        let mut admins = Vec::from_iter(members.filter_map(|member| {
            let grant = membership.access_list().grant(membership.record_of(&member.id)?.grant()).ok()?;
            let name = names.label(&member.id);
            Some(Admin { id: member.id, name, state: member.state, chain: grant.admins().collect() })
        }));
        admins.sort_by_key(|it| (!it.is_online(), it.chain.len(), it.name.clone()));
        Admins(admins)
    }

    pub(in crate::ops) fn able_to(&self, task: AdminTask) -> impl Iterator<Item = &Admin> {
        self.0.iter().filter(move |admin| match task {
            AdminTask::Grant(role) => role != Role::Admin || admin.chain.len() < RANK_MAX,
            AdminTask::Pardon(id) => !admin.chain.contains(&id),
            AdminTask::Evict(id) => {
                let evicted_admin = self.0.iter().find(|other| other.id == id);
                evicted_admin.is_none_or(|evicted| admin.chain.len() < evicted.chain.len())
            }
        })
    }

    /// `the admins are ada (alive) and pi (down)`.
    fn describe(&self) -> String {
        let named = self.0.iter().map(|admin| format!("{} ({})", admin.name, admin.state));
        let named = english::list_first(&Vec::from_iter(named), NAMED_MAX);
        match self.0.len() {
            0 => "the overlay has no admin any more".to_owned(),
            1 => format!("the only admin is {named}"),
            _ => format!("the admins are {named}"),
        }
    }
}

/// Adds the admins and the way on to a `not_admin` error about `command`. Other errors stay as they are.
pub(super) async fn with_admins(
    engine: &Engine,
    failure: Failure,
    task: AdminTask,
    command: String,
) -> Failure {
    // Just after a start, a live admin would be reported as offline.
    if failure.kind != Kind::NotAdmin || wait_for_first_dials(engine).await.is_err() {
        return failure;
    }
    let advice = engine.query(move |node, names, now| {
        let admins = Admins::of(node, names, now);
        // An incomplete list may lack the admins, so it is no reason to reach for the root code.
        if !node.membership().knows_all_members() && admins.able_to(task).next().is_none() {
            let why = "this member doesn't have the list of members, so it can't name the admins";
            return (why.to_owned(), vec![on_member("an admin", &command)]);
        }
        let inviter = names.label(&node.membership().record().grant().signer());
        (admins.describe(), hints(&admins, task, &command, &inviter))
    });
    let Ok((admins, hints)) = advice.await else { return failure };
    hints.into_iter().fold(failure.because(admins), Failure::hint)
}

fn hints(admins: &Admins, task: AdminTask, command: &str, inviter: &str) -> Vec<String> {
    const WITH_CODE: &str = "with the root code that `chinwag init` has shown";
    let able = admins.able_to(task).next();
    if let Some(admin) = able.filter(|admin| admin.is_online()) {
        return vec![on_member(&admin.name, command)];
    }
    let later = able.map(|admin| format!("{}, when it is back", on_member(&admin.name, command)));
    let root = match (task, able) {
        (AdminTask::Evict(_), _) => format!("{WITH_CODE}: {command} --root"),
        (_, Some(Admin { name, .. })) => {
            format!("if {name} is lost, become an admin with the root code: chinwag evict {name} --root")
        }
        // The inviter was an admin, so it is no longer a member, and its eviction removes none.
        (_, None) if admins.0.is_empty() => {
            format!("become an admin with the root code: chinwag evict {inviter} --root")
        }
        (_, None) => "chinwag evict --help    describes the root code, which outranks all admins".to_owned(),
    };
    later.into_iter().chain([root]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_hint_evicts_an_admin_that_is_only_suspected() {
        let id = NodeId::from_bytes([1; 32]);
        let admins =
            Admins(vec![Admin { id, name: "ada".into(), state: MemberState::Suspect, chain: vec![id] }]);
        assert_eq!(hints(&admins, AdminTask::Grant(Role::Member), "it", "ada"), ["`it`    on ada"]);
    }

    #[test]
    fn the_root_code_is_named_unless_a_live_admin_has_the_rank() {
        let [ada, pi, bob] = [1, 2, 3].map(|n| NodeId::from_bytes([n; 32]));
        let admins = Admins(vec![
            Admin { id: pi, name: "pi".into(), state: MemberState::Alive, chain: vec![ada, pi] },
            Admin { id: ada, name: "ada".into(), state: MemberState::Down, chain: vec![ada] },
        ]);
        assert_eq!(admins.describe(), "the admins are pi (alive) and ada (down)");
        let of = |task| hints(&admins, task, "it", "ada");
        let root = "with the root code that `chinwag init` has shown: it --root";
        assert_eq!(of(AdminTask::Grant(Role::Admin)), ["`it`    on pi"]);
        assert_eq!(of(AdminTask::Evict(bob)), ["`it`    on pi"]);
        assert_eq!(of(AdminTask::Evict(pi)), ["`it`    on ada, when it is back", root]);
        assert_eq!(of(AdminTask::Evict(ada)), [root]);
        assert_eq!(
            hints(&Admins(Vec::new()), AdminTask::Grant(Role::Member), "it", "ada"),
            ["become an admin with the root code: chinwag evict ada --root"]
        );
    }
}
