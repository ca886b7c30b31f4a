//! The requests about services.

use super::Client;
use super::request::JSON;
use crate::failure::Failure;
use crate::paths;
use crate::service::{Catalog, Deregistered, Instance, Registration};
use hyper::Method;
use hyper::body::Bytes;

impl Client {
    /// Lists the services of all members.
    ///
    /// # Errors
    /// `not_member`, `busy` until a new member has the overlay's state, or a transport error.
    pub async fn services(&self) -> Result<Catalog, Failure> {
        self.get(paths::SERVICES, self.timeout).await
    }

    /// Registers a service of this daemon, or replaces the one with this id.
    /// The reply has the first results of its checks.
    ///
    /// # Errors
    /// `bad_request`, `too_large`, `not_member`, `storage`, or a transport error.
    pub async fn register_service(&self, id: &str, registration: &Registration) -> Result<Instance, Failure> {
        let body = serde_json::to_vec(registration).expect("JSON, because its maps have text for keys");
        self.send_write(Method::PUT, &service_path(id), body.into(), JSON, self.timeout).await
    }

    /// Removes a service of this daemon.
    ///
    /// # Errors
    /// `no_such_service`, `storage`, or a transport error.
    pub async fn deregister_service(&self, id: &str) -> Result<Deregistered, Failure> {
        self.send_write(Method::DELETE, &service_path(id), Bytes::new(), JSON, self.timeout).await
    }
}

fn service_path(id: &str) -> String {
    format!("{}/{}", paths::SERVICES, paths::escape(id))
}
