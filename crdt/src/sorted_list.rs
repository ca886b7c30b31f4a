//! A sorted list that takes no more memory than its items, for the contents of a cell.
//!
//! Most cells hold one item, such as the share of a counter's only writer, and a few hold thousands. A
//! `BTreeMap` allocates eleven slots for one item, and its nodes stay half empty. That would be several times
//! the memory that the limit of the state counts. So this list consists of short sorted chunks, each in an
//! allocation of exactly its size. A change copies one chunk, and a search is two binary searches.
//!
//! A search takes a function that compares an item with the wanted one, as `slice::binary_search_by` does.

use std::cmp::Ordering;

/// A longer chunk is split. A change then copies at most a kilobyte or two.
const CHUNK_ITEMS_MAX: usize = 32;

#[derive(Debug, Clone)]
pub(crate) struct SortedList<T>(Storage<T>);

#[derive(Debug, Clone)]
enum Storage<T> {
    Short(Box<[T]>),
    Long(Box<Chunks<T>>),
}

/// Two or more chunks, none of them empty.
#[derive(Debug, Clone)]
struct Chunks<T>(Vec<Box<[T]>>);

impl<T> Default for SortedList<T> {
    fn default() -> Self {
        SortedList(Storage::Short(Box::default()))
    }
}

impl<T> SortedList<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks()[0].is_empty()
    }

    /// Counts the items, chunk by chunk.
    pub(crate) fn count(&self) -> usize {
        self.chunks().iter().map(|chunk| chunk.len()).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks().iter().flatten()
    }

    /// The items from the first one on for which `is_before` is false.
    pub(crate) fn iter_from<F: Fn(&T) -> bool>(
        &self,
        is_before: F,
    ) -> impl Iterator<Item = &T> + use<'_, T, F> {
        let (chunk, at) = self.partition_point(is_before);
        let chunks = self.chunks();
        chunks[chunk][at..].iter().chain(chunks[chunk + 1..].iter().flatten())
    }

    pub(crate) fn get(&self, order: impl Fn(&T) -> Ordering) -> Option<&T> {
        let (chunk, at) = self.find(order).ok()?;
        Some(&self.chunks()[chunk][at])
    }

    /// The caller must not change the item's place in the order.
    pub(crate) fn get_mut(&mut self, order: impl Fn(&T) -> Ordering) -> Option<&mut T> {
        let (chunk, at) = self.find(order).ok()?;
        Some(&mut self.chunks_mut()[chunk][at])
    }

    /// Inserts the `item` that `order` describes, unless the list has it. Returns whether it is new.
    pub(crate) fn insert(&mut self, order: impl Fn(&T) -> Ordering, item: T) -> bool {
        let Err((chunk, at)) = self.find(order) else { return false };
        let slot = &mut self.chunks_mut()[chunk];
        let mut items = reallocate(std::mem::take(slot).into_vec(), 1);
        items.insert(at, item);
        if items.len() <= CHUNK_ITEMS_MAX {
            *slot = items.into_boxed_slice();
            return true;
        }

        let upper = items.split_off(items.len() / 2).into_boxed_slice();
        *slot = reallocate(items, 0).into_boxed_slice();
        match &mut self.0 {
            Storage::Short(lower) => {
                self.0 = Storage::Long(Box::new(Chunks(vec![std::mem::take(lower), upper])));
            }
            Storage::Long(chunks) => chunks.0.insert(chunk + 1, upper),
        }
        true
    }

    pub(crate) fn remove(&mut self, order: impl Fn(&T) -> Ordering) -> Option<T> {
        let (chunk, at) = self.find(order).ok()?;
        let slot = &mut self.chunks_mut()[chunk];
        let mut items = std::mem::take(slot).into_vec();
        let removed = items.remove(at);
        *slot = reallocate(items, 0).into_boxed_slice();
        if slot.is_empty() {
            self.remove_empty_chunk(chunk);
        }
        Some(removed)
    }

    fn remove_empty_chunk(&mut self, chunk: usize) {
        let Storage::Long(long) = &mut self.0 else { return };
        let chunks = &mut long.0;
        chunks.remove(chunk);
        if let [only] = chunks.as_mut_slice() {
            self.0 = Storage::Short(std::mem::take(only));
        } else if chunks.len() < chunks.capacity() / 4 {
            chunks.shrink_to_fit();
        }
    }

    /// The chunk of an item and its place there; as an error, the place where it belongs.
    fn find(&self, order: impl Fn(&T) -> Ordering) -> Result<(usize, usize), (usize, usize)> {
        let (chunk, at) = self.partition_point(|item| order(item).is_lt());
        let is_found = self.chunks()[chunk].get(at).is_some_and(|item| order(item).is_eq());
        if is_found { Ok((chunk, at)) } else { Err((chunk, at)) }
    }

    /// The place of the first item for which `is_before` is false, or else the end of the last chunk.
    fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> (usize, usize) {
        let chunks = self.chunks();
        let chunk = chunks[..chunks.len() - 1].partition_point(|chunk| chunk.last().is_some_and(&is_before));
        (chunk, chunks[chunk].partition_point(is_before))
    }

    /// At least one chunk.
    fn chunks(&self) -> &[Box<[T]>] {
        match &self.0 {
            Storage::Short(only) => std::slice::from_ref(only),
            Storage::Long(chunks) => &chunks.0,
        }
    }

    fn chunks_mut(&mut self) -> &mut [Box<[T]>] {
        match &mut self.0 {
            Storage::Short(only) => std::slice::from_mut(only),
            Storage::Long(chunks) => &mut chunks.0,
        }
    }
}

/// Moves the items to a new allocation with exactly this many `spare` places. Shrinking the old one would free
/// nothing, because mimalloc keeps a block in place while half of it is used.
fn reallocate<T>(mut items: Vec<T>, spare: usize) -> Vec<T> {
    let mut exact = Vec::with_capacity(items.len() + spare);
    exact.append(&mut items);
    exact
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_list_behaves_like_a_set_while_it_grows_and_shrinks(
            added in vec(0_u16..400, 0..500),
            step in prop_oneof![Just(1_u16), Just(7), Just(399)],
        ) {
            let mut list = SortedList::<u16>::default();
            let mut expected = BTreeSet::new();
            for number in added {
                prop_assert_eq!(list.insert(|it| it.cmp(&number), number), expected.insert(number));
            }
            for number in (0..400_u32).map(|n| (n * u32::from(step) % 400) as u16) {
                prop_assert_eq!(list.count(), expected.len());
                prop_assert!(list.iter().eq(&expected));
                prop_assert!(list.iter_from(|it| *it < number).eq(expected.range(number..)));
                prop_assert_eq!(list.get(|it| it.cmp(&number)), expected.get(&number));
                prop_assert_eq!(list.remove(|it| it.cmp(&number)), expected.take(&number));
                prop_assert_eq!(list.is_empty(), expected.is_empty());
            }
            prop_assert!(matches!(list.0, Storage::Short(_)));
        }
    }
}
