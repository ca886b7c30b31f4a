//! Evicting members, and giving them other grants.

use super::members::{Named, named};
use crate::engine::Command;
use crate::engine::Engine;
use crate::events::Reporter;
use crate::events::names;
use crate::http::{Answered, Daemon, Reply, Text, parse};
use crate::net::transport::admission::Admission;
use crate::store::data_dir::Credentials;
use axum::extract::State;
use chinwag_api::{EvictRequest, Evicted, Failure, GrantRequest, GrantRow, Grants, Kind, Renewed};
use chinwag_base::{
    Eviction, Exclusion, Grant, GrantError, Name, NodeId, Notice, OverlayId, Role, Roll, RootCode,
    RootCodeError, WallTime,
};
use chinwag_membership::Input;
use chinwag_node::Node;
use chinwag_os::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long an eviction waits until all connected members know of it.
const INFORMED_WITHIN: Duration = Duration::from_secs(1);

fn credentials(engine: &Engine) -> Result<&Credentials, Failure> {
    engine.credentials().ok_or_else(|| Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet"))
}

/// All members and former members, with the grants that they show.
async fn shown(engine: &Engine) -> Result<Vec<(Name, Grant)>, Failure> {
    let look = |node: &Node, _: &Reporter, _| {
        let records = node.membership().records().chain(node.membership().former_records());
        records.map(|record| (record.statement().name.clone(), record.grant().clone())).collect()
    };
    Ok(engine.query(look).await?)
}

/// The member that a client names, or a former one.
async fn find(engine: &Engine, member: String, command: &str) -> Result<Named, Failure> {
    match named(engine, member.clone(), command).await {
        Err(failure) if failure.kind == Kind::NoSuchMember => {
            let look = |node: &Node, _: &Reporter, _| {
                let former = node.membership().former_records();
                former.map(|record| (record.id(), record.statement().name.to_string())).collect::<Vec<_>>()
            };
            let members = engine.query(look).await?.into_iter();
            // The root's word also counts for a node that others have evicted, and makes this node an admin.
            let roll = engine.authorizer().roll();
            let evicted = roll.removals().map(|eviction| (eviction.node(), eviction.name().to_string()));
            let absent: BTreeMap<NodeId, String> =
                members.chain(evicted).filter(|(_, name)| *name == member).collect();
            let absent: Vec<(NodeId, String)> = absent.into_iter().collect();
            let id = names::find(&absent, &member)?;
            Ok(Named { name: member, id })
        }
        found => found,
    }
}

pub(crate) async fn grants(State(daemon): Daemon) -> Answered<Grants> {
    let engine = daemon.engine().await?;
    credentials(&engine)?;
    let (members, roll) = (shown(&engine).await?, engine.authorizer().roll());
    let name = |id: NodeId, root: bool| match members.iter().find(|(_, grant)| grant.node() == id) {
        _ if root => "root".to_owned(),
        Some((name, _)) => name.to_string(),
        None => roll.eviction(&id).map_or_else(|| id.short(), |eviction| eviction.name().to_string()),
    };
    let mut rows: Vec<GrantRow> = Vec::new();
    for (member, shown) in &members {
        let Some(grant) = current(&roll, shown, clock::wall()) else { continue };
        rows.push(row(member.to_string(), grant, name(grant.signer(), grant.is_by_root())));
    }
    rows.sort_by(|a, b| {
        (a.rank.unwrap_or(usize::MAX), &a.name).cmp(&(b.rank.unwrap_or(usize::MAX), &b.name))
    });
    let is_member = |id: &NodeId| rows.iter().any(|row| row.id == *id);
    let evicted = roll.evicted().filter(|eviction| !is_member(&eviction.node()));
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
    Ok(Reply(Grants { grants: rows }))
}

/// The grant that gives a node its rights; of a guest whose time is over, the one that ended last. `None` if it is removed.
fn current<'a>(roll: &'a Roll, shown: &'a Grant, now: WallTime) -> Option<&'a Grant> {
    match roll.rights(shown, now) {
        Ok(grant) | Err(Exclusion::Ended(grant)) => Some(grant),
        Err(Exclusion::Removed(_)) => None,
    }
}

/// Whether `grant` allows everything that `other` allows, for at least as long.
fn includes(grant: &Grant, other: &Grant) -> bool {
    grant.role() >= other.role()
        && grant.until().is_none_or(|end| other.until().is_some_and(|other| other <= end))
}

fn row(name: String, grant: &Grant, by: String) -> GrantRow {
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

pub(crate) async fn grant(State(daemon): Daemon, body: Text) -> Answered<GrantRow> {
    let request: GrantRequest = parse(&body)?;
    let engine = daemon.member_engine().await?;
    let overlay = credentials(&engine)?;
    let Named { name, id } = find(&engine, request.member.clone(), "grant").await?;
    let (members, mut roll, now) = (shown(&engine).await?, engine.authorizer().roll(), clock::wall());
    let shown = members.iter().map(|(_, shown)| shown).find(|shown| shown.node() == id);
    let Some((shown, before)) = shown.and_then(|shown| Some((shown, current(&roll, shown, now)?.clone())))
    else {
        return Err(Failure::new(Kind::Refused, format!("{name} is evicted from {}", overlay.name))
            .hint("invite it again: chinwag invite")
            .into());
    };
    let (role, until) = changed_terms(&name, &before, &request, now)?;
    let grant = engine.authorizer().issue(id, role, until).map_err(|why| not_admin(&engine, overlay, why))?;
    let mut notices = vec![Arc::new(Notice::Grant(grant.clone()))];
    // The member will show the new grant. The others still need the old one if it lasts longer, or was one to write.
    if !includes(&grant, shown) {
        notices.insert(0, Arc::new(Notice::Grant(shown.clone())));
    }
    roll.merge(overlay.overlay(), notices.clone())
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;
    if roll.rights(shown, now) != Ok(&grant) {
        return Err(Failure::new(Kind::Refused, format!("{name} has this grant or a better one already"))
            .because("a grant never takes rights away")
            .hint(format!("to take them away: chinwag evict {name}, and then chinwag invite"))
            .into());
    }
    engine.send(Command::Input(Input::Notices(notices).into()))?;
    let by = engine.id();
    let by = engine.query(move |_, reporter, _| reporter.name(&by)).await?;
    Ok(Reply(row(name, &grant, by)))
}

/// The role and the end of a member's new grant. What the request doesn't name stays as in `before`.
fn changed_terms(
    name: &str,
    before: &Grant,
    request: &GrantRequest,
    now: WallTime,
) -> Result<(Role, Option<WallTime>), Failure> {
    let invalid = |message: String| Failure::new(Kind::BadRequest, message);
    let role = request.role.unwrap_or(before.role());
    check_end(role, request.for_s)?;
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
            Err(invalid(format!("{name} is a guest, and an admin can't be one"))
                .hint(format!("chinwag grant {name} --role admin --forever")))
        }
        Some(end) if end <= now => Err(invalid(format!("{name} was a guest, and its time is over"))
            .hint(format!("chinwag grant {name} --role {role} --for 30d"))),
        _ => Ok((role, until)),
    }
}

