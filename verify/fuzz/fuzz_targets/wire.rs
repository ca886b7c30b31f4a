//! Frames of peers, as the bytes of a lane. An accepted message is encoded as an equivalent one, uses no more
//! memory than its lane's limit allows, and its weight (size estimate) covers its encoded size.
#![no_main]

use chinwag_base::{Lane, PROTOCOL_VERSION};
use chinwag_fuzz::{alloc, assert_frame_allocation, assert_printable};
use chinwag_node::wire::{self, Frame};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    for lane in Lane::ALL {
        let (frame, peak) = alloc::peak(|| wire::decode(lane, bytes));
        assert_frame_allocation(bytes.len(), peak);
        match frame {
            Err(why) => assert_printable(&why.to_string()),
            Ok(frame) => {
                assert!(bytes[0] <= PROTOCOL_VERSION as u8 && bytes.len() <= 1 + lane.frame_bytes_max());
                let again = wire::encode(&frame);
                assert_eq!(wire::decode(lane, &again).as_ref(), Ok(&frame));
                let _ = (frame.slot(), Lane::ALL.map(|lane| frame.is_allowed_on(lane)));
                if let Frame::Membership(message) = &frame {
                    // The envelope has two bytes: the version and the kind.
                    assert!(again.len() - 2 <= message.weight(), "{} {}", again.len(), message.weight());
                }
            }
        }
    }
});
