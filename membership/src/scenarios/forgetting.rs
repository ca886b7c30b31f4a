//! Orders to forget members, and their limits.

use crate::harness::{Network, World, as_admin, identity, ms, record, s};
use crate::*;
use chinwag_base::{Incarnation, NodeId};
use std::sync::Arc;

/// `count` nodes, the first of which is an admin.
fn grown(seed: u64, count: usize) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.admins.insert(0);
    network.grow(count, s(5))
}

fn forget(network: &mut Network, by: usize, id: NodeId) -> Result<(), ForgetError> {
    network.handle(by, Input::Forget { request: chinwag_base::RequestId(1), id });
    network.forgotten.pop().expect("each request has an answer")
}

/// An order by `by` about the current incarnation of `of`.
fn order(network: &Network, by: Identity, of: usize) -> Update {
    let belief = network.record(of).version();
    Update::Forget(Arc::new(Order::sign(&by.keypair, by.grant, network.id(of), belief)))
}

#[test]
fn a_down_member_is_forgotten_everywhere_and_no_longer_dialled() {
    for seed in 0..5 {
        let mut network = grown(seed, 6);
        let gone = network.id(4);
        network.vanish(4);
        network.run(s(15));
        assert_eq!(network.state(1, 4), Some(State::Down));
        assert_eq!(forget(&mut network, 0, gone), Ok(()));
        assert_eq!(network.state(0, 4), None, "at once here");
        let spread = network.wait_for(s(5), |n| n.running().iter().all(|&m| n.state(m, 4).is_none()));
        assert!(spread < s(1), "{spread:?}");
        let by = network.id(0);
        for n in network.running() {
            let told = |(_, at, event): &(_, usize, Event)| {
                *at == n
                    && matches!(event, Event::Reaped { id, by: Some(who), .. } if (*id, *who) == (gone, by))
            };
            assert_eq!(network.events.iter().filter(|event| told(event)).count(), 1);
            assert!(!network.nodes[n].book.contains_key(&gone), "it is struck");
        }
        network.run(s(400));
        let is_dialled = |n: &usize| network.membership(*n).dialer.has_plan(&gone);
        assert!(!network.running().iter().any(is_dialled));
        assert!(network.running().iter().all(|&n| network.state(n, 4).is_none()), "nor does it come back");
    }
}

#[test]
fn a_returning_member_receives_the_order() {
    let mut network = grown(1, 5);
    let gone = network.id(4);
    network.kill(3);
    network.vanish(4);
    network.run(s(15));
    forget(&mut network, 0, gone).unwrap();
    network.run(s(60));
    network.restart(3, 3);
    assert_eq!(network.state(3, 4), Some(State::Down), "it remembers it");
    network.wait_for(s(20), |n| n.state(3, 4).is_none());
    assert_eq!(network.state(3, 4), None);
    assert!(!network.nodes[3].book.contains_key(&gone));
    network.run(s(60));
    assert!(
        network.running().iter().all(|&n| network.state(n, 4).is_none()),
        "and the member isn't gossiped"
    );
}

#[test]
fn a_member_that_left_can_be_forgotten_early() {
    let mut network = grown(2, 3);
    let gone = network.id(2);
    network.handle(2, Input::Stop);
    network.run(s(3));
    network.kill(2);
    assert_eq!(network.state(1, 2), Some(State::Stopped));
    assert_eq!(forget(&mut network, 0, gone), Ok(()));
    network.run(s(2));
    assert!([0, 1].iter().all(|&n| network.state(n, 2).is_none()));
}

/// It can join again: the new process life is later than the forgotten one.
#[test]
fn a_forgotten_member_returns_in_a_new_process_life() {
    let mut network = grown(3, 4);
    let gone = network.id(3);
    network.kill(3);
    network.run(s(10));
    forget(&mut network, 0, gone).unwrap();
    network.run(s(10));
    network.restart(3, 3);
    network.wait_for(s(10), Network::is_complete);
    network.run(s(60));
    assert!(network.is_complete(), "{}", network.describe());
    network.kill(3);
    network.run(s(10));
    assert_eq!(network.state(1, 3), Some(State::Down), "an old order does not forget a new life");
    assert_eq!(forget(&mut network, 0, gone), Ok(()));
    network.run(s(10));
    assert_eq!(network.state(1, 3), None);
}

/// It was only cut off, and is no longer dialled. It dials the others, receives the verdict, and refutes it.
#[test]
fn a_forgotten_member_that_is_alive_refutes() {
    for seed in 0..5 {
        let mut network = grown(seed, 5);
        let (gone, others) = (network.id(4), [0, 1, 2, 3]);
        network.part(&others, &[4]);
        network.run(s(40));
        forget(&mut network, 0, gone).unwrap();
        network.run(s(60));
        assert!(others.iter().all(|&n| network.state(n, 4).is_none()));
        network.cut.clear();
        network.wait_for(s(120), Network::is_complete);
        network.run(s(30));
        assert!(network.is_complete(), "{}", network.describe());
        assert!(network.belief(1, 4).unwrap().incarnation.get() > 1, "in the same life");
    }
}

#[test]
fn a_present_member_cannot_be_forgotten() {
    let mut network = grown(4, 4);
    let (me, there) = (network.id(0), network.id(2));
    assert_eq!(forget(&mut network, 0, there), Err(ForgetError::Present(State::Alive)));
    assert_eq!(forget(&mut network, 0, me), Err(ForgetError::Ourselves));
    let nobody = identity(99, 1).keypair.id();
    assert_eq!(forget(&mut network, 0, nobody), Err(ForgetError::Unknown));
    let role = chinwag_base::Role::Member;
    assert_eq!(forget(&mut network, 1, there), Err(ForgetError::NotAdmin(role)));
    assert!(network.is_complete());
}

