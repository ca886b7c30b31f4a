//! Tests the registry's timers and rules in virtual time.

use super::*;
use HealthStatus::{Critical, Passing, Warning};
use chinwag_base::limits::{SERVICE_BYTES_MAX, SERVICE_CHECKS_MAX, SERVICE_VALUE_BYTES_MAX};

const SECOND: Duration = Duration::from_secs(1);

fn ttl() -> CheckDefinition {
    CheckDefinition::new(Probe::Ttl { ttl_ms: 10_000 })
}

fn tcp() -> CheckDefinition {
    CheckDefinition::new(Probe::Tcp { address: "nas:80".into(), interval_ms: 5, timeout_ms: None })
}

fn web(checks: Vec<CheckDefinition>) -> Registration {
    Registration { name: "web".into(), port: 80, checks, ..Registration::default() }
}

fn register(
    registry: &mut Registry,
    now: Clocks,
    id: &str,
    registration: Registration,
) -> Result<(), Failure> {
    registry.register(now, id, complete_registration(id, registration)?, OmittedChecks::Remove)
}

fn with_web(now: Clocks, checks: Vec<CheckDefinition>) -> Registry {
    let mut registry = Registry::default();
    register(&mut registry, now, "web", web(checks)).unwrap();
    registry
}

fn statuses(registry: &Registry) -> Vec<HealthStatus> {
    registry.services().iter().flat_map(|service| &service.checks).map(|check| check.status).collect()
}

#[test]
fn a_registry_without_checks_needs_no_timer() {
    assert_eq!(Registry::default().next_deadline(), None);
    assert_eq!(with_web(Clocks::now(), vec![]).next_deadline(), None);
}

#[test]
fn a_probe_runs_at_once_never_overlaps_and_changes_nothing_while_its_status_stays() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![tcp()]);
    assert_eq!(statuses(&registry), [Critical]);
    let check = registry.take_due_probes(now).remove(0).check;
    assert!(registry.take_due_probes(now + 60 * SECOND).is_empty(), "the first is still running");
    assert!(registry.record(now, &check, Critical, "refused").is_some(), "the first result has the reason");
    assert_eq!(registry.next_deadline(), Some(now.awake + SECOND), "the interval is raised");
    let before = registry.services();
    assert_eq!(registry.record(now, &check, Critical, "timed out"), None);
    assert_eq!(registry.services(), before);
    assert_eq!(registry.record(now, &check, Passing, "open").unwrap().check.output, "open");

    register(&mut registry, now, "web", web(vec![tcp()])).unwrap();
    assert_eq!(statuses(&registry), [Passing], "an unchanged check keeps its status");
    register(&mut registry, now, "web", web(vec![ttl()])).unwrap();
    assert_eq!(
        registry.record(now, &check, Critical, "late"),
        None,
        "the result is that of a replaced check"
    );
    assert_eq!(statuses(&registry), [Passing]);
}

fn register_again(registry: &mut Registry, now: Clocks, checks: Vec<CheckDefinition>) -> Result<(), Failure> {
    registry.register(now, "web", complete_registration("web", web(checks))?, OmittedChecks::Keep)
}

#[test]
fn an_omitted_check_keeps_its_status_and_the_rest_of_its_ttl() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![CheckDefinition { status: Some(Passing), ..ttl() }]);
    let other = CheckDefinition { id: Some("port".into()), ..tcp() };
    register_again(&mut registry, now + 9 * SECOND, vec![other]).unwrap();
    assert_eq!(statuses(&registry), [Critical, Passing]);
    assert_eq!(registry.expire_ttls(now + 10 * SECOND)[0].check.id, "service:web");
}

#[test]
fn a_changed_check_keeps_its_status_until_its_first_result() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![ttl()]);
    registry.expire_ttls(now + 10 * SECOND);
    register_again(&mut registry, now, vec![CheckDefinition { status: Some(Passing), ..tcp() }]).unwrap();
    assert_eq!(statuses(&registry), [Critical]);
    let check = registry.take_due_probes(now).remove(0).check;
    assert_eq!(registry.record(now, &check, Critical, "refused").unwrap().check.output, "refused");
}

#[test]
fn omitted_checks_count_against_the_limit_of_a_service() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![ttl(); SERVICE_CHECKS_MAX]);
    let before = registry.services();
    assert_eq!(register_again(&mut registry, now, vec![ttl()]).unwrap_err().kind, Kind::TooLarge);
    assert_eq!(registry.services(), before);
}

