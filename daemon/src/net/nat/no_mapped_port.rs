//! Replaces `mapped_port.rs` in a build without the feature `port-mapping`: each request fails, and `doctor` shows why.

use chinwag_base::Address;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Has no values, because no request succeeds.
pub(super) enum MappedPort {}

impl MappedPort {
    pub(super) async fn request(_router: Ipv4Addr, _internal: Address) -> Result<Self, String> {
        Err("this build of chinwag lacks the feature port-mapping".to_owned())
    }

    pub(super) async fn renew(&mut self) -> Result<(), Infallible> {
        match *self {}
    }

    pub(super) async fn delete(self) {}

    pub(super) fn internal(&self) -> Address {
        match *self {}
    }

    pub(super) fn external(&self) -> Address {
        match *self {}
    }

    pub(super) fn lifetime(&self) -> Duration {
        match *self {}
    }

    pub(super) fn protocol(&self) -> &'static str {
        match *self {}
    }
}
