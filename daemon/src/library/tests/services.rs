//! Tests services on nodes in this process, which can also write what no client may.

use super::*;
use crate::engine::services::OmittedChecks;
use crate::ops::keys::write::commit;
use crate::ops::overlay::leave::{OnSoleVersions, hand_over_and_leave};
use crate::ops::services;
use crate::ops::services::catalog;
use chinwag_api::{CheckDefinition, HealthStatus, Probe, Registration};
use chinwag_base::Value;
use chinwag_crdt::Op;
use std::collections::BTreeMap;

fn web(checks: Vec<CheckDefinition>) -> Registration {
    Registration { name: "web".into(), port: 80, checks, ..Registration::default() }
}

async fn register(node: &Node, id: &str, checks: Vec<CheckDefinition>) {
    services::register(node.state(), id.into(), web(checks), OmittedChecks::Remove).await.unwrap();
}

/// The node's catalog as `MEMBER/ID STATUS`, with commas.
async fn listed(node: &Node) -> String {
    let Ok(catalog) = catalog::current(node.state()).await else { return "not ready".into() };
    let lines =
        catalog.instances.iter().map(|one| format!("{}/{} {}", one.member, one.service.id, one.status));
    lines.collect::<Vec<_>>().join(", ")
}

/// Waits for the catalog only by its signal, so that a missing signal fails the test.
async fn wait_for_catalog(node: &Node, expected: &str) {
    let mut changes = catalog::changes(node.state());
    while listed(node).await != expected {
        timeout(MINUTE, changes.changed()).await.expect(expected).unwrap();
    }
}

async fn key_of(node: &Node, id: &str) -> String {
    format!("_services/{}/{id}", node.state().engine().await.unwrap().id())
}

async fn write_reserved(node: &Node, op: Op) {
    commit(node.state(), vec![op], chinwag_gossip::Wait::Local, None).await.unwrap();
}

fn set_op(key: &str, value: &str) -> Op {
    Op::Set { key: key.parse().unwrap(), value: Value::new(value.as_bytes()).unwrap() }
}

#[tokio::test]
async fn keys_of_a_later_release_are_replicated_and_kept_from_clients() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    let key = "_chinwag/feature/state";
    write_reserved(&ada, set_op(key, "value")).await;
    wait_until(async || bob.keys("_chinwag/").await.unwrap() == [key]).await;
    assert!(bob.keys("*").await.unwrap().is_empty());
    assert_eq!(bob.set(key, "other").await.unwrap_err().kind, ErrorKind::Refused);
    assert_eq!(bob.del(key).await.unwrap_err().kind, ErrorKind::Refused);
}

#[tokio::test]
async fn ttl_reports_and_maintenance_reach_the_other_members() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    register(&ada, "web", vec![CheckDefinition::new(Probe::Ttl { ttl_ms: 3_600_000 })]).await;
    assert_eq!(listed(&ada).await, "ada/web critical");
    let report =
        async |output| services::report_ttl(ada.state(), "service:web", HealthStatus::Passing, output).await;
    report("fine").await.unwrap();
    wait_for_catalog(&bob, "ada/web passing").await;

    let key = key_of(&ada, "web").await;
    let version = ada.cell(&key).await.unwrap().unwrap().version;
    report("still fine").await.unwrap();
    register(&ada, "web", vec![CheckDefinition::new(Probe::Ttl { ttl_ms: 3_600_000 })]).await;
    assert_eq!(ada.cell(&key).await.unwrap().unwrap().version, version, "only a change is written");

    services::set_maintenance(ada.state(), "web", Some("upgrade".into())).await.unwrap();
    wait_for_catalog(&bob, "ada/web critical").await;
    services::set_maintenance(ada.state(), "web", None).await.unwrap();
    wait_for_catalog(&bob, "ada/web passing").await;
    assert_eq!(services::deregister(bob.state(), "web").await.unwrap_err().kind, ErrorKind::NoSuchService);

    let short = CheckDefinition::new(Probe::Ttl { ttl_ms: 1 });
    let short =
        CheckDefinition { status: Some(HealthStatus::Passing), deregister_after_ms: Some(1), ..short };
    register(&ada, "web", vec![short]).await;
    wait_for_catalog(&bob, "").await;
    assert!(services::local(ada.state()).await.unwrap().is_empty());
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn other_members_receive_the_output_of_a_check_but_not_its_request() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    // It never answers, so the check times out.
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap().to_string();
    let probe = Probe::Http {
        url: format!("http://{address}/secret-path?secret-query"),
        method: Some("POST".into()),
        headers: BTreeMap::from([("x-secret-name".into(), vec!["secret-value".into()])]),
        body: "secret-body".into(),
        interval_ms: 3_600_000,
        timeout_ms: Some(20),
    };
    let registration = web(vec![CheckDefinition::new(probe)]);
    services::probe_and_register(ada.state(), "web".into(), registration).await.unwrap();
    wait_for_catalog(&bob, "ada/web critical").await;

    let key = key_of(&ada, "web").await;
    assert_eq!(bob.keys("_services/").await.unwrap(), [key.as_str()]);
    let published = text(&bob, &key).await.unwrap();
    assert!(published.contains("no answer within"), "{published}");
    assert!(!published.contains("secret") && !published.contains(&address), "{published}");
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn the_owner_repairs_its_keys_and_the_catalog_ignores_foreign_values() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    register(&ada, "web", vec![]).await;
    wait_for_catalog(&bob, "ada/web passing").await;
    let key = key_of(&ada, "web").await;
    let forged = key_of(&ada, "forged").await;
    let value = text(&bob, &key).await.unwrap();
    assert_eq!(bob.set(&key, "x").await.unwrap_err().kind, ErrorKind::Refused);
    assert!(bob.keys("*").await.unwrap().is_empty());
    ada.stop().await;
    wait_for_catalog(&bob, "ada/web critical").await;

    write_reserved(&bob, set_op(&forged, &value.replace(r#""id":"web""#, r#""id":"forged""#))).await;
    bob.del(&key).await.unwrap();
    write_reserved(&bob, Op::Increment { key: key.parse().unwrap(), by: 1 }).await;
    write_reserved(&bob, set_op("_services/stranger/web", &value)).await;
    wait_for_catalog(&bob, "").await;

    let ada = start(&dir, "ada", None).await;
    let kept = [key.clone(), "_services/stranger/web".into()];
    wait_until(async || bob.keys("_services/").await.unwrap() == kept).await;
    wait_for_catalog(&bob, "ada/web passing").await;
    assert_eq!(text(&bob, &key).await, Some(value));
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn an_eviction_deletes_the_members_keys() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    register(&bob, "web", vec![]).await;
    wait_for_catalog(&ada, "bob/web passing").await;
    assert_eq!(http_error(&ada, "POST", paths::EVICT, r#"{"member":"bob"}"#).await, None);
    assert_eq!(listed(&ada).await, "");
    assert!(ada.keys("_services/").await.unwrap().is_empty());
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn a_refused_leave_publishes_the_services_again() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    register(&ada, "web", vec![]).await;
    wait_for_catalog(&bob, "ada/web passing").await;
    // A stopped member can't take over.
    bob.stop().await;
    let refused = hand_over_and_leave(ada.state(), false, OnSoleVersions::Refuse, Some(MINUTE)).await;
    assert_eq!(refused.unwrap_err().kind, ErrorKind::Refused);
    wait_for_catalog(&ada, "ada/web passing").await;
    ada.stop().await;
}
