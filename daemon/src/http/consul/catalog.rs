//! The reads under `agent`, `catalog`, `health` and `status`: the catalog in the shapes of Consul.
//!
//! The overlay is the datacenter, a member is a node, and its tags are the node's `Meta`.

use super::answer::{Answer, first_index};
use super::error::ConsulError;
use crate::engine::State;
use crate::http::Api;
use crate::ops::{self, services};
use chinwag_api::{
    Catalog, CatalogMember, CheckKind, Failure, HealthCheck, HealthStatus, Instance, Kind, Service,
};
use chinwag_base::hex;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// An endpoint, with the name or id in its path.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum CatalogRead {
    AgentSelf,
    AgentMembers,
    AgentServices,
    AgentService(String),
    AgentChecks,
    Datacenters,
    Nodes,
    Node(String),
    Services,
    Service(String),
    ServiceHealth(String),
    ServiceChecks(String),
    NodeChecks(String),
    /// A status, or `any`.
    ChecksInState(String),
    Leader,
    Peers,
}

/// The parameters that select members and instances. All of them must match.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct CatalogFilter {
    /// Tags of the member, each as `NAME:VALUE`.
    pub(super) node_meta: Vec<String>,
    pub(super) tags: Vec<String>,
    pub(super) is_passing: bool,
}

impl CatalogFilter {
    fn accepts_member(&self, member: &CatalogMember) -> bool {
        self.node_meta.iter().all(|pair| {
            let (name, value) = pair.split_once(':').unwrap_or((pair.as_str(), ""));
            member.tags.get(name).is_some_and(|found| found == value)
        })
    }

    fn accepts_instance(&self, instance: &Instance) -> bool {
        let has_tag =
            |wanted: &String| instance.service.tags.iter().any(|tag| tag.eq_ignore_ascii_case(wanted));
        self.tags.iter().all(has_tag) && (!self.is_passing || instance.status == HealthStatus::Passing)
    }
}

/// The catalog, or 503 while this daemon lacks the overlay's state or is no longer a member.
/// An empty or outdated answer would make a proxy drop its routes.
pub(in crate::http) async fn current_catalog(state: &State) -> Result<Arc<Catalog>, ConsulError> {
    ops::services::catalog::current(state).await.map_err(|mut failure| {
        failure.kind = Kind::Busy;
        failure.into()
    })
}

pub(super) async fn read(api: &Api, read: CatalogRead, filter: CatalogFilter) -> Result<Answer, ConsulError> {
    use CatalogRead::{AgentChecks, AgentService, AgentServices};
    let prepare = async move {
        let catalog = ops::services::catalog::settled(&api.state).await?;
        let local = match read {
            AgentServices | AgentService(_) | AgentChecks => services::local(&api.state).await?,
            _ => Vec::new(),
        };
        Ok(move || {
            let me = catalog.members.iter().find(|member| member.is_self);
            let me =
                me.ok_or_else(|| Failure::new(Kind::Busy, "this daemon is not in its member list yet"))?;
            let view = CatalogView { catalog: &catalog, filter: &filter, me, local: &local };
            view.render(&read).map(|json| Answer::json(json.to_string()))
        })
    };
    Ok(api.rendering.run(prepare).await??)
}

/// The part of the catalog that one request selects.
struct CatalogView<'a> {
    catalog: &'a Catalog,
    filter: &'a CatalogFilter,
    me: &'a CatalogMember,
    /// This daemon's registrations, if the request is for them.
    local: &'a [Service],
}

