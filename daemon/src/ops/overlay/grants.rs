//! Lists the members' grants, raises a member's role, and pardons a member.

use super::admins::{AdminTask, with_admins};
use crate::engine::{Command, Engine, State};
use crate::ops::members::member_name::{NamedNode, resolve_with_former};
use crate::roster::Names;
use chinwag_api::{Failure, GrantRequest, GrantRow, Grants, Kind, Problem};
use chinwag_base::{AccessChange, AccessList, Grant, GrantError, Moment, Name, NodeId, Role};
use chinwag_membership::Input;
use chinwag_net::transport::admission::Admission;
use chinwag_node::Node;
use chinwag_store::Credentials;
use std::sync::Arc;

/// Returns the name and the announced grant of each member and former member.
pub(super) async fn announced_grants(engine: &Engine) -> Result<Vec<(Name, Grant)>, Failure> {
    let grants = engine.query(|node, _, _| {
        let records = node.membership().records().chain(node.membership().former_records());
        records.map(|record| (record.statement().name.clone(), record.grant().clone())).collect()
    });
    Ok(grants.await?)
}

/// Lists the admins by rank, then the other members, then the evicted nodes.
/// It also works on a former member, whose user may need the list before an eviction with the root code.
pub(crate) async fn list(state: &State) -> Result<Grants, Failure> {
    let engine = state.engine().await?;
    state.check_overlay(&engine)?;
    let members = announced_grants(&engine).await?;
    let access_list = engine.authorizer().access_list();
    Ok(engine.query(move |_, names, _| describe_grants(&members, &access_list, names)).await?)
}

fn describe_grants(members: &[(Name, Grant)], access_list: &AccessList, names: &Names) -> Grants {
    let mut rows: Vec<GrantRow> = Vec::new();
    for (_, announced) in members {
        let Ok(grant) = access_list.grant(announced) else { continue };
        rows.push(grant_row(names.label(&grant.node()), grant, names.label(&grant.signer())));
    }
    rows.sort_by(|a, b| {
        (a.rank.unwrap_or(usize::MAX), &a.name).cmp(&(b.rank.unwrap_or(usize::MAX), &b.name))
    });
    let is_member = |id: &NodeId| rows.iter().any(|row| row.id == *id);
    let evicted = access_list.evicted().filter(|eviction| !is_member(&eviction.node()));
    let evicted: Vec<GrantRow> = evicted
        .map(|eviction| GrantRow {
            name: names.label(&eviction.node()),
            id: eviction.node(),
            role: None,
            rank: None,
            by: names.label(&eviction.signer()),
            evicted_unix_ms: Some(eviction.at().unix_ms()),
        })
        .collect();
    rows.extend(evicted);
    Grants { grants: rows }
}

fn grant_row(name: String, grant: &Grant, by: String) -> GrantRow {
    GrantRow {
        name,
        id: grant.node(),
        role: Some(grant.role()),
        rank: (grant.role() == Role::Admin).then(|| grant.admins().count()),
        by,
        evicted_unix_ms: None,
    }
}

