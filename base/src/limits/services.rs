//! Limits of services, their checks, and the DNS server.

/// Services of one member: more than the containers of a home server.
pub const MEMBER_SERVICES_MAX: usize = 64;
/// Instances in the catalog, which each daemon that answers clients keeps in memory.
pub const CATALOG_INSTANCES_MAX: usize = 4_096;
/// Size of a registration as JSON: room for about a hundred of Traefik's tags.
pub const SERVICE_BYTES_MAX: usize = 8 * 1024;
/// Size of a published service: its registration, and the outputs of its checks.
pub const SERVICE_VALUE_BYTES_MAX: usize = 2 * SERVICE_BYTES_MAX;
/// Length of a service's name: one DNS label (RFC 1035, section 2.3.4).
pub const SERVICE_NAME_BYTES_MAX: usize = 63;
/// Length of a service's id: a name and a container's id. With the member's id it fits a key.
pub const SERVICE_ID_BYTES_MAX: usize = 128;
/// Checks of one service. Each may hold a connection open.
pub const SERVICE_CHECKS_MAX: usize = 8;
/// Length of a check's output, which is replicated to all members. A longer one is cut.
pub const CHECK_OUTPUT_BYTES_MAX: usize = 256;
/// Shortest interval of a check. A flapping check writes at each run.
pub const CHECK_INTERVAL_MS_MIN: u64 = 1_000;
/// Shortest `DeregisterCriticalServiceAfter`, as in Consul.
/// Its clients rely on it, and register before they listen.
pub const CONSUL_DEREGISTER_MS_MIN: u64 = 60_000;
/// Default timeout of a check: one lost SYN, which is repeated after a second, doesn't fail it.
pub const CHECK_TIMEOUT_MS: u64 = 3_000;
/// Longest timeout of a check. A hanging service keeps its status for this long.
pub const CHECK_TIMEOUT_MS_MAX: u64 = 60_000;

/// Size of a DNS query, and of a reply over UDP with EDNS: the most that IPv6 carries without fragments on
/// every link.
pub const DNS_DATAGRAM_BYTES_MAX: u16 = 1_232;
/// TCP connections of the DNS server; further ones wait.
/// A resolver keeps one, or opens one for a single query.
pub const DNS_CONNECTIONS_MAX: usize = 32;
/// Time for a TCP client of the DNS server to send its next query and read the reply (RFC 7766,
/// section 6.2.3).
pub const DNS_IDLE_MS_MAX: u64 = 10_000;
