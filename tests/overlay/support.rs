//! Helpers that only these tests use. They are not in `tests/harness`, because `cargo test` builds that
//! crate, and needs neither TUN devices nor the simulator's checkers.
//!
//! - [`net`]: machines in namespaces of their own, joined by a [`router`] that delays, loses and cuts
//! - [`history`]: compares the clients' answers with the daemons' state
//! - [`recorder`]: gives the test's actions and the daemons' [`log`] to the simulator's checkers

pub(crate) mod history;
pub(crate) mod log;
pub(crate) mod net;
pub(crate) mod recorder;
pub(crate) mod router;
