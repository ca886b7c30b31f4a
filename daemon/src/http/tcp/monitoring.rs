//! The port's routes for monitoring programs: health, readiness, and Prometheus's service discovery.

use crate::http::consul::{self, ConsulError};
use crate::http::extract::Daemon;
use crate::http::{Api, router};
use crate::ops::monitoring::status;
use axum::extract;
use axum::response::{IntoResponse, Response};
use chinwag_api::{Catalog, Health};
use futures::TryFutureExt as _;
use serde_json::json;
use std::net::SocketAddr;

pub(super) async fn health(daemon: Daemon) -> Response {
    router::health_response(without_details(status::health(&daemon).await))
}

/// Keeps only the kind of each problem. Its text may quote any local path or setting, such as the file of an
/// invite, and on loopback the client needs no token.
fn without_details(mut health: Health) -> Health {
    for problem in &mut health.problems {
        problem.message = "this port shows only the kind of a problem".into();
        problem.hint = Some("chinwag status".into());
    }
    health
}

/// Like the socket's `/readyz`, but also fails while this daemon has no catalog.
pub(super) async fn readiness(daemon: Daemon) -> Result<Response, ConsulError> {
    consul::current_catalog(&daemon).await?;
    Ok(router::health_response(without_details(status::readiness(&daemon).await)))
}

/// Lists the instances that have a port, in the format of Prometheus's `http_sd`.
/// Critical ones stay, so that `up == 0` can fire.
pub(super) async fn prometheus_targets(
    extract::State(api): extract::State<Api>,
) -> Result<Response, ConsulError> {
    consul::current_catalog(&api.state).await?;
    let prepare =
        crate::ops::services::catalog::settled(&api.state).map_ok(|catalog| move || render_targets(&catalog));
    Ok(api.rendering.run(prepare).await?)
}

fn render_targets(catalog: &Catalog) -> Response {
    let targets = catalog.instances.iter().filter(|instance| instance.service.port != 0).map(|instance| {
        let service = &instance.service;
        // These labels have the names that Prometheus gives them for Consul,
        // so existing relabelling rules work.
        let tags = format!(",{},", service.tags.join(","));
        let mut labels =
            json!({ "service": service.name, "member": instance.member, "__meta_consul_tags": tags });
        for (key, value) in &service.meta {
            let key = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            labels[format!("__meta_consul_service_metadata_{key}")] = json!(value);
        }
        json!({ "targets": [SocketAddr::new(instance.address, service.port)], "labels": labels })
    });
    axum::Json(targets.collect::<Vec<_>>()).into_response()
}
