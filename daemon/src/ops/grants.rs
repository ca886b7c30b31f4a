//! Lists the members' grants, and changes a member's role or expiry.

use super::member_name::{NamedNode, resolve_with_former};
use super::overlay::require_overlay;
use crate::engine::{Command, Engine, State};
use crate::net::transport::admission::Admission;
use crate::store::data_dir::Credentials;
use chinwag_api::{Failure, GrantRequest, GrantRow, Grants, Kind};
use chinwag_base::{AccessChange, AccessList, Exclusion, Grant, GrantError, Name, NodeId, Role, WallTime};
use chinwag_membership::Input;
use chinwag_os::clock;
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
    require_overlay(&engine)?;
    let (members, access_list) = (announced_grants(&engine).await?, engine.authorizer().access_list());
    let name = |id: NodeId, root: bool| match members.iter().find(|(_, grant)| grant.node() == id) {
        _ if root => "root".to_owned(),
        Some((name, _)) => name.to_string(),
        None => access_list.eviction(&id).map_or_else(|| id.short(), |eviction| eviction.name().to_string()),
    };
    let mut rows: Vec<GrantRow> = Vec::new();
    for (member, announced) in &members {
        let Some(grant) = effective_grant(&access_list, announced, clock::wall()) else { continue };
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
            ends_unix_ms: None,
            evicted_unix_ms: Some(eviction.at().unix_ms()),
        })
        .collect();
    rows.extend(evicted);
    Ok(Grants { grants: rows })
}

/// Returns the grant that determines a node's rights. For an expired guest that is the grant that expired
/// last, and for a removed node `None`.
fn effective_grant<'a>(
    access_list: &'a AccessList,
    announced: &'a Grant,
    now: WallTime,
) -> Option<&'a Grant> {
    match access_list.rights(announced, now) {
        Ok(grant) | Err(Exclusion::Ended(grant)) => Some(grant),
        Err(Exclusion::Removed(_)) => None,
    }
}

/// Whether `grant` allows everything that `other` allows, for at least as long.
fn covers(grant: &Grant, other: &Grant) -> bool {
    grant.role() >= other.role()
        && grant.until().is_none_or(|end| other.until().is_some_and(|other| other <= end))
}

fn grant_row(name: String, grant: &Grant, by: String) -> GrantRow {
    GrantRow {
        name,
        id: grant.node(),
        role: Some(grant.role()),
        rank: (grant.role() == Role::Admin).then(|| grant.admins().count()),
        by,
        ends_unix_ms: grant.until().map(|until| until.unix_ms()),
        evicted_unix_ms: None,
    }
}

/// Issues a grant with a higher role or a later expiry. Only an eviction takes rights away.
pub(crate) async fn grant(state: &State, request: GrantRequest) -> Result<GrantRow, Failure> {
    let engine = state.member_engine().await?;
    let overlay = require_overlay(&engine)?;
    let NamedNode { name, id } = resolve_with_former(&engine, request.member.clone(), "grant").await?;
    let (members, mut access_list, now) =
        (announced_grants(&engine).await?, engine.authorizer().access_list(), clock::wall());
    let announced = members.iter().map(|(_, announced)| announced).find(|announced| announced.node() == id);
    let Some((announced, before)) = announced
        .and_then(|announced| Some((announced, effective_grant(&access_list, announced, now)?.clone())))
    else {
        return Err(Failure::new(Kind::Refused, format!("{name} is evicted from {}", overlay.name))
            .hint("invite it again: chinwag invite"));
    };
    let (role, until) = new_terms(&name, &before, &request, now)?;
    let grant =
        engine.authorizer().issue(id, role, until).map_err(|why| not_admin_failure(&engine, overlay, why))?;
    let mut access_changes = vec![Arc::new(AccessChange::Grant(grant.clone()))];
    // The member will announce the new grant. Its peers still need the old grant if it lasts longer or has a higher role.
    if !covers(&grant, announced) {
        access_changes.insert(0, Arc::new(AccessChange::Grant(announced.clone())));
    }
    access_list
        .merge(overlay.overlay(), access_changes.clone())
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;
    if access_list.rights(announced, now) != Ok(&grant) {
        return Err(Failure::new(
            Kind::Refused,
            format!("{name} already has this role, for at least as long"),
        )
        .because("a grant never lowers a role or shortens a membership")
        .hint(format!("chinwag evict {name}, and then chinwag invite")));
    }
    engine.send(Command::Input(Input::AccessChanges(access_changes).into()))?;
    let by = engine.id();
    let by = engine.query(move |_, reporter, _| reporter.name(&by)).await?;
    Ok(grant_row(name, &grant, by))
}

/// Returns the role and expiry of a member's new grant. Terms that the request omits are taken from `before`.
fn new_terms(
    name: &str,
    before: &Grant,
    request: &GrantRequest,
    now: WallTime,
) -> Result<(Role, Option<WallTime>), Failure> {
    let invalid = |message: String| Failure::new(Kind::BadRequest, message);
    let role = request.role.unwrap_or(before.role());
    check_expiry(role, request.for_s)?;
    let until = match (request.for_s, request.forever) {
        (Some(_), true) => return Err(invalid("`for_s` and `forever` exclude each other".into())),
        (Some(s), false) => Some(now.plus_ms(s.saturating_mul(1_000))),
        (None, true) => None,
        (None, false) if request.role.is_none() => {
            return Err(invalid("the request changes nothing: give `role`, `for_s` or `forever`".into()));
        }
        (None, false) => before.until(),
    };
    match until {
        Some(_) if role == Role::Admin => {
            Err(invalid(format!("{name} is a guest, and a guest can't be an admin"))
                .hint(format!("chinwag grant {name} --role admin --forever")))
        }
        Some(end) if end <= now => Err(invalid(format!("{name} was a guest, and its grant has expired"))
            .hint(format!("chinwag grant {name} --role {role} --for 30d"))),
        _ => Ok((role, until)),
    }
}

/// Refuses an expiry for an admin's grant: the overlay could be left without an admin.
pub(super) fn check_expiry(role: Role, for_s: Option<u64>) -> Result<(), Failure> {
    match (role, for_s) {
        (Role::Admin, Some(_)) => Err(Failure::new(Kind::BadRequest, "an admin's grant can't expire")),
        _ => Ok(()),
    }
}

pub(super) fn not_admin_failure(engine: &Engine, overlay: &Credentials, why: GrantError) -> Failure {
    let role = engine.authorizer().grant().role();
    let failure = Failure::new(Kind::NotAdmin, format!("this member's role in {} is {role}", overlay.name));
    match why {
        GrantError::TooDeep => failure.because(why.to_string()),
        _ => failure.because("only an admin can do that").hint("chinwag members    lists the admins"),
    }
}
