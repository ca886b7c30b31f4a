//! Every sequence of up to four grants, evictions, leaves and rejoins of one machine, against a plain model of its rights.
//!
//! Each state is checked before, at and after the expiry of each time-limited grant, so a clock that is set back is covered too.

use super::{AccessChange, AccessList, Exclusion};
use crate::{Grant, Keypair, Removal, Role, WallTime};
use std::sync::Arc;

const STEPS_MAX: usize = 4;
/// A grant's role, and its expiry in milliseconds.
type Terms = (Role, Option<u64>);
const GRANT_TERMS: [Terms; 5] = [
    (Role::Reader, Some(20)),
    (Role::Reader, None),
    (Role::Member, Some(10)),
    (Role::Member, None),
    (Role::Admin, None),
];
const TIMES: [u64; 5] = [0, 9, 10, 20, 30];

/// All grants and removals that the test may apply to one key of the machine.
struct Signed {
    invited: (Terms, Grant),
    grants: Vec<(Terms, Arc<AccessChange>)>,
    eviction: Arc<AccessChange>,
    leave: Arc<AccessChange>,
}

impl Signed {
    fn for_key_number(n: u8, invited: Terms) -> Self {
        let [root, admin, key] = [0, 1, 2 + n].map(|n| Keypair::from_secret([n; 32]));
        let own = Grant::by_root(&root, admin.id(), Role::Admin);
        let grant = |(role, end): Terms| {
            Grant::by_admin(&admin, &own, key.id(), role, end.map(WallTime::from_unix_ms)).unwrap()
        };
        let (name, at) = (|| "laptop".parse().unwrap(), WallTime::from_unix_ms(0));
        let eviction = Removal::by_admin(&admin, own.clone(), key.id(), name(), at).unwrap();
        Signed {
            invited: (invited, grant(invited)),
            grants: GRANT_TERMS.map(|terms| (terms, Arc::new(AccessChange::Grant(grant(terms))))).into(),
            eviction: Arc::new(AccessChange::Removal(eviction)),
            leave: Arc::new(AccessChange::Removal(Removal::leave(&key, grant(invited), name(), at))),
        }
    }
}

/// The reference model of one key's rights.
#[derive(Debug, Clone)]
struct Model {
    grants: Vec<Terms>,
    is_removed: bool,
}

impl Model {
    fn invited(signed: &Signed) -> Self {
        Model { grants: vec![signed.invited.0], is_removed: false }
    }

    fn role(&self, now: u64) -> Option<Role> {
        let valid = self.grants.iter().filter(|(_, end)| end.is_none_or(|end| now < end));
        valid.map(|(role, _)| *role).max().filter(|_| !self.is_removed)
    }
}

/// Checks `list` against `models`, then recurses into every possible next change; returns the number of states visited.
/// `models` has one entry per key that the machine has had, the current key last.
fn explore(keys: &[Signed], list: &AccessList, models: &[Model], steps: usize) -> usize {
    for (signed, model) in keys.iter().zip(models) {
        for now in TIMES {
            let rights = list.rights(&signed.invited.1, WallTime::from_unix_ms(now));
            assert_eq!(rights.ok().map(Grant::role), model.role(now), "at {now}: {models:?}");
            assert_eq!(matches!(rights, Err(Exclusion::Removed(_))), model.is_removed, "{models:?}");
        }
    }
    if steps == STEPS_MAX {
        return 1;
    }
    let signed = &keys[models.len() - 1];
    let grants = signed.grants.iter().map(|(terms, change)| (Some(*terms), change));
    let mut states = 1;
    for (granted, change) in grants.chain([(None, &signed.eviction), (None, &signed.leave)]) {
        let (mut list, mut models) = (list.clone(), models.to_vec());
        list.merge(signed.invited.1.overlay(), [change.clone()]).unwrap();
        let model = models.last_mut().unwrap();
        model.grants.extend(granted);
        model.is_removed |= granted.is_none();
        states += explore(keys, &list, &models, steps + 1);
    }
    let rejoined = [models, &[Model::invited(&keys[models.len()])]].concat();
    states + explore(keys, list, &rejoined, steps + 1)
}

#[test]
fn a_nodes_role_is_the_highest_of_its_valid_grants_until_it_is_removed() {
    for first in [(Role::Reader, None), (Role::Member, Some(20))] {
        let invited = |n| if n == 0 { first } else { (Role::Reader, Some(10)) };
        let keys: Vec<Signed> =
            (0..=STEPS_MAX as u8).map(|n| Signed::for_key_number(n, invited(n))).collect();
        let states = explore(&keys, &AccessList::default(), &[Model::invited(&keys[0])], 0);
        assert_eq!(states, 1 + 8 + 64 + 512 + 4_096);
    }
}
