//! The catalog: the services in the replicated state, joined with this daemon's view of the members.
//!
//! A member's health and its address are added here and never written. So each side of a partition lists the
//! instances that it reaches, and a member that moves to another network writes nothing.
//!
//! A member whose disk refuses writes can't publish that a check has failed. It says so in a tag, which needs
//! no disk, and its checks then count as critical.

mod address;

use super::keys;
use crate::engine::problem::DISK_STUCK_TAG;
use crate::engine::{Gauges, State};
use crate::ops::keys::reader::{self, Scope};
use crate::roster::Names;
use address::MemberAddress;
use chinwag_api::{
    Catalog, CatalogMember, CheckKind, Failure, HealthCheck, HealthStatus, Instance, Kind, MemberState,
    Service,
};
use chinwag_base::limits::{CATALOG_INSTANCES_MAX, MEMBER_SERVICES_MAX};
use chinwag_base::{Key, Moment, Value, tag};
use chinwag_node::Node;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// Returns the catalog. It is cached until a service, a member or a connection changes.
///
/// # Errors
/// `not_member` on a former member, `no_overlay` before `init` and `join`, `leaving` during the shutdown, and
/// `inconclusive` or `busy` while this member waits for the overlay's state.
/// None of them may be mistaken for an empty catalog.
pub(crate) async fn current(state: &State) -> Result<Arc<Catalog>, Failure> {
    state.overlay_engine().await?;
    state.services().catalog(derive(state)).await
}

/// Like [`current`], for an answer that lists instances.
///
/// # Errors
/// Also `busy` while a member with services is connecting, and not known to have been online:
/// its instances may work.
pub(crate) async fn settled(state: &State) -> Result<Arc<Catalog>, Failure> {
    let catalog = current(state).await?;
    let is_unknown = |member: &&CatalogMember| {
        member.state == MemberState::Connecting
            && member.health.status == HealthStatus::Critical
            && catalog.instances.iter().any(|instance| instance.member_id == member.id)
    };
    match catalog.members.iter().find(is_unknown) {
        Some(member) => {
            Err(Failure::new(Kind::Busy, format!("this daemon is still dialling {}", member.name))
                .hint("try again in a moment"))
        }
        None => Ok(catalog),
    }
}

/// Subscribes to possible changes of the catalog.
/// Subscribe before calling [`current`], so that no change is missed.
pub(crate) fn changes(state: &State) -> watch::Receiver<u64> {
    state.services().watch_catalog()
}

/// Like [`current`], but also while the overlay's state is arriving.
/// Only the entries of this member are complete then.
pub(super) async fn current_or_partial(state: &State) -> Result<Arc<Catalog>, Failure> {
    match current(state).await {
        Err(Failure { kind: Kind::Busy | Kind::Inconclusive, .. }) => Ok(Arc::new(assemble(state).await?.0)),
        result => result,
    }
}

/// The address at which this machine reaches its own services that have no registered one.
pub(super) fn own_address(state: &State) -> IpAddr {
    MemberAddress::of_self(&state.addresses()).socket().ip()
}

/// A member with its unparsed services.
struct Publisher {
    member: CatalogMember,
    address: MemberAddress,
    values: Vec<(Key, Value)>,
    /// Whether the status in `values` may be outdated.
    is_outdated: bool,
}

async fn derive(state: &State) -> Result<Catalog, Failure> {
    let engine = state.member_engine().await?;
    engine.query(|node, names, _| reader::read(node, names, Scope::Services).map(drop)).await??;
    let (catalog, is_partial) = assemble(state).await?;
    if is_partial {
        return Err(Failure::new(Kind::Busy, "this daemon hasn't received the overlay's services yet")
            .hint("chinwag status"));
    }
    Ok(catalog)
}

/// Returns the catalog, and whether it lacks the overlay's services.
async fn assemble(state: &State) -> Result<(Catalog, bool), Failure> {
    let engine = state.member_engine().await?;
    let gauges = engine.gauges();
    let local = MemberAddress::of_self(&state.addresses());
    let read = engine
        .query(move |node, names, now| (publishers(node, names, now, &gauges, local), is_loading(node)));
    let (mut publishers, is_loading) = read.await?;
    publishers.sort_by(|a, b| a.member.name.cmp(&b.member.name));
    let mut instances: Vec<Instance> =
        publishers.iter().flat_map(Publisher::instances).take(CATALOG_INSTANCES_MAX).collect();
    // A member that knows services keeps answering from its state during a transfer.
    let is_partial = is_loading && instances.is_empty();
    // The sort is stable, and keeps the order of members and ids.
    instances.sort_by(|a, b| a.service.name.cmp(&b.service.name));
    let catalog = Catalog {
        overlay_name: engine.require_overlay()?.name.to_string(),
        members: publishers.into_iter().map(|publisher| publisher.member).collect(),
        instances,
    };
    Ok((catalog, is_partial))
}

