//! Evicts a member.
//!
//! Evicting an admin also voids the grants and evictions that this admin has signed. The evicting node signs
//! them again, unless the request excludes them. It can't renew those that haven't reached it: their nodes
//! lose their grants, or become members with an unsettled eviction.

use super::admins::{AdminTask, with_admins};
use super::grants::{announced_grants, not_admin_failure};
use crate::engine::{Command, Engine, State};
use crate::ops::members::member_name::{NamedNode, resolve_with_former};
use crate::roster::Names;
use chinwag_api::{EvictRequest, Evicted, Failure, Kind, Renewed};
use chinwag_base::{
    AccessChange, AccessList, Grant, MemberState, Moment, Name, NodeId, OverlayId, Removal, Role, RootCode,
    RootCodeError,
};
use chinwag_membership::{Input, Membership};
use chinwag_net::transport::admission::Admission;
use chinwag_node::Node;
use chinwag_os::clock;
use chinwag_store::Credentials;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time that an eviction waits for all connected members to store it.
const ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// Signs, broadcasts and stores an eviction. With the root code (the overlay's recovery secret), even a node
/// that is no longer a member can evict.
pub(crate) async fn evict(state: &State, request: EvictRequest) -> Result<Evicted, Failure> {
    let EvictRequest { member, root, renew, readmit, dry_run } = request;
    let engine = state.engine().await?;
    let overlay = engine.require_overlay()?;
    let NamedNode { name, id } = resolve_with_former(&engine, member).await?;
    if id == engine.id() {
        return Err(Failure::new(Kind::Refused, "a member cannot evict itself").hint("chinwag leave"));
    }
    let root = root.map(|code| parse_root_code(&code, overlay)).transpose()?;
    if root.is_none() {
        engine.check_member()?;
    }

    // The eviction deletes the member's letters, which may be a lost laptop's only copies.
    let unread = crate::ops::mail::read_letters_of(state, &engine, id).await?;

    let members = announced_grants(&engine).await?;
    let is_renewed = |id: &NodeId| renew.as_ref().is_none_or(|ids| ids.contains(id));
    let signed = sign_changes(&engine, overlay, &members, (id, &name), root.as_ref(), is_renewed, &readmit);
    let SignedEviction { changes, renewed, unknown } = match signed {
        Ok(signed) => signed,
        Err(failure) => {
            let command = format!("chinwag evict {name}");
            return Err(with_admins(&engine, failure, AdminTask::Evict(id), command).await);
        }
    };

    let labels = engine.query(move |_, names, _| {
        let renewed =
            renewed.into_iter().map(|(id, evicted)| Renewed { name: names.label(&id), id, evicted });
        (renewed.collect(), unknown.iter().map(|id| names.label(id)).collect())
    });
    let (renewed, unknown) = labels.await?;
    let role = unevicted_grant(&engine.authorizer().access_list(), &members, id).map(Grant::role);
    let was_admin = role == Some(Role::Admin);

    let relays = crate::ops::relays::added_by(&engine, id).await?;

    let started = Instant::now();
    if !dry_run {
        engine.send(Command::input(Input::AccessChanges(changes)))?;
    }
    let peers = move |membership: &Membership| membership.connected().filter(|peer| *peer != id).collect();
    let (informed, connected) = if dry_run {
        engine.await_receipts(peers, Duration::ZERO).await?
    } else {
        engine.await_receipts(peers, ACK_TIMEOUT).await.map_err(|error| Failure::from(error).after_write())?
    };
    let after_ms = started.elapsed().as_millis() as u64;

    let uninformed = engine.query(move |node, names, now| Uninformed::find(node, names, now, id, dry_run));
    let Uninformed { offline, unconfirmed } = match uninformed.await {
        Ok(uninformed) => uninformed,
        Err(error) if dry_run => return Err(error.into()),
        Err(error) => return Err(Failure::from(error).after_write()),
    };

    if !dry_run {
        engine
            .persist_access_change(&format!(
                "{name} is evicted, but this machine could not store the eviction"
            ))
            .await?;
        // The catalog ignores the keys of a former member, so the eviction is complete even if this daemon
        // can't write.
        if let Err(error) = crate::ops::services::keys::replace(state, id, Vec::new()).await {
            let _entered = state.events().span().enter();
            tracing::debug!(target: "chinwag::daemon", %id, %error, "cannot delete a member's services");
        }
    }
    Ok(Evicted {
        name,
        id,
        was_admin,
        renewed,
        unknown,
        offline,
        unconfirmed,
        relays,
        unread,
        informed,
        connected,
        after_ms,
    })
}

/// The names of the members that may still exchange writes with an evicted node.
#[derive(Default)]
struct Uninformed {
    offline: Vec<String>,
    unconfirmed: Vec<String>,
}

