//! Builds a file's hash tree from its chunks, and finds the chunk at an offset.
//! Both keep one manifest of each height in memory.

use super::manifest::{CHILDREN_MAX, Child, MAGIC_OF_ANY_FORM, Manifest, ManifestError};
use chinwag_base::{Blob, BlobHash};

/// Builds the manifests of a file.
#[derive(Debug, Default)]
pub struct TreeBuilder {
    /// For each height, the children that no manifest lists yet.
    levels: Vec<Vec<Child>>,
}

impl TreeBuilder {
    /// Appends the file's next chunk, and returns the manifests that are complete now.
    ///
    /// # Errors
    /// If a chunk is empty or too long.
    pub fn push(&mut self, chunk: Child) -> Result<Vec<Blob>, ManifestError> {
        let mut manifests = Vec::new();
        self.append(0, chunk, &mut manifests)?;
        Ok(manifests)
    }

    /// Returns the remaining manifests, and the reference to the root, which is among them.
    ///
    /// # Errors
    /// As for [`push`](Self::push).
    pub fn finish(mut self) -> Result<(Vec<Blob>, Child), ManifestError> {
        let mut manifests = Vec::new();
        let mut height = 0;
        loop {
            let closed = self.close(height, &mut manifests)?;
            height += 1;
            if usize::from(height) >= self.levels.len() {
                return Ok((manifests, closed));
            }
            self.append(height, closed, &mut manifests)?;
        }
    }

    /// A full level becomes a manifest only when another child follows,
    /// because the last manifest may be the root.
    fn append(&mut self, height: u8, child: Child, manifests: &mut Vec<Blob>) -> Result<(), ManifestError> {
        if self.level(height).len() == CHILDREN_MAX {
            let closed = self.close(height, manifests)?;
            self.append(height + 1, closed, manifests)?;
        }
        self.level(height).push(child);
        Ok(())
    }

    fn close(&mut self, height: u8, manifests: &mut Vec<Blob>) -> Result<Child, ManifestError> {
        let manifest = Manifest::new(height, std::mem::take(self.level(height)))?;
        let blob = Blob::new(manifest.to_blob());
        let child = Child { hash: blob.hash(), len: manifest.len() };
        manifests.push(blob);
        Ok(child)
    }

    fn level(&mut self, height: u8) -> &mut Vec<Child> {
        if self.levels.len() == usize::from(height) {
            self.levels.push(Vec::new());
        }
        &mut self.levels[usize::from(height)]
    }
}

/// A position in a file's hash tree.
#[derive(Debug, Clone)]
pub struct TreeCursor {
    root: Manifest,
    /// The manifests from below the root down to the latest position, each with the offset of its first byte.
    path: Vec<(u64, Manifest)>,
}

/// The result of [`TreeCursor::seek`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seek {
    /// This chunk contains the offset. The number is the offset of its first byte.
    Chunk(u64, Child),
    /// The cursor needs this blob: pass it to [`TreeCursor::descend`], and seek again.
    Manifest(BlobHash),
    /// The file ends at the offset, or before.
    End,
}

impl TreeCursor {
    /// A cursor in the file whose root is `blob`, with this `hash`. A blob that is no manifest counts as a
    /// file of one chunk.
    ///
    /// # Errors
    /// If `blob` is longer than a chunk, or is a manifest that this release can't read.
    pub fn new(hash: BlobHash, blob: &[u8]) -> Result<Self, ManifestError> {
        // A later release's manifest must be refused, or it would be returned as the file's content.
        let root = if blob.starts_with(MAGIC_OF_ANY_FORM) {
            Manifest::from_blob(blob)?
        } else {
            let itself = (!blob.is_empty()).then_some(Child { hash, len: blob.len() as u64 });
            Manifest::new(0, itself.into_iter().collect())?
        };
        Ok(TreeCursor { root, path: Vec::new() })
    }

    /// The length of the file.
    pub fn file_bytes(&self) -> u64 {
        self.root.len()
    }

    /// Finds the chunk that contains the byte at `offset`.
    pub fn seek(&mut self, offset: u64) -> Seek {
        match self.child_at(offset) {
            None => Seek::End,
            Some((0, start, chunk)) => Seek::Chunk(start, chunk),
            Some((_, _, below)) => Seek::Manifest(below.hash),
        }
    }

    /// Adds the manifest that [`seek`](Self::seek) has requested for `offset`.
    /// The caller has verified the blob's hash.
    ///
    /// # Errors
    /// If the blob is not the manifest that its parent describes.
    pub fn descend(&mut self, offset: u64, blob: &[u8]) -> Result<(), ManifestError> {
        let manifest = Manifest::from_blob(blob)?;
        match self.child_at(offset) {
            Some((height, start, child))
                if height == manifest.height() + 1 && child.len == manifest.len() =>
            {
                self.path.push((start, manifest));
                Ok(())
            }
            _ => Err(ManifestError::Shape("its height or length differs from what its parent lists")),
        }
    }

