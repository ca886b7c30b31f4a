//! Parses the method, path, query and body of a request.

use super::catalog::{CatalogFilter, CatalogRead};
use super::error::{self, ConsulError};
use super::kv::KvRead;
use super::parameters::{Parameters, parse_duration};
use super::registration;
use crate::engine::services::OmittedChecks;
use crate::http::extract::invalid_path;
use axum::http::{Method, Uri};
use chinwag_api::{HealthStatus, Registration};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::{CONSUL_WAIT_MS_DEFAULT, CONSUL_WAIT_MS_MAX};
use percent_encoding::percent_decode_str;
use std::time::Duration;

/// The beginning of every path that reads or writes keys, before percent-decoding.
pub(in crate::http) const KV_PATH: &str = "/v1/kv";

/// A valid request that chinwag implements.
#[derive(Debug, PartialEq)]
pub(super) struct ConsulRequest {
    pub(super) call: Call,
    /// The parameter `dc`.
    pub(super) datacenter: Option<String>,
    /// Present for a blocking query.
    pub(super) block: Option<Block>,
    /// Whether this is a read of keys with the parameter `consistent`.
    pub(super) is_consistent: bool,
}

/// An endpoint, with its arguments.
#[derive(Debug, PartialEq)]
pub(super) enum Call {
    Read(Read),
    /// The value is the request's body.
    PutKey(String),
    DeleteKey(String),
    DeletePrefix(String),
    Register {
        id: String,
        registration: Box<Registration>,
        omitted: OmittedChecks,
    },
    Deregister(String),
    /// A reason enables the maintenance, and `None` ends it.
    Maintenance {
        id: String,
        reason: Option<String>,
    },
    ReportTtl {
        id: String,
        status: HealthStatus,
        output: String,
    },
}

/// An endpoint that changes nothing.
#[derive(Debug, PartialEq)]
pub(super) enum Read {
    Kv(KvRead),
    Catalog(CatalogRead, CatalogFilter),
}

/// The parameters of a blocking query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) index: u64,
    pub(super) wait: Duration,
}

impl Block {
    /// Parses `index` and `wait`. Without an index, or with 0, a request doesn't block.
    fn parse(index: Option<&str>, wait: Option<&str>) -> Result<Option<Self>, ConsulError> {
        let Ok(index) = index.unwrap_or("0").parse::<u64>() else {
            return Err(ConsulError::invalid("`index` must be the value of X-Consul-Index"));
        };
        let mut wait = match wait {
            Some(text) => parse_duration("wait", text)?,
            None => Duration::ZERO,
        };
        if index == 0 {
            return Ok(None);
        }
        if wait.is_zero() {
            wait = Duration::from_millis(CONSUL_WAIT_MS_DEFAULT);
        }
        Ok(Some(Block { index, wait: wait.min(Duration::from_millis(CONSUL_WAIT_MS_MAX)) }))
    }
}

impl ConsulRequest {
    pub(super) fn parse(method: &Method, uri: &Uri, body: &[u8]) -> Result<Self, ConsulError> {
        let mut parameters = Parameters::of(uri)?;
        let method = if *method == Method::HEAD { "GET" } else { method.as_str() };

        // Only the last part of a path is decoded, so that access control and this function see the same
        // endpoint.
        let path = uri.path().strip_prefix("/v1/").unwrap_or_default();
        let (section, rest) = path.split_once('/').unwrap_or((path, ""));
        let call = match (method, section) {
            (_, "kv") => kv_call(method, decode(rest)?, &mut parameters)?,
            ("GET", _) => catalog_read(section, rest, &mut parameters)?.map(Call::Read),
            ("PUT", "agent") => agent_write(rest, &mut parameters, body)?,
            _ => None,
        };
        let call = call.ok_or_else(|| unknown_endpoint(method, uri.path()))?;

        // Go's client adds a configured `wait` to every request.
        let block = Block::parse(parameters.take("index").as_deref(), parameters.take("wait").as_deref())?;
        let block = block.filter(|_| matches!(section, "kv" | "catalog" | "health"));

        // Traefik reads keys with `consistent`, has no option to omit it, and routes nothing if it is refused.
        // So it gets what a replica can offer: the writes that are one round trip away.
        let mut is_consistent = false;
        if !matches!(section, "catalog" | "health") {
            is_consistent = parameters.take_flag("consistent")? && matches!(call, Call::Read(Read::Kv(_)));
        }

        let datacenter = parameters.take("dc");
        parameters.finish()?;
        Ok(ConsulRequest { call, datacenter, block, is_consistent })
    }
}

