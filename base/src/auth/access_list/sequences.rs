//! Every sequence of up to four grants, evictions, leaves and rejoins of one machine,
//! against a plain model of its rights.

use super::{AccessChange, AccessList};
use crate::{Grant, Keypair, Removal, Role, WallTime};
use std::sync::Arc;

const STEPS_MAX: usize = 4;

/// All grants and removals that the test may apply to one key of the machine.
struct Signed {
    invited: Grant,
    grants: Vec<(Role, Arc<AccessChange>)>,
    eviction: Arc<AccessChange>,
    leave: Arc<AccessChange>,
}

impl Signed {
    fn for_key_number(n: u8, invited: Role) -> Self {
        let [root, admin, key] = [0, 1, 2 + n].map(|n| Keypair::from_secret([n; 32]));
        let own = Grant::by_root(&root, admin.id(), Role::Admin);
        let grant = |role| Grant::by_admin(&admin, &own, key.id(), role).unwrap();
        let name = || "laptop".parse().unwrap();
        let at = WallTime::from_unix_ms(0);
        let eviction = Removal::by_admin(&admin, own.clone(), key.id(), name(), at).unwrap();
        Signed {
            invited: grant(invited),
            grants: [Role::Member, Role::Admin]
                .map(|role| (role, Arc::new(AccessChange::Grant(grant(role)))))
                .into(),
            eviction: Arc::new(AccessChange::Removal(eviction)),
            leave: Arc::new(AccessChange::Removal(Removal::leave(&key, grant(invited), name(), at))),
        }
    }
}

/// The reference model of one key's rights.
#[derive(Debug, Clone)]
struct Model {
    grants: Vec<Role>,
    is_removed: bool,
}

impl Model {
    fn invited(signed: &Signed) -> Self {
        Model { grants: vec![signed.invited.role()], is_removed: false }
    }

    fn role(&self) -> Option<Role> {
        self.grants.iter().copied().max().filter(|_| !self.is_removed)
    }
}

/// Checks `list` against `models`, then recurses into every possible next change; returns the number of
/// states visited. `models` has one entry per key that the machine has had, the current key last.
fn explore(keys: &[Signed], list: &AccessList, models: &[Model], steps: usize) -> usize {
    for (signed, model) in keys.iter().zip(models) {
        assert_eq!(list.grant(&signed.invited).ok().map(Grant::role), model.role(), "{models:?}");
    }
    if steps == STEPS_MAX {
        return 1;
    }
    let signed = &keys[models.len() - 1];
    let grants = signed.grants.iter().map(|(role, change)| (Some(*role), change));
    let mut states = 1;
    for (granted, change) in grants.chain([(None, &signed.eviction), (None, &signed.leave)]) {
        let mut list = list.clone();
        let mut models = models.to_vec();
        list.merge(signed.invited.overlay(), [change.clone()]).unwrap();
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
    for first in [Role::Member, Role::Admin] {
        let invited = |n| if n == 0 { first } else { Role::Member };
        let keys: Vec<Signed> =
            (0..=STEPS_MAX as u8).map(|n| Signed::for_key_number(n, invited(n))).collect();
        let states = explore(&keys, &AccessList::default(), &[Model::invited(&keys[0])], 0);
        assert_eq!(states, 1 + 5 + 25 + 125 + 625);
    }
}
