//! The digest of the keys, as the log and the API show it.
//!
//! The replica's digest is a sum of hashes, one for each value. A reader of a published log could therefore
//! find a short secret, such as a PIN, by trying which value leads from one digest to the next. So what is
//! shown also depends on the overlay's id, which no log contains.

use chinwag_base::{Digest, OverlayId};
use chinwag_node::Node;

/// The shown form of a member's `state` digest. It is the same on all members of the overlay.
pub(crate) fn shown_digest(node: &Node, state: Digest) -> Digest {
    keyed(node.membership().overlay(), state)
}

fn keyed(overlay: OverlayId, state: Digest) -> Digest {
    if state == Digest::EMPTY {
        return state;
    }
    Digest::of("chinwag shown digest", &[*overlay.as_bytes(), state.to_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_step_between_two_shown_digests_depends_on_the_overlay() {
        let [before, pin] = ["before", "1234"].map(|value| Digest::of("value", value.as_bytes()));
        let [home, work] = [1, 2].map(|byte| OverlayId::from_bytes([byte; 16]));
        assert_ne!(keyed(home, before) + pin, keyed(home, before + pin));
        assert_ne!(keyed(home, pin), keyed(work, pin));
        assert_eq!(keyed(home, Digest::EMPTY), Digest::EMPTY, "a member without keys shows zeros");
    }
}
