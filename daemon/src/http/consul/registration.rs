//! Parses the JSON bodies of `agent/service/register` and `agent/check/update`.
//!
//! Field names ignore case and underscores, because clients differ: `Name` and `name`, `EnableTagOverride`
//! and `enable_tag_override`. Go's client sends zero values for unused fields, so null, false and empty
//! values count as absent.

use super::error::{self, ConsulError};
use super::parameters::parse_duration;
use chinwag_api::json::explain;
use chinwag_api::{CheckDefinition, HealthStatus, Probe, Registration, Weights};
use chinwag_base::limits::CONSUL_DEREGISTER_MS_MIN;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::net::IpAddr;

/// Consul's default timeout of an HTTP or TCP check.
const CHECK_TIMEOUT_MS: u64 = 10_000;

/// Returns the service's id and its registration. The operation validates their values.
pub(super) fn parse(body: &[u8]) -> Result<(String, Registration), ConsulError> {
    let mut fields = Fields::parse(body)?;
    let name: String =
        fields.take("Name")?.ok_or_else(|| ConsulError::invalid("the service needs a `Name`"))?;
    let id = fields.take("ID")?.unwrap_or_else(|| name.clone());
    let address: Option<String> = fields.take("Address")?;

    // Consul accepts one check, a list of checks, or both.
    let mut checks: Vec<Map<String, Value>> = Vec::new();
    if let Some(check) = fields.take("Check")? {
        checks.push(check);
    }
    if let Some(mut list) = fields.take::<Vec<_>>("Checks")? {
        checks.append(&mut list);
    }
    checks.retain(|check| !check.values().all(is_zero));

    let registration = Registration {
        name,
        port: fields.take("Port")?.unwrap_or_default(),
        address: parse_address(address)?,
        tags: fields.take("Tags")?.unwrap_or_default(),
        meta: fields.take("Meta")?.unwrap_or_default(),
        weights: parse_weights(Fields(fields.take("Weights")?.unwrap_or_default()))?,
        checks: checks.into_iter().map(|check| parse_check(Fields(check))).collect::<Result<_, _>>()?,
    };
    fields.finish()?;
    Ok((id, registration))
}

fn parse_address(text: Option<String>) -> Result<Option<IpAddr>, ConsulError> {
    let Some(text) = text else { return Ok(None) };
    match text.parse() {
        Ok(address) => Ok(Some(address)),
        Err(_) => Err(ConsulError::invalid("`Address` must be an IP address, or absent")),
    }
}

/// Returns the status and the output that a client reports for a TTL check.
pub(super) fn parse_check_update(body: &[u8]) -> Result<(HealthStatus, Option<String>), ConsulError> {
    let mut fields = Fields::parse(body)?;
    let status = fields.take("Status")?.ok_or_else(|| ConsulError::invalid("the update needs a `Status`"))?;
    let output = fields.take("Output")?;
    fields.finish()?;
    Ok((status, output))
}

fn parse_weights(mut fields: Fields) -> Result<Weights, ConsulError> {
    // As in Consul, a weight is 0 if only the other one is given.
    let passing = fields.take("Passing")?.unwrap_or(0);
    let warning = fields.take("Warning")?.unwrap_or(0);
    fields.finish()?;
    match (passing, warning) {
        (0, 0) => Ok(Weights::default()),
        (0, _) => Err(ConsulError::invalid("`Weights` needs a `Passing` above 0")),
        _ => Ok(Weights { passing, warning }),
    }
}

