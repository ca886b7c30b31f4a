//! A new connection takes over from a silent one, in which frames are stuck.

use super::*;
use crate::queries::{Cursor, KeyQuestion, PageStart};
use chinwag_dht::{Edit, Quorum, RecordOp};
use chinwag_gossip::{Delivery, Event as GossipEvent};

const REQUEST: RequestId = RequestId(1);
const SILENCE: Duration = Duration::from_millis(100);
/// Enough for some round trips, and less than any timeout after which a request is repeated anyway.
const SOON: Duration = Duration::from_millis(250);

/// How the two ends switch to the new connection.
#[derive(Debug, Clone, Copy)]
struct Switch {
    /// The number of one-way trips after which the old connection falls silent.
    trips: u32,
    is_requester_first: bool,
    /// Whether the stuck frames arrive after the switch, instead of being lost.
    has_late_frames: bool,
}

/// Each switch within the first `trips` one-way trips of a request.
fn switches(trips: u32) -> Vec<Switch> {
    let mut switches = Vec::new();
    for trips in 0..trips {
        for is_requester_first in [true, false] {
            for has_late_frames in [true, false] {
                switches.push(Switch { trips, is_requester_first, has_late_frames });
            }
        }
    }
    switches
}

impl World {
    /// Runs `start`, and replaces the connection between `requester` and `peer` meanwhile.
    fn interrupt(&mut self, [requester, peer]: [NodeId; 2], switch: Switch, start: impl FnOnce(&mut World)) {
        self.events.clear();
        self.stuck_frames = (switch.trips == 0).then(Vec::new);
        start(self);
        if switch.trips > 0 {
            self.run(LATENCY * switch.trips - LATENCY / 2);
            self.stuck_frames = Some(Vec::new());
        }
        self.run(SILENCE);
        let stuck_frames = self.stuck_frames.take().unwrap();

        let [first, second] = if switch.is_requester_first { [requester, peer] } else { [peer, requester] };
        self.replace_connection(first, second);
        // The repeated requests of the first end arrive before the second end has noticed the switch.
        self.run(LATENCY + LATENCY / 2);
        self.replace_connection(second, first);
        if switch.has_late_frames {
            stuck_frames.into_iter().for_each(|(to, frame)| self.input(to, frame));
        }
        self.run(SOON);

        let is_failure = |(_, event): &&(NodeId, Event)| {
            matches!(
                event,
                Event::Gossip(GossipEvent::ExchangeAbandoned { .. } | GossipEvent::MessageRefused { .. })
                    | Event::FrameRefused { .. }
            )
        };
        assert_eq!(self.events.iter().find(is_failure), None, "{switch:?}");
    }

    /// Passes the inputs that the driver passes.
    fn replace_connection(&mut self, at: NodeId, peer: NodeId) {
        self.input(at, Membership::Route { peer, route: chinwag_membership::Route::Local });
        self.input(at, Input::ConnectionReplaced { peer });
    }
}

#[test]
fn a_write_is_confirmed_although_its_push_or_acknowledgement_was_stuck() {
    for switch in switches(2) {
        let (mut world, a, b) = pair();
        world.interrupt([a, b], switch, |world| world.write(a, REQUEST.0, set("k", "v"), Wait::All));
        let reply = world.replies.get(&(a, REQUEST));
        let is_met = matches!(reply, Some(Reply::Gossip(Written(Ok(written)))) if written.met);
        assert!(is_met, "{switch:?}: {reply:?}");
    }
}

#[test]
fn a_put_to_the_dht_reaches_its_quorum() {
    for switch in switches(4) {
        let (mut world, a, b) = pair();
        let edit = Edit::Set(b"v".to_vec().try_into().unwrap());
        let op =
            RecordOp::Put { key: "k".parse().unwrap(), edit, expires: None, quorum: Some(Quorum::of(2)) };
        let until = world.now() + Duration::from_secs(5);
        world.interrupt([a, b], switch, |world| world.input(a, Dht::Request { request: REQUEST, op, until }));
        let reply = world.replies.get(&(a, REQUEST));
        assert!(matches!(reply, Some(Reply::Dht(reply)) if reply.result.is_ok()), "{switch:?}: {reply:?}");
    }
}

