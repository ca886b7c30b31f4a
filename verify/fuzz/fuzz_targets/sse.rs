//! The client's parser of server-sent events. The result doesn't depend on how the stream is split; the first
//! byte is the length of the pieces.
#![no_main]

use chinwag_api::client::sse::Parser;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((step, bytes)) = bytes.split_first() else { return };
    let whole = Parser::new().feed(bytes).expect("too short to be too large");
    let mut parser = Parser::new();
    let mut pieces = Vec::new();
    for piece in bytes.chunks(usize::from(*step).max(1)) {
        pieces.extend(parser.feed(piece).expect("too short to be too large"));
    }
    assert_eq!(pieces, whole);
    let data_bytes: usize = whole.iter().map(|event| event.data.len()).sum();
    // An invalid byte is replaced by a character of three bytes.
    assert!(data_bytes <= 3 * bytes.len());
    for event in &whole {
        assert!(!event.name.contains('\n'));
        // A parsed event, encoded again, gives the same event.
        let lines: String = event.data.split('\n').map(|line| format!("data: {line}\n")).collect();
        let again = Parser::new().feed(format!("event: {}\n{lines}\n", event.name).as_bytes());
        assert_eq!(again.expect("too short to be too large").as_slice(), std::slice::from_ref(event));
    }
});
