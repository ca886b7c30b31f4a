//! Queries for the log or a key of another member.

use super::*;
use crate::queries::{Cursor, EventPage, KeyAnswer, KeyQuestion, KeyReport, Message, PageStart};
use chinwag_base::limits::{
    ANSWER_TEXT_BYTES_MAX, LOG_PAGE_BYTES_MAX, PEER_QUERY_SPACING_MS, QUERIES_PER_PEER_MAX,
};

const START: PageStart = PageStart::After(Cursor { at: WALL, rank: 0 });
const SECOND: Duration = Duration::from_secs(1);

fn ask(world: &mut World, at: NodeId, member: NodeId) {
    world.input(at, Input::QueryLog { request: RequestId(1), member, start: START });
}

fn deliver(world: &mut World, to: NodeId, from: NodeId, message: Message) {
    let bytes = wire::encode(&wire::Frame::Query(message));
    world.input(to, Input::Frame { from, lane: Lane::Bulk, bytes });
}

#[test]
fn a_query_is_answered_once_and_causes_no_event() {
    let (mut world, a, b) = pair();
    let is_about_logs = |(_, event): &&(NodeId, Event)| {
        !matches!(event, Event::Gossip(chinwag_gossip::Event::ExchangeDone { .. }))
    };
    let seen = world.events.len();
    ask(&mut world, a, b);
    world.run(10 * SECOND);
    assert_eq!(world.replies[&(a, RequestId(1))], Reply::Log(Ok(EventPage::default())));
    assert_eq!(world.log_reads.len(), 1);
    assert_eq!(world.events[seen..].iter().find(is_about_logs), None);
}

#[test]
fn a_query_is_sent_again_on_a_new_connection_unless_it_was_cancelled() {
    for is_cancelled in [false, true] {
        let (mut world, a, b) = pair();
        world.disconnect(a, b);
        ask(&mut world, a, b);
        if is_cancelled {
            world.input(a, Input::Cancel { request: RequestId(1) });
        }
        world.run(5 * SECOND);
        assert_eq!(world.replies.contains_key(&(a, RequestId(1))), !is_cancelled);
    }
}

#[test]
fn only_a_bounded_page_of_the_asked_member_is_accepted() {
    let (mut world, a, b) = pair();
    let silent = keypair(7).id();
    world.admit(a, silent, Role::Member);
    ask(&mut world, a, silent);
    let page = |bytes| Message::Page {
        number: 1,
        page: EventPage { events: "x".repeat(bytes), ..EventPage::default() },
    };
    deliver(&mut world, a, b, page(1));
    deliver(&mut world, a, silent, page(LOG_PAGE_BYTES_MAX + 1));
    assert!(world.replies.is_empty());
    // The world asserts that the second one gives no second reply.
    deliver(&mut world, a, silent, page(LOG_PAGE_BYTES_MAX));
    deliver(&mut world, a, silent, page(LOG_PAGE_BYTES_MAX));
    assert_eq!(world.replies.len(), 1);
}

#[test]
fn a_flood_of_queries_is_answered_slowly_and_starves_no_other_peer() {
    let (mut world, a, b) = pair();
    let flooder = keypair(7).id();
    world.admit(a, flooder, Role::Member);
    (0..1_000).for_each(|number| deliver(&mut world, a, flooder, Message::LogQuery { number, start: START }));
    ask(&mut world, b, a);
    world.run(SECOND);
    assert!(world.replies.contains_key(&(b, RequestId(1))));
    assert_eq!(world.log_reads.len(), 1 + QUERIES_PER_PEER_MAX + 1);
    let spacing = Duration::from_millis(PEER_QUERY_SPACING_MS);
    assert!(world.log_reads.windows(2).all(|pair| pair[1].since(pair[0]) >= spacing));
}

#[test]
fn a_removed_member_gets_no_page() {
    let (mut world, a, _) = pair();
    let peer = keypair(7).id();
    world.admit(a, peer, Role::Member);
    let eviction = chinwag_base::Removal::by_root(&world.root, peer, "n7".parse().unwrap(), WALL);
    world.input(a, Membership::AccessChanges(vec![Arc::new(chinwag_base::AccessChange::Removal(eviction))]));
    deliver(&mut world, a, peer, Message::LogQuery { number: 1, start: START });
    world.run(SECOND);
    assert_eq!(world.log_reads, []);
}

fn key_question() -> KeyQuestion {
    KeyQuestion { key: "k".parse().unwrap(), write: None }
}

fn report(answer: KeyAnswer) -> KeyReport {
    KeyReport { answer, delivery: None }
}

#[test]
fn a_query_for_a_key_waits_for_a_connection() {
    let (mut world, a, b) = pair();
    world.disconnect(a, b);
    world.input(a, Input::QueryKey { request: RequestId(1), member: b, question: key_question() });
    world.run(5 * SECOND);
    assert_eq!(world.replies[&(a, RequestId(1))], Reply::Key(Ok(report(KeyAnswer::NoSuchKey))));
}

#[test]
fn each_query_of_a_burst_is_answered_or_refused() {
    const BURST: usize = 2 * QUERIES_PER_PEER_MAX;
    let (mut world, a, b) = pair();
    for request in (0..BURST as u64).map(RequestId) {
        world.input(a, Input::QueryKey { request, member: b, question: key_question() });
    }
    world.run(SECOND);
    let answered = world.replies.values().filter(|reply| matches!(reply, Reply::Key(Ok(_)))).count();
    assert_eq!((answered, world.replies.len()), (QUERIES_PER_PEER_MAX, BURST));
}

#[test]
fn an_answer_must_be_short_and_fit_its_question() {
    let (mut world, a, b) = pair();
    let asked = keypair(7).id();
    world.admit(a, asked, Role::Member);
    ask(&mut world, a, asked);
    world.input(a, Input::QueryKey { request: RequestId(2), member: asked, question: key_question() });
    let answer = |number, bytes| Message::KeyAnswer {
        number,
        report: report(KeyAnswer::NotReady { why: "x".repeat(bytes) }),
    };

    deliver(&mut world, a, asked, answer(1, 1));
    deliver(&mut world, a, asked, Message::Page { number: 2, page: EventPage::default() });
    deliver(&mut world, a, asked, answer(2, ANSWER_TEXT_BYTES_MAX + 1));
    deliver(&mut world, a, b, answer(2, 1));
    assert!(world.replies.is_empty());

    deliver(&mut world, a, asked, answer(2, ANSWER_TEXT_BYTES_MAX));
    assert_eq!(world.replies.len(), 1);
}