/// Issues a grant with a higher role, or a pardon. Only an eviction takes rights away.
pub(crate) async fn grant(state: &State, request: GrantRequest) -> Result<GrantRow, Failure> {
    let engine = state.member_engine().await?;
    let overlay = engine.require_overlay()?;
    // The refusals below must not depend on a change that a crash would undo.
    engine.persist_members("this machine cannot store its list of members").await?;

    let NamedNode { name, id } = resolve_with_former(&engine, request.member).await?;
    let members = announced_grants(&engine).await?;
    let mut access_list = engine.authorizer().access_list();
    let announced = members.iter().map(|(_, announced)| announced).find(|announced| announced.node() == id);
    let is_unsettled = announced.is_some_and(|announced| access_list.unsettled_eviction(announced).is_some());
    let Some(announced) = announced.filter(|it| access_list.admits(it) || request.pardon && is_unsettled)
    else {
        return Err(Failure::new(Kind::Refused, format!("{name} is evicted from {}", overlay.name))
            .hint("invite it again: chinwag invite"));
    };

    let change = match (request.role, request.pardon) {
        (Some(role), false) => sign_grant(&engine, overlay, (id, &name), role).await?,
        (None, true) if is_unsettled => sign_pardon(&engine, &access_list, (id, &name)).await?,
        (None, true) => return Err(Failure::new(Kind::Refused, format!("{name} needs no pardon"))),
        _ => return Err(Failure::new(Kind::BadRequest, "a grant needs either `role` or `pardon`")),
    };

    let access_changes = vec![Arc::new(change.clone())];
    access_list
        .merge(overlay.overlay(), access_changes.clone())
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;
    let grant = access_list.unevicted_grant(announced).unwrap_or(announced).clone();
    if matches!(&change, AccessChange::Grant(issued) if *issued != grant) {
        return Err(Failure::new(Kind::Refused, format!("{name} already has this role or a higher one"))
            .because("a grant never lowers a role")
            .hint(format!("chinwag evict {name}, and then chinwag invite")));
    }

    engine.send(Command::input(Input::AccessChanges(access_changes)))?;
    // Without this dial, the member only learns of its grant later.
    let _full = engine.send(Command::input(Input::Wanted(vec![id])));
    engine
        .persist_access_change(&format!("the change for {name} applies, but this machine could not store it"))
        .await?;

    let signer = grant.signer();
    let by = engine
        .query(move |_, names, _| names.label(&signer))
        .await
        .map_err(|error| Failure::from(error).after_write())?;
    Ok(grant_row(name, &grant, by))
}

async fn sign_grant(
    engine: &Engine,
    overlay: &Credentials,
    (id, name): (NodeId, &str),
    role: Role,
) -> Result<AccessChange, Failure> {
    let failure = match engine.authorizer().issue(id, role) {
        Ok(grant) => return Ok(AccessChange::Grant(grant)),
        Err(why) => not_admin_failure(engine, overlay, why),
    };
    let command = format!("chinwag grant {name} --role {role}");
    Err(with_admins(engine, failure, AdminTask::Grant(role), command).await)
}

async fn sign_pardon(
    engine: &Engine,
    access_list: &AccessList,
    (id, name): (NodeId, &str),
) -> Result<AccessChange, Failure> {
    if let Some(pardon) = access_list.sign_pardon(engine.keypair(), engine.authorizer().grant(), id) {
        return Ok(pardon);
    }
    let failure = Failure::new(Kind::NotAdmin, format!("this member cannot pardon {name}"))
        .because(format!("only another admin can, which {name} has not appointed"));
    Err(with_admins(engine, failure, AdminTask::Pardon(id), format!("chinwag grant {name} --pardon")).await)
}

/// One problem for each unsettled eviction, and one if the access list may have dropped an eviction.
/// Empty unless this node is an admin.
pub(crate) fn eviction_problems(node: &Node, names: &Names, _: Moment) -> Vec<Problem> {
    let membership = node.membership();
    let mut problems = Vec::new();
    if membership.role(membership.record().grant()) != Some(Role::Admin) {
        return problems;
    }

    let mut add =
        |message, hint| problems.push(Problem { kind: "eviction".into(), message, hint: Some(hint) });
    for record in membership.records().chain(membership.former_records()) {
        let Some(eviction) = membership.access_list().unsettled_eviction(record.grant()) else { continue };
        let id = record.id();
        let by = names.label(&eviction.signer());
        // A member may have the name of an admin that has left.
        let name = if membership.is_member(&id) { names.label(&id) } else { id.to_string() };
        add(
            format!("the eviction of {} by {by} has no effect: its key is still valid", names.label(&id)),
            format!("chinwag evict {name} --dry-run    or, to keep it: chinwag grant {name} --pardon"),
        );
    }

    if membership.access_list().is_full() {
        let message = "an admin's key has filled the access list, so evictions may have been dropped";
        add(message.into(), "chinwag members    lists the machines that have access".into());
    }
    problems
}

pub(super) fn not_admin_failure(engine: &Engine, overlay: &Credentials, why: GrantError) -> Failure {
    let role = engine.authorizer().grant().role();
    let failure = Failure::new(Kind::NotAdmin, format!("this member's role in {} is {role}", overlay.name));
    match why {
        GrantError::TooDeep => failure.caused_by(why),
        _ => failure.because("only an admin can do that"),
    }
}
