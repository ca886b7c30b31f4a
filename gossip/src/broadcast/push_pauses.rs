//! Pauses the pushes that their receiver would have to drop (see the [terms](crate#terms)).
//!
//! Suppose that cleo is a minute behind, and that ada keeps writing. Each push follows writes that cleo
//! lacks, so she drops it (`held`) and fetches it later. If the pushes take over half of her link, she never
//! catches up. So she sends ada [`Message::PausePushes`], and [`Message::ResumePushes`] when her fetch has
//! ended. She does the same while her disk refuses writes. ada's summaries go on, so cleo
//! still learns what to fetch.
//!
//! A pause ends by itself unless cleo renews it, because her last message may be lost.

use crate::Message;
use crate::context::Context;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a peer gets no pushes after it has asked for a pause.
pub(crate) const PAUSE_TIME: Duration = Duration::from_secs(30);
/// Renewals need no timer, because even an idle node has several rounds before the pause ends.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The connected peers that this node has asked for a pause, and when it last did.
#[derive(Debug, Default)]
pub(crate) struct PushPauses(BTreeMap<NodeId, Moment>);

impl PushPauses {
    pub(crate) fn request(&mut self, cx: &mut Context, peer: NodeId) {
        self.0.entry(peer).or_insert_with(|| {
            cx.send(peer, Message::PausePushes);
            cx.now()
        });
    }

    /// Renews the pauses that are still needed, and ends the others. Returns whether any has ended.
    pub(crate) fn renew_or_end(&mut self, cx: &mut Context, is_needed: impl Fn(NodeId) -> bool) -> bool {
        let before = self.0.len();
        self.0.retain(|peer, asked_at| {
            if !is_needed(*peer) {
                cx.send(*peer, Message::ResumePushes);
                return false;
            }
            if *asked_at + RENEWAL_INTERVAL <= cx.now() {
                *asked_at = cx.now();
                cx.send(*peer, Message::PausePushes);
            }
            true
        });
        self.0.len() < before
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }
}
