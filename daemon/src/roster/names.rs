//! Display names of members and keys, and the lookup of a member by name or id.
//!
//! Two members that are both named `raspberrypi` are labelled `raspberrypi~q7Vf` and `raspberrypi~m2Xk`, with
//! the end of their ids, in every table, log and event. Commands accept that label, an exact name, and
//! an unambiguous beginning or end of an id. A name is never guessed from a part of it.

use chinwag_api::convert::{ID_SUFFIX_CHARS, id_suffix};
use chinwag_api::event::MemberNames;
use chinwag_api::{Failure, Kind};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Key, Name, NodeId, OverlayId, Pattern};
use chinwag_os::hints::quote;
use std::collections::{BTreeMap, BTreeSet};

/// The minimum length of a prefix or suffix by which a user can select a node id.
const ID_PART_CHARS_MIN: usize = ID_SUFFIX_CHARS;
/// The common prefix of all ids.
const ID_PREFIX: &str = "12D3KooW";
/// Maximum number of candidates that the error for an ambiguous name lists.
const LISTED_CANDIDATES_MAX: usize = 8;
/// The relay servers whose addresses are remembered: those in use, and many that have been removed.
const RELAYS_REMEMBERED_MAX: usize = 64;

/// The names of all known nodes. A removed node keeps its name, because its writes remain.
#[derive(Debug, Default)]
pub(crate) struct Names {
    by_id: BTreeMap<NodeId, Name>,
    /// The ids of the current members with each name, without removed nodes.
    members_by_name: BTreeMap<Name, BTreeSet<NodeId>>,
    /// The same, with removed nodes.
    all_by_name: BTreeMap<Name, BTreeSet<NodeId>>,
    overlay: Option<OverlayId>,
    /// The addresses of relay servers, which are their labels. The latest is first.
    relays: Vec<(NodeId, String)>,
}

impl Names {
    /// Gives the label `root` to the root key of this overlay, which signs like a node but has no record.
    pub(crate) fn set_overlay(&mut self, overlay: OverlayId) {
        self.overlay = Some(overlay);
    }

    pub(crate) fn insert(&mut self, id: NodeId, name: &Name) {
        if self.by_id.get(&id) != Some(name) {
            self.mark_removed(&id);
            if let Some(old) = self.by_id.insert(id, name.clone()) {
                remove_bearer(&mut self.all_by_name, &old, &id);
            }
            self.all_by_name.entry(name.clone()).or_default().insert(id);
        }
        self.members_by_name.entry(name.clone()).or_default().insert(id);
    }

    pub(crate) fn insert_relay(&mut self, id: NodeId, address: &RelayAddress) {
        self.relays.retain(|(other, _)| *other != id);
        self.relays.insert(0, (id, address.to_string()));
        self.relays.truncate(RELAYS_REMEMBERED_MAX);
    }

    /// Records that a node is no longer a member, so that a remaining member of the same name needs no id
    /// suffix.
    pub(crate) fn mark_removed(&mut self, id: &NodeId) {
        let Some(name) = self.by_id.get(id) else { return };
        remove_bearer(&mut self.members_by_name, name, id);
    }

    pub(crate) fn labels<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> MemberNames {
        ids.into_iter().map(|id| self.label(id)).collect()
    }

    /// The node's name, with the end of its id if that is ambiguous. The bare name belongs to the only member
    /// that has it, or else to the only former one. A short id if the name is unknown.
    pub(crate) fn label(&self, id: &NodeId) -> String {
        let Some(name) = self.by_id.get(id) else {
            if let Some((_, address)) = self.relays.iter().find(|(relay, _)| relay == id) {
                return address.clone();
            }
            let is_root = self.overlay == Some(OverlayId::of_root(id));
            return if is_root { "root".to_owned() } else { id.short() };
        };
        let bearers = self.members_by_name.get(name).or(self.all_by_name.get(name));
        if bearers.is_some_and(|ids| ids.iter().any(|other| other != id)) {
            return format!("{name}~{}", id_suffix(id));
        }
        name.as_str().to_owned()
    }
}

fn remove_bearer(by_name: &mut BTreeMap<Name, BTreeSet<NodeId>>, name: &Name, id: &NodeId) {
    let Some(ids) = by_name.get_mut(name) else { return };
    ids.remove(id);
    if ids.is_empty() {
        by_name.remove(name);
    }
}

