//! This member's registrations and the status of their checks: the content of `services.json`.
//! Time is an argument.

use super::validate::complete_registration;
use chinwag_api::{
    CheckDefinition, CheckKind, Failure, HealthCheck, HealthStatus, Kind, Probe, Registration, Service,
};
use chinwag_base::key::{is_unprintable, printable};
use chinwag_base::limits::{CHECK_OUTPUT_BYTES_MAX, MEMBER_SERVICES_MAX};
use chinwag_base::{Moment, WallTime};
use chinwag_os::clock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Add;
use std::time::Duration;
use tokio::time::Instant;

/// The output of a new check.
const NO_RESULT: &str = "no result yet";

/// The services of this member, by id.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Registry(BTreeMap<String, LocalService>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct LocalService {
    registration: Registration,
    /// One for each check of the registration.
    results: Vec<CheckState>,
    /// The reason, while the service is in maintenance.
    maintenance: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CheckState {
    status: HealthStatus,
    output: String,
    /// The time of the next probe, or the end of the TTL; `None` while a probe runs, and after the TTL.
    due: Option<Clocks>,
    /// A suspend doesn't count, because the service can't recover during it.
    #[serde(skip)]
    deregister_at: Option<Instant>,
    #[serde(skip)]
    last_result_at: Option<Instant>,
}

/// One time by three clocks: that of timers stops during a suspend,
/// and only the wall clock outlasts a restart.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Clocks {
    #[serde(skip, default = "Instant::now")]
    awake: Instant,
    #[serde(skip, default = "clock::now")]
    since_boot: Moment,
    wall: WallTime,
}

impl Clocks {
    pub(crate) fn now() -> Self {
        Clocks { awake: Instant::now(), since_boot: clock::now(), wall: clock::wall() }
    }

    fn has_reached(self, due: Clocks) -> bool {
        self.awake >= due.awake || self.since_boot >= due.since_boot
    }
}

impl Add<Duration> for Clocks {
    type Output = Clocks;

    fn add(self, time: Duration) -> Clocks {
        let wall = self.wall.plus_ms(time.as_millis() as u64);
        Clocks { awake: self.awake + time, since_boot: self.since_boot + time, wall }
    }
}

/// What a repeated registration does with the service's checks whose ids it lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OmittedChecks {
    /// They stay, with their status. This is Consul's default.
    Keep,
    Remove,
}

/// A check that must be probed now, with the address and port of its service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DueProbe {
    pub(crate) check: CheckDefinition,
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

/// A check that has a new status, or its first result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StatusChange {
    pub(crate) service: String,
    pub(crate) check: HealthCheck,
}

