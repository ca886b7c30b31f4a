//! The admission exchange with unauthenticated peers: a dialler's message and a listener's answer.
//! Accepted messages are encoded as something that decodes to the same value and isn't longer.
#![no_main]

use chinwag_daemon::fuzzing;
use chinwag_fuzz::{alloc, assert_allocation};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    check_admission_stream(bytes);
    // A valid frame header, so that the fuzzer reaches the content.
    let mut framed = (bytes.len() as u32 + 8).to_be_bytes().to_vec();
    framed.extend_from_slice(b"chinwag\x01");
    framed.extend_from_slice(bytes);
    check_admission_stream(&framed);
});

fn check_admission_stream(stream: &[u8]) {
    let (read, peak) = alloc::peak(|| fuzzing::admission(stream));
    // The buffer for one message is allocated by its announced length, which is checked first.
    assert_allocation(stream.len() + 2 * chinwag_base::limits::ADMISSION_BYTES_MAX, peak);
    for (n, message) in read.into_iter().enumerate() {
        let Some(written) = message else { continue };
        assert!(written.len() <= stream.len());
        assert_eq!(fuzzing::admission(&written)[n].as_ref(), Some(&written));
    }
}
