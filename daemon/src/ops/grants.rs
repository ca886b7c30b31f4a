//! Lists the members' grants, and raises a member's role.

use super::member_name::{NamedNode, resolve_with_former};
use crate::engine::{Command, Engine, State};
use crate::net::transport::admission::Admission;
use crate::store::data_dir::Credentials;
use chinwag_api::{Failure, GrantRequest, GrantRow, Grants, Kind};
use chinwag_base::{AccessChange, Grant, GrantError, Name, NodeId, Role};
use chinwag_membership::Input;
use std::sync::Arc;

/// Returns the name and the announced grant of each member and former member.
pub(super) async fn announced_grants(engine: &Engine) -> Result<Vec<(Name, Grant)>, Failure> {
    let grants = engine.query(|node, _, _| {
        let records = node.membership().records().chain(node.membership().former_records());
        records.map(|record| (record.statement().name.clone(), record.grant().clone())).collect()
    });
    Ok(grants.await?)
}

/// Lists the admins by rank, then the other members, then the evicted nodes. It also works on a former member, whose user may
/// need the list before an eviction with the root code.
pub(crate) async fn list(state: &State) -> Result<Grants, Failure> {
    let engine = state.engine().await?;
    engine.require_overlay()?;
    let (members, access_list) = (announced_grants(&engine).await?, engine.authorizer().access_list());
    let name = |id: NodeId, root: bool| match members.iter().find(|(_, grant)| grant.node() == id) {
        _ if root => "root".to_owned(),
        Some((name, _)) => name.to_string(),
        None => access_list.eviction(&id).map_or_else(|| id.short(), |eviction| eviction.name().to_string()),
    };
    let mut rows: Vec<GrantRow> = Vec::new();
    for (member, announced) in &members {
        let Ok(grant) = access_list.grant(announced) else { continue };
        rows.push(grant_row(member.to_string(), grant, name(grant.signer(), grant.is_by_root())));
    }
    rows.sort_by(|a, b| {
        (a.rank.unwrap_or(usize::MAX), &a.name).cmp(&(b.rank.unwrap_or(usize::MAX), &b.name))
    });
    let is_member = |id: &NodeId| rows.iter().any(|row| row.id == *id);
    let evicted = access_list.evicted().filter(|eviction| !is_member(&eviction.node()));
    let evicted: Vec<GrantRow> = evicted
        .map(|eviction| GrantRow {
            name: eviction.name().to_string(),
            id: eviction.node(),
            role: None,
            rank: None,
            by: name(eviction.signer(), eviction.admins().next().is_none()),
            evicted_unix_ms: Some(eviction.at().unix_ms()),
        })
        .collect();
    rows.extend(evicted);
    Ok(Grants { grants: rows })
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

/// Issues a grant with a higher role. Only an eviction takes rights away.
pub(crate) async fn grant(state: &State, request: GrantRequest) -> Result<GrantRow, Failure> {
    let engine = state.member_engine().await?;
    let overlay = engine.require_overlay()?;
    let NamedNode { name, id } = resolve_with_former(&engine, request.member, "grant").await?;
    let (members, mut access_list) = (announced_grants(&engine).await?, engine.authorizer().access_list());
    let announced = members.iter().map(|(_, announced)| announced).find(|announced| announced.node() == id);
    let Some(announced) = announced.filter(|announced| access_list.admits(announced)) else {
        return Err(Failure::new(Kind::Refused, format!("{name} is evicted from {}", overlay.name))
            .hint("invite it again: chinwag invite"));
    };
    let grant = engine
        .authorizer()
        .issue(id, request.role)
        .map_err(|why| not_admin_failure(&engine, overlay, why))?;
    let access_changes = vec![Arc::new(AccessChange::Grant(grant.clone()))];
    access_list
        .merge(overlay.overlay(), access_changes.clone())
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;
    if access_list.grant(announced) != Ok(&grant) {
        return Err(Failure::new(Kind::Refused, format!("{name} already has this role or a higher one"))
            .because("a grant never lowers a role")
            .hint(format!("chinwag evict {name}, and then chinwag invite")));
    }
    engine.send(Command::Input(Input::AccessChanges(access_changes).into()))?;
    let by = engine.id();
    let by = engine.query(move |_, reporter, _| reporter.name(&by)).await?;
    Ok(grant_row(name, &grant, by))
}

pub(super) fn not_admin_failure(engine: &Engine, overlay: &Credentials, why: GrantError) -> Failure {
    let role = engine.authorizer().grant().role();
    let failure = Failure::new(Kind::NotAdmin, format!("this member's role in {} is {role}", overlay.name));
    match why {
        GrantError::TooDeep => failure.because(why.to_string()),
        _ => failure.because("only an admin can do that").hint("chinwag members    lists the admins"),
    }
}
