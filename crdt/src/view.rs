//! Views show the keys as they were at one moment, to a reader that takes many steps.
//!
//! For example, an export has read `aa`, and a batch then sets both `aa` and `zz`. The export must not show
//! the new `zz` beside the old `aa`. So its view saves the content of `zz` just before the change (copy on
//! write). A view needs no disk, and no memory for keys that don't change or that its reader has passed.
//!
//! A reader may never return, so views are bounded in number, bytes and idle time. Beyond a bound the least
//! recently used view is closed, and its reader's next step fails. A write never waits for a reader.
//!
//! The end of a [lease](crate::lease) changes no cell, so a view may lack a value that has expired since.

use crate::{Dots, Expiry, KeyContent, KeyRead, Kind, Replica};
use chinwag_base::limits::{VIEW_IDLE_MS_MAX, VIEWS_BYTES_MAX, VIEWS_MAX};
use chinwag_base::{Key, Uptime};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Estimated memory of a saved key or value, besides its bytes.
const OVERHEAD_BYTES: usize = 128;

/// The name that a reader has chosen for its view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ViewId(pub u64);

/// Root keys that have changed, by their text, because a reader's position needn't be a valid key.
type SavedKeys = BTreeMap<String, Arc<SavedKey>>;

#[derive(Debug)]
pub(crate) struct SavedKey {
    key: Key,
    /// `None` if the key didn't exist.
    read: Option<KeyRead>,
    bytes: usize,
}

/// The keys of a replica at one moment.
#[derive(Debug)]
pub struct View<'a> {
    replica: &'a Replica,
    saved: Arc<SavedKeys>,
}

impl<'a> View<'a> {
    /// The keys as they are.
    pub fn present(replica: &'a Replica) -> Self {
        View::new(replica, Arc::default())
    }

    pub(crate) fn new(replica: &'a Replica, saved: Arc<SavedKeys>) -> Self {
        View { replica, saved }
    }

    /// Like [`Replica::keys_after`]. It also lists keys that were created later, and have no content in this
    /// view. Skipping them here could take long.
    pub fn keys_after(&'a self, prefix: &'a str, after: &'a str) -> impl Iterator<Item = Key> + 'a {
        let saved = self.saved.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        let mut saved = saved.map(|(_, saved)| saved.key.clone()).peekable();
        let mut present = self.replica.keys_after(prefix, after).peekable();
        std::iter::from_fn(move || {
            let next = saved.peek().into_iter().chain(present.peek()).min()?.clone();
            saved.next_if_eq(&next);
            present.next_if_eq(&next);
            Some(next)
        })
    }

    /// Like [`Replica::read`], for a root key.
    pub fn read(&self, key: &Key) -> Option<KeyRead> {
        match self.saved.get(key.as_str()) {
            Some(saved) => saved.read.clone(),
            None => self.replica.read(key),
        }
    }

    /// Like [`Replica::kinds`], for a root key.
    pub fn kinds(&self, key: &Key) -> Vec<Kind> {
        let Some(saved) = self.saved.get(key.as_str()) else { return self.replica.kinds(key) };
        match saved.read.as_ref().map(|read| &read.content) {
            Some(KeyContent::Conflict(contents)) => contents.iter().filter_map(KeyContent::kind).collect(),
            content => content.and_then(KeyContent::kind).into_iter().collect(),
        }
    }
}

/// The open views of a replica.
#[derive(Debug, Default)]
pub(crate) struct Views {
    /// The least recently used is first.
    open: Vec<OpenView>,
    uptime: Uptime,
}

#[derive(Debug)]
struct OpenView {
    id: ViewId,
    prefix: String,
    /// The reader needs only the keys that sort after this text.
    after: String,
    /// Shared with a [`View`] during a step of the reader, in which no key changes. So it is never copied.
    saved: Arc<SavedKeys>,
    bytes: usize,
    used_at: Uptime,
}

impl Views {
    pub(crate) fn open(&mut self, id: ViewId, prefix: &str, after: &str) {
        if self.open.len() == VIEWS_MAX {
            self.open.remove(0);
        }
        self.open.push(OpenView {
            id,
            prefix: prefix.to_owned(),
            after: after.to_owned(),
            saved: Arc::default(),
            bytes: 0,
            used_at: self.uptime,
        });
    }

    /// See [`Replica::continue_view`].
    pub(crate) fn advance(&mut self, id: ViewId, prefix: &str, after: &str) -> Option<Arc<SavedKeys>> {
        let is_wanted = |view: &OpenView| view.id == id && view.prefix == prefix && *view.after <= *after;
        let at = self.open.iter().position(is_wanted)?;
        let mut view = self.open.remove(at);
        after.clone_into(&mut view.after);
        view.used_at = self.uptime;

        let saved = Arc::make_mut(&mut view.saved);
        while let Some(first) = saved.first_entry()
            && first.key().as_str() <= after
        {
            view.bytes -= first.remove().bytes;
        }

        let saved = view.saved.clone();
        self.open.push(view);
        Some(saved)
    }

    pub(crate) fn close(&mut self, id: ViewId) {
        self.open.retain(|view| view.id != id);
    }

    pub(crate) fn pass_uptime(&mut self, uptime: Uptime) {
        self.uptime = uptime;
        self.open.retain(|view| uptime < view.used_at.plus_ms(VIEW_IDLE_MS_MAX));
    }

