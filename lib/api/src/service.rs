//! Services: what a member registers, and the catalog of all members' services with their health.

use crate::member::MemberState;
use chinwag_base::{NodeId, Tags};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The body of `PUT /v1/services/ID`. It stays on the daemon; other members get a [`Service`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Registration {
    /// The name by which clients find the service: letters, digits, `-` and `_`.
    /// Several instances may share it.
    pub name: String,
    /// The service's port; 0 if it has none.
    pub port: u16,
    /// The service's IP address. By default each member chooses the address at which it reaches the
    /// registering member.
    pub address: Option<IpAddr>,
    /// Labels for clients, such as `traefik.enable=true`.
    pub tags: Vec<String>,
    /// Named values for clients.
    pub meta: BTreeMap<String, String>,
    /// The weights of the SRV record.
    pub weights: Weights,
    /// The health checks, which the registering daemon runs.
    pub checks: Vec<CheckDefinition>,
}

/// An instance's share of the traffic, by its status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Weights {
    /// The weight while the instance is passing.
    pub passing: u16,
    /// The weight while the instance has a warning.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Weights { passing: 1, warning: 1 }
    }
}

/// A health check of a [`Registration`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckDefinition {
    /// How the status is determined.
    pub probe: Probe,
    /// The id, unique on its member. The default is `service:ID`,
    /// or `service:ID:N` from 1 if the service has several checks.
    pub id: Option<String>,
    /// A name for people.
    pub name: Option<String>,
    /// A description for people.
    #[serde(default)]
    pub notes: String,
    /// The status until the first result; `critical` by default.
    pub status: Option<HealthStatus>,
    /// The service is deregistered once this check has been critical for this long.
    pub deregister_after_ms: Option<u64>,
}

impl CheckDefinition {
    /// A check with the default id, name and initial status.
    pub const fn new(probe: Probe) -> Self {
        CheckDefinition {
            probe,
            id: None,
            name: None,
            notes: String::new(),
            status: None,
            deregister_after_ms: None,
        }
    }
}

/// The source of a check's status. An interval below one second is raised to one second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Probe {
    /// An HTTP request: 2xx is `passing`, 429 `warning`, and all else `critical`.
    /// Redirects are followed on the same host.
    Http {
        /// An `http://` URL.
        url: String,
        /// The method; `GET` by default.
        method: Option<String>,
        /// The values of each header.
        #[serde(default)]
        headers: BTreeMap<String, Vec<String>>,
        /// The request's body.
        #[serde(default)]
        body: String,
        /// The time between a result and the next request.
        interval_ms: u64,
        /// The time for the connection and the response; 3 s by default.
        timeout_ms: Option<u64>,
    },
    /// A TCP connection: `passing` if it opens.
    Tcp {
        /// `HOST:PORT`; empty for the service's own address and port.
        #[serde(default)]
        address: String,
        /// The time between a result and the next connection.
        interval_ms: u64,
        /// The time for the connection; 3 s by default.
        timeout_ms: Option<u64>,
    },
    /// A client reports the status.
    Ttl {
        /// The check is `critical` after this time without a report.
        ttl_ms: u64,
    },
}

/// The status of a check or an instance. The worst is the greatest.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "snake_case")]
#[display("{}", self.as_str())]
pub enum HealthStatus {
    /// The instance works.
    Passing,
    /// The instance works, but is overloaded.
    Warning,
    /// Clients should not use the instance.
    Critical,
}

impl HealthStatus {
    /// The status as it appears in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            HealthStatus::Passing => "passing",
            HealthStatus::Warning => "warning",
            HealthStatus::Critical => "critical",
        }
    }
}

/// The type of a [`HealthCheck`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckKind {
    /// `serfHealth`: whether the answering daemon reaches the member, directly or through another.
    Member,
    /// `chinwagRoute`: present, and critical, if no known address leads from the answering daemon to the
    /// instance.
    Route,
    /// A [`Probe::Http`].
    Http,
    /// A [`Probe::Tcp`].
    Tcp,
    /// A [`Probe::Ttl`].
    Ttl,
    /// `_service_maintenance:ID`: present, and critical, while the service is in maintenance.
    Maintenance,
    /// A check in a stored service whose type this program doesn't know. Its status counts like any other.
    #[serde(other)]
    Other,
}

