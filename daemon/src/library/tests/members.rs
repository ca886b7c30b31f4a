//! The events about members.

use super::*;
use crate::events::members::MemberChannel;
use chinwag_base::limits::EVENTS_KEPT_MAX;
use std::assert_matches;

/// Skips events until one is `wanted`, because a busy machine may cause a suspicion at any time.
async fn wait_for(events: &mut MemberEvents, wanted: impl Fn(&MemberEvent) -> bool) -> MemberEvent {
    loop {
        let event = timeout(MINUTE, events.next()).await.expect("an event within a minute").unwrap().unwrap();
        if wanted(&event) {
            return event;
        }
    }
}

#[tokio::test]
async fn a_member_joins_changes_its_tags_stops_returns_and_leaves() {
    let dir = tempfile::tempdir().unwrap();
    let ada = builder(&dir, "ada").create("home").start().await.unwrap();
    let mut events = ada.member_events();

    let bob = builder(&dir, "bob").join(ada.invite().await.unwrap()).start().await.unwrap();
    let id = bob.id().await.unwrap();
    let first = wait_for(&mut events, |event| event.id() == id).await;
    assert_eq!(first, MemberEvent::Joined { id, name: "bob".into(), role: Role::Member });

    let tags = Tags::from([("zone".into(), "attic".into())]);
    bob.set_tags(tags.clone()).await.unwrap();
    let tagged = MemberEvent::TagsChanged { id, name: "bob".into(), tags };
    wait_for(&mut events, |event| *event == tagged).await;

    bob.stop().await;
    wait_for(&mut events, |event| *event == MemberEvent::Stopped { id, name: "bob".into() }).await;

    let absence = Duration::from_millis(50);
    sleep(absence).await;
    let bob = builder(&dir, "bob").start().await.unwrap();
    let alive = wait_for(&mut events, |event| matches!(event, MemberEvent::Alive { .. })).await;
    assert_matches!(alive, MemberEvent::Alive { away_for: Some(away), .. } if away >= absence);

    bob.leave(MINUTE).await.unwrap();
    wait_for(&mut events, |event| *event == MemberEvent::Left { id, name: "bob".into() }).await;
    ada.stop().await;
}

#[tokio::test]
async fn a_grant_names_its_role_and_an_eviction_its_admin() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    let id = bob.id().await.unwrap();
    let by = ada.id().await.unwrap();
    let mut events = ada.member_events();

    assert_eq!(http_error(&ada, "POST", paths::GRANTS, r#"{"member":"bob","role":"admin"}"#).await, None);
    let granted = wait_for(&mut events, |event| matches!(event, MemberEvent::RoleChanged { .. })).await;
    assert_eq!(granted, MemberEvent::RoleChanged { id, name: "bob".into(), role: Role::Admin });

    assert_eq!(http_error(&ada, "POST", paths::EVICT, r#"{"member":"bob"}"#).await, None);
    let evicted = wait_for(&mut events, |event| matches!(event, MemberEvent::Evicted { .. })).await;
    assert_eq!(evicted, MemberEvent::Evicted { id, name: "bob".into(), by });
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn a_slow_reader_gets_an_error_and_then_the_remaining_events() {
    let channel = MemberChannel::default();
    let mut events = MemberEvents::new(channel.subscribe());
    for n in 0..=EVENTS_KEPT_MAX {
        channel.send(MemberEvent::Suspect { id: NodeId::from_bytes([1; 32]), name: n.to_string() });
    }
    drop(channel);

    assert_eq!(events.next().await.unwrap().unwrap_err().kind, ErrorKind::Busy);
    assert_eq!(events.next().await.unwrap().unwrap().name(), "1");
    assert_eq!(events.count().await, EVENTS_KEPT_MAX - 1);
}
