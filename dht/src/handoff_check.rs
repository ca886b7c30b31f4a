//! Checks, for a client that waits, that all online members have handed off their records.
//!
//! The last comparison of two owners proves nothing: it may predate a put or a partition, it doesn't cover strays, and the sums of
//! a full owner always differ. So the waiting node asks each online member, and each runs a session with every online owner of its
//! records. A member is *finished* once all these sessions began after the start of the wait and have ended. When all are, every
//! record that an online member held at the start is on all its online owners, except for those that refuse it.
//!
//! - Later puts don't delay the result.
//! - A change of the owners starts the check again. A report counts only if its sender sees the same members online.
//! - An asked member keeps no state for a wait: the query says how long ago the wait began.
//! - Nothing is sent unless a client waits.

use crate::context::Context;
use crate::io::Output;
use crate::members::Members;
use crate::message::Message;
use chinwag_base::limits::CONNECTIONS_ON_DEMAND_MAX;
use chinwag_base::{Digest, Moment, NodeId, codec};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time until an unanswered query is repeated. More queries would fill a bulk lane that is busy with chunks.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The progress of handoffs since the start of a wait, of one member or of all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoffProgress {
    /// The members that are not known to have finished.
    pub unfinished: BTreeSet<NodeId>,
    /// Number of records that their running sessions have handed off so far.
    pub records: u64,
    /// The online members that may lack records, because they are full or have refused some.
    pub full: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
pub(crate) struct HandoffCheck {
    /// This node, and the members that it has asked.
    members: BTreeMap<NodeId, Answers>,
}

#[derive(Debug, Default)]
struct Answers {
    /// No query is sent before this time.
    ask_at: Moment,
    /// The start of the latest wait for which the member has finished.
    finished: Option<Moment>,
    /// See [`HandoffProgress::records`].
    records: u64,
    /// The owners that refused records when the member last finished.
    refusing: BTreeSet<NodeId>,
}

impl HandoffCheck {
    /// Asks the other members that haven't finished. In a large overlay, it connects to a part of them at a time.
    pub(crate) fn ask(&mut self, cx: &mut Context, members: &Members, since: Moment) {
        self.members.retain(|member, _| members.get(member).is_some());
        self.members.entry(members.me()).or_default();
        let others = self.progress(members, since).unfinished.into_iter().filter(|id| *id != members.me());
        for peer in others.take(CONNECTIONS_ON_DEMAND_MAX) {
            let answers = self.members.entry(peer).or_default();
            if !members.is_connected(&peer) {
                cx.output(Output::Connect { peer });
            } else if answers.ask_at <= cx.now() {
                answers.ask_at = cx.now() + RETRY_DELAY;
                let age_ns = cx.now().since(since).as_nanos() as u64;
                cx.send(peer, Message::HandoffQuery { since_ns: since.as_nanos(), age_ns });
            }
        }
    }

    /// Records a member's own progress for the wait that began at `since`. `view` is its [`view_digest`].
    pub(crate) fn on_report(
        &mut self,
        members: &Members,
        from: NodeId,
        since: Moment,
        view: Digest,
        progress: HandoffProgress,
    ) {
        let Some(answers) = self.members.get_mut(&from) else { return };
        (answers.ask_at, answers.records) = (Moment::ZERO, progress.records);
        if progress.unfinished.is_empty() && view == view_digest(members) {
            answers.finished = answers.finished.max(Some(since));
            answers.refusing = progress.full.into_iter().filter(|id| members.can_own(id)).collect();
        }
    }

    pub(crate) fn progress(&self, members: &Members, since: Moment) -> HandoffProgress {
        let mut all = HandoffProgress::default();
        for member in online(members) {
            all.full.extend(Some(member).filter(|id| members.can_own(id) && members.is_full(id)));
            match self.members.get(&member) {
                Some(answers) if answers.finished >= Some(since) => all.full.extend(&answers.refusing),
                answers => {
                    all.unfinished.insert(member);
                    all.records = all.records.saturating_add(answers.map_or(0, |answers| answers.records));
                }
            }
        }
        all
    }
}

/// A digest of the online members that may write. It includes leaving members, because only their peers know that they leave.
pub(crate) fn view_digest(members: &Members) -> Digest {
    let writers: Vec<NodeId> = online(members).filter(|id| !members.is_reader(id)).collect();
    Digest::of("chinwag dht members", &codec::encode(&writers))
}

/// Includes readers, which may still hold records from an earlier role.
fn online(members: &Members) -> impl Iterator<Item = NodeId> + '_ {
    members
        .ids()
        .filter(|id| *id == members.me() || members.get(id).is_some_and(|member| member.state.is_online()))
}
