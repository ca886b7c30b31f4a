//! The rule for evictions ([`chinwag_base::auth::access_list`]), for every small set of notices.
//!
//! Members hold a set of signed notices that only grows, and receive them in any order. [`check`] visits every set with the
//! founder's grant and a number of other notices. The daemon's own [`Evicted`] reads them.

use chinwag_base::auth::access_list::Evicted;

/// The nodes of the model: the root, which only signs, and four that can each be a member or an admin.
pub const NODES: usize = 5;
const ROOT: usize = 0;
const FOUNDER: usize = 1;

/// What a notice says of its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Says {
    /// It is a member.
    Member,
    /// It is an admin.
    Admin,
    /// It is out for good.
    Evict,
}

/// A signed notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Notice {
    /// The signer.
    pub by: usize,
    /// The subject.
    pub of: usize,
    /// The statement.
    pub says: Says,
}

/// The rule, or one with an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// As described.
    Sound,
    /// An admin evicts admins of its own rank.
    EqualsEvict,
    /// An admin evicts those above it.
    AnyoneEvicts,
    /// The grants of an evicted admin still admit.
    TheEvictedAdmit,
    /// An evicted node loses its right to write.
    RightsEnd,
    /// A second grant brings an evicted node back.
    GrantsReturn,
}

/// What a set of notices means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Standing {
    /// The rank of each admin whose notices count.
    pub rank: [Option<usize>; NODES],
    /// Whether each node may connect.
    pub is_in: [bool; NODES],
    /// The rank of the highest admin that has evicted each node.
    pub evicted_by: [Option<usize>; NODES],
    /// Whether each node's entries are accepted.
    pub may_write: [bool; NODES],
}

/// A grant with all that are behind it: the admins from the root down, and its subject.
type Chain = (Vec<usize>, usize);

fn follow(notices: &[Notice], admins: &[usize], found: &mut Vec<Chain>) {
    let by = admins.last().copied().unwrap_or(ROOT);
    for notice in notices.iter().filter(|notice| notice.by == by && !admins.contains(&notice.of)) {
        match notice.says {
            Says::Evict => {}
            Says::Member => found.push((admins.to_vec(), notice.of)),
            Says::Admin => {
                let admins = [admins, &[notice.of]].concat();
                found.push((admins.clone(), notice.of));
                follow(notices, &admins, found);
            }
        }
    }
}

/// Reads the notices.
pub fn judge(notices: &[Notice], rule: Rule) -> Standing {
    let mut grants: Vec<Chain> = Vec::new();
    follow(notices, &[], &mut grants);
    let is_admin = |(admins, of): &&Chain| admins.last() == Some(of);
    let mut evictions: Vec<Chain> = Vec::new();
    for admins in grants.iter().filter(is_admin).map(|(admins, _)| &admins[..]).chain([&[][..]]) {
        let by = admins.last().copied().unwrap_or(ROOT);
        let signer = match rule {
            Rule::EqualsEvict => &admins[admins.len().min(1)..],
            Rule::AnyoneEvicts => &[],
            _ => admins,
        };
        let signed = notices.iter().filter(|notice| notice.by == by && notice.says == Says::Evict);
        evictions.extend(signed.map(|notice| (signer.to_vec(), notice.of)));
    }
    let evicted = Evicted::read(evictions);

    let mut standing =
        Standing { evicted_by: std::array::from_fn(|node| evicted.by(&node)), ..Standing::default() };
    standing.rank[ROOT] = Some(0);
    let mut grants_of = [0; NODES];
    for grant in &grants {
        let (admins, of) = grant;
        grants_of[*of] += 1;
        let counts = match rule {
            Rule::TheEvictedAdmit => evicted.by(of).is_none(),
            _ => evicted.allows(admins, *of),
        };
        if counts && is_admin(&grant) {
            let rank = standing.rank[*of].unwrap_or(usize::MAX);
            standing.rank[*of] = Some(rank.min(admins.len()));
        }
        standing.is_in[*of] |= counts || rule == Rule::GrantsReturn && grants_of[*of] > 1;
    }
    standing.may_write = match rule {
        Rule::RightsEnd => standing.is_in,
        _ => grants_of.map(|grants| grants > 0),
    };
    standing
}