/// Refuses an end for an admin's grant: with the last admin's, the overlay would end too.
pub(crate) fn check_end(role: Role, for_s: Option<u64>) -> Result<(), Failure> {
    match (role, for_s) {
        (Role::Admin, Some(_)) => Err(Failure::new(Kind::BadRequest, "an admin's membership has no end")),
        _ => Ok(()),
    }
}

fn not_admin(engine: &Engine, overlay: &Credentials, why: GrantError) -> Failure {
    let role = engine.authorizer().grant().role();
    let failure = Failure::new(Kind::NotAdmin, format!("this node's role in {} is {role}", overlay.name));
    match why {
        GrantError::TooDeep => failure.because(why.to_string()),
        _ => failure.because("only an admin can do that").hint("chinwag grants    lists the admins"),
    }
}

pub(crate) async fn evict(State(daemon): Daemon, body: Text) -> Answered<Evicted> {
    let EvictRequest { member, root, renew, readmit, dry_run } = parse(&body)?;
    let engine = daemon.engine().await?;
    let overlay = credentials(&engine)?;
    let Named { name, id } = find(&engine, member, "evict").await?;
    if id == engine.id() {
        return Err(Failure::new(Kind::Refused, "a member cannot evict itself").hint("chinwag leave").into());
    }
    let root = root.map(|code| parse_root(&code, overlay)).transpose()?;
    if root.is_none() {
        engine.check_member()?;
    }
    let members = shown(&engine).await?;
    let is_renewed = |id: &NodeId| renew.as_ref().is_none_or(|ids| ids.contains(id));
    let (notices, renewed) =
        signed(&engine, overlay, &members, (id, &name), root.as_ref(), is_renewed, &readmit)?;
    let began = Instant::now();
    if !dry_run {
        engine.send(Command::Input(Input::Notices(notices).into()))?;
    }
    let (informed, connected) = loop {
        let look = move |node: &Node, _: &Reporter, _| {
            let membership = node.membership();
            let peers = membership.connected().filter(|peer| *peer != id);
            peers.fold((0, 0), |(informed, all), peer| {
                (informed + usize::from(membership.informed().contains(&peer)), all + 1)
            })
        };
        let (informed, connected) = engine.query(look).await?;
        if dry_run || informed == connected || began.elapsed() > INFORMED_WITHIN {
            break (informed, connected);
        }
        sleep(Duration::from_millis(2)).await;
    };
    let after_ms = began.elapsed().as_millis() as u64;
    if !dry_run {
        engine.store_roll().await.map_err(|why| {
            let message = format!("{name} is out, but this machine could not store that");
            Failure::new(Kind::Storage, message)
                .because(why)
                .hint("free space on the disk, and evict it again")
        })?;
    }
    Ok(Reply(Evicted { name, id, renewed, informed, connected, after_ms }))
}