    /// The lowest known child that contains `offset`, after the height of its parent and the offset of its
    /// first byte.
    fn child_at(&mut self, offset: u64) -> Option<(u8, u64, Child)> {
        self.path
            .retain(|(start, manifest)| offset.checked_sub(*start).is_some_and(|at| at < manifest.len()));
        let (start, parent) = self.path.last().map_or((0, &self.root), |(start, lowest)| (*start, lowest));
        let mut end = start;
        let child = parent.children().iter().find(|child| {
            end += child.len;
            offset < end
        })?;
        Some((parent.height(), end - child.len, *child))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::CHUNK_BYTES;
    use std::collections::BTreeMap;

    const FULL: u64 = CHUNK_BYTES as u64;

    fn chunk(index: u64, len: u64) -> Child {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&index.to_le_bytes());
        Child { hash: BlobHash::from_bytes(hash), len }
    }

    /// The chunks of a file of `len` bytes.
    fn chunks(len: u64) -> Vec<Child> {
        (0..len.div_ceil(FULL)).map(|index| chunk(index, FULL.min(len - index * FULL))).collect()
    }

    fn build(len: u64) -> (BTreeMap<BlobHash, Blob>, Child) {
        let mut builder = TreeBuilder::default();
        let early: Vec<Blob> =
            chunks(len).into_iter().flat_map(|chunk| builder.push(chunk).unwrap()).collect();
        let (late, root) = builder.finish().unwrap();
        (early.into_iter().chain(late).map(|blob| (blob.hash(), blob)).collect(), root)
    }

    #[test]
    fn a_cursor_finds_every_chunk_of_a_built_tree_in_any_order() {
        let one_manifest = FULL * CHILDREN_MAX as u64;
        for (len, count) in
            [(0, 1), (1, 1), (FULL, 1), (FULL + 1, 1), (one_manifest, 1), (one_manifest + 1, 3)]
        {
            let (manifests, root) = build(len);
            assert_eq!((root.len, manifests.len()), (len, count));
            let mut cursor = TreeCursor::new(root.hash, &manifests[&root.hash]).unwrap();
            for (index, expected) in chunks(len).into_iter().enumerate().rev() {
                let last_byte = index as u64 * FULL + expected.len - 1;
                while let Seek::Manifest(hash) = cursor.seek(last_byte) {
                    cursor.descend(last_byte, &manifests[&hash]).unwrap();
                }
                assert_eq!(cursor.seek(last_byte), Seek::Chunk(index as u64 * FULL, expected));
            }
            assert_eq!([cursor.seek(len), cursor.seek(u64::MAX)], [Seek::End; 2]);
        }
    }

    #[test]
    fn a_cursor_finds_short_chunks() {
        for count in [1, 3, CHILDREN_MAX as u64 + 1] {
            let mut builder = TreeBuilder::default();
            let mut manifests: Vec<Blob> =
                (0..count).flat_map(|index| builder.push(chunk(index, 7)).unwrap()).collect();
            let (late, root) = builder.finish().unwrap();
            manifests.extend(late);
            let blob = |hash| manifests.iter().find(|blob| blob.hash() == hash).unwrap();
            let mut cursor = TreeCursor::new(root.hash, blob(root.hash)).unwrap();
            for index in [count - 1, 0, count / 2] {
                while let Seek::Manifest(hash) = cursor.seek(7 * index + 6) {
                    cursor.descend(7 * index + 6, blob(hash)).unwrap();
                }
                assert_eq!(cursor.seek(7 * index + 6), Seek::Chunk(7 * index, chunk(index, 7)));
            }
            assert_eq!(cursor.seek(7 * count), Seek::End);
        }
    }

    /// A file's hash is its name on all members, so no release may compute another one.
    #[test]
    fn the_root_of_a_file_never_changes() {
        let (_, root) = build(FULL + 1);
        assert_eq!(root.hash.to_string(), "8024283f73081758e70816a6e2b7df2b679d6cb8cb5bc5fe29c9684b2e7fd56f");
    }

    #[test]
    fn a_manifest_that_contradicts_its_parent_is_refused() {
        let below = Manifest::new(0, vec![chunk(0, 5)]).unwrap().to_blob();
        for (height, len) in [(1, 6), (2, 5)] {
            let root =
                Manifest::new(height, vec![Child { hash: BlobHash::of(&below), len }]).unwrap().to_blob();
            assert!(TreeCursor::new(BlobHash::of(&root), &root).unwrap().descend(0, &below).is_err());
        }
    }

    #[test]
    fn a_manifest_of_a_later_release_is_not_taken_for_content() {
        let blob = b"chinwag file 2\nanother form";
        assert_eq!(TreeCursor::new(BlobHash::of(blob), blob).err(), Some(ManifestError::Magic));
    }

    #[test]
    fn a_blob_that_is_no_manifest_is_a_file_of_one_chunk() {
        let hash = BlobHash::of(b"hello");
        assert_eq!(TreeCursor::new(hash, b"hello").unwrap().seek(4), Seek::Chunk(0, Child { hash, len: 5 }));
        assert_eq!(TreeCursor::new(BlobHash::of(b""), b"").unwrap().seek(0), Seek::End);
    }
}