fn parse_check(mut fields: Fields) -> Result<CheckDefinition, ConsulError> {
    let url = fields.take::<String>("HTTP")?;
    let address = fields.take("TCP")?;
    let ttl_ms = fields.take_ms("TTL")?;
    let interval_ms = fields.take_ms("Interval")?;
    let timeout_ms = fields.take_ms("Timeout")?.or(Some(CHECK_TIMEOUT_MS));
    let method = fields.take("Method")?;
    let headers = fields.take("Header")?;
    let body = fields.take("Body")?;
    let id = fields.take("CheckID")?;
    let name = fields.take("Name")?;
    let notes = fields.take("Notes")?;
    let status = fields.take("Status")?;
    let deregister_after_ms =
        fields.take_ms("DeregisterCriticalServiceAfter")?.map(|ms| ms.max(CONSUL_DEREGISTER_MS_MIN));
    fields.finish()?;

    let probe = match (url, address, ttl_ms, interval_ms) {
        (Some(url), ..) if url.to_ascii_lowercase().starts_with("https:") => {
            return Err(ConsulError::refused(error::OTHER_CHECKS, "an HTTPS check"));
        }
        (Some(url), None, None, Some(interval_ms)) => {
            let headers = headers.unwrap_or_default();
            let body = body.unwrap_or_default();
            Probe::Http { url, method, headers, body, interval_ms, timeout_ms }
        }
        (None, Some(address), None, Some(interval_ms)) => Probe::Tcp { address, interval_ms, timeout_ms },
        (None, None, Some(ttl_ms), None) => Probe::Ttl { ttl_ms },
        _ => {
            return Err(ConsulError::invalid(
                "a check has either `TTL`, or `Interval` and one of `HTTP` and `TCP`",
            ));
        }
    };
    Ok(CheckDefinition { probe, id, name, notes: notes.unwrap_or_default(), status, deregister_after_ms })
}

/// The fields of a JSON object that haven't been taken yet.
struct Fields(Map<String, Value>);

impl Fields {
    fn parse(body: &[u8]) -> Result<Self, ConsulError> {
        Ok(Fields(chinwag_api::json::parse(body)?))
    }

    /// Removes the field `name`, and returns its value unless that is absent or empty.
    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, ConsulError> {
        let Some(given) = self.0.keys().find(|given| normalize(given) == normalize(name)).cloned() else {
            return Ok(None);
        };
        let value = self.0.remove(&given).filter(|value| !is_empty(value));
        let value = value.map(serde_json::from_value).transpose();
        value.map_err(|error| ConsulError::invalid(format!("invalid `{name}`: {}", explain(&error))))
    }

    /// Removes a duration, which is text or a number of nanoseconds,
    /// and returns it in milliseconds unless it is zero.
    fn take_ms(&mut self, name: &str) -> Result<Option<u64>, ConsulError> {
        let duration = match self.take::<Value>(name)? {
            None => return Ok(None),
            Some(Value::String(text)) => parse_duration(name, &text)?,
            Some(nanoseconds) => parse_duration(name, &format!("{nanoseconds}ns"))?,
        };
        let ms = u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Ok(Some(ms).filter(|ms| *ms != 0))
    }

    /// Refuses the first remaining field that would change what Consul does.
    fn finish(self) -> Result<(), ConsulError> {
        for (name, value) in self.0.iter().filter(|(_, value)| !is_zero(value)) {
            let reason = match normalize(name).as_str() {
                // Checks use no TLS anyway.
                "tlsskipverify" => continue,
                "namespace" | "partition" if value.as_str() == Some("default") => continue,
                "namespace" | "partition" => error::ONE_DATACENTER,
                "kind" | "connect" | "proxy" | "taggedaddresses" | "enabletagoverride" => error::NO_MESH,
                "args" | "script" | "scriptargs" | "shell" | "dockercontainerid" | "grpc" | "udp"
                | "h2ping" | "osservice" | "aliasnode" | "aliasservice" => error::OTHER_CHECKS,
                _ => error::NOT_IMPLEMENTED,
            };
            return Err(ConsulError::refused(reason, &format!("the field {name}")));
        }
        Ok(())
    }
}

