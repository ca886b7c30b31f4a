//! The queues of the encoded messages (*frames*) that wait to be sent to one peer.
//!
//! If the answer to a ping waited behind megabytes of a file, the peer would declare this node down. So a
//! connection has three streams, called *lanes*, and each has its own rule for a peer that is too slow:
//!
//! - On the *probe* lane, a new frame replaces a waiting one of the same kind, because an old ping is
//!   useless.
//! - On the *gossip* lane, the oldest frames are dropped, because a later comparison finds what is missing.
//! - On the *bulk* lane, the new frame is refused, so that its sender can give up or ask another member.
//!
//! A frame's *slot* is a number for its kind ([`Frame::slot`](crate::wire::Frame::slot)).
//!
//! The queues do no I/O, so the daemon and the simulator share them.

use crate::wire::{DHT_SLOT, QUERY_SLOT};
use chinwag_base::Lane;
use chinwag_base::limits::{
    BULK_QUEUE_BYTES_MAX, BULK_QUEUE_FRAMES_MAX, GOSSIP_QUEUE_BYTES_MAX, GOSSIP_QUEUE_FRAMES_MAX,
};
use std::collections::VecDeque;

/// Frames waiting for one connection.
#[derive(Debug, Clone, Default)]
pub struct LaneQueues {
    /// The newest frame of each slot, in the order in which the slots were first filled. At most 256 slots.
    probe: VecDeque<(u8, Vec<u8>)>,
    gossip: Queue,
    /// The bulk frames of membership and gossip. They overtake the others, so a write waits only for the
    /// frame that is on the link. `keys_first.rs` keeps the chunks of a handoff off the link too.
    bulk: Queue,
    /// Queries and their answers. They overtake `records`, so that a transfer can be watched in the logs.
    queries: Queue,
    /// The bulk frames of the DHT.
    records: Queue,
}

#[derive(Debug, Clone, Default)]
struct Queue {
    frames: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl Queue {
    fn push(&mut self, frame: Vec<u8>) {
        self.bytes += frame.len();
        self.frames.push_back(frame);
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.len();
        Some(frame)
    }
}

/// The bulk lane is full. The frame wasn't queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the bulk lane to this peer is full")]
pub struct BulkFull;

impl LaneQueues {
    /// Queues a frame. On the probe lane it replaces a frame with the same slot; on the gossip lane the
    /// oldest frames are dropped if necessary.
    ///
    /// # Errors
    /// [`BulkFull`].
    pub fn push(&mut self, lane: Lane, slot: u8, frame: Vec<u8>) -> Result<(), BulkFull> {
        match lane {
            Lane::Probe => match self.probe.iter_mut().find(|(taken, _)| *taken == slot) {
                Some((_, waiting)) => *waiting = frame,
                None => self.probe.push_back((slot, frame)),
            },
            Lane::Gossip => {
                let queue = &mut self.gossip;
                queue.push(frame);
                while queue.frames.len() > GOSSIP_QUEUE_FRAMES_MAX || queue.bytes > GOSSIP_QUEUE_BYTES_MAX {
                    queue.pop();
                }
            }
            Lane::Bulk => {
                let queue = match slot {
                    DHT_SLOT => &mut self.records,
                    QUERY_SLOT => &mut self.queries,
                    _ => &mut self.bulk,
                };

                if queue.frames.len() >= BULK_QUEUE_FRAMES_MAX
                    || queue.bytes + frame.len() > BULK_QUEUE_BYTES_MAX
                {
                    return Err(BulkFull);
                }
                queue.push(frame);
            }
        }
        Ok(())
    }

    /// The next frame of a lane.
    pub fn pop(&mut self, lane: Lane) -> Option<Vec<u8>> {
        match lane {
            Lane::Probe => self.probe.pop_front().map(|(_, frame)| frame),
            Lane::Gossip => self.gossip.pop(),
            Lane::Bulk => {
                [&mut self.bulk, &mut self.queries, &mut self.records].into_iter().find_map(Queue::pop)
            }
        }
    }