impl Registry {
    /// Checks a registry that was read from the disk, and starts its timers.
    /// Each check keeps its status until its first result, or for the rest of its TTL.
    pub(super) fn resume(self, now: Clocks) -> Result<Self, Failure> {
        let mut resumed = Registry::default();
        for (id, stored) in self.0 {
            let service = resumed.insert(now, &id, complete_registration(&id, stored.registration)?)?;
            service.maintenance = stored.maintenance.as_deref().map(shorten);
            for ((check, state), result) in service.checks_mut().zip(stored.results) {
                state.set(now, check, result.status, &result.output);
                if let Probe::Ttl { ttl_ms } = check.probe {
                    let end_ms = result.due.map_or(0, |due| due.wall.unix_ms());
                    let left_ms = end_ms.saturating_sub(now.wall.unix_ms()).min(ttl_ms);
                    state.due = Some(now + Duration::from_millis(left_ms));
                }
            }
        }
        Ok(resumed)
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// Adds or replaces a service. A check with a known id keeps its status, so a repeated registration
    /// neither interrupts traffic nor lets a broken instance pass. Its timers start again, as in Consul.
    ///
    /// # Errors
    /// If the member has too many services, a check's id is in use, or the service is too large with the
    /// checks that it keeps. The registry is unchanged then.
    pub(crate) fn register(
        &mut self,
        now: Clocks,
        id: &str,
        mut registration: Registration,
        omitted: OmittedChecks,
    ) -> Result<(), Failure> {
        let given = registration.checks.len();
        let mut kept = Vec::new();
        if omitted == OmittedChecks::Keep
            && let Some(old) = self.0.get(id)
        {
            for (check, state) in old.checks() {
                if registration.checks.iter().all(|new| new.id != check.id) {
                    registration.checks.push(check.clone());
                    kept.push(state.clone());
                }
            }
            registration = complete_registration(id, registration).map_err(|failure| {
                failure.because("this counts its earlier checks, which `?replace-existing-checks` removes")
            })?;
        }

        // The timers of an omitted check run on, because the request is no report for its TTL.
        let service = self.insert(now, id, registration)?;
        service.results.truncate(given);
        service.results.append(&mut kept);
        Ok(())
    }

    fn insert(
        &mut self,
        now: Clocks,
        id: &str,
        registration: Registration,
    ) -> Result<&mut LocalService, Failure> {
        let refused = |kind, why: String| Failure::new(kind, format!("cannot register {id}")).because(why);
        if !self.contains(id) && self.0.len() >= MEMBER_SERVICES_MAX {
            return Err(refused(
                Kind::TooLarge,
                format!("a member has at most {MEMBER_SERVICES_MAX} services"),
            ));
        }

        // The catalog adds the checks `serfHealth` and `chinwagRoute` itself.
        let mut taken = BTreeSet::from(["", "serfHealth", "chinwagRoute"]);
        for (other_id, other) in &self.0 {
            if other_id != id {
                taken.extend(other.registration.checks.iter().map(check_id));
            }
        }
        for check in registration.checks.iter().map(check_id) {
            if !taken.insert(check) {
                return Err(refused(Kind::BadRequest, format!("the check id `{check}` is taken")));
            }
        }

        let old = self.0.remove(id);
        let mut results = Vec::new();
        for check in &registration.checks {
            let mut state = CheckState::new(now, check);
            if let Some(old) = &old
                && let Some((earlier, kept)) = old.checks().find(|(earlier, _)| earlier.id == check.id)
            {
                // The output of another probe would stay for as long as the status does.
                let is_unchanged = earlier == check;
                state.set(now, check, kept.status, if is_unchanged { &kept.output } else { NO_RESULT });
                // A running probe isn't started a second time.
                let is_probe_running = is_unchanged && !is_ttl(check) && kept.due.is_none();
                if is_probe_running {
                    state.due = None;
                }
            }
            results.push(state);
        }

        let service =
            LocalService { registration, results, maintenance: old.and_then(|old| old.maintenance) };
        Ok(self.0.entry(id.to_owned()).or_insert(service))
    }

    pub(crate) fn deregister(&mut self, id: &str) -> Result<(), Failure> {
        self.0.remove(id).map(drop).ok_or_else(|| self.no_such_service(id))
    }

    /// Starts maintenance for this reason, or ends it.
    pub(crate) fn set_maintenance(&mut self, id: &str, reason: Option<&str>) -> Result<(), Failure> {
        let unknown = self.no_such_service(id);
        self.0.get_mut(id).ok_or(unknown)?.maintenance = reason.map(shorten);
        Ok(())
    }

    fn no_such_service(&self, id: &str) -> Failure {
        let own = match self.0.keys().map(String::as_str).collect::<Vec<_>>().as_slice() {
            [] => "this member has no services".to_owned(),
            ids => format!("this member has {}", ids.join(", ")),
        };
        Failure::new(Kind::NoSuchService, format!("no such service on this member: {}", printable(id)))
            .because(format!("{own}, and can change only its own"))
            .hint("chinwag services")
    }

    pub(crate) fn ttl_check(&self, id: &str) -> Result<CheckDefinition, Failure> {
        let mut checks = self.0.values().flat_map(|service| &service.registration.checks);
        match checks.find(|check| check_id(check) == id) {
            Some(check) if is_ttl(check) => Ok(check.clone()),
            Some(_) => Err(Failure::new(Kind::BadRequest, format!("{} is not a TTL check", printable(id)))),
            None => Err(Failure::new(
                Kind::NoSuchService,
                format!("no such check on this member: {}", printable(id)),
            )),
        }
    }

    /// Records the result of a probe or a client's report, unless `check` was removed or replaced meanwhile.
    /// The output is kept only with a new status, so that a check publishes nothing while its status stays.
    pub(crate) fn record(
        &mut self,
        now: Clocks,
        check: &CheckDefinition,
        status: HealthStatus,
        output: &str,
    ) -> Option<StatusChange> {
        let (id, state) = self.0.iter_mut().find_map(|(id, service)| {
            service.checks_mut().find(|(own, _)| *own == check).map(|(_, state)| (id, state))
        })?;
        let (Probe::Http { interval_ms: ms, .. }
        | Probe::Tcp { interval_ms: ms, .. }
        | Probe::Ttl { ttl_ms: ms }) = &check.probe;
        state.due = Some(now + Duration::from_millis(*ms));
        state.last_result_at = Some(now.awake);
        state.update(now, id, check, status, output)
    }

    /// Returns the probes that are due, and marks them as running.
    pub(crate) fn take_due_probes(&mut self, now: Clocks) -> Vec<DueProbe> {
        let mut probes = Vec::new();
        for service in self.0.values_mut() {
            let address = service.registration.address;
            let port = service.registration.port;
            for (check, state) in service.checks_mut() {
                if !is_ttl(check) && state.due.take_if(|due| now.has_reached(*due)).is_some() {
                    probes.push(DueProbe { check: check.clone(), address, port });
                }
            }
        }
        probes
    }

    /// Makes the checks critical whose TTL has ended.
    pub(crate) fn expire_ttls(&mut self, now: Clocks) -> Vec<StatusChange> {
        let mut changes = Vec::new();
        for (id, service) in &mut self.0 {
            for (check, state) in service.checks_mut() {
                if is_ttl(check) && state.due.take_if(|due| now.has_reached(*due)).is_some() {
                    changes.extend(state.update(now, id, check, HealthStatus::Critical, "TTL expired"));
                }
            }
        }
        changes
    }

    /// Removes the services with a check that has been critical for its `deregister_after_ms`,
    /// and returns their ids.
    pub(crate) fn deregister_critical(&mut self, now: Clocks) -> Vec<String> {
        let is_overdue = |service: &LocalService| service.deregistrations().any(|at| at <= now.awake);
        let overdue = self.0.iter().filter(|(_, service)| is_overdue(service));
        let ids: Vec<String> = overdue.map(|(id, _)| id.clone()).collect();
        self.0.retain(|id, _| !ids.contains(id));
        ids
    }

    /// The time of the next probe, TTL expiry or deregistration; `None` if no timer is needed.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let states = self.0.values().flat_map(|service| &service.results);
        let due = states.filter_map(|state| state.due).map(|due| due.awake);
        due.chain(self.0.values().flat_map(LocalService::deregistrations)).min()
    }

