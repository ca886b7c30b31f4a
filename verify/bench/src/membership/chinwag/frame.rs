//! Sending and receiving frames and other arrivals.

use super::{Arrival, Chinwag};
use chinwag_base::{Lane, NodeId};
use chinwag_membership::{DisconnectCause, Input, Message};
use chinwag_node::wire::{self, Frame};

impl Chinwag {
    pub(super) fn send(&mut self, n: usize, to: NodeId, lane: Lane, message: Message) {
        let Some(peer) = self.hosts.host_of(&to) else { return };
        let Some(connection) = self.nodes[n].ends.get(&peer).map(|end| end.connection) else { return };
        self.traffic.messages += 1;
        if self.measures {
            self.traffic.bytes += wire::encode(&Frame::Membership(message.clone())).len() as u64;
        }
        let arrival = Arrival::Frame { from: n, connection, message: Box::new(message) };
        self.transmit_frame(n, peer, lane, arrival);
    }

    pub(super) fn arrive(&mut self, to: usize, arrival: Arrival) {
        match arrival {
            Arrival::Frame { from, connection, message } => {
                if self.nodes[to].ends.get(&from).is_some_and(|end| end.connection == connection) {
                    self.input(to, Input::Message { from: self.id(from), message: *message });
                } else if self.nodes[from].ends.get(&to).is_some_and(|end| end.connection == connection) {
                    // If the receiver doesn't know the frame's connection, the sender is told that the
                    // connection has ended.
                    let ended = Arrival::Ended { peer: to, connection, reason: DisconnectCause::Closed };
                    self.transmit_frame(to, from, Lane::Bulk, ended);
                }
            }
            Arrival::Dial { from, dial } => self.connect(from, to, dial),
            Arrival::Ended { peer, connection, reason } => self.end(to, peer, connection, reason),
            Arrival::DialFailed { peer, dial, why } => {
                if self.nodes[to].dials.get(&peer) == Some(&dial) {
                    self.nodes[to].dials.remove(&peer);
                    let peer = self.id(peer);
                    self.input(to, Input::DialFailed { peer, why });
                }
            }
            Arrival::Idle { peer, connection } => {
                let silent = self.network.is_cut(peer, to) || self.nodes[peer].has_vanished;
                if silent {
                    self.end(to, peer, connection, DisconnectCause::TimedOut);
                }
            }
        }
    }
}
