//! The last read of each key on each running host. Converged replicas show the same values, so each distinct
//! read is stored and checked once.

use crate::checkers::bit_set::BitSet;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Key;
use chinwag_crdt::KeyContent;
use std::collections::BTreeMap;

/// The last read of each key on each host.
#[derive(Debug, Default)]
pub(super) struct LastReads {
    /// The namespace whose keys are tracked; `None` for all namespaces.
    namespace: Option<&'static str>,
    keys: BTreeMap<Key, KeyReads>,
    running: BitSet,
}

/// A read (`None` if the key is absent) and the hosts that show it.
pub(super) type ReadWithHosts<'a> = (Option<&'a KeyContent>, Vec<Host>);

#[derive(Debug, Default)]
struct KeyReads {
    distinct: Vec<Option<KeyContent>>,
    /// Per host, the index of its last read in `distinct`.
    by_host: Vec<Option<u32>>,
}

impl LastReads {
    pub(super) fn of_namespace(namespace: &'static str) -> Self {
        LastReads { namespace: Some(namespace), ..LastReads::default() }
    }

    pub(super) fn observe(&mut self, observation: &Observation) {
        match &observation.fact {
            Fact::Started { host } => {
                self.running.insert(host.index());
            }
            Fact::Stopped { host, .. } => {
                self.running.remove(host.index());
            }
            // Reads taken during the faults may be outdated.
            Fact::Healed => self.keys.clear(),
            Fact::KeyRead { host, key, read } if self.namespace.is_none_or(|it| it == key.namespace()) => {
                match self.keys.get_mut(key) {
                    Some(reads) => reads.record(*host, read),
                    None => self.keys.entry(key.clone()).or_default().record(*host, read),
                }
            }
            _ => {}
        }
    }

    /// For each key: every distinct read, with the running hosts that show it.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, Vec<ReadWithHosts<'_>>)> {
        self.keys.iter().map(|(key, reads)| {
            let mut groups: Vec<ReadWithHosts<'_>> =
                reads.distinct.iter().map(|read| (read.as_ref(), Vec::new())).collect();
            for (host, index) in reads.by_host.iter().enumerate() {
                if let Some(index) = index.filter(|_| self.running.contains(host)) {
                    groups[index as usize].1.push(Host(host as u32));
                }
            }
            groups.retain(|(_, hosts)| !hosts.is_empty());
            (key, groups)
        })
    }
}

impl KeyReads {
    fn record(&mut self, host: Host, read: &Option<KeyContent>) {
        let known = self.distinct.iter().position(|it| it == read);
        let index = known.unwrap_or_else(|| {
            self.distinct.push(read.clone());
            self.distinct.len() - 1
        });
        if self.by_host.len() <= host.index() {
            self.by_host.resize(host.index() + 1, None);
        }
        self.by_host[host.index()] = Some(index as u32);
    }
}

/// Formats hosts for a message: the first few by name, the rest as a count.
pub(super) fn format_hosts(hosts: &[Host]) -> String {
    const NAMED_MAX: usize = 5;
    let named: Vec<String> = hosts.iter().take(NAMED_MAX).map(Host::to_string).collect();
    match hosts.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn only_the_last_read_counts_and_equal_reads_are_grouped() {
        let mut reads = LastReads::of_namespace("count");
        for fact in [
            host_started(0),
            host_started(1),
            host_started(2),
            key_read(0, "count/a", Some(KeyContent::counter(1))),
            key_read(1, "count/b", Some(KeyContent::counter(1))),
            Fact::Healed,
            key_read(0, "count/a", Some(KeyContent::counter(2))),
            key_read(0, "count/a", Some(KeyContent::counter(3))),
            key_read(1, "count/a", Some(KeyContent::counter(3))),
            key_read(2, "count/a", None),
            key_read(2, "tally/a", None),
            host_killed(2),
        ] {
            reads.observe(&observation_at(0, fact));
        }
        let all: Vec<_> = reads.iter().collect();
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].1, [(Some(&KeyContent::counter(3)), vec![Host(0), Host(1)])]);
        assert_eq!(format_hosts(&(0..7).map(Host).collect::<Vec<_>>()), "n0, n1, n2, n3, n4 and 2 more");
    }
}
