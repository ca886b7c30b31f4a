//! Requests to Consul's API on `--http`, as `METHOD TARGET BODY`.
#![no_main]

use chinwag_base::key::is_unprintable;
use chinwag_daemon::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let mut parts = bytes.splitn(3, |byte| *byte == b' ');
    let [method, target, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let method = String::from_utf8_lossy(method);
    let target = String::from_utf8_lossy(target);
    if let Err(text) = fuzzing::consul_request(&method, &target, body) {
        assert!(!text.is_empty() && !text.contains(is_unprintable), "{text:?}");
    }
});