#[test]
fn a_ttl_check_expires_and_keeps_its_status_for_the_rest_of_its_ttl_after_a_restart() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![ttl()]);
    let check = registry.ttl_check("service:web").unwrap();
    registry.record(now, &check, Warning, "busy");
    registry.record(now + 9 * SECOND, &check, Warning, "busy");
    assert!(registry.expire_ttls(now + 18 * SECOND).is_empty());
    registry.set_maintenance("web", Some("upgrade")).unwrap();

    let stored = serde_json::to_vec(&registry).unwrap();
    let restart = now + 15 * SECOND;
    let mut resumed = serde_json::from_slice::<Registry>(&stored).unwrap().resume(restart).unwrap();
    assert_eq!(resumed.services(), registry.services());
    assert!(resumed.expire_ttls(restart + 3 * SECOND).is_empty());
    assert_eq!(resumed.expire_ttls(restart + 4 * SECOND)[0].check.output, "TTL expired");
    assert_eq!((statuses(&resumed), resumed.next_deadline()), (vec![Critical, Critical], None));
}

#[test]
fn a_service_is_deregistered_only_after_an_unbroken_critical_time() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![CheckDefinition { deregister_after_ms: Some(60_000), ..ttl() }]);
    let check = registry.ttl_check("service:web").unwrap();
    registry.record(now + 50 * SECOND, &check, Passing, "");
    registry.expire_ttls(now + 60 * SECOND);
    registry.record(now + 100 * SECOND, &check, Critical, "");
    assert!(registry.deregister_critical(now + 119 * SECOND).is_empty());
    assert_eq!(registry.deregister_critical(now + 120 * SECOND), ["web"]);
    assert!(registry.services().is_empty());
}

#[test]
fn a_ttl_counts_suspends_and_downtime_but_no_jump_of_the_wall_clock() {
    let now = Clocks::now();
    let registry = with_web(now, vec![CheckDefinition { status: Some(Passing), ..ttl() }]);
    let stored = serde_json::to_vec(&registry).unwrap();
    let restarted = |at| serde_json::from_slice::<Registry>(&stored).unwrap().resume(at).unwrap();
    let later = Clocks { wall: now.wall.plus_ms(10_000), ..now };
    let set_back = Clocks { wall: WallTime::from_unix_ms(0), ..now };
    assert!(registry.clone().expire_ttls(later).is_empty(), "clock set forward");
    for (what, mut registry, at) in [
        ("suspend", registry.clone(), Clocks { awake: now.awake, ..now + 10 * SECOND }),
        ("downtime", restarted(later), later),
        ("clock set back", registry, set_back + 10 * SECOND),
        ("clock set back before the start", restarted(set_back), set_back + 10 * SECOND),
    ] {
        registry.expire_ttls(at);
        assert_eq!(statuses(&registry), [Critical], "{what}");
    }
}

#[test]
fn a_suspend_deregisters_no_service() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![CheckDefinition { deregister_after_ms: Some(60_000), ..ttl() }]);
    assert!(registry.deregister_critical(Clocks { awake: now.awake, ..now + 3_600 * SECOND }).is_empty());
}

#[test]
fn only_a_failed_probe_after_the_deadline_deregisters_a_service() {
    let now = Clocks::now();
    for (status, removed) in [(Passing, 0), (Critical, 1)] {
        let mut registry = with_web(now, vec![CheckDefinition { deregister_after_ms: Some(500), ..tcp() }]);
        let check = registry.take_due_probes(now).remove(0).check;
        registry.record(now, &check, Critical, "refused");
        assert_eq!(registry.take_due_probes(now + SECOND).len(), 1);
        assert!(registry.deregister_critical(now + SECOND).is_empty());
        assert_eq!(registry.next_deadline(), None, "the probe is running");
        registry.record(now + SECOND, &check, status, "");
        assert_eq!(registry.deregister_critical(now + SECOND).len(), removed);
    }
}

