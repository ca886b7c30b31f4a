//! This member's own services: registration, maintenance, and the results of checks.
//!
//! Each change is stored in `services.json` first, and then published in the member's keys.
//! If the second step fails or is interrupted, the task `services` repeats it.
//! The [`catalog`] has the services of all members.

pub(crate) mod catalog;
pub(super) mod keys;

use crate::engine::State;
use crate::engine::services::{
    Clocks, DueProbe, OmittedChecks, Registry, RegistryGuard, StatusChange, Withdrawal, complete_registration,
};
use crate::events::{LogEvent, LogLine};
use chinwag_api::event::Level;
use chinwag_api::{CheckDefinition, Failure, HealthStatus, Instance, Kind, Registration, Service};
use chinwag_base::limits::CATALOG_INSTANCES_MAX;
use chinwag_net::HealthProbe;
use futures::future::join_all;
use std::net::SocketAddr;
use tokio::time::Instant;

/// A check with the status and the output that a probe or a client has reported.
pub(crate) type CheckResult = (CheckDefinition, HealthStatus, String);

/// Registers a service, or replaces the one with this id. A new check is critical until its first result.
///
/// # Errors
/// `bad_request`, `too_large`, `not_member` or `storage`.
pub(crate) async fn register(
    state: &State,
    id: String,
    registration: Registration,
    omitted: OmittedChecks,
) -> Result<(), Failure> {
    let registration = admit(state, &id, registration).await?;
    store_registration(state, &id, registration, omitted, Vec::new()).await
}

/// Like [`register`], but requires a name that DNS can find, keeps no omitted check, runs the checks first,
/// and returns the instance with their results.
pub(crate) async fn probe_and_register(
    state: &State,
    id: String,
    registration: Registration,
) -> Result<Instance, Failure> {
    let registration = admit(state, &id, registration).await?;
    // Consul's clients expect other names to be accepted, so `register` doesn't have this rule.
    if !registration.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(Failure::new(Kind::BadRequest, format!("cannot register {id}"))
            .because("a service's name is a DNS label: letters, digits, `-` and `_`"));
    }

    let address = registration.address;
    let port = registration.port;
    let probes: Vec<_> = registration
        .checks
        .iter()
        .map(|check| probe(state, DueProbe { check: check.clone(), address, port }))
        .collect();
    let results: Vec<CheckResult> = join_all(probes).await.into_iter().flatten().collect();
    store_registration(state, &id, registration, OmittedChecks::Remove, results).await?;

    let me = state.engine().await.map_err(Failure::after_write)?.id();
    let catalog = catalog::current_or_partial(state).await.map_err(Failure::after_write)?;
    let instance =
        catalog.instances.iter().find(|instance| instance.member_id == me && instance.service.id == id);
    instance.cloned().ok_or_else(|| {
        Failure::new(
            Kind::NoSuchService,
            format!("{id} was registered, but another request has removed it at once"),
        )
        .hint("chinwag services")
    })
}

/// Checks that this member may register the service, and returns the registration with its defaults.
async fn admit(state: &State, id: &str, registration: Registration) -> Result<Registration, Failure> {
    state.overlay_engine().await?;
    let registration = complete_registration(id, registration)?;
    let refused = |kind, why: String| Failure::new(kind, format!("cannot register {id}")).because(why);
    if state.services().is_withdrawn() {
        return Err(refused(Kind::Leaving, "this daemon is leaving its overlay".into()));
    }
    let is_full = catalog::current(state).await.is_ok_and(|all| all.instances.len() >= CATALOG_INSTANCES_MAX);
    if is_full && !state.services().lock().await.contains(id) {
        return Err(refused(
            Kind::TooLarge,
            format!("an overlay has at most {CATALOG_INSTANCES_MAX} services"),
        ));
    }
    Ok(registration)
}

async fn store_registration(
    state: &State,
    id: &str,
    registration: Registration,
    omitted: OmittedChecks,
    results: Vec<CheckResult>,
) -> Result<(), Failure> {
    let event = LogEvent::ServiceRegistered { service: id.to_owned(), port: registration.port };
    change(state, event, |registry| {
        let now = Clocks::now();
        registry.register(now, id, registration, omitted)?;
        Ok(results
            .iter()
            .filter_map(|(check, status, output)| registry.record(now, check, *status, output))
            .collect())
    })
    .await
}

/// Removes a service of this member.
///
/// # Errors
/// `no_such_service`, `not_member` or `storage`.
pub(crate) async fn deregister(state: &State, id: &str) -> Result<(), Failure> {
    let event = LogEvent::ServiceDeregistered { service: id.to_owned(), why: None };
    change(state, event, |registry| registry.deregister(id).map(|()| Vec::new())).await
}

/// Makes a service critical for this reason, or ends its maintenance. It fails like [`deregister`].
pub(crate) async fn set_maintenance(state: &State, id: &str, reason: Option<String>) -> Result<(), Failure> {
    let event = LogEvent::ServiceMaintenance { service: id.to_owned(), enabled: reason.is_some() };
    change(state, event, |registry| registry.set_maintenance(id, reason.as_deref()).map(|()| Vec::new()))
        .await
}