impl Uninformed {
    fn find(node: &Node, names: &Names, now: Moment, evicted: NodeId, is_dry_run: bool) -> Self {
        let membership = node.membership();
        let mut found = Uninformed::default();
        for member in membership.members(now) {
            // In a dry run, a receipt is for the access list without the eviction.
            let has_confirmed = !is_dry_run && membership.has_receipt(&member.id);
            if has_confirmed || member.id == evicted || member.id == membership.me() {
                continue;
            }
            if member.state != MemberState::Alive {
                found.offline.push(names.label(&member.id));
            } else if !is_dry_run {
                found.unconfirmed.push(names.label(&member.id));
            }
        }
        found.offline.sort();
        found.unconfirmed.sort();
        found
    }
}

fn unevicted_grant<'a>(list: &'a AccessList, members: &'a [(Name, Grant)], id: NodeId) -> Option<&'a Grant> {
    list.unevicted_grant(members.iter().map(|(_, grant)| grant).find(|grant| grant.node() == id)?)
}

fn parse_root_code(code: &str, overlay: &Credentials) -> Result<RootCode, Failure> {
    let code: RootCode = code.parse().map_err(|e: RootCodeError| {
        Failure::new(Kind::BadRequest, e.to_string())
            .hint("type it as `chinwag init` or `chinwag config root-code` has shown it")
    })?;
    if OverlayId::of_root(&code.0.id()) != overlay.overlay() {
        return Err(Failure::new(
            Kind::BadRequest,
            format!("this root code doesn't belong to {}", overlay.name),
        ));
    }
    Ok(code)
}

/// An eviction with the changes that accompany it.
struct SignedEviction {
    changes: Vec<Arc<AccessChange>>,
    /// Each node whose grant or eviction is signed again, with `true` for an eviction.
    renewed: Vec<(NodeId, bool)>,
    /// See [`Evicted::unknown`].
    unknown: Vec<NodeId>,
}

/// Signs the eviction, and signs again the voided grants and evictions that `is_renewed` selects.
///
/// A stolen key may have appointed admins, so a renewed grant has the role `member`.
/// The nodes in `readmit`, which the evicted admin had evicted, become members again, and are pardoned.
fn sign_changes(
    engine: &Engine,
    overlay: &Credentials,
    members: &[(Name, Grant)],
    (id, name): (NodeId, &str),
    root: Option<&RootCode>,
    is_renewed: impl Fn(&NodeId) -> bool,
    readmit: &[NodeId],
) -> Result<SignedEviction, Failure> {
    let own = engine.authorizer().grant();
    let before = engine.authorizer().access_list();
    // The eviction is tried on a copy of the access list. The difference shows which grants and evictions it
    // voids.
    let mut after = before.clone();
    let eviction = sign_eviction(engine, overlay, members, (id, name), root, &mut after)?;

    let mut renewer =
        Renewer { engine, overlay, members, own, before, after, changes: Vec::new(), renewed: Vec::new() };
    if let Some(root) = root {
        renewer.keep_own_role(root);
    }
    renewer.renew_grants(|node| *node != id && is_renewed(node))?;
    let unknown = renewer.readmit(readmit)?;
    // The root code vouches for this machine, which the evicted admin may have evicted.
    if root.is_some() {
        renewer.pardon(engine.id());
    }
    renewer.renew_evictions(|node| is_renewed(node) && !readmit.contains(node))?;

    let Renewer { changes, renewed, .. } = renewer;
    let mut changes: Vec<Arc<AccessChange>> = changes.into_iter().map(Arc::new).collect();
    // The eviction comes last, so that a member has the renewals before the originals become void.
    changes.push(eviction);
    Ok(SignedEviction { changes, renewed, unknown })
}

/// Signs again the grants and evictions that one eviction voids.
struct Renewer<'a> {
    engine: &'a Engine,
    overlay: &'a Credentials,
    members: &'a [(Name, Grant)],
    /// The grant with which this node signs.
    own: Grant,
    /// The access list without the eviction.
    before: AccessList,
    /// The access list with the eviction, but without `changes`.
    after: AccessList,
    changes: Vec<AccessChange>,
    /// See [`SignedEviction::renewed`].
    renewed: Vec<(NodeId, bool)>,
}