/// A mistaken or malicious admin: the live member refutes, and stays in all views.
#[test]
fn an_order_against_a_live_member_is_refuted() {
    for seed in 0..5 {
        let mut network = grown(seed, 5);
        let order = order(&network, as_admin(identity(0, 1)), 2);
        (0..5).for_each(|to| network.tell(to, 1, order.clone()));
        network.run(s(20));
        assert!(network.is_complete(), "{}", network.describe());
        let lost = |(_, _, event): &(_, usize, Event)| {
            matches!(event, Event::Reaped { .. } | Event::Down { .. } | Event::Suspect { .. })
        };
        assert!(!network.events.iter().any(lost));
        assert!(network.belief(1, 2).unwrap().incarnation.get() > 1, "it refuted");
        assert!(
            network.running().iter().all(|n| network.membership(*n).orders.get(&network.id(2)).is_none())
        );
    }
}

#[test]
fn only_an_admins_order_is_accepted() {
    let mut network = grown(5, 4);
    network.vanish(3);
    network.run(s(15));
    // Signed by an ordinary member, signed in an admin's name, and changed in transit.
    let (member, admin) = (identity(1, 1), as_admin(identity(0, 1)));
    let borrowed = Identity { keypair: member.keypair.clone(), ..admin.clone() };
    let Update::Forget(signed) = order(&network, admin, 2) else { panic!() };
    let mut changed = (*signed).clone();
    changed.id = network.id(3);
    let lies = [order(&network, member, 3), order(&network, borrowed, 3), Update::Forget(Arc::new(changed))];
    for lie in lies {
        let before = network.events.len();
        network.tell(2, 1, lie);
        assert_eq!(network.state(2, 3), Some(State::Down));
        let refused =
            |(_, n, event): &(_, usize, Event)| *n == 2 && matches!(event, Event::FrameRefused { .. });
        assert!(network.events[before..].iter().any(refused));
    }
}

/// A node that hasn't detected the death yet applies the order as soon as it does.
#[test]
fn an_order_that_comes_before_the_verdict_waits_for_it() {
    let mut network = grown(6, 4);
    network.vanish(3);
    network.run(ms(50));
    let order = order(&network, as_admin(identity(0, 1)), 3);
    network.tell(2, 0, order);
    assert_eq!(network.state(2, 3), Some(State::Alive));
    network.wait_for(s(40), |n| n.state(2, 3).is_none());
    assert_eq!(network.state(2, 3), None);
}

/// An old record of a forgotten member is a ghost, whichever peer repeats it.
#[test]
fn ghosts_of_the_forgotten_do_not_return() {
    let mut network = grown(7, 4);
    let gone = network.id(3);
    let old = network.membership(3).record().clone();
    network.kill(3);
    network.run(s(10));
    forget(&mut network, 0, gone).unwrap();
    network.run(s(5));
    network.tell(1, 2, Update::Record(old));
    network.run(s(5));
    assert_eq!(network.state(1, 3), None);
    network.tell(1, 2, Update::Record(record(3, 1, 9)));
    assert_eq!(network.state(1, 3), Some(State::Alive), "a later word of its own brings it back");
}

/// A future process life can't be forgotten in advance, which would exclude a member for days.
#[test]
fn an_order_against_a_future_life_has_no_effect() {
    let mut network = grown(9, 4);
    let (gone, me) = (network.id(3), as_admin(identity(0, 1)));
    let never = Version {
        generation: chinwag_base::Generation::new(u64::MAX),
        incarnation: Incarnation::new(1),
        state: State::Down,
    };
    for id in [gone, identity(99, 1).keypair.id()] {
        let order = Update::Forget(Arc::new(Order::sign(&me.keypair, me.grant.clone(), id, never)));
        (0..3).for_each(|to| network.tell(to, (to + 1) % 3, order.clone()));
    }
    network.run(s(5));
    assert!(network.is_complete(), "{}", network.describe());
    network.kill(3);
    network.run(s(30));
    assert_eq!(network.state(1, 3), Some(State::Down), "no node applies it");
    network.restart(3, 3);
    let stranger = network.add(99);
    network.seed(stranger, 0);
    network.wait_for(s(20), Network::is_complete);
    assert!(network.is_complete(), "{}", network.describe());
}

/// Nodes drop an order at different times, and don't learn it again from those that still have it.
#[test]
fn orders_expire_everywhere() {
    let mut network = Network::new(Profile::Lan, 10);
    network.config.retention = s(600);
    network.admins.insert(0);
    let mut network = network.grow(5, s(5));
    let gone = network.id(4);
    network.kill(3);
    network.vanish(4);
    network.run(s(30));
    forget(&mut network, 0, gone).unwrap();
    network.run(s(400));
    network.restart(3, 3);
    network.run(s(20));
    let knows = |network: &Network, n: usize| network.membership(n).orders.get(&gone).is_some();
    assert_eq!(network.state(3, 4), None, "it hears of it late");
    assert!((0..4).all(|n| knows(&network, n)));
    network.run(s(220));
    assert!(!knows(&network, 1) && knows(&network, 3));
    // Two groups meet again, of which only one still has the order.
    network.part(&[3], &[0, 1, 2]);
    network.run(s(60));
    network.cut.clear();
    network.wait_for(s(120), |n| {
        (0..4).all(|m| n.running().iter().all(|&r| n.state(r, m) == Some(State::Alive)))
    });
    network.run(s(20));
    assert!(knows(&network, 3) && (0..3).all(|n| network.state(n, 3) == Some(State::Alive)));
    assert!(!(0..3).any(|n| knows(&network, n)), "what is forgotten stays so");
    network.run(s(500));
    assert!(!(0..4).any(|n| knows(&network, n)));
}
