use super::*;
use crate::engine::Command;
use crate::ops::overlay::grants::eviction_problems;
use chinwag_base::limits::ACCESS_CHANGES_MAX;
use chinwag_base::{AccessChange, Keypair, Removal, WallTime};
use std::sync::Arc;

#[tokio::test]
#[ignore = "slow"]
async fn an_admin_is_warned_when_a_stolen_key_has_filled_the_access_list() {
    let dir = TempDir::new().unwrap();
    let ada = start(&dir, "ada", None).await;
    let engine = ada.state().engine().await.unwrap();
    let [stolen, invented] = [1, 2].map(|n| Keypair::from_secret([n; 32]));
    let grant = engine.authorizer().issue(stolen.id(), Role::Admin).unwrap();
    let flood = (0..ACCESS_CHANGES_MAX as u64).map(|n| {
        let name = "x".parse().unwrap();
        let at = WallTime::from_unix_ms(n);
        Arc::new(AccessChange::Removal(
            Removal::by_admin(&stolen, grant.clone(), invented.id(), name, at).unwrap(),
        ))
    });
    let input = chinwag_membership::Input::AccessChanges(flood.collect());
    assert_eq!(engine.query(eviction_problems).await.unwrap(), []);
    engine.send(Command::input(input)).unwrap();
    wait_until(async || {
        let problems = engine.query(eviction_problems).await.unwrap_or_default();
        problems.iter().any(|problem| problem.message.contains("has filled the access list"))
    })
    .await;
}