fn parse_root(code: &str, overlay: &Credentials) -> Result<RootCode, Failure> {
    let code: RootCode = code.parse().map_err(|e: RootCodeError| {
        Failure::new(Kind::BadRequest, e.to_string()).hint("type it as `chinwag root` has shown it")
    })?;
    if OverlayId::of_root(&code.0.id()) != overlay.overlay() {
        return Err(Failure::new(
            Kind::BadRequest,
            format!("this is the root code of another overlay than {}", overlay.name),
        ));
    }
    Ok(code)
}

/// The eviction, and anew what it voids: the grants and evictions that the evicted admin has signed, as far as they are to be renewed.
/// A thief may have appointed admins, so all come back as members at most. The nodes in `readmit`, which it has evicted, are members again.
fn signed(
    engine: &Engine,
    overlay: &Credentials,
    members: &[(Name, Grant)],
    (id, name): (NodeId, &str),
    root: Option<&RootCode>,
    is_renewed: impl Fn(&NodeId) -> bool,
    readmit: &[NodeId],
) -> Result<(Vec<Arc<Notice>>, Vec<Renewed>), Failure> {
    let (now, me) = (clock::wall(), engine.keypair());
    let own = engine.authorizer().grant();
    let known = members.iter().find(|(_, grant)| grant.node() == id);
    let label = known.map_or_else(
        || id.to_string().parse().expect("a name, because an id has 52 letters and digits"),
        |(name, _)| name.clone(),
    );
    let eviction = match root {
        Some(RootCode(root)) => Eviction::by_root(root, id, label, now),
        None => Eviction::by_admin(me, own.clone(), id, label, now).map_err(|why| {
            let with_code = format!("with the root code, on any machine: chinwag evict {name} --root");
            not_admin(engine, overlay, why).hint(with_code)
        })?,
    };
    let before = engine.authorizer().roll();
    let mut after = before.clone();
    let eviction = Arc::new(Notice::Eviction(eviction));
    after
        .merge(overlay.overlay(), [eviction.clone()])
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;
    if let Some(grant) = known.and_then(|(_, shown)| after.grant(shown).ok()) {
        let (theirs, ours) = (grant.admins().count(), own.admins().count());
        let message = format!(
            "{name} ranks too high in {}: it is admin {theirs}, and you are admin {ours}",
            overlay.name
        );
        return Err(Failure::new(Kind::NotAdmin, message)
            .because("an admin evicts only members that stand below it")
            .hint(format!(
                "with the root code of the overlay, on any machine: chinwag evict {name} --root"
            )));
    }

    let mut notices = Vec::new();
    // The root's word may put out the admin that has appointed this node.
    let own = match (root, after.grant(&own)) {
        (Some(_), Ok(grant)) if grant.role() == Role::Admin => grant.clone(),
        (Some(RootCode(root)), _) => {
            let own = Grant::by_root(root, me.id(), Role::Admin);
            notices.push(Notice::Grant(own.clone()));
            own
        }
        (None, _) => own,
    };
    let grant = |node, role, until| {
        let grant = Grant::by_admin(me, &own, node, role, until);
        grant.map(Notice::Grant).map_err(|why| not_admin(engine, overlay, why))
    };
    let mut renewed = Vec::new();
    for (name, shown) in members.iter().filter(|(_, grant)| grant.node() != id && grant.node() != me.id()) {
        if before.admits(shown) && !after.admits(shown) && is_renewed(&shown.node()) {
            let terms = before.grants(shown).map(|was| (was.role().min(Role::Member), was.until()));
            for (role, until) in terms.collect::<BTreeSet<_>>() {
                notices.push(grant(shown.node(), role, until)?);
            }
            renewed.push(Renewed { name: name.to_string(), id: shown.node(), evicted: false });
        }
    }
    // Their eviction is void now, but so are their grants if the evicted admin had invited them.
    let is_voided = |node: &&NodeId| before.eviction(node).is_some() && after.removal(node).is_none();
    for node in readmit.iter().filter(is_voided).filter(|node| **node != me.id()) {
        match members.iter().map(|(_, shown)| shown).find(|shown| shown.node() == *node) {
            Some(shown) if after.admits(shown) => {}
            Some(shown) => notices.push(grant(*node, shown.role().min(Role::Member), shown.until())?),
            // It was evicted before this node joined, so its role is unknown.
            None => notices.push(grant(*node, Role::Reader, None)?),
        }
    }
    let is_back = |evicted: &&Eviction| {
        let node = evicted.node();
        after.eviction(&node).is_none() && is_renewed(&node) && !readmit.contains(&node) && node != me.id()
    };
    for evicted in before.evicted().filter(is_back) {
        let (id, name) = (evicted.node(), evicted.name().clone());
        renewed.push(Renewed { name: name.to_string(), id, evicted: true });
        let anew = Eviction::by_admin(me, own.clone(), id, name, evicted.at());
        notices.push(Notice::Eviction(anew.map_err(|why| not_admin(engine, overlay, why))?));
    }
    let mut notices: Vec<Arc<Notice>> = notices.into_iter().map(Arc::new).collect();
    notices.push(eviction);
    Ok((notices, renewed))
}