/// Whether the members or the keys of the overlay are still arriving.
fn is_loading(node: &Node) -> bool {
    !node.membership().knows_all_members() || reader::unchecked(node).session().is_some()
}

/// Copies what the catalog needs from the node. Values are parsed later, because this blocks the driver.
/// `local` is the address of this member.
fn publishers(
    node: &Node,
    names: &Names,
    now: Moment,
    gauges: &Gauges,
    local: MemberAddress,
) -> Vec<Publisher> {
    let membership = node.membership();
    let own = &membership.record().statement().addresses;
    let publisher = |mut member: chinwag_membership::Member| {
        let id = member.id;
        let name = names.label(&member.id);
        let state = member.state;
        let is_self = id == membership.me();
        let address = if is_self {
            local
        } else {
            MemberAddress::of_peer(&member.addresses, own, gauges.connections.get(&id))
        };

        // A write to a stuck disk never fails, so it sets no tag of its own.
        let is_disk_stuck = member.tags.remove(tag::HEALTH).is_some_and(|health| health == DISK_STUCK_TAG);
        let record = membership.record_of(&id);
        let has_unpublished = record.is_some_and(|it| it.statement().tags.contains_key(tag::UNPUBLISHED));
        let values = keys::published_by(reader::unchecked(node), id);
        let health = member_check(&name, state, member.offline_for.is_none());
        let socket = address.socket();
        let member = CatalogMember {
            name,
            id,
            is_self,
            state,
            address: socket.ip(),
            direct: address.obstacle(None).is_none(),
            port: socket.port(),
            tags: member.tags,
            health,
        };
        Publisher { member, address, values, is_outdated: is_disk_stuck || has_unpublished }
    };
    membership.members(now).map(publisher).collect()
}

impl Publisher {
    fn instances(&self) -> Vec<Instance> {
        let services = self.values.iter().filter_map(|(key, value)| keys::parse(self.member.id, key, value));
        services.take(MEMBER_SERVICES_MAX).map(|service| self.instance(service)).collect()
    }

    fn instance(&self, mut service: Service) -> Instance {
        let route = self.address.obstacle(service.registered_address).map(|obstacle| HealthCheck {
            id: "chinwagRoute".into(),
            name: "Route to the member".into(),
            kind: CheckKind::Route,
            status: HealthStatus::Critical,
            notes: String::new(),
            output: format!("{} {obstacle}; register with --address", self.member.name),
        });
        let mut own_checks = std::mem::take(&mut service.checks);
        for check in
            own_checks.iter_mut().filter(|it| self.is_outdated && it.status != HealthStatus::Critical)
        {
            check.status = HealthStatus::Critical;
            check.output =
                format!("the status is unknown, because {} can't write to its disk", self.member.name);
        }
        service.checks = std::iter::once(self.member.health.clone()).chain(route).chain(own_checks).collect();
        Instance {
            member: self.member.name.clone(),
            member_id: self.member.id,
            address: service.registered_address.unwrap_or(self.member.address),
            status: service.checks.iter().map(|check| check.status).fold(HealthStatus::Passing, Ord::max),
            service,
        }
    }
}

/// The check `serfHealth`. Its id and name are Consul's, because clients look for them.
/// A connecting member keeps its last known status.
fn member_check(name: &str, state: MemberState, was_online: bool) -> HealthCheck {
    // One output for all online states, so that a refuted suspicion wakes no client.
    let (status, output) = match was_online {
        true => (HealthStatus::Passing, format!("{name} is online")),
        false => (HealthStatus::Critical, format!("{name} is {state}")),
    };
    HealthCheck {
        id: "serfHealth".into(),
        name: "Serf Health Status".into(),
        kind: CheckKind::Member,
        status,
        notes: String::new(),
        output,
    }
}