fn kv_call(method: &str, key: String, parameters: &mut Parameters) -> Result<Option<Call>, ConsulError> {
    // Consul redirects such a path to another key. Doing that would let `DELETE /v1/kv//?recurse` delete all
    // keys, and many clients repeat a redirected `PUT` without its body.
    if key.starts_with('/') || key.contains("//") || key.split('/').any(|part| matches!(part, "." | "..")) {
        let why = "in Consul's API a key doesn't begin with a slash, and has no `//` and no part `.` or `..`";
        return Err(ConsulError::invalid(why));
    }
    if let Some(reserved) = ReservedPrefix::of(&key).filter(|_| method != "GET") {
        let prefix = reserved.as_str();
        let command = reserved.command();
        return Err(ConsulError::invalid(format!("the keys under {prefix} belong to `{command}`")));
    }

    let named = |key: String| {
        if key.is_empty() { Err(ConsulError::invalid("the path has no key: /v1/kv/KEY")) } else { Ok(key) }
    };
    Ok(Some(match method {
        "GET" => {
            let recurse = parameters.take_flag("recurse")?;
            let is_raw = parameters.take_flag("raw")?;
            let separator = parameters.take("separator");
            Call::Read(Read::Kv(match (parameters.take_flag("keys")?, recurse) {
                (true, _) => KvRead::Keys { prefix: key, separator },
                (false, true) => KvRead::Pairs { prefix: key },
                (false, false) => KvRead::Key { key: named(key)?, is_raw },
            }))
        }
        "PUT" => Call::PutKey(named(key)?),
        "DELETE" if parameters.take_flag("recurse")? => Call::DeletePrefix(key),
        "DELETE" => Call::DeleteKey(named(key)?),
        _ => return Ok(None),
    }))
}

fn catalog_read(section: &str, rest: &str, parameters: &mut Parameters) -> Result<Option<Read>, ConsulError> {
    let (endpoint, name) = rest.split_once('/').unwrap_or((rest, ""));
    let read = match (section, endpoint, name) {
        ("agent", "self", "") => CatalogRead::AgentSelf,
        ("agent", "members", "") => CatalogRead::AgentMembers,
        ("agent", "services", "") => CatalogRead::AgentServices,
        ("agent", "service", _) => CatalogRead::AgentService(required(name)?),
        ("agent", "checks", "") => CatalogRead::AgentChecks,
        ("catalog", "datacenters", "") => CatalogRead::Datacenters,
        ("catalog", "nodes", "") => CatalogRead::Nodes,
        ("catalog", "node", _) => CatalogRead::Node(required(name)?),
        ("catalog", "services", "") => CatalogRead::Services,
        ("catalog", "service", _) => CatalogRead::Service(required(name)?),
        ("health", "service", _) => CatalogRead::ServiceHealth(required(name)?),
        ("health", "checks", _) => CatalogRead::ServiceChecks(required(name)?),
        ("health", "node", _) => CatalogRead::NodeChecks(required(name)?),
        ("health", "state", _) => CatalogRead::ChecksInState(required(name)?),
        ("status", "leader", "") => CatalogRead::Leader,
        ("status", "peers", "") => CatalogRead::Peers,
        _ => return Ok(None),
    };

    let mut filter = CatalogFilter::default();
    if matches!(section, "catalog" | "health") {
        filter.node_meta = parameters.take_all("node-meta");
    }
    if matches!(read, CatalogRead::Service(_) | CatalogRead::ServiceHealth(_)) {
        filter.tags = parameters.take_all("tag");
    }
    if matches!(read, CatalogRead::ServiceHealth(_)) {
        filter.is_passing = parameters.take_flag("passing")?;
    }
    Ok(Some(Read::Catalog(read, filter)))
}

