//! Datagrams from any client of the DNS server.
//! A query gets a reply that fits a datagram, and that gets no reply itself.
#![no_main]

use chinwag_api::Catalog;
use chinwag_base::limits::DNS_DATAGRAM_BYTES_MAX;
use chinwag_daemon::fuzzing;
use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;

static CATALOG: LazyLock<Catalog> = LazyLock::new(fuzzing::dns_catalog);

fuzz_target!(|bytes: &[u8]| {
    let is_query = bytes.len() >= 12 && bytes[2] & 0x80 == 0;
    let reply = fuzzing::dns(bytes, Some(&CATALOG));
    assert_eq!(reply.is_some(), is_query);
    let Some(reply) = reply else { return };
    assert!(reply.len() <= usize::from(DNS_DATAGRAM_BYTES_MAX));
    assert_eq!(reply[..2], bytes[..2], "the id");
    assert_eq!(fuzzing::dns(&reply, Some(&CATALOG)), None);

    let starting = fuzzing::dns(bytes, None).expect("a reply without a catalog too");
    let is_bad_version = starting[11] == 1 && starting.ends_with(&[1, 0, 0, 0, 0, 0]);
    assert!(is_bad_version || ![0, 3].contains(&(starting[3] & 0x0f)), "neither NOERROR nor NXDOMAIN");
    assert_eq!(starting[6..10], [0; 4], "no records");
});