    /// Saves the root of `key` in each view that needs it. `read` returns its content before the change.
    pub(crate) fn before_change(&mut self, key: &Key, read: impl FnOnce(&Key) -> Option<KeyRead>) {
        if !self.open.iter().any(|view| view.needs(key.root_str())) {
            return;
        }
        let root = key.root();
        let read = read(&root);
        let bytes = OVERHEAD_BYTES + 2 * root.as_str().len() + read.as_ref().map_or(0, read_bytes);
        let saved = Arc::new(SavedKey { key: root, read, bytes });
        for view in self.open.iter_mut().filter(|view| view.needs(key.root_str())) {
            Arc::make_mut(&mut view.saved).insert(key.root_str().to_owned(), saved.clone());
            view.bytes += bytes;
        }

        let mut total: usize = self.open.iter().map(|view| view.bytes).sum();
        self.open.retain(|view| {
            let is_closed = total > VIEWS_BYTES_MAX && view.bytes > 0;
            total -= if is_closed { view.bytes } else { 0 };
            !is_closed
        });
    }
}

impl OpenView {
    fn needs(&self, root: &str) -> bool {
        root.starts_with(&self.prefix) && root > self.after.as_str() && !self.saved.contains_key(root)
    }
}

fn read_bytes(read: &KeyRead) -> usize {
    let increments = read.increments.as_ref().map_or(0, Dots::weight);
    content_bytes(&read.content) + read.expiries.len() * size_of::<Expiry>() + increments
}

fn content_bytes(content: &KeyContent) -> usize {
    let bytes: usize = match content {
        KeyContent::Register { siblings, .. } | KeyContent::Counter { siblings, .. } => {
            siblings.iter().map(|it| it.value.as_bytes().len()).sum()
        }
        KeyContent::Flag => 0,
        KeyContent::Set(elements) => elements.iter().map(|it| size_of_val(it) + it.as_bytes().len()).sum(),
        KeyContent::Map(fields) => fields.iter().map(|(name, field)| name.len() + content_bytes(field)).sum(),
        KeyContent::Conflict(contents) => contents.iter().map(content_bytes).sum(),
    };
    OVERHEAD_BYTES + bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::laws::{every_kind, fields};
    use crate::tests::world::{World, key, set, value};
    use proptest::collection::vec;
    use proptest::prelude::*;

    const ID: ViewId = ViewId(7);

    fn rows(view: &View<'_>, after: &str) -> Vec<(Key, KeyRead, Vec<Kind>)> {
        let row = |key: Key| Some((key.clone(), view.read(&key)?, view.kinds(&key)));
        view.keys_after("", after).filter_map(row).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn a_view_shows_the_keys_of_its_moment_after_any_writes(
            ops in vec((0_usize..2, prop_oneof![every_kind(), fields()]), 2..40),
        ) {
            let mut world = World::new(2);
            let mut expected = Vec::new();
            for (number, (at, op)) in ops.iter().enumerate() {
                if number == ops.len() / 2 {
                    world.converge();
                    expected = rows(&View::present(&world.replicas[0]), "");
                    world.replicas[0].open_view(ID, "", "");
                }
                // Some random operations are invalid; their errors are ignored.
                drop(world.write(*at, op.clone()));
            }
            world.converge();

            let mut after = String::new();
            for passed in 0..=expected.len() {
                let view = world.replicas[0].continue_view(ID, "", &after).unwrap();
                prop_assert_eq!(&rows(&view, &after)[..], &expected[passed..]);
                after = expected.get(passed).map_or(after, |(key, ..)| key.to_string());
            }
        }
    }

    #[test]
    fn a_view_repeats_its_last_step_but_no_earlier_one() {
        let mut world = World::new(1);
        world.write(0, set("c", "old")).unwrap();
        world.replicas[0].open_view(ID, "", "a");
        world.write(0, set("c", "new")).unwrap();
        let continues = |prefix, after| world.replicas[0].continue_view(ID, prefix, after).is_some();
        assert_eq!([continues("", "b"), continues("", "b")], [true, true]);
        assert_eq!([continues("", "a"), continues("c", "b")], [false, false]);
    }

    #[test]
    fn the_least_recently_used_view_is_closed_beyond_each_bound() {
        let ids = |views: &Views| Vec::from_iter(views.open.iter().map(|view| view.id.0));
        let mut views = Views::default();
        (0..=VIEWS_MAX as u64).for_each(|id| views.open(ViewId(id), "", ""));
        assert_eq!((ids(&views).len(), ids(&views)[0]), (VIEWS_MAX, 1));

        views.pass_uptime(Uptime::ZERO.plus_ms(VIEW_IDLE_MS_MAX - 1));
        views.open(ViewId(0), "other/", "");
        for id in [9, 8] {
            views.advance(ViewId(id), "", "").unwrap();
        }
        views.pass_uptime(Uptime::ZERO.plus_ms(VIEW_IDLE_MS_MAX));
        assert_eq!(ids(&views), [0, 9, 8]);

        let content = KeyContent::Set(vec![value(&"x".repeat(1_000)); VIEWS_BYTES_MAX / 1_500]);
        let large = KeyRead { content, version: None, expiries: Vec::new(), increments: None };
        views.before_change(&key("a"), |_| Some(large.clone()));
        assert_eq!(ids(&views), [0, 8]);
        // A key that the reader has passed takes no memory.
        views.advance(ViewId(8), "", "a").unwrap();
        views.before_change(&key("a"), |_| Some(large.clone()));
        views.before_change(&key("b"), |_| Some(large.clone()));
        assert_eq!(ids(&views), [0, 8]);
        views.before_change(&key("c"), |_| Some(large));
        assert_eq!(ids(&views), [0]);
    }
}