fn agent_write(rest: &str, parameters: &mut Parameters, body: &[u8]) -> Result<Option<Call>, ConsulError> {
    let mut parts = rest.splitn(3, '/');
    let noun = parts.next().unwrap_or_default();
    let verb = parts.next().unwrap_or_default();
    let id = parts.next().unwrap_or_default();

    let (status, output) = match (noun, verb) {
        ("service", "register") if id.is_empty() => {
            let (id, registration) = registration::parse(body)?;
            let replaces_checks = parameters.take_flag("replace-existing-checks")?;
            let omitted = if replaces_checks { OmittedChecks::Remove } else { OmittedChecks::Keep };
            return Ok(Some(Call::Register { id, registration: Box::new(registration), omitted }));
        }
        ("service", "deregister") => return Ok(Some(Call::Deregister(required(id)?))),
        ("service", "maintenance") => {
            let is_enabled = parameters.take_switch("enable")?;
            let is_enabled =
                is_enabled.ok_or_else(|| ConsulError::invalid("`enable` must be true or false"))?;
            let reason = parameters.take("reason").unwrap_or_default();
            return Ok(Some(Call::Maintenance { id: required(id)?, reason: is_enabled.then_some(reason) }));
        }
        ("check", "pass") => (HealthStatus::Passing, parameters.take("note")),
        ("check", "warn") => (HealthStatus::Warning, parameters.take("note")),
        ("check", "fail") => (HealthStatus::Critical, parameters.take("note")),
        ("check", "update") => registration::parse_check_update(body)?,
        _ => return Ok(None),
    };
    Ok(Some(Call::ReportTtl { id: required(id)?, status, output: output.unwrap_or_default() }))
}

fn unknown_endpoint(method: &str, path: &str) -> ConsulError {
    let parts: Vec<&str> = path.split('/').skip(1).take(4).collect();
    let (reason, shown) = match parts.get(1..).unwrap_or_default() {
        ["session", ..] => (error::NO_LOCKS, 3),
        ["txn", ..] => (error::NO_TRANSACTIONS, 2),
        ["catalog", "register" | "deregister", ..] => (error::OWN_SERVICES, 3),
        ["agent", "check", "register" | "deregister"] => (error::OWN_SERVICES, 4),
        ["connect", ..] | [_, "connect" | "ingress", ..] => (error::NO_MESH, 3),
        // A key or a token may follow, and the subject is logged.
        ["kv" | "keys" | "acl", ..] => (error::NOT_IMPLEMENTED, 2),
        ["past" | "trace" | "answers", ..] => (error::SOCKET_ONLY, 2),
        _ => (error::NOT_IMPLEMENTED, 3),
    };
    ConsulError::refused(reason, &format!("{method} /{}", parts[..shown.min(parts.len())].join("/")))
}

fn decode(text: &str) -> Result<String, ConsulError> {
    Ok(percent_decode_str(text).decode_utf8().map_err(|_| invalid_path())?.into_owned())
}