impl CatalogView<'_> {
    fn render(&self, read: &CatalogRead) -> Result<Value, Failure> {
        // Every daemon answers for itself, so it names itself as the leader.
        let leader = SocketAddr::new(self.me.address, self.me.port);
        Ok(match read {
            CatalogRead::AgentSelf => self.agent_self(leader),
            CatalogRead::AgentMembers => self.members().map(|member| self.agent_member(member)).collect(),
            // As in Consul, the agent's endpoints show this member's own registrations, with their address as
            // it was given. The catalog's endpoints show the address that a client should use.
            CatalogRead::AgentServices => object(
                self.local
                    .iter()
                    .map(|service| (&service.id, self.service(service, service.registered_address))),
            ),
            CatalogRead::AgentService(id) => {
                let Some(service) = self.local.iter().find(|service| service.id == *id) else {
                    return Err(Failure::new(Kind::NoSuchService, format!("unknown service ID: {id}")));
                };
                self.service(service, service.registered_address)
            }
            CatalogRead::AgentChecks => self.agent_checks(),
            // The overlay is the only datacenter.
            CatalogRead::Datacenters => json!([self.catalog.overlay_name]),
            CatalogRead::Nodes => self.members().map(|member| self.node(member)).collect(),
            CatalogRead::Node(name) => self.node_with_services(name),
            CatalogRead::Services => self.tags_by_service(),
            CatalogRead::Service(name) => self
                .instances(Some(name.as_str()))
                .map(|(member, instance)| self.catalog_entry(member, instance))
                .collect(),
            CatalogRead::ServiceHealth(name) => self
                .instances(Some(name.as_str()))
                .map(|(member, instance)| self.health_entry(member, instance))
                .collect(),
            CatalogRead::ServiceChecks(name) => self
                .instances(Some(name.as_str()))
                .flat_map(|(member, instance)| service_checks(member, instance))
                .collect(),
            CatalogRead::NodeChecks(name) => {
                self.member(name).into_iter().flat_map(|member| self.node_checks(member)).collect()
            }
            CatalogRead::ChecksInState(status) => {
                let checks = self.members().flat_map(|member| self.node_checks(member));
                // `any` is Consul's word for all states.
                checks.filter(|check| status == "any" || check["Status"] == status.as_str()).collect()
            }
            CatalogRead::Leader => json!(leader),
            CatalogRead::Peers => json!([leader]),
        })
    }

    fn agent_self(&self, leader: SocketAddr) -> Value {
        json!({
            "Config": {
                "Datacenter": self.catalog.overlay_name,
                "NodeName": self.me.name,
                "NodeID": node_id(self.me),
                "Server": false,
                "Version": env!("CARGO_PKG_VERSION"),
            },
            "Member": self.agent_member(self.me),
            "Stats": { "consul": { "leader_addr": leader } },
            "Meta": self.me.tags,
        })
    }

    fn agent_checks(&self) -> Value {
        let mut checks = Vec::new();
        for service in self.local.iter() {
            for one in &service.checks {
                checks.push((&one.id, check(self.me, Some(service), one)));
            }
        }
        object(checks.into_iter())
    }

    fn node_with_services(&self, name: &str) -> Value {
        // Consul answers an unknown node with `null`, and not with an error.
        let Some(member) = self.member(name) else { return Value::Null };
        let services =
            self.instances_on(member).map(|instance| (&instance.service.id, self.instance(instance)));
        json!({ "Node": self.node(member), "Services": object(services) })
    }

    fn members(&self) -> impl Iterator<Item = &CatalogMember> {
        self.catalog.members.iter().filter(|member| self.filter.accepts_member(member))
    }

    fn member(&self, name_or_id: &str) -> Option<&CatalogMember> {
        self.members()
            .find(|member| member.name.eq_ignore_ascii_case(name_or_id) || node_id(member) == name_or_id)
    }

    /// The selected instances of the service `name`, or of all services, each with its member.
    fn instances(&self, name: Option<&str>) -> impl Iterator<Item = (&CatalogMember, &Instance)> {
        let has_name = move |instance: &Instance| {
            name.is_none_or(|name| instance.service.name.eq_ignore_ascii_case(name))
        };
        let instances = self.catalog.instances.iter();
        instances
            .filter(move |instance| has_name(instance) && self.filter.accepts_instance(instance))
            .filter_map(|instance| Some((self.catalog.member(&instance.member_id)?, instance)))
            .filter(|(member, _)| self.filter.accepts_member(member))
    }

    fn instances_on(&self, member: &CatalogMember) -> impl Iterator<Item = &Instance> {
        self.catalog.instances.iter().filter(move |instance| instance.member_id == member.id)
    }

    fn tags_by_service(&self) -> Value {
        let mut tags: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
        for (_, Instance { service, .. }) in self.instances(None) {
            tags.entry(&service.name).or_default().extend(&service.tags);
        }
        json!(tags)
    }

    fn node_checks(&self, member: &CatalogMember) -> Vec<Value> {
        let of_services = self.instances_on(member).flat_map(|instance| service_checks(member, instance));
        // Traefik reloads only if the service names, their tags or the checks differ, so a new address or
        // port must show here.
        let instances: Value = self.instances_on(member).map(|instance| self.instance(instance)).collect();
        let mut health = check(member, None, &member.health);
        health["ModifyIndex"] = first_index(instances.to_string().as_bytes()).into();
        std::iter::once(health).chain(of_services).collect()
    }

    fn agent_member(&self, member: &CatalogMember) -> Value {
        const ALIVE: u8 = 1;
        const FAILED: u8 = 4;
        json!({
            "Name": member.name,
            "Addr": member.address,
            "Port": member.port,
            "Tags": { "dc": self.catalog.overlay_name, "role": "node" },
            "Status": if member.health.status == HealthStatus::Critical { FAILED } else { ALIVE },
        })
    }

    fn node(&self, member: &CatalogMember) -> Value {
        json!({
            "ID": node_id(member),
            "Node": member.name,
            "Address": member.address,
            "Datacenter": self.catalog.overlay_name,
            "TaggedAddresses": { "lan": member.address, "wan": member.address },
            "Meta": member.tags,
        })
    }

    fn service(&self, service: &Service, address: Option<IpAddr>) -> Value {
        json!({
            "ID": service.id,
            "Service": service.name,
            "Tags": service.tags,
            "Address": address.map(|address| address.to_string()).unwrap_or_default(),
            "Meta": service.meta,
            "Port": service.port,
            "Weights": { "Passing": service.weights.passing, "Warning": service.weights.warning },
            "EnableTagOverride": false,
            "Datacenter": self.catalog.overlay_name,
        })
    }

    fn instance(&self, instance: &Instance) -> Value {
        self.service(&instance.service, Some(instance.address))
    }

    /// The fields of the node and of the service in one object.
    fn catalog_entry(&self, member: &CatalogMember, instance: &Instance) -> Value {
        let mut entry = self.node(member);
        let mut service = self.instance(instance);
        entry["NodeMeta"] = entry.as_object_mut().and_then(|node| node.remove("Meta")).unwrap_or_default();
        entry["ServiceName"] = service["Service"].take();
        for field in ["ID", "Tags", "Address", "Meta", "Port", "Weights", "EnableTagOverride"] {
            entry[format!("Service{field}")] = service[field].take();
        }
        entry
    }

    fn health_entry(&self, member: &CatalogMember, instance: &Instance) -> Value {
        let checks: Value = std::iter::once(check(member, None, &member.health))
            .chain(service_checks(member, instance))
            .collect();
        json!({ "Node": self.node(member), "Service": self.instance(instance), "Checks": checks })
    }
}