    /// The services as they are published: without URLs and headers.
    pub(crate) fn services(&self) -> Vec<Service> {
        self.0.iter().map(|(id, service)| service.to_service(id)).collect()
    }
}

impl LocalService {
    fn checks(&self) -> impl Iterator<Item = (&CheckDefinition, &CheckState)> {
        self.registration.checks.iter().zip(&self.results)
    }

    fn checks_mut(&mut self) -> impl Iterator<Item = (&CheckDefinition, &mut CheckState)> {
        self.registration.checks.iter().zip(&mut self.results)
    }

    /// The times at which critical checks remove the service.
    /// That of a probe counts only once a later probe has failed.
    fn deregistrations(&self) -> impl Iterator<Item = Instant> {
        self.checks().filter_map(|(check, state)| {
            state.deregister_at.filter(|at| is_ttl(check) || state.last_result_at >= Some(*at))
        })
    }

    fn to_service(&self, id: &str) -> Service {
        let maintenance = self.maintenance.as_ref().map(|reason| HealthCheck {
            id: format!("_service_maintenance:{id}"),
            name: "Service Maintenance Mode".into(),
            kind: CheckKind::Maintenance,
            status: HealthStatus::Critical,
            notes: reason.clone(),
            output: "in maintenance".into(),
        });
        let checks = self.checks().map(|(check, state)| state.describe(check)).chain(maintenance).collect();
        let Registration { name, port, address, tags, meta, weights, checks: _ } = self.registration.clone();
        Service { id: id.to_owned(), name, port, registered_address: address, tags, meta, weights, checks }
    }
}

impl CheckState {
    fn new(now: Clocks, check: &CheckDefinition) -> Self {
        let wait_ms = if let Probe::Ttl { ttl_ms } = check.probe { ttl_ms } else { 0 };
        let due = Some(now + Duration::from_millis(wait_ms));
        let status = HealthStatus::Critical;
        let output = String::new();
        let mut state = CheckState { status, output, due, deregister_at: None, last_result_at: None };
        state.set(now, check, check.status.unwrap_or(HealthStatus::Critical), NO_RESULT);
        state
    }

    /// Like [`CheckState::set`], but only for a new status or the first result.
    fn update(
        &mut self,
        now: Clocks,
        service: &str,
        check: &CheckDefinition,
        status: HealthStatus,
        output: &str,
    ) -> Option<StatusChange> {
        (status != self.status || self.output == NO_RESULT).then(|| {
            self.set(now, check, status, output);
            StatusChange { service: service.to_owned(), check: self.describe(check) }
        })
    }

    fn set(&mut self, now: Clocks, check: &CheckDefinition, status: HealthStatus, output: &str) {
        let deregister_after = check.deregister_after_ms.filter(|_| status == HealthStatus::Critical);
        self.deregister_at =
            deregister_after.map(|ms| self.deregister_at.unwrap_or(now.awake + Duration::from_millis(ms)));
        self.status = status;
        self.output = shorten(output);
    }

    fn describe(&self, check: &CheckDefinition) -> HealthCheck {
        HealthCheck {
            id: check_id(check).to_owned(),
            name: check.name.clone().unwrap_or_default(),
            kind: match check.probe {
                Probe::Http { .. } => CheckKind::Http,
                Probe::Tcp { .. } => CheckKind::Tcp,
                Probe::Ttl { .. } => CheckKind::Ttl,
            },
            status: self.status,
            notes: check.notes.clone(),
            output: self.output.clone(),
        }
    }
}

fn is_ttl(check: &CheckDefinition) -> bool {
    matches!(check.probe, Probe::Ttl { .. })
}

/// The id that [`complete_registration`] has filled in.
fn check_id(check: &CheckDefinition) -> &str {
    check.id.as_deref().unwrap_or_default()
}

/// Cuts a text to [`CHECK_OUTPUT_BYTES_MAX`], and replaces its control characters.
fn shorten(text: &str) -> String {
    let end = text.floor_char_boundary(CHECK_OUTPUT_BYTES_MAX);
    text[..end].replace(is_unprintable, " ").trim_end().to_owned()
}

#[cfg(test)]
mod tests;