impl Renewer<'_> {
    /// Keeps this node an admin. An eviction by the root voids its grant if the evicted admin had signed it.
    fn keep_own_role(&mut self, RootCode(root): &RootCode) {
        match self.after.grant(&self.own) {
            Ok(grant) if grant.role() == Role::Admin => self.own = grant.clone(),
            _ => {
                self.own = Grant::by_root(root, self.engine.id(), Role::Admin);
                self.changes.push(AccessChange::Grant(self.own.clone()));
            }
        }
    }

    fn renew_grants(&mut self, is_selected: impl Fn(&NodeId) -> bool) -> Result<(), Failure> {
        for (_, announced) in self.members {
            let node = announced.node();
            let loses_grant = self.before.admits(announced) && !self.after.admits(announced);
            let is_evicted = self.after.eviction(&node).is_some();
            if loses_grant && !is_evicted && is_selected(&node) && node != self.engine.id() {
                self.grant(node)?;
                self.renewed.push((node, false));
            }
        }
        Ok(())
    }

    /// Pardons those `nodes` whose eviction is void now, and renews their grants if the evicted admin had
    /// invited them. Returns the nodes whose grants are unknown.
    fn readmit(&mut self, nodes: &[NodeId]) -> Result<Vec<NodeId>, Failure> {
        let mut unknown = Vec::new();
        for &node in nodes {
            let is_voided = self.before.eviction(&node).is_some() && self.after.removal(&node).is_none();
            if !is_voided || node == self.engine.id() {
                continue;
            }

            match self.members.iter().find(|(_, announced)| announced.node() == node) {
                Some((_, announced)) if self.after.admits(announced) => {}
                Some(_) => self.grant(node)?,
                // The node was evicted before this node joined. Without its grant, nothing shows that it ever
                // was a member: a stolen admin may have evicted a key of its own. So it gets no grant.
                None => unknown.push(node),
            }
            // Without a pardon, each admin would be warned that an evicted node is a member.
            self.pardon(node);
        }
        Ok(unknown)
    }

    fn renew_evictions(&mut self, is_selected: impl Fn(&NodeId) -> bool) -> Result<(), Failure> {
        for evicted in self.before.evicted() {
            let node = evicted.node();
            // An eviction that missed because of rank is not renewed,
            // or a stolen admin could have its equals evicted.
            let has_ended = unevicted_grant(&self.before, self.members, node).is_none()
                && self.after.eviction(&node).is_none();
            if !has_ended || !is_selected(&node) || node == self.engine.id() {
                continue;
            }

            let name = evicted.name().clone();
            let eviction =
                Removal::by_admin(self.engine.keypair(), self.own.clone(), node, name, evicted.at());
            let eviction = eviction.map_err(|why| not_admin_failure(self.engine, self.overlay, why))?;
            self.changes.push(AccessChange::Removal(eviction));
            self.renewed.push((node, true));
        }
        Ok(())
    }

    fn grant(&mut self, node: NodeId) -> Result<(), Failure> {
        let grant = Grant::by_admin(self.engine.keypair(), &self.own, node, Role::Member);
        let grant = grant.map_err(|why| not_admin_failure(self.engine, self.overlay, why))?;
        self.changes.push(AccessChange::Grant(grant));
        Ok(())
    }

    fn pardon(&mut self, node: NodeId) {
        self.changes.extend(self.after.sign_pardon(self.engine.keypair(), self.own.clone(), node));
    }
}

/// Signs the eviction of `id` and applies it to `access_list`. Fails if this node doesn't outrank `id`.
fn sign_eviction(
    engine: &Engine,
    overlay: &Credentials,
    members: &[(Name, Grant)],
    (id, name): (NodeId, &str),
    root: Option<&RootCode>,
    access_list: &mut AccessList,
) -> Result<Arc<AccessChange>, Failure> {
    let now = clock::wall();
    let me = engine.keypair();
    let own = engine.authorizer().grant();

    let known = members.iter().find(|(_, grant)| grant.node() == id);
    let label = known.map_or_else(
        || id.to_string().parse().expect("a name, because an id has 52 letters and digits"),
        |(name, _)| name.clone(),
    );
    let eviction = match root {
        Some(RootCode(root)) => Removal::by_root(root, id, label, now),
        None => Removal::by_admin(me, own.clone(), id, label, now)
            .map_err(|why| not_admin_failure(engine, overlay, why))?,
    };

    let eviction = Arc::new(AccessChange::Removal(eviction));
    access_list
        .merge(overlay.overlay(), [eviction.clone()])
        .map_err(|e| Failure::new(Kind::Internal, e.to_string()))?;

    if let Some(grant) = unevicted_grant(access_list, members, id) {
        let theirs = grant.admins().count();
        let ours = own.admins().count();
        let message = format!(
            "{name} ranks too high in {}: it is admin {theirs}, and you are admin {ours}",
            overlay.name
        );
        return Err(
            Failure::new(Kind::NotAdmin, message).because("an admin can evict only members of a lower rank")
        );
    }
    Ok(eviction)
}