/// Decodes the name or id with which a path must end.
fn required(text: &str) -> Result<String, ConsulError> {
    if text.is_empty() {
        Err(ConsulError::invalid("the path must end with a name or an id"))
    } else {
        decode(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Call, ConsulError> {
        let (method, target) = line.split_once(' ').unwrap();
        let uri = format!("/v1/{target}").parse().unwrap();
        ConsulRequest::parse(&method.parse().unwrap(), &uri, b"").map(|request| request.call)
    }

    #[test]
    fn requests_that_one_replica_cannot_answer_are_refused_with_their_reason() {
        for (line, expected) in [
            ("PUT kv/k?cas=0", error::NO_TRANSACTIONS),
            ("DELETE kv/k?cas=", error::NO_TRANSACTIONS),
            ("PUT txn", error::NO_TRANSACTIONS),
            ("PUT kv/k?acquire=s", error::NO_LOCKS),
            ("PUT kv/k?release=s", error::NO_LOCKS),
            ("PUT session/create", error::NO_LOCKS),
            ("PUT kv/k?flags=7", error::NO_FLAGS),
            ("GET catalog/nodes?consistent", error::NO_LEADER),
            ("GET health/service/web?consistent=", error::NO_LEADER),
            ("GET health/service/web?filter=x", error::NO_FILTERS),
            ("GET health/service/web?ns=other", error::ONE_DATACENTER),
            ("GET agent/members?wan=1", error::ONE_DATACENTER),
            ("GET health/connect/web", error::NO_MESH),
            ("PUT catalog/register", error::OWN_SERVICES),
            ("PUT agent/check/register", error::OWN_SERVICES),
            ("GET catalog/service/web?passing", error::NOT_IMPLEMENTED),
            ("GET %6bv/k", error::NOT_IMPLEMENTED),
            ("POST kv/k", error::NOT_IMPLEMENTED),
            ("PUT agent/leave", error::NOT_IMPLEMENTED),
        ] {
            let result = parse(line);
            assert!(
                matches!(&result, Err(ConsulError::Refused { reason, .. }) if *reason == expected),
                "{line}: {result:?}"
            );
        }
    }

    #[test]
    fn a_path_of_the_sockets_api_is_refused_without_its_key() {
        let message = parse("GET past/secret").unwrap_err().to_string();
        assert_eq!(message, format!("GET /v1/past: {}", error::SOCKET_ONLY));
    }

    #[test]
    fn malformed_requests_are_errors_but_no_refusals() {
        for line in [
            "GET kv/",
            "PUT kv",
            "DELETE kv/?recurse=false",
            "GET kv/%ff",
            "PUT kv//a",
            "GET kv/%2Fa",
            "PUT kv/a//b",
            "PUT kv/a/../b",
            "DELETE kv//?recurse",
            "GET kv/k?index=-1",
            "GET kv/k?index=1&wait=5",
            "GET health/service/",
            "GET health/service/web?passing=maybe",
            "PUT agent/service/maintenance/web",
            "PUT agent/service/register",
            "DELETE kv/_services/?recurse",
        ] {
            assert!(matches!(parse(line), Err(ConsulError::Failed(_))), "{line}");
        }
    }

    #[test]
    fn harmless_parameters_are_accepted_in_the_forms_that_clients_send() {
        let pairs = Call::Read(Read::Kv(KvRead::Pairs { prefix: "a b/+".into() }));
        assert_eq!(
            parse("GET kv/a%20b/+?recurse=&consistent=&stale&wait=15000ms&ns=default").unwrap(),
            pairs
        );
        assert_eq!(parse("PUT kv/k?flags=0&token=t").unwrap(), Call::PutKey("k".into()));
        let filter =
            CatalogFilter { tags: vec!["a".into(), "b".into()], is_passing: true, node_meta: Vec::new() };
        let health = Call::Read(Read::Catalog(CatalogRead::ServiceHealth("web".into()), filter));
        assert_eq!(
            parse("GET health/service/web?passing=True&tag=a&tag=b&near=_agent&filter=").unwrap(),
            health
        );
    }

    #[test]
    fn the_wait_has_a_default_and_a_limit() {
        let wait = |text| Block::parse(Some("7"), text).unwrap().unwrap().wait.as_millis() as u64;
        assert_eq!([wait(Some("1m30.5s")), wait(Some("300001ms"))], [90_500, 300_001]);
        assert_eq!([wait(None), wait(Some("0s"))], [CONSUL_WAIT_MS_DEFAULT; 2]);
        assert_eq!(wait(Some("9h0m0s")), CONSUL_WAIT_MS_MAX);
        assert_eq!(Block::parse(Some("0"), Some("1s")).unwrap(), None);
    }
}
