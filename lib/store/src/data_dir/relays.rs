//! The file `relays`: the overlay's id, and then the address of a relay server on each line.
//!
//! It is a copy of the keys that list these servers (see [`chinwag_node::relays`]). A member whose store is new
//! or lost needs it to reach the others. Any other member writes it again from its keys, so damage is ignored.

use super::{DataDir, read_small};
use crate::error::StoreError;
use crate::layout::DataFile;
use chinwag_base::OverlayId;
use chinwag_base::relay::RelayAddress;

const FILE: &str = DataFile::Relays.name();

impl DataDir {
    /// The saved relay servers; none if the file is missing, or is that of another overlay.
    pub fn relays(&self, overlay: OverlayId) -> Vec<RelayAddress> {
        let text = read_small(&self.path().join(FILE)).ok().flatten().unwrap_or_default();
        // A file that was cut off ends in a part of an address.
        let mut lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        if lines.next() != Some(&overlay.to_string()) {
            return Vec::new();
        }
        lines.filter_map(|line| line.parse().ok()).collect()
    }

    /// # Errors
    /// If the file can't be written.
    pub fn save_relays(&self, overlay: OverlayId, relays: &[RelayAddress]) -> Result<(), StoreError> {
        let mut text = format!("{overlay}\n");
        for relay in relays {
            text += &format!("{relay}\n");
        }
        self.write(FILE, text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_of_this_overlay_are_read() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = DataDir::open(&temporary.path().join("data")).unwrap();
        let overlay = OverlayId::from_bytes([1; 16]);
        assert_eq!(dir.relays(overlay), []);

        let relays = ["relay.example.org", "203.0.113.10:443"].map(|text| text.parse().unwrap());
        dir.save_relays(overlay, &relays).unwrap();
        assert_eq!(dir.relays(overlay), relays);
        assert_eq!(dir.relays(OverlayId::from_bytes([2; 16])), []);

        let text = std::fs::read_to_string(dir.path().join(FILE)).unwrap();
        std::fs::write(dir.path().join(FILE), &text[..text.len() - 2]).unwrap();
        assert_eq!(dir.relays(overlay), relays[..1]);
    }
}