/// Finds the member that `query` selects among `members`, given by id and label.
/// An exact label, name or id wins over a part of an id.
///
/// # Errors
/// `no_such_member` if none matches; `bad_request` with the candidates if several do.
pub(crate) fn find_member(members: &[(NodeId, String)], query: &str) -> Result<NodeId, Failure> {
    let unknown = || {
        Failure::new(Kind::NoSuchMember, format!("no member has the name or id {}", query.escape_debug()))
            .hint("chinwag members")
    };

    // An id is shown as `12D3…q7Vf`, its end alone as `~q7Vf`.
    let part = query.trim_start_matches('~');
    if part.is_empty() {
        return Err(unknown());
    }
    let is_part_of_id = |id: &str| {
        let rest = id.trim_prefix(ID_PREFIX);
        part.len() >= ID_PART_CHARS_MIN
            && (rest.starts_with(part)
                || id.ends_with(part)
                || part.len() > ID_PREFIX.len() && id.starts_with(part))
    };

    // A whole id or label takes precedence over a name, and a name over a part of an id.
    let mut found = [const { Vec::new() }; 3];
    for (id, label) in members {
        let name = label.split('~').next().unwrap_or(label);
        let full_label = format!("{name}~{}", id_suffix(id));
        let text = id.to_string();
        let rank = match query {
            _ if query == full_label || query == text || query == id.short() => 0,
            _ if query == name => 1,
            _ if is_part_of_id(&text) => 2,
            _ => continue,
        };
        found[rank].push((id, label.as_str()));
    }

    let matches = found.into_iter().find(|matches| !matches.is_empty()).ok_or_else(unknown)?;
    if let [(id, _)] = matches.as_slice() {
        return Ok(**id);
    }

    let mut labels: Vec<&str> = matches.iter().map(|(_, label)| *label).take(LISTED_CANDIDATES_MAX).collect();
    if matches.len() > LISTED_CANDIDATES_MAX {
        labels.push("…");
    }
    let message = format!("{} means {} members", query.escape_debug(), matches.len());
    Err(Failure::new(Kind::BadRequest, message).hint(format!("one of {}", labels.join(", "))))
}

/// A key as the arguments of a command: its root, and `--field NAME` for each field.
pub(crate) fn key_as_arguments(key: &Key) -> String {
    with_fields(key.root_str(), key)
}

/// Like [`key_as_arguments`], for a command that reads `*` and `?` as wildcards.
pub(crate) fn key_as_pattern_arguments(key: &Key) -> String {
    with_fields(&Pattern::escape(key.root_str()), key)
}

fn with_fields(root: &str, key: &Key) -> String {
    let fields: String = key.fields().map(|name| format!(" --field {}", quote(name))).collect();
    format!("{}{fields}", quote(root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;

    fn id(n: u8) -> NodeId {
        Keypair::from_secret([n; 32]).id()
    }

    #[test]
    fn an_id_suffix_is_shown_while_two_members_share_a_name() {
        let mut names = Names::default();
        let [pi, other]: [Name; 2] = ["pi", "other"].map(|name| name.parse().unwrap());
        names.insert(id(1), &pi);
        names.insert(id(1), &pi);
        assert_eq!(names.label(&id(1)), "pi");
        names.insert(id(2), &pi);
        let end = |n| id(n).to_string()[48..].to_owned();
        assert_eq!([1, 2].map(|n| names.label(&id(n))), [1, 2].map(|n| format!("pi~{}", end(n))));
        names.insert(id(2), &other);
        assert_eq!([1, 2].map(|n| names.label(&id(n))), ["pi", "other"]);
        names.insert(id(2), &pi);
        names.mark_removed(&id(1));
        assert_eq!([1, 2].map(|n| names.label(&id(n))), [format!("pi~{}", end(1)), "pi".into()]);
        names.mark_removed(&id(2));
        assert_eq!([1, 2].map(|n| names.label(&id(n))), [1, 2].map(|n| format!("pi~{}", end(n))));
        names.insert(id(2), &other);
        assert_eq!(names.label(&id(1)), "pi", "its writes keep its name");
        assert_eq!(names.label(&id(3)), id(3).short());
    }

    #[test]
    fn an_unambiguous_name_label_or_id_part_finds_its_member() {
        let texts = [1, 2, 3].map(|n| id(n).to_string());
        let end = |n: usize| &texts[n][48..];
        let members = [
            (id(1), format!("pi~{}", end(0))),
            (id(2), format!("pi~{}", end(1))),
            (id(3), "pine".to_owned()),
        ];
        for query in
            [&texts[0], &members[0].1, &id(1).short(), end(0), &format!("~{}", end(0)), &texts[0][..16]]
        {
            assert_eq!(find_member(&members, query).ok(), Some(id(1)), "{query}");
        }
        assert_eq!(
            find_member(&members, &texts[1][8..14]).ok(),
            Some(id(2)),
            "the part that differs is enough"
        );
        assert_eq!(find_member(&members, "pine").ok(), Some(id(3)));
        let several = find_member(&members, "pi").unwrap_err();
        assert_eq!(several.kind, Kind::BadRequest);
        assert_eq!(several.tries, [format!("one of {}, {}", members[0].1, members[1].1)], "not pine");
        for query in ["", "12D3KooW", "x", "pin", "Pine", "ine", "~", "…"] {
            assert!(find_member(&members, query).is_err(), "{query:?}");
        }
    }
}