fn normalize(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

/// Whether Go would send this for a field that its program hasn't set.
fn is_zero(value: &Value) -> bool {
    match value {
        // An empty `SidecarService` requests a proxy with default settings.
        Value::Object(fields) => fields
            .iter()
            .all(|(name, value)| is_zero(value) && (value.is_null() || normalize(name) != "sidecarservice")),
        _ => is_empty(value) || value.as_u64() == Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registrations_of_python_and_go_clients_mean_the_same() {
        let python = br#"{"name":"web","port":80,"meta":{"Zone":""},"check":{"tcp":"localhost:80","interval":"1.5s"}}"#;
        let go = br#"{"Kind":"","ID":"","Name":"web","Tags":null,"Port":80,"Meta":{"Zone":""},"Check":{},
            "Weights":{"Passing":1,"Warning":1},"Proxy":{"MeshGateway":{},"Port":0},"EnableTagOverride":false,
            "Checks":[{"TCP":"localhost:80","Interval":1500000000,"TTL":"0s","SuccessBeforePassing":0}]}"#;
        let (id, registration) = parse(python).unwrap();
        let probe =
            Probe::Tcp { address: "localhost:80".into(), interval_ms: 1_500, timeout_ms: Some(10_000) };
        assert_eq!(registration.checks, [CheckDefinition::new(probe)]);
        assert_eq!((id.as_str(), registration.port, registration.meta["Zone"].as_str()), ("web", 80, ""));
        assert_eq!(parse(go).unwrap(), (id, registration));
    }

    #[test]
    fn checks_that_run_commands_and_the_service_mesh_are_refused() {
        for (fields, expected) in [
            (r#""Check":{"Args":["reboot"],"Interval":"1s"}"#, error::OTHER_CHECKS),
            (r#""checks":[{"script":"reboot","ttl":"1s"}]"#, error::OTHER_CHECKS),
            (r#""Check":{"docker_container_id":"c","Interval":"1s"}"#, error::OTHER_CHECKS),
            (r#""Check":{"HTTP":"HTTPS://localhost","Interval":"1s"}"#, error::OTHER_CHECKS),
            (r#""enable_tag_override":true"#, error::NO_MESH),
            (r#""connect":{"sidecar_service":{}}"#, error::NO_MESH),
            (r#""Check":{"TTL":"1s","FailuresBeforeCritical":3}"#, error::NOT_IMPLEMENTED),
            (
                r#""Check":{"HTTP":"http://nas","Interval":"1s","DisableRedirects":true}"#,
                error::NOT_IMPLEMENTED,
            ),
        ] {
            let result = parse(format!(r#"{{"Name":"web",{fields}}}"#).as_bytes());
            assert!(
                matches!(&result, Err(ConsulError::Refused { reason, .. }) if *reason == expected),
                "{fields}: {result:?}"
            );
        }
    }

    #[test]
    fn a_critical_service_stays_for_at_least_a_minute() {
        for (after, ms) in [("5s", 60_000), ("90s", 90_000)] {
            let check = format!(r#"{{"TTL":"1s","DeregisterCriticalServiceAfter":"{after}"}}"#);
            let (_, registration) = parse(format!(r#"{{"Name":"web","Check":{check}}}"#).as_bytes()).unwrap();
            assert_eq!(registration.checks[0].deregister_after_ms, Some(ms));
        }
    }

    #[test]
    fn an_invalid_field_is_named() {
        for (fields, name) in [
            (r#""Port":65536"#, "`Port`"),
            (r#""Tags":"a""#, "`Tags`"),
            (r#""Weights":{"Warning":2}"#, "`Passing`"),
            (r#""Address":"example.org""#, "`Address`"),
            (r#""Check":{"TTL":"-1s"}"#, "`TTL`"),
            (r#""Check":{"TTL":"86,400s"}"#, "`TTL`"),
            (r#""Check":{"HTTP":"http://localhost"}"#, "`Interval`"),
            (r#""Check":{"TTL":"1s","Status":"fine"}"#, "`Status`"),
        ] {
            let error = parse(format!(r#"{{"Name":"web",{fields}}}"#).as_bytes()).unwrap_err();
            assert!(matches!(error, ConsulError::Failed(_)) && error.to_string().contains(name), "{error}");
        }
    }
}
