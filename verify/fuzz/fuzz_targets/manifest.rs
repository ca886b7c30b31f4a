//! File manifests. The encoding is canonical: an accepted one is encoded as the same bytes, and the
//! lengths of its children add up.
#![no_main]

use chinwag_api::file::manifest::{CHILDREN_MAX, HEIGHT_MAX, MAGIC, Manifest, full_child_bytes};
use chinwag_fuzz::{alloc, assert_allocation};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // Also with a valid first line, so that the fuzzer reaches the content.
    for blob in [bytes.to_vec(), [MAGIC, bytes].concat()] {
        let (manifest, peak) = alloc::peak(|| Manifest::from_blob(&blob));
        assert_allocation(blob.len(), peak);
        let Ok(manifest) = manifest else { continue };
        assert_eq!(manifest.to_blob(), blob);
        let height = manifest.height();
        let len = manifest.len();
        let children = manifest.children();
        assert!(height <= HEIGHT_MAX && children.len() <= CHILDREN_MAX);
        assert_eq!(children.iter().map(|child| child.len).sum::<u64>(), len);
        assert!(children.iter().all(|child| (1..=full_child_bytes(height)).contains(&child.len)));
    }
});
