//! Wire encoding of clocks, for `serde(with)`: each node once, with generations as differences, so that a
//! generation takes about 13 bytes instead of 45.
//!
//! A [`Clock`] has one item for each *generation*, which is one run of a node's daemon. For example, ada's
//! generations 1000 and 1007 are written as her id, followed by 1000 and 7, each with its counters.

use super::track::Track;
use super::{Clock, group_tracks_by_node, sorted};
use chinwag_base::limits::{CLOCK_GAPS_MAX, CLOCK_REPLICAS_MAX};
use chinwag_base::{Generation, NodeId, ReplicaId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// One generation on the wire: its difference to the previous generation, its highest counter without a gap,
/// and its ranges above gaps as (skipped, length).
type WireTrack = (u64, u64, Vec<(u64, u64)>);

/// Serializes a clock. Like the default encoding, it omits replicas and gaps beyond the limits.
pub fn serialize<S: Serializer>(clock: &Clock, serializer: S) -> Result<S::Ok, S::Error> {
    let mut nodes: Vec<(NodeId, Vec<WireTrack>)> = Vec::new();
    let mut before = 0;
    for (ReplicaId { node, generation }, track) in clock.tracks().take(CLOCK_REPLICAS_MAX) {
        if nodes.last().is_none_or(|(last, _)| *last != node) {
            nodes.push((node, Vec::new()));
            before = 0;
        }
        let item = (generation.get() - before, track.base(), track.encoded_islands(CLOCK_GAPS_MAX));
        before = generation.get();
        nodes.last_mut().expect("a node, because one was put there").1.push(item);
    }
    nodes.serialize(serializer)
}

/// Deserializes a clock into its canonical form.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Clock, D::Error> {
    let mut tracks = Vec::new();
    for (node, generations) in Vec::<(NodeId, Vec<WireTrack>)>::deserialize(deserializer)? {
        let mut before = 0_u64;
        for (more, base, encoded_islands) in generations.into_iter().take(CLOCK_REPLICAS_MAX - tracks.len()) {
            let track = Track::from_encoded_islands(base, encoded_islands.into_iter().take(CLOCK_GAPS_MAX));
            let (Some(track), Some(generation)) = (track, before.checked_add(more)) else {
                return Err(de::Error::custom("a number in a clock is out of range"));
            };
            before = generation;
            if track.last() > 0 {
                tracks.push((ReplicaId { node, generation: Generation::new(generation) }, track));
            }
        }
    }
    Ok(Clock { nodes: group_tracks_by_node(sorted(tracks)) })
}
