//! The rule for evictions ([`chinwag_base::auth::access_list`]), for every small set of changes.
//!
//! Members hold a set of signed grants and evictions (*changes*) that only grows, and receive them in any
//! order. [`check`] visits every set with the founder's grant and a number of other changes.
//! The daemon's own [`Evicted`] reads them.

use chinwag_base::auth::access_list::Evicted;

/// The nodes of the model: the root, which only signs, and four that can each be a member or an admin.
pub const NODES: usize = 5;
const ROOT: usize = 0;
const FOUNDER: usize = 1;

/// The effect of a change on its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The subject is a member.
    Member,
    /// The subject is an admin.
    Admin,
    /// The subject is evicted permanently.
    Evict,
}

/// A signed change of the access list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessChange {
    pub signer: usize,
    /// The node that the change admits or evicts.
    pub subject: usize,
    /// The effect of the change on its subject.
    pub kind: ChangeKind,
}

/// The eviction rule to check: the correct rule, or a mutant with one error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// The daemon's rule.
    Correct,
    /// Mutant: an admin can evict admins of its own rank.
    EqualRanksEvict,
    /// Mutant: an admin can evict admins of a higher rank.
    AnyoneEvicts,
    /// Mutant: the grants of an evicted admin still admit members.
    EvictedAdminsAdmit,
    /// Mutant: the entries of an evicted node are no longer accepted.
    EvictionEndsWriteRights,
    /// Mutant: a second grant readmits an evicted node.
    SecondGrantReadmits,
    /// Mutant: the evictions of an evicted admin still count.
    EvictedAdminsEvict,
}

/// The permissions that result from a set of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Permissions {
    /// The rank of each admin whose changes count.
    pub rank: [Option<usize>; NODES],
    /// Whether each node may connect.
    pub is_admitted: [bool; NODES],
    /// The rank of the highest admin that has evicted each node.
    pub evicted_by: [Option<usize>; NODES],
    /// Whether each node's entries are accepted.
    pub may_write: [bool; NODES],
}

/// A grant's chain of signers: the admins from the root down, and its subject.
type Chain = (Vec<usize>, usize);

fn collect_chains(changes: &[AccessChange], admins: &[usize], found: &mut Vec<Chain>) {
    let signer = admins.last().copied().unwrap_or(ROOT);
    for change in changes.iter().filter(|change| change.signer == signer && !admins.contains(&change.subject))
    {
        match change.kind {
            ChangeKind::Evict => {}
            ChangeKind::Member => found.push((admins.to_vec(), change.subject)),
            ChangeKind::Admin => {
                let admins = [admins, &[change.subject]].concat();
                found.push((admins.clone(), change.subject));
                collect_chains(changes, &admins, found);
            }
        }
    }
}

/// Computes the permissions from a set of changes.
pub fn evaluate(changes: &[AccessChange], rule: Rule) -> Permissions {
    let mut grants: Vec<Chain> = Vec::new();
    collect_chains(changes, &[], &mut grants);
    let is_admin = |(admins, subject): &&Chain| admins.last() == Some(subject);
    let mut evictions: Vec<Chain> = Vec::new();
    for admins in grants.iter().filter(is_admin).map(|(admins, _)| &admins[..]).chain([&[][..]]) {
        let signer = admins.last().copied().unwrap_or(ROOT);
        let chain = match rule {
            Rule::EqualRanksEvict => admins[admins.len().min(1)..].to_vec(),
            Rule::AnyoneEvicts => Vec::new(),
            // The rank stays, and the chain has no admin that can be evicted.
            Rule::EvictedAdminsEvict => vec![ROOT; admins.len()],
            _ => admins.to_vec(),
        };
        let signed =
            changes.iter().filter(|change| change.signer == signer && change.kind == ChangeKind::Evict);
        evictions.extend(signed.map(|change| (chain.clone(), change.subject)));
    }
    let evicted = Evicted::read(evictions);

    let mut permissions =
        Permissions { evicted_by: std::array::from_fn(|node| evicted.by(&node)), ..Permissions::default() };
    permissions.rank[ROOT] = Some(0);
    let mut grants_of = [0; NODES];
    for grant in &grants {
        let (admins, subject) = grant;
        grants_of[*subject] += 1;
        let counts = match rule {
            Rule::EvictedAdminsAdmit => evicted.by(subject).is_none(),
            _ => evicted.allows(admins, *subject),
        };
        if counts && is_admin(&grant) {
            let rank = permissions.rank[*subject].unwrap_or(usize::MAX);
            permissions.rank[*subject] = Some(rank.min(admins.len()));
        }
        permissions.is_admitted[*subject] |=
            counts || rule == Rule::SecondGrantReadmits && grants_of[*subject] > 1;
    }
    permissions.may_write = match rule {
        Rule::EvictionEndsWriteRights => permissions.is_admitted,
        _ => grants_of.map(|grants| grants > 0),
    };
    permissions
}