/// A check with its status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The id, unique on its member.
    pub id: String,
    /// A name for people.
    pub name: String,
    /// The type.
    pub kind: CheckKind,
    /// The status.
    pub status: HealthStatus,
    /// A description for people.
    pub notes: String,
    /// The result with which the check got this status, such as `connection refused`.
    pub output: String,
}

/// A service as its member publishes it, in the key `_services/MEMBER_ID/SERVICE_ID`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The id, unique on its member.
    pub id: String,
    /// The name by which clients find the service.
    pub name: String,
    /// The port; 0 if there is none.
    pub port: u16,
    /// The address, if the registration has one.
    pub registered_address: Option<IpAddr>,
    /// Labels for clients.
    pub tags: Vec<String>,
    /// Named values for clients.
    pub meta: BTreeMap<String, String>,
    /// The weights of the SRV record.
    pub weights: Weights,
    /// The checks. In an [`Instance`] they begin with those of the answering daemon.
    pub checks: Vec<HealthCheck>,
}

/// One member's service, as one daemon sees it. The reply to `PUT /v1/services/ID`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// The member's name.
    pub member: String,
    /// The member's id.
    pub member_id: NodeId,
    /// The address at which the answering daemon's machine reaches the service.
    pub address: IpAddr,
    /// The worst status of the checks.
    pub status: HealthStatus,
    /// The service.
    #[serde(flatten)]
    pub service: Service,
}

impl Instance {
    /// Why the instance isn't passing: the output of its first check with the worst status.
    pub fn problem(&self) -> Option<&str> {
        let worst = self.service.checks.iter().find(|check| check.status == self.status)?;
        (self.status != HealthStatus::Passing).then_some(worst.output.as_str())
    }
}

/// A member in the [`Catalog`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// Whether this member is the answering daemon.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// The member's state.
    pub state: MemberState,
    /// The address of the member's services that have no registered one.
    pub address: IpAddr,
    /// Whether that address leads to the member's machine.
    /// It doesn't if the member is reached only through a relay or a NAT.
    pub direct: bool,
    /// The port of the member's daemon at that address; 0 if it has none.
    pub port: u16,
    /// The member's tags.
    pub tags: Tags,
    /// The check `serfHealth`.
    pub health: HealthCheck,
}

/// The reply to `GET /v1/services`: the services of all members, as one daemon sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// The overlay's name.
    pub overlay_name: String,
    /// All members, sorted by name.
    pub members: Vec<CatalogMember>,
    /// All instances, sorted by service name, member name and id.
    pub instances: Vec<Instance>,
}

impl Catalog {
    /// The instances of the service `name`. Like DNS, it ignores case.
    pub fn instances_of<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Instance> {
        self.instances.iter().filter(move |instance| instance.service.name.eq_ignore_ascii_case(name))
    }

    /// The member whose name passes the test `is_name`. A name that several members share, such as a machine
    /// before and after its reinstallation, stands for the only one that is online.
    pub fn member_named(&self, is_name: impl Fn(&str) -> bool) -> Option<&CatalogMember> {
        if let Some(member) = self.members.iter().find(|member| is_name(&member.name)) {
            return Some(member);
        }
        let is_online = |member: &&CatalogMember| member.health.status == HealthStatus::Passing;
        let shares_name = |member: &&CatalogMember| member.name.split('~').next().is_some_and(&is_name);
        let mut online = self.members.iter().filter(is_online).filter(shares_name);
        let first = online.next()?;
        if online.next().is_none() { Some(first) } else { None }
    }

    /// The member with this id.
    pub fn member(&self, id: &NodeId) -> Option<&CatalogMember> {
        self.members.iter().find(|member| member.id == *id)
    }
}

/// The reply to `DELETE /v1/services/ID`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deregistered {
    /// The id of the removed service.
    pub id: String,
}
