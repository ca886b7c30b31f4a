//! A slow link that all frames to one node share. Its streams take turns, packet by packet.

use crate::Message;
use chinwag_base::Lane;
use std::collections::VecDeque;
use std::time::Duration;

const PAYLOAD_BYTES: usize = 1_200;
const HEADER_BYTES: usize = 60;

pub(super) struct Downlink {
    bytes_per_second: usize,
    /// The receiver notices the bytes of a frame in steps of this size, as when it decrypts whole records.
    record_bytes: usize,
    /// The frames of each sender and lane that has any. The first stream's packet is on the link.
    streams: VecDeque<VecDeque<Frame>>,
    carried_bytes: usize,
}

struct Frame {
    from: usize,
    message: Message,
    len: usize,
    arrived: usize,
}

pub(super) enum Delivery {
    Whole { from: usize, message: Box<Message> },
    BulkPart { from: usize, bytes: usize },
}

impl Frame {
    fn next_payload(&self) -> usize {
        PAYLOAD_BYTES.min(self.len - self.arrived)
    }
}

impl Downlink {
    pub(super) fn new(kbit_per_second: usize) -> Self {
        let bytes_per_second = kbit_per_second * 125;
        Downlink { bytes_per_second, record_bytes: 1, streams: VecDeque::new(), carried_bytes: 0 }
    }

    pub(super) fn with_records_of(self, record_bytes: usize) -> Self {
        Downlink { record_bytes, ..self }
    }

    /// All bytes so far, with the headers of their packets.
    pub(super) fn carried_bytes(&self) -> usize {
        self.carried_bytes
    }

    pub(super) fn time_for(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64)
    }

    /// Queues a frame of `len` bytes. Returns whether the link was idle.
    pub(super) fn push(&mut self, from: usize, message: Message, len: usize) -> bool {
        let was_idle = self.streams.is_empty();
        let lane = message.lane();
        let frame = Frame { from, message, len, arrived: 0 };
        match self.streams.iter_mut().find(|it| it[0].from == from && it[0].message.lane() == lane) {
            Some(stream) => stream.push_back(frame),
            None => self.streams.push_back(VecDeque::from([frame])),
        }
        was_idle
    }

    pub(super) fn next_packet_time(&self) -> Option<Duration> {
        Some(self.time_for(self.streams.front()?[0].next_payload() + HEADER_BYTES))
    }

    /// Loses all queued frames. Their bytes count as carried.
    pub(super) fn lose_frames(&mut self) {
        while !self.streams.is_empty() {
            self.pass_packet();
        }
    }

    /// Lets one packet arrive, and returns what the receiver notices.
    pub(super) fn pass_packet(&mut self) -> Option<Delivery> {
        let mut stream = self.streams.pop_front()?;
        let mut frame = stream.pop_front()?;
        let records_before = frame.arrived / self.record_bytes;
        self.carried_bytes += frame.next_payload() + HEADER_BYTES;
        frame.arrived += frame.next_payload();

        let Frame { from, arrived, .. } = frame;
        let delivery = if arrived == frame.len {
            Some(Delivery::Whole { from, message: frame.message.into() })
        } else {
            let is_noticed =
                frame.message.lane() == Lane::Bulk && arrived / self.record_bytes > records_before;
            stream.push_front(frame);
            is_noticed.then_some(Delivery::BulkPart { from, bytes: arrived })
        };
        if !stream.is_empty() {
            self.streams.push_back(stream);
        }
        delivery
    }
}