/// Every change that a node of the model could sign.
pub fn all_changes() -> Vec<AccessChange> {
    let signed = |signer: usize| {
        (1..NODES).filter(move |subject| *subject != signer).map(move |subject| (signer, subject))
    };
    let pairs = (0..NODES).flat_map(signed);
    let kind = [ChangeKind::Evict, ChangeKind::Member, ChangeKind::Admin];
    pairs.flat_map(|(signer, subject)| kind.map(|kind| AccessChange { signer, subject, kind })).collect()
}

/// Checks the founder's grant together with every set of up to `more` other changes.
/// Returns the number of sets, or the first violated property and the set that violates it.
pub fn check(rule: Rule, more: usize) -> Result<u64, (&'static str, Vec<AccessChange>)> {
    let all = all_changes();
    let mut set = vec![AccessChange { signer: ROOT, subject: FOUNDER, kind: ChangeKind::Admin }];
    let mut sets = 0;
    // Smaller sets first, so that a counterexample is a shortest one.
    (0..=more).try_for_each(|len| extend(rule, &all, len, &mut set, &mut sets))?;
    Ok(sets)
}

fn extend(
    rule: Rule,
    rest: &[AccessChange],
    len: usize,
    set: &mut Vec<AccessChange>,
    sets: &mut u64,
) -> Result<(), (&'static str, Vec<AccessChange>)> {
    if len == 0 {
        *sets += 1;
        return check_properties(set, rule).map_err(|property| (property, set.clone()));
    }
    for (n, change) in rest.iter().enumerate() {
        set.push(*change);
        extend(rule, &rest[n + 1..], len - 1, set, sets)?;
        set.pop();
    }
    Ok(())
}

/// An admin can't affect admins of its own or a higher rank.
pub const RANK_IS_RESPECTED: &str = "changes by lower ranks have no effect";
/// A further change never makes an accepted entry invalid.
pub const WRITE_RIGHTS_ONLY_GROW: &str = "rights to write only grow";
/// Only an admin above the evictor can readmit an evicted node.
pub const EVICTION_IS_FINAL: &str = "evictions are final";
/// Every member was admitted by the root or by an admin that is still admitted.
pub const ADMITTED_BY_AN_ADMIN: &str = "every member has an admitted admin";
/// Once the root has evicted the founder, no change by the founder, or by an admin that only it has
/// appointed, decides which nodes are members or admins.
pub const ROOT_EVICTION_ENDS_A_THEFT: &str = "an evicted founder and its appointees change no membership";

fn check_properties(set: &[AccessChange], rule: Rule) -> Result<(), &'static str> {
    let now = evaluate(set, rule);
    let without = |is_left_out: &dyn Fn(&AccessChange) -> bool| {
        let rest: Vec<AccessChange> = set.iter().copied().filter(|change| !is_left_out(change)).collect();
        evaluate(&rest, rule)
    };

    for node in 1..NODES {
        let admits_node = |change: &AccessChange| {
            change.subject == node
                && change.kind != ChangeKind::Evict
                && (change.signer == ROOT || now.is_admitted[change.signer])
        };
        if now.is_admitted[node] && !set.iter().any(admits_node) {
            return Err(ADMITTED_BY_AN_ADMIN);
        }

        let Some(rank) = now.rank[node] else { continue };
        let without_node = without(&|change| change.signer == node);
        let is_above =
            |other: &usize| *other != node && without_node.rank[*other].is_some_and(|other| other <= rank);
        let is_touched = |other: usize| {
            without_node.rank[other] != now.rank[other]
                || without_node.is_admitted[other] != now.is_admitted[other]
        };
        if (1..NODES).filter(is_above).any(is_touched) {
            return Err(RANK_IS_RESPECTED);
        }
    }

    for change in set {
        let before = without(&|other| other == change);
        if (1..NODES).any(|node| before.may_write[node] && !now.may_write[node]) {
            return Err(WRITE_RIGHTS_ONLY_GROW);
        }

        let is_back = |node: &usize| {
            now.is_admitted[*node] && !before.is_admitted[*node] && before.evicted_by[*node].is_some()
        };
        let is_from_above = |node: usize| {
            before.rank[change.signer] < before.evicted_by[node] && before.rank[change.signer].is_some()
        };
        if !(1..NODES).filter(is_back).all(is_from_above) {
            return Err(EVICTION_IS_FINAL);
        }
    }

    // Without the founder's changes its appointees have no grants, so their changes are left out too.
    if set.contains(&AccessChange { signer: ROOT, subject: FOUNDER, kind: ChangeKind::Evict }) {
        let without_founder = without(&|change| change.signer == FOUNDER);
        if (without_founder.is_admitted, without_founder.rank) != (now.is_admitted, now.rank) {
            return Err(ROOT_EVICTION_ENDS_A_THEFT);
        }
    }

    Ok(())
}
