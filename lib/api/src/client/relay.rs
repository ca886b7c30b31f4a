//! The requests about relays.

use super::Client;
use super::request::JSON;
use crate::failure::Failure;
use crate::paths;
use crate::relay::{Relay, RelayQuery, Relays};
use hyper::Method;
use hyper::body::Bytes;

impl Client {
    /// Lists the overlay's relays. The daemon first dials those that aren't connected, for two seconds at most.
    ///
    /// # Errors
    /// `no_overlay`, `not_member`, or a transport error.
    pub async fn relays(&self) -> Result<Relays, Failure> {
        self.get(paths::RELAYS, self.timeout).await
    }

    /// Adds a relay for all members. For one that is listed already, it only returns the code, unless `query`
    /// changes its mail.
    ///
    /// # Errors
    /// `bad_request`, `refused` for a fifth relay, `not_member`, `storage`, or a transport error.
    pub async fn add_relay(&self, address: &str, query: RelayQuery) -> Result<Relay, Failure> {
        // `paths::query` leaves out what is false.
        let path = relay_path(address) + &query.mail.map(|mail| format!("?mail={mail}")).unwrap_or_default();
        self.send_write(Method::PUT, &path, Bytes::new(), JSON, self.timeout).await
    }

    /// Removes a relay for all members.
    ///
    /// # Errors
    /// `no_such_key` if it isn't listed, `inconclusive`, `not_member`, `storage`, or a transport error.
    pub async fn remove_relay(&self, address: &str) -> Result<Relay, Failure> {
        self.send_write(Method::DELETE, &relay_path(address), Bytes::new(), JSON, self.timeout).await
    }
}

fn relay_path(address: &str) -> String {
    format!("{}/{}", paths::RELAYS, paths::escape(address))
}