/// Every notice that a node of the model could sign.
pub fn notices() -> Vec<Notice> {
    let signed = |by: usize| (1..NODES).filter(move |of| *of != by).map(move |of| (by, of));
    let pairs = (0..NODES).flat_map(signed);
    let says = [Says::Evict, Says::Member, Says::Admin];
    pairs.flat_map(|(by, of)| says.map(|says| Notice { by, of, says })).collect()
}

/// Checks the founder's notice with every set of up to `more` others. Returns the number of sets, or the first set that breaks
/// a property, and the property.
pub fn check(rule: Rule, more: usize) -> Result<u64, (&'static str, Vec<Notice>)> {
    let all = notices();
    let mut set = vec![Notice { by: ROOT, of: FOUNDER, says: Says::Admin }];
    let mut sets = 0;
    // Smaller sets first, so that a counterexample is a shortest one.
    (0..=more).try_for_each(|len| extend(rule, &all, len, &mut set, &mut sets))?;
    Ok(sets)
}

fn extend(
    rule: Rule,
    rest: &[Notice],
    len: usize,
    set: &mut Vec<Notice>,
    sets: &mut u64,
) -> Result<(), (&'static str, Vec<Notice>)> {
    if len == 0 {
        *sets += 1;
        return examine(set, rule).map_err(|property| (property, set.clone()));
    }
    for (n, notice) in rest.iter().enumerate() {
        set.push(*notice);
        extend(rule, &rest[n + 1..], len - 1, set, sets)?;
        set.pop();
    }
    Ok(())
}

/// An admin can't touch those that stand at its rank or above.
pub const NOT_FROM_BELOW: &str = "no word from below counts";
/// A further notice never makes an accepted entry invalid.
pub const RIGHTS_GROW: &str = "rights to write only grow";
/// Only a word from above the evictor brings an evicted node back.
pub const OUT_FOR_GOOD: &str = "the evicted stay out";
/// Every member was admitted by the root or by an admin that is in.
pub const ADMITTED: &str = "members have an admin who is in";

fn examine(set: &[Notice], rule: Rule) -> Result<(), &'static str> {
    let now = judge(set, rule);
    let without = |is_left_out: &dyn Fn(&Notice) -> bool| {
        let rest: Vec<Notice> = set.iter().copied().filter(|notice| !is_left_out(notice)).collect();
        judge(&rest, rule)
    };
    for node in 1..NODES {
        let speaks_for = |notice: &Notice| {
            notice.of == node && notice.says != Says::Evict && (notice.by == ROOT || now.is_in[notice.by])
        };
        if now.is_in[node] && !set.iter().any(speaks_for) {
            return Err(ADMITTED);
        }
        let Some(rank) = now.rank[node] else { continue };
        let silent = without(&|notice| notice.by == node);
        let is_above =
            |other: &usize| *other != node && silent.rank[*other].is_some_and(|other| other <= rank);
        let is_touched =
            |other: usize| silent.rank[other] != now.rank[other] || silent.is_in[other] != now.is_in[other];
        if (1..NODES).filter(is_above).any(is_touched) {
            return Err(NOT_FROM_BELOW);
        }
    }
    for notice in set {
        let before = without(&|other| other == notice);
        if (1..NODES).any(|node| before.may_write[node] && !now.may_write[node]) {
            return Err(RIGHTS_GROW);
        }
        let is_back =
            |node: &usize| now.is_in[*node] && !before.is_in[*node] && before.evicted_by[*node].is_some();
        let is_from_above = |node: usize| {
            before.rank[notice.by] < before.evicted_by[node] && before.rank[notice.by].is_some()
        };
        if !(1..NODES).filter(is_back).all(is_from_above) {
            return Err(OUT_FOR_GOOD);
        }
    }
    Ok(())
}