    /// The length of the next frame of a lane, in bytes.
    pub fn next_len(&self, lane: Lane) -> Option<usize> {
        match lane {
            Lane::Probe => self.probe.front().map(|(_, frame)| frame.len()),
            Lane::Gossip => self.gossip.frames.front().map(Vec::len),
            Lane::Bulk => [&self.bulk, &self.queries, &self.records]
                .into_iter()
                .find_map(|queue| queue.frames.front().map(Vec::len)),
        }
    }

    pub fn is_empty(&self) -> bool {
        Lane::ALL.into_iter().all(|lane| self.next_len(lane).is_none())
    }

    /// Frames and bytes waiting on the gossip lane, and in the fuller queue of the bulk lane.
    pub fn usage(&self) -> [(usize, usize); 2] {
        let LaneQueues { gossip, bulk, records, .. } = self;
        let bulk_usage = (bulk.frames.len().max(records.frames.len()), bulk.bytes.max(records.bytes));
        [(gossip.frames.len(), gossip.bytes), bulk_usage]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_lane_keeps_the_newest_frame_of_each_slot() {
        let mut queues = LaneQueues::default();
        for i in 0..100u8 {
            queues.push(Lane::Probe, i % 2, vec![i]).unwrap();
        }
        assert_eq!(queues.pop(Lane::Probe), Some(vec![98]));
        assert_eq!(queues.next_len(Lane::Probe), Some(1));
        assert_eq!(queues.pop(Lane::Probe), Some(vec![99]));
        assert_eq!(queues.pop(Lane::Probe), None);
        assert!(queues.is_empty());
    }

    #[test]
    fn a_full_gossip_lane_drops_old_frames_and_a_full_bulk_lane_refuses() {
        let mut queues = LaneQueues::default();
        for i in 0..GOSSIP_QUEUE_FRAMES_MAX + 10 {
            queues.push(Lane::Gossip, 0, (i as u32).to_be_bytes().to_vec()).unwrap();
        }
        assert_eq!(queues.pop(Lane::Gossip), Some(10u32.to_be_bytes().to_vec()));
        for _ in 0..GOSSIP_QUEUE_BYTES_MAX / 100_000 + 5 {
            queues.push(Lane::Gossip, 0, vec![7; 100_000]).unwrap();
        }
        let bytes: usize = std::iter::from_fn(|| queues.pop(Lane::Gossip)).map(|frame| frame.len()).sum();
        assert!((GOSSIP_QUEUE_BYTES_MAX - 100_000..=GOSSIP_QUEUE_BYTES_MAX).contains(&bytes), "{bytes}");
        for _ in 0..BULK_QUEUE_FRAMES_MAX {
            queues.push(Lane::Bulk, 0, vec![1]).unwrap();
        }
        assert_eq!(queues.push(Lane::Bulk, 0, vec![1]), Err(BulkFull));
        while queues.pop(Lane::Bulk).is_some() {}
        let large = vec![1; 1_000_000];
        let taken = (0..20).filter(|_| queues.push(Lane::Bulk, 0, large.clone()).is_ok()).count();
        assert_eq!(taken, BULK_QUEUE_BYTES_MAX / large.len());
        queues.pop(Lane::Bulk);
        queues.push(Lane::Bulk, 0, large).unwrap();
    }

    #[test]
    fn a_frame_of_gossip_overtakes_a_log_and_both_a_full_queue_of_chunks() {
        let mut queues = LaneQueues::default();
        while queues.push(Lane::Bulk, DHT_SLOT, vec![1; 512 * 1024]).is_ok() {}
        queues.push(Lane::Bulk, QUERY_SLOT, vec![3]).unwrap();
        queues.push(Lane::Bulk, crate::wire::GOSSIP_SLOT, vec![2]).unwrap();
        assert_eq!([(); 2].map(|()| queues.pop(Lane::Bulk)), [Some(vec![2]), Some(vec![3])]);
    }
}
