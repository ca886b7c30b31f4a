//! The daemon's state for services: its own registrations, and the cached catalog.

mod registry;
mod validate;

pub(crate) use registry::{Clocks, DueProbe, OmittedChecks, Registry, StatusChange};
pub(crate) use validate::{check_service, complete_registration};

use crate::data_dir::disk;
use chinwag_api::{Catalog, Failure, Kind, json};
use chinwag_os::hints::quote;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{DataDir, DataFile};
use serde::Deserialize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, watch};

pub(crate) type RegistryGuard = OwnedMutexGuard<Registry>;

/// The registry with its file, and the catalog with the signal that invalidates it.
pub(crate) struct Services {
    data_dir: DataDir,
    registry: Arc<Mutex<Registry>>,
    /// Wakes the task that runs the checks and keeps this member's keys equal to the registry.
    wakeup: Notify,
    /// The number of running leaves, during which no service is published.
    withdrawals: AtomicUsize,
    /// Counts the events that may have changed the catalog.
    version: watch::Sender<u64>,
    catalog: Mutex<Option<(u64, Arc<Catalog>)>>,
}

/// The content of `services.json`, as [`DataDir::save_services`] writes it.
#[derive(Deserialize)]
struct RegistryFile {
    /// It must be present. The opening of the data directory has checked its value.
    #[serde(rename = "format")]
    _format: u64,
    services: Registry,
}

/// Keeps this member's services unpublished until it is dropped.
pub(crate) struct Withdrawal(Arc<Services>);

impl Services {
    /// Reads the registrations in the data directory `dir`, if it has any.
    ///
    /// # Errors
    /// If the file is unreadable or invalid.
    /// Starting without it would delete this member's services on all members.
    pub(crate) fn open(dir: &Path) -> Result<Self, Failure> {
        let data_dir = DataDir::unlocked(dir);
        let path = data_dir.file(DataFile::Services);

        let registry = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Registry::default()),
            Err(error) => Err(error.to_string()),
            Ok(bytes) => serde_json::from_slice::<RegistryFile>(&bytes)
                .map_err(|error| json::explain(&error))
                .and_then(|stored| {
                    stored.services.resume(Clocks::now()).map_err(|failure| failure.to_string())
                }),
        };
        let registry = registry.map_err(|why| {
            Failure::new(Kind::Storage, format!("cannot read {}", path.display())).because(why).hint(format!(
                "correct {}, or move it away and register this machine's services again",
                quote(&path)
            ))
        })?;

        Ok(Services {
            data_dir,
            registry: Arc::new(Mutex::new(registry)),
            wakeup: Notify::new(),
            withdrawals: AtomicUsize::new(0),
            version: watch::Sender::new(0),
            catalog: Mutex::default(),
        })
    }

    /// Locks the registry. The holder also publishes its change,
    /// so that keys are written in the order of the changes.
    pub(crate) async fn lock(&self) -> RegistryGuard {
        self.registry.clone().lock_owned().await
    }

    /// Stores `next` durably, and makes it the registry. Dropping the future interrupts neither.
    ///
    /// # Errors
    /// `storage`; the registry and its file are unchanged then.
    pub(crate) async fn save(
        self: &Arc<Self>,
        mut guard: RegistryGuard,
        next: Registry,
    ) -> (RegistryGuard, Result<(), Failure>) {
        let services = self.clone();
        let save = spawn_blocking(move || {
            let saved = services.write_file(&next);
            if saved.is_ok() {
                *guard = next;
            }
            services.wakeup.notify_one();
            (guard, saved)
        });
        match save.await {
            Ok(saved) => saved,
            // The runtime is shutting down.
            Err(_) => (self.lock().await, Err(super::stopping())),
        }
    }

    fn write_file(&self, registry: &Registry) -> Result<(), Failure> {
        self.data_dir.save_services(registry).map_err(|error| {
            let path = self.data_dir.file(DataFile::Services);
            disk::failure(format!("cannot write {}", path.display()), error)
                .because("repeat the command once the disk works")
        })
    }

    /// Waits until the registry, a key of a service, or this member's right to write may have changed.
    pub(crate) async fn woken(&self) {
        self.wakeup.notified().await;
    }

    /// Makes the daemon publish no services, until the result is dropped.
    pub(crate) fn withdraw(self: &Arc<Self>) -> Withdrawal {
        self.withdrawals.fetch_add(1, Ordering::SeqCst);
        Withdrawal(self.clone())
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawals.load(Ordering::SeqCst) > 0
    }

    /// Returns the cached catalog, or the result of `derive` if that is outdated.
    /// Concurrent callers share one derivation.
    pub(crate) async fn catalog(
        &self,
        derive: impl Future<Output = Result<Catalog, Failure>>,
    ) -> Result<Arc<Catalog>, Failure> {
        let mut cached = self.catalog.lock().await;
        // Read before the derivation, so that a change during it outdates its result.
        let version = *self.version.borrow();
        if let Some((_, catalog)) = cached.as_ref().filter(|(derived_at, _)| *derived_at == version) {
            return Ok(catalog.clone());
        }
        let catalog = Arc::new(derive.await?);
        *cached = Some((version, catalog.clone()));
        Ok(catalog)
    }

    /// Subscribes to the calls of [`Services::invalidate_catalog`].
    pub(crate) fn watch_catalog(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Outdates the cached catalog. It wakes only the subscribers,
    /// so it costs next to nothing without services.
    pub(crate) fn invalidate_catalog(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// Outdates the catalog, and has this member's keys compared with its registry.
    pub(super) fn invalidate_keys(&self) {
        self.invalidate_catalog();
        self.wakeup.notify_one();
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.0.withdrawals.fetch_sub(1, Ordering::SeqCst);
        self.0.wakeup.notify_one();
    }
}
