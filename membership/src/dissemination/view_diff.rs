//! Finds and sends the difference between two member lists (*views*), at a cost that follows that difference.
//!
//! The leading bits of a member's id select its *part* of the view, so that a part has about eight members.
//! When [`view_sync`](super::view_sync) on ada's node has decided to compare her view with bob's:
//!
//! 1. ada sends a [`Summary`], with one digest (a hash) for each part.
//! 2. bob answers with [`ViewParts`]: the ids and versions of his members in the parts that differ.
//! 3. ada sends the signed records that bob lacks. She treats his versions as gossip, and so requests the
//!    records that she lacks herself.
//!
//! bob lists a member as online only if he *vouches* for it, which [`entry`](crate::view::entry) explains.

use crate::context::Context;
use crate::message::{MemberVersion, Message, Summary, Update, ViewParts};
use crate::view::{View, part_of};
use chinwag_base::limits::UPDATES_PER_FRAME_MAX;
use chinwag_base::{Lane, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum size of one frame: small enough that a slow link still answers pings in between.
const FRAME_BYTES_MAX: usize = 60 * 1024;

/// Step 1: sends the digests of our parts.
pub(super) fn send_summary(cx: &mut Context, view: &View, to: NodeId) {
    let bits = view.part_bits();
    let summary = Summary { bits, parts: view.part_digests(bits), access_list: view.access().digest() };
    cx.send(to, Lane::Bulk, Message::Summary(summary));
}

/// Step 2: answers with the versions of our members in the parts whose digests differ.
pub(crate) fn on_summary(cx: &mut Context, view: &View, from: NodeId, summary: &Summary) {
    if view.part_bits() > summary.bits.saturating_add(2) {
        // Our view is much larger, so the roles are swapped: longer id prefixes give smaller answers.
        return send_summary(cx, view, from);
    }
    let own_parts = view.part_digests(summary.bits);
    let mut differing: BTreeMap<u16, Vec<MemberVersion>> = BTreeMap::new();
    for (part, (ours, theirs)) in own_parts.iter().zip(&summary.parts).enumerate() {
        if ours != theirs {
            differing.insert(part as u16, Vec::new());
        }
    }
    // The peer sends us the members that we leave out, and so confirms those that it vouches for.
    for (id, entry) in view.iter() {
        if let Some(part) = differing.get_mut(&part_of(id, summary.bits))
            && let Some(version) = entry.version_for_peers()
        {
            part.push(MemberVersion { id: *id, version });
        }
    }
    send_parts(cx, from, summary.bits, differing);
}

/// Step 3: sends the records that the peer lacks. Returns the peer's versions that our view must merge.
pub(crate) fn on_parts(cx: &mut Context, view: &View, from: NodeId, parts: ViewParts) -> Vec<Update> {
    let listed_parts: BTreeSet<u16> = parts.parts.into_iter().collect();
    // A correct peer sends the members sorted and without duplicates. Otherwise the last duplicate counts.
    let mut members = parts.members;
    members.reverse();
    members.sort_by_key(|member| member.id);
    members.dedup_by_key(|member| member.id);

    // Both lists are sorted by id, so they are read side by side. That is cheaper than a lookup for each
    // member: during a large join, large parts differ in a few members only.
    let mut theirs = members.into_iter().peekable();
    let mut to_send = Vec::new();
    let mut to_merge = Vec::new();
    for (id, entry) in view.iter() {
        while let Some(unknown) = theirs.next_if(|their| their.id < *id) {
            to_merge.push(Update::Version(unknown));
        }
        let Some(their) = theirs.next_if(|their| their.id == *id) else {
            // The peer has left this member out, which matters only if it has listed the member's part.
            if listed_parts.contains(&part_of(id, parts.bits)) {
                to_send.push(*id);
            }
            continue;
        };
        if their.version < entry.version() {
            to_send.push(*id);
        }
        // An equal version matters only if it confirms a member that we haven't heard yet.
        if their.version != entry.version() || entry.awaits_confirmation() {
            to_merge.push(Update::Version(their));
        }
    }
    for unknown in theirs {
        to_merge.push(Update::Version(unknown));
    }
    send_updates(cx, view, from, &to_send, Message::Updates);
    to_merge
}

/// Answers a request for the records of these members.
pub(crate) fn on_want(cx: &mut Context, view: &View, from: NodeId, ids: &[NodeId]) {
    send_updates(cx, view, from, ids, Message::Updates);
}

/// Sends the member versions of these parts of the view, with as many whole parts per frame as fit.
fn send_parts(cx: &mut Context, to: NodeId, bits: u8, parts: BTreeMap<u16, Vec<MemberVersion>>) {
    let empty = || ViewParts { bits, parts: Vec::new(), members: Vec::new() };
    let mut frame = empty();
    for (part, members) in parts {
        // A part can't be split, because the peer takes a member that isn't listed for one that we lack.
        if members.len() > UPDATES_PER_FRAME_MAX {
            continue;
        }
        if frame.members.len() + members.len() > UPDATES_PER_FRAME_MAX && !frame.parts.is_empty() {
            cx.send(to, Lane::Bulk, Message::ViewParts(frame));
            frame = empty();
        }
        frame.parts.push(part);
        frame.members.extend(members);
    }
    if !frame.parts.is_empty() {
        cx.send(to, Lane::Bulk, Message::ViewParts(frame));
    }
}

/// Sends the updates that describe these members, in as many frames of `kind` as needed.
pub(super) fn send_updates(
    cx: &mut Context,
    view: &View,
    to: NodeId,
    ids: &[NodeId],
    kind: fn(Vec<Update>) -> Message,
) {
    let mut frame = Vec::new();
    let mut bytes = 0;
    for entry in ids.iter().filter_map(|id| view.get(id)) {
        let updates = entry.updates(cx.now());
        let weight: usize = updates.iter().map(Update::weight).sum();
        if bytes + weight > FRAME_BYTES_MAX || frame.len() + updates.len() > UPDATES_PER_FRAME_MAX {
            cx.send(to, Lane::Bulk, kind(std::mem::take(&mut frame)));
            bytes = 0;
        }
        bytes += weight;
        frame.extend(updates);
    }
    if !frame.is_empty() {
        cx.send(to, Lane::Bulk, kind(frame));
    }
}