#[test]
fn registering_again_restarts_the_timers() {
    let now = Clocks::now();
    let checks = vec![
        tcp(),
        CheckDefinition { status: Some(Passing), ..ttl() },
        CheckDefinition { deregister_after_ms: Some(10_000), ..ttl() },
    ];
    let mut registry = with_web(now, checks.clone());
    let check = registry.take_due_probes(now).remove(0).check;
    let again = now + 9 * SECOND;
    registry.record(again, &check, Critical, "refused");
    for probes in [1, 0] {
        register(&mut registry, again, "web", web(checks.clone())).unwrap();
        assert_eq!(registry.take_due_probes(again).len(), probes, "at once, unless it is running");
    }
    assert!(registry.expire_ttls(again + 9 * SECOND).is_empty());
    assert!(registry.deregister_critical(again + 9 * SECOND).is_empty());
    assert_eq!(registry.deregister_critical(again + 10 * SECOND), ["web"]);
}

#[test]
fn invalid_and_excessive_registrations_are_refused_and_change_nothing() {
    let now = Clocks::now();
    let mut registry = with_web(now, vec![ttl()]);
    let before = registry.services();
    let named = |name: &str| Registration { name: name.into(), ..web(vec![]) };
    let with_id = |id: &str| web(vec![CheckDefinition { id: Some(id.into()), ..ttl() }]);
    let forever = CheckDefinition::new(Probe::Ttl { ttl_ms: u64::MAX });

    for (id, registration, kind) in [
        ("web", named(""), Kind::BadRequest),
        ("web", named("a b"), Kind::BadRequest),
        ("web", named(&"a".repeat(64)), Kind::BadRequest),
        ("a\nb", named("a"), Kind::BadRequest),
        ("a".repeat(129).as_str(), named("a"), Kind::BadRequest),
        ("web", Registration { address: Some([0; 4].into()), ..named("a") }, Kind::BadRequest),
        ("web", web(vec![forever]), Kind::BadRequest),
        ("web", with_id("serfHealth"), Kind::BadRequest),
        ("other", with_id("service:web"), Kind::BadRequest),
        ("web", web(vec![ttl(); SERVICE_CHECKS_MAX + 1]), Kind::TooLarge),
        ("web", Registration { tags: vec!["t".repeat(SERVICE_BYTES_MAX)], ..named("a") }, Kind::TooLarge),
    ] {
        assert_eq!(register(&mut registry, now, id, registration).unwrap_err().kind, kind, "{id}");
        assert_eq!(registry.services(), before);
    }

    for number in 1..MEMBER_SERVICES_MAX {
        register(&mut registry, now, &number.to_string(), named("a")).unwrap();
    }
    assert_eq!(register(&mut registry, now, "more", named("a")).unwrap_err().kind, Kind::TooLarge);
    register(&mut registry, now, "web", named("a")).unwrap();
}

#[test]
fn the_largest_registration_with_the_longest_outputs_fits_its_key() {
    let now = Clocks::now();
    let id = "\"".repeat(128);
    let quotes = "\"".repeat(1_000);
    let mut registration = complete_registration(&id, web(vec![ttl(); SERVICE_CHECKS_MAX])).unwrap();
    let free = SERVICE_BYTES_MAX - serde_json::to_vec(&registration).unwrap().len();
    registration.tags = vec!["t".repeat(free - 2)];
    let mut registry = Registry::default();
    register(&mut registry, now, &id, registration.clone()).unwrap();
    for check in &registration.checks {
        assert_eq!(
            registry.record(now, check, Warning, &quotes).unwrap().check.output.len(),
            CHECK_OUTPUT_BYTES_MAX
        );
    }
    registry.set_maintenance(&id, Some(&quotes)).unwrap();
    assert!(serde_json::to_vec(&registry.services()[0]).unwrap().len() <= SERVICE_VALUE_BYTES_MAX);
    assert_eq!(shorten(&format!("a\n{}", "€".repeat(100))), format!("a {}", "€".repeat(84)));
}

/// The example never changes: each later release must read it.
#[test]
fn the_registry_of_the_first_release_resumes_with_each_kind_of_check() {
    let now = Clocks { wall: WallTime::from_unix_ms(1_800_000_000_000), ..Clocks::now() };
    let stored: Registry = serde_json::from_str(include_str!("services-0.3.0.json")).unwrap();
    let web = &stored.resume(now).unwrap().0["web"];
    let results: Vec<_> = web.results.iter().map(|result| (result.status, result.output.as_str())).collect();
    assert_eq!(results, [(Warning, "429"), (Critical, "refused"), (Passing, "done")]);
    assert_eq!(web.results[2].due.unwrap().awake, now.awake + 4 * SECOND);
    assert_eq!(web.registration.weights, chinwag_api::Weights { passing: 3, warning: 2 });
    assert_eq!(web.maintenance.as_deref(), Some("upgrade"));
}