#[test]
fn a_query_for_the_log_is_answered() {
    for switch in switches(2) {
        let (mut world, a, b) = pair();
        let query =
            Input::QueryLog { request: REQUEST, member: b, start: PageStart::After(Cursor::default()) };
        world.interrupt([a, b], switch, |world| world.input(a, query));
        assert!(matches!(world.replies.get(&(a, REQUEST)), Some(Reply::Log(Ok(_)))), "{switch:?}");
    }
}

#[test]
fn a_query_for_a_key_is_answered() {
    for switch in switches(2) {
        let (mut world, a, b) = pair();
        world.write(a, 2, set("k", "v"), Wait::Local);
        world.run(SOON);
        let write = world.node(a).gossip().latest_write_to(&"k".parse().unwrap()).unwrap();
        let question = KeyQuestion { key: write.key, write: Some(write.dot) };
        let query = Input::QueryKey { request: REQUEST, member: b, question };
        world.interrupt([a, b], switch, |world| world.input(a, query));
        let Some(Reply::Key(Ok(report))) = world.replies.get(&(a, REQUEST)) else {
            panic!("no answer after {switch:?}");
        };
        assert!(matches!(report.delivery, Some(Delivery::Arrived(_))), "{switch:?}: {report:?}");
    }
}

#[test]
fn a_state_transfer_continues_at_once() {
    for switch in switches(10) {
        let mut world = World::new();
        let a = world.join(1);
        world.write(a, 2, set("k", "v"), Wait::Local);
        // A sole member keeps no log, so a newcomer needs a state transfer.
        world.run(Duration::from_secs(5));
        let b = world.join(2);
        // The members must know each other first, because membership repeats its messages only by timers.
        let switch = Switch { trips: switch.trips + 2, ..switch };
        world.interrupt([b, a], switch, |world| world.connect(a, b));
        let [sender, receiver] = [a, b].map(|id| world.node(id).gossip().replica());
        assert_eq!(receiver.clock(), sender.clock(), "{switch:?}");
        assert_eq!(receiver.digest(), sender.digest(), "{switch:?}");
    }
}

#[test]
fn a_leave_hands_over_its_records_and_is_confirmed() {
    for switch in switches(10) {
        let (mut world, a, b) = pair();
        let edit = Edit::Set(b"v".to_vec().try_into().unwrap());
        let put =
            RecordOp::Put { key: "k".parse().unwrap(), edit, expires: None, quorum: Some(Quorum::of(2)) };
        assert!(world.request_record_op(a, put).result.is_ok());
        let leave = Input::Leave { request: REQUEST, force: false, until: None };
        world.interrupt([a, b], switch, |world| world.input(a, leave));
        // The owners are recounted after a delay.
        world.run(Duration::from_secs(2));
        let left = crate::Left { is_confirmed: true, lost: crate::SoleCopies::default() };
        assert_eq!(world.replies.get(&(a, REQUEST)), Some(&Reply::Left(Ok(left))), "{switch:?}");
    }
}

#[test]
fn a_replacement_without_lost_frames_is_no_divergence_even_at_one_end_only() {
    for is_at_both_ends in [true, false] {
        let (mut world, a, b) = pair();
        world.write(a, 2, set("k", "v"), Wait::All);
        world.run(Duration::from_secs(10));
        world.events.clear();
        world.replace_connection(a, b);
        if is_at_both_ends {
            world.replace_connection(b, a);
        }
        world.run(Duration::from_secs(10));
        let is_news = |(_, event): &&(NodeId, Event)| {
            !matches!(event, Event::Gossip(GossipEvent::ExchangeDone { equal: true, .. }))
        };
        assert_eq!(world.events.iter().find(is_news), None);
    }
}
