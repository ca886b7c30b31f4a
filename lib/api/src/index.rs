//! The list of endpoints.

use crate::paths;
use serde::{Deserialize, Serialize};

/// The reply to `GET /` and `GET /v1`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// All endpoints.
    pub endpoints: Vec<Endpoint>,
}

/// A method and a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// The path. A word in capitals is a placeholder for a percent-encoded name.
    /// The slashes of a `KEY` need no escape.
    pub path: String,
    /// A short description.
    pub what: String,
}

/// Each endpoint's method, base path, path suffix and description.
const ENDPOINTS: &[(&str, &str, &str, &str)] = &[
    ("GET", paths::ROOT, "", "this list"),
    ("GET", paths::V1, "", "this list"),
    ("GET", paths::VERSION, "", "the daemon's version"),
    ("GET", paths::STATUS, "", "the daemon's state and its problems"),
    ("GET", paths::MEMBERS, "", "the members, and which of them are alive"),
    ("GET", paths::EXPLAIN, "/NAME", "the evidence for a member's state"),
    ("GET", paths::REACH, "", "which members answer, and which of them reach each other"),
    ("GET", paths::TIMELINE, "", "the state of each member, by second and by minute"),
    ("GET", paths::WRITES, "", "the latest writes, and which members have them"),
    ("GET", paths::KEYS, "", "the keys, in pages; with ?values also their values"),
    ("GET", paths::KEYS, "/KEY", "the value of a key; with ?json also its type and version"),
    ("PUT", paths::KEYS, "/KEY", "sets a key to the request's body"),
    ("DELETE", paths::KEYS, "/KEY", "deletes a key"),
    ("POST", paths::WRITE, "", "writes, all of them or none"),
    ("POST", paths::DELETE, "", "deletes many keys, by name or by pattern"),
    ("POST", paths::BARRIER, "", "waits for missed writes, as a removal does"),
    ("POST", paths::IMPORT, "", "writes the keys of an export or of a snapshot"),
    ("GET", paths::ANSWERS, "/KEY", "the value of a key on each member"),
    ("GET", paths::TRACE, "/KEY", "how the last write to a key reached each member"),
    ("GET", paths::PAST, "", "the latest writes to many keys"),
    ("GET", paths::PAST, "/KEY", "the earlier values of a key"),
    ("DELETE", paths::PAST, "/KEY", "erases the earlier values of a key on this daemon"),
    ("GET", paths::WATCH, "", "changes as they become visible: server-sent events"),
    ("GET", paths::EVENTS, "", "the daemon's events: server-sent events"),
    ("GET", paths::LOGS, "/NAME", "the events that a member shares, in pages"),
    ("GET", paths::CONVERGENCE, "", "waits until the members are in sync"),
    ("GET", paths::DIFF, "/NAME", "the writes that a member or this daemon is missing"),
    ("GET", paths::FILES, "", "the files"),
    ("GET", paths::FILES, "/NAME", "the bytes of a file, by its name or hash"),
    ("PUT", paths::FILES, "/NAME", "stores the request's body as a file"),
    ("DELETE", paths::FILES, "/NAME", "removes a file"),
    ("GET", paths::FILES, "/NAME/versions", "the files of one name"),
    ("POST", paths::FILES, "/NAME/restore", "brings back a removed file"),
    ("POST", paths::DHT_WRITE, "", "writes a key of the DHT"),
    ("GET", paths::DHT_CELLS, "/KEY", "the value of a record of the DHT"),
    ("POST", paths::DHT_BLOBS, "", "stores a blob in the DHT"),
    ("GET", paths::DHT_BLOBS, "/HASH", "the bytes of a blob"),
    ("GET", paths::DHT_FIND_CELL, "/KEY", "which members hold a key of the DHT"),
    ("GET", paths::DHT_FIND_BLOB, "/HASH", "which members hold a blob"),
    ("GET", paths::DHT_POSITIONS, "", "the members' positions in the DHT's id space"),
    ("GET", paths::DHT_BUCKETS, "", "the members in this daemon's k-buckets"),
    ("GET", paths::DHT_RECORDS, "", "the DHT's records on this daemon, in pages"),
    ("GET", paths::SERVICES, "", "the services of all members, with their health"),
    ("PUT", paths::SERVICES, "/ID", "registers a service of this daemon"),
    ("DELETE", paths::SERVICES, "/ID", "removes a service of this daemon"),
    ("POST", paths::INIT, "", "creates an overlay"),
    ("POST", paths::INVITE, "", "creates an invite"),
    ("POST", paths::JOIN, "", "joins an overlay"),
    ("POST", paths::CONNECT, "", "dials a member at another address"),
    ("GET", paths::LEAVE, "", "the progress of a leave"),
    ("POST", paths::LEAVE, "", "hands over, leaves the overlay permanently, and stops the daemon"),
    ("GET", paths::GRANTS, "", "lists the roles of the members"),
    ("POST", paths::GRANTS, "", "gives a member another grant"),
    ("POST", paths::EVICT, "", "evicts a member"),
    ("GET", paths::RELAYS, "", "the relays, and this daemon's connections to them"),
    ("PUT", paths::RELAYS, "/ADDRESS", "adds a relay, and returns the code for its server"),
    ("DELETE", paths::RELAYS, "/ADDRESS", "removes a relay"),
    ("POST", paths::LAB_CUT, "", "cuts a daemon of a lab off from other members"),
    ("GET", paths::CONFIG, "", "the settings, and the source of each value"),
    ("POST", paths::CONFIG_RELOAD, "", "reads config.toml again"),
    ("POST", paths::STOP, "", "stops or restarts the daemon"),
    ("GET", paths::DOCTOR, "", "checks the daemon and its machine for problems"),
    ("GET", paths::CHECK, "", "verifies the store on disk"),
    ("POST", paths::COMPACT, "", "compacts the store"),
    ("POST", paths::ACCEPT_LOSS, "", "continues without lost data"),
    ("POST", paths::SNAPSHOT, "", "writes all keys to a snapshot"),
    ("GET", paths::HEALTHZ, "", "200 if the daemon can do its work, else 503"),
    ("GET", paths::READYZ, "", "200 if the daemon can serve clients, else 503"),
    ("GET", paths::METRICS, "", "metrics for Prometheus"),
];

impl Index {
    /// The index of all endpoints.
    pub fn all() -> Self {
        let endpoint = |(method, base, rest, what): (&str, &str, &str, &str)| Endpoint {
            method: method.to_owned(),
            path: format!("{base}{rest}"),
            what: what.to_owned(),
        };
        Index { endpoints: ENDPOINTS.iter().copied().map(endpoint).collect() }
    }

    /// The endpoints that answer at this path, whatever the method.
    pub fn at(path: &str) -> Vec<Endpoint> {
        let mut found = Index::all().endpoints;
        found.retain(|endpoint| endpoint.matches(path));
        // `/v1/files/a/restore` also matches `/v1/files/NAME`, but belongs to the longer path.
        let longest = found.iter().map(|endpoint| endpoint.path.len()).max();
        found.retain(|endpoint| Some(endpoint.path.len()) == longest);
        found
    }
}

impl Endpoint {
    /// Whether `path` is this endpoint's path, with any text for its placeholder.
    fn matches(&self, path: &str) -> bool {
        let Some((before, rest)) = self.path.split_once(char::is_uppercase) else {
            return self.path == path;
        };
        let after = rest.trim_start_matches(char::is_uppercase);
        path.len() > before.len() + after.len() && path.starts_with(before) && path.ends_with(after)
    }
}