/// The checks of an instance without `serfHealth`, which belongs to the node.
fn service_checks(member: &CatalogMember, instance: &Instance) -> Vec<Value> {
    let checks = instance.service.checks.iter().filter(|one| one.kind != CheckKind::Member);
    checks.map(|one| check(member, Some(&instance.service), one)).collect()
}

fn check(member: &CatalogMember, service: Option<&Service>, check: &HealthCheck) -> Value {
    let kind = match check.kind {
        CheckKind::Member | CheckKind::Route | CheckKind::Other => "",
        CheckKind::Http => "http",
        CheckKind::Tcp => "tcp",
        CheckKind::Ttl => "ttl",
        CheckKind::Maintenance => "maintenance",
    };
    json!({
        "Node": member.name,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status.as_str(),
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": service.map_or("", |service| service.id.as_str()),
        "ServiceName": service.map_or("", |service| service.name.as_str()),
        "ServiceTags": service.map(|service| service.tags.as_slice()).unwrap_or_default(),
        "Type": kind,
    })
}

/// The first 16 bytes of the member's id, as a UUID.
fn node_id(member: &CatalogMember) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&member.id.as_bytes()[group])).join("-")
}

fn object<'a>(fields: impl Iterator<Item = (&'a String, Value)>) -> Value {
    fields.map(|(name, value)| (name.clone(), value)).collect::<Map<String, Value>>().into()
}