/// Applies a client's change to the registry, stores and publishes it, and logs `event`.
async fn change(
    state: &State,
    event: LogEvent,
    edit: impl FnOnce(&mut Registry) -> Result<Vec<StatusChange>, Failure>,
) -> Result<(), Failure> {
    state.member_engine().await?;
    let registry = state.services().lock().await;
    let mut next = Registry::clone(&registry);
    let changes = edit(&mut next)?;
    let (registry, saved) = state.services().save(registry, next).await;
    saved?;
    state.events().emit(event);
    changes.into_iter().for_each(|change| log_status(state, change));
    publish(state, &registry).await.map(drop).map_err(|failure| {
        // The registry has the change, so this is no refusal.
        let message =
            "the change is saved on this machine, but is not published yet; the daemon keeps trying";
        let mut unpublished = Failure::new(Kind::WaitNotMet, message).because(failure.message);
        unpublished.tries = failure.tries;
        unpublished
    })
}

/// Records a client's report for a TTL check.
///
/// # Errors
/// `no_such_service` for an unknown check, `bad_request` if it is no TTL check, or why the report can't be
/// stored or published. It counts until the next start then,
/// so that a full disk doesn't remove a service that works.
pub(crate) async fn report_ttl(
    state: &State,
    check_id: &str,
    status: HealthStatus,
    output: &str,
) -> Result<(), Failure> {
    state.member_engine().await?;
    let mut registry = state.services().lock().await;
    let check = registry.ttl_check(check_id)?;
    if let Some(change) = registry.record(Clocks::now(), &check, status, output) {
        log_status(state, change);
    }
    // Also without a new status, because the end of the TTL must survive a restart.
    save_and_publish(state, registry).await
}

/// This member's services, by id, with only their own checks.
pub(crate) async fn local(state: &State) -> Result<Vec<Service>, Failure> {
    state.member_engine().await?;
    Ok(state.services().lock().await.services())
}

/// Runs one HTTP or TCP check. Returns `None` for a TTL check.
pub(crate) async fn probe(state: &State, due: DueProbe) -> Option<CheckResult> {
    let DueProbe { check, address, port } = due;
    let ip = address.unwrap_or_else(|| catalog::own_address(state));
    let probe = HealthProbe::new(&check.probe, SocketAddr::new(ip, port)).ok()??;
    let (status, output) = probe.run().await;
    Some((check, status, output))
}

/// Records a probe's result, and handles the expired timers.
/// Returns the probes to start, and the time of the next call.
pub(crate) async fn advance_checks(
    state: &State,
    result: Option<CheckResult>,
) -> (Vec<DueProbe>, Option<Instant>) {
    let mut registry = state.services().lock().await;
    let now = Clocks::now();

    let mut changes = registry.expire_ttls(now);
    changes.extend(result.and_then(|(check, status, output)| registry.record(now, &check, status, &output)));
    let removed = registry.deregister_critical(now);
    let next = (registry.take_due_probes(now), registry.next_deadline());
    if changes.is_empty() && removed.is_empty() {
        return next;
    }

    changes.into_iter().for_each(|change| log_status(state, change));
    for id in removed {
        let event =
            LogEvent::ServiceDeregistered { service: id, why: Some("a check was critical for too long") };
        state.events().emit(LogLine::at(Level::Warn, event));
    }

    // `repair` follows each save, and reports a failure to publish. An outdated file costs only an old status
    // after a restart.
    if let Err(error) = save_and_publish(state, registry).await {
        tracing::debug!(target: "chinwag::daemon", %error, "cannot save the status of services");
    }
    next
}

/// Stores and publishes a change that is already in the registry. It is published even if it can't be stored.
async fn save_and_publish(state: &State, registry: RegistryGuard) -> Result<(), Failure> {
    let next = Registry::clone(&registry);
    let (registry, saved) = state.services().save(registry, next).await;
    publish(state, &registry).await.and(saved)
}

/// Makes this member's keys equal to its registry. Returns the number of keys that differed.
pub(crate) async fn repair(state: &State) -> Result<usize, Failure> {
    let registry = state.services().lock().await;
    publish(state, &registry).await
}

async fn publish(state: &State, registry: &Registry) -> Result<usize, Failure> {
    let services = if state.services().is_withdrawn() { Vec::new() } else { registry.services() };
    let me = state.member_engine().await?.id();
    let replaced = keys::replace(state, me, services).await;

    // A tag needs no disk. After another failure, such as `busy`, the next attempt decides.
    let is_refused = replaced.as_ref().is_err_and(|why| matches!(why.kind, Kind::Storage | Kind::Damaged));
    if is_refused || replaced.is_ok() {
        state.set_unpublished_services(is_refused).await?;
    }
    replaced
}

/// Deletes this member's keys before it leaves. They are written again when the result is dropped, unless the
/// member has left.
pub(super) async fn withdraw(state: &State) -> Withdrawal {
    let withdrawal = state.services().withdraw();
    // The catalog ignores the keys of a former member, so a failure must not prevent the leave.
    if let Err(error) = repair(state).await {
        tracing::debug!(target: "chinwag::daemon", %error, "cannot withdraw the services");
    }
    withdrawal
}

fn log_status(state: &State, StatusChange { service, check }: StatusChange) {
    let level = if check.status == HealthStatus::Passing { Level::Info } else { Level::Warn };
    let event = LogEvent::ServiceChecked {
        service,
        check: check.id,
        status: check.status.as_str(),
        output: check.output,
    };
    state.events().emit(LogLine::at(level, event));
}
