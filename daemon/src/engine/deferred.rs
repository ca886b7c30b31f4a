//! The saved addresses that can't be bound now.
//!
//! A laptop starts on another network, a bridge comes up after the daemon, or another program has the port.
//! The member then runs without that address, reports it, and binds it later.
//! An address from a flag, a variable or the library is meant for this start, so its failure ends the start.

use crate::config::{Config, Listen};
use crate::events::{EventSink, LogEvent};
use chinwag_api::{Failure, Problem};
use chinwag_base::Address;
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

pub(crate) struct DeferredAddresses {
    /// By setting and [`Listen::first`].
    problems: Mutex<BTreeMap<(&'static str, Address), Problem>>,
    events: EventSink,
}

impl DeferredAddresses {
    pub(crate) fn new(events: EventSink) -> Self {
        DeferredAddresses { problems: Mutex::default(), events }
    }

    /// Records the result of binding an address of `setting`, and logs a change.
    /// Returns `None` if the address is deferred.
    ///
    /// # Errors
    /// If the bind has failed, and the address is not a saved one.
    pub(crate) fn record<T>(
        &self,
        config: &Config,
        (setting, listen): (&'static str, Listen),
        bound: io::Result<T>,
    ) -> Result<Option<T>, Failure> {
        let address = listen.first();
        let Err(error) = &bound else {
            if lock(&self.problems).remove(&(setting, address)).is_some() {
                self.events.emit(LogEvent::AddressBound { setting, address: address.socket.to_string() });
            }
            return Ok(bound.ok());
        };
        let mut failure = config.bind_failure(setting, address, error);
        if !config.saved.contains(setting) {
            return Err(failure);
        }
        let message = format!("{}; the daemon keeps trying", failure.message);
        let problem = Problem { kind: "address".into(), message, hint: failure.tries.pop() };
        if lock(&self.problems).insert((setting, address), problem).is_none() {
            self.events.emit(LogEvent::AddressDeferred { why: failure.message });
        }
        Ok(None)
    }

    pub(crate) fn contains(&self, (setting, listen): (&'static str, Listen)) -> bool {
        lock(&self.problems).contains_key(&(setting, listen.first()))
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        lock(&self.problems).values().cloned().collect()
    }
}
