//! The encoding of manifests.
//!
//! A manifest is a blob: the line [`MAGIC`], and then, encoded by [`chinwag_base::codec`] (bincode's standard
//! form: integers of variable length, least significant byte first):
//!
//! | field | type | |
//! |---|---|---|
//! | `height` | `u8` | 0: its children are chunks; else manifests whose height is one less |
//! | `len` | `u64` | file bytes below it |
//! | `children` | list of (32 bytes, `u64`) | of each child the hash of its blob, and the bytes below it |
//!
//! Each child has at least one byte, and at most [`CHUNK_BYTES`] for a chunk, or [`CHILDREN_MAX`] times as
//! much with each height above. `len` is the sum of all children. Only an empty file has a manifest without
//! children, and the height is at most [`HEIGHT_MAX`].
//! The encoding is canonical: of the several encodings of an integer, only the shortest is accepted.

use super::CHUNK_BYTES;
use chinwag_base::BlobHash;
use chinwag_base::codec;
use chinwag_base::limits::BLOB_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The first line of a manifest.
pub const MAGIC: &[u8] = b"chinwag file 1\n";
/// The start of that line, which a later release keeps if it adds another form of manifest.
pub(super) const MAGIC_OF_ANY_FORM: &[u8] = b"chinwag file ";
/// The maximum number of children of a manifest. At up to 41 bytes per child, a manifest fits one blob and
/// covers 2 GiB of chunks.
pub const CHILDREN_MAX: usize = 4_096;
/// The maximum height of a manifest, enough for any file length that fits a `u64`.
pub const HEIGHT_MAX: u8 = 3;

/// A reference to a chunk or to a lower manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Child {
    /// The hash of the child's blob.
    pub hash: BlobHash,
    /// Number of file bytes that the child covers.
    pub len: u64,
}

/// An inner node of a file's hash tree. A `Manifest` is always in the canonical form that the module's docs
/// define.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    height: u8,
    len: u64,
    children: Vec<Child>,
}

/// The reason why a blob is not a manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The blob doesn't begin with [`MAGIC`].
    #[error("it does not begin with the line of a manifest, or is from a newer chinwag")]
    Magic,
    /// The body doesn't decode.
    #[error(transparent)]
    Encoding(#[from] codec::DecodeError),
    /// The body is not canonical.
    #[error("{0}")]
    Shape(&'static str),
}

/// The number of file bytes below a full child of a manifest of this height.
pub fn full_child_bytes(height: u8) -> u64 {
    (0..height).fold(CHUNK_BYTES as u64, |bytes, _| bytes.saturating_mul(CHILDREN_MAX as u64))
}

impl Manifest {
    /// The manifest of these children.
    ///
    /// # Errors
    /// [`ManifestError::Shape`] if the children violate the canonical form.
    pub fn new(height: u8, children: Vec<Child>) -> Result<Self, ManifestError> {
        let len = children.iter().try_fold(0u64, |sum, child| sum.checked_add(child.len));
        let len = len.ok_or(ManifestError::Shape("it is longer than any file"))?;
        if children.is_empty() && height > 0 {
            return Err(ManifestError::Shape("it has no children"));
        }
        if height > HEIGHT_MAX {
            return Err(ManifestError::Shape("it is too high"));
        }
        if children.len() > CHILDREN_MAX {
            return Err(ManifestError::Shape("it has too many children"));
        }
        if !children.iter().all(|child| (1..=full_child_bytes(height)).contains(&child.len)) {
            return Err(ManifestError::Shape("a child has the wrong length"));
        }
        Ok(Manifest { height, len, children })
    }

    /// Encodes the manifest as a blob.
    pub fn to_blob(&self) -> Vec<u8> {
        [MAGIC, &codec::encode(self)].concat()
    }

    /// Decodes a manifest from a blob.
    ///
    /// # Errors
    /// [`ManifestError`] if the blob is not a canonical manifest.
    pub fn from_blob(blob: &[u8]) -> Result<Self, ManifestError> {
        let body = blob.strip_prefix(MAGIC).ok_or(ManifestError::Magic)?;
        let Manifest { height, len, children } = codec::decode::<BLOB_BYTES_MAX, _>(body)?;
        let manifest = Manifest::new(height, children)?;
        if manifest.len != len {
            return Err(ManifestError::Shape("its length is not the sum of its children's"));
        }
        // The decoder also accepts a small integer in a long form. Refuse that form, because one file must
        // not have two hashes.
        if manifest.to_blob() != blob {
            return Err(ManifestError::Shape("it is not written in the shortest form"));
        }
        Ok(manifest)
    }

    /// The number of levels of manifests below this one.
    pub fn height(&self) -> u8 {
        self.height
    }

    /// Number of file bytes that the manifest covers.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The children, in the file's order.
    pub fn children(&self) -> &[Child] {
        &self.children
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::assert_matches;

    fn child(n: u8, len: u64) -> Child {
        Child { hash: BlobHash::from_bytes([n; 32]), len }
    }

    #[test]
    fn a_manifest_with_the_maximum_number_of_children_fits_a_blob() {
        for height in 0..HEIGHT_MAX {
            let manifest =
                Manifest::new(height, vec![child(7, full_child_bytes(height)); CHILDREN_MAX]).unwrap();
            let blob = manifest.to_blob();
            assert!(blob.len() <= BLOB_BYTES_MAX, "{} bytes", blob.len());
            assert_eq!(Manifest::from_blob(&blob), Ok(manifest));
        }
    }

    /// The hash of a manifest names its file, on every member and in every release.
    #[test]
    fn the_released_form_never_changes() {
        let chunks = [CHUNK_BYTES, 1].map(|len| Child { hash: BlobHash::of(&vec![0; len]), len: len as u64 });
        let full = Manifest::new(0, chunks.into()).unwrap().to_blob();
        assert_eq!(
            BlobHash::of(&full).to_string(),
            "2582a2519fdb067171307f7b43b7713cc8f049161eb2de8b201ccffd77b2db01"
        );

        let short = Manifest::new(0, vec![child(1, 512), child(2, 5)]).unwrap();
        let expected: [&[u8]; 6] =
            [b"chinwag file 1\n", &[0, 251, 5, 2, 2], &[1; 32], &[251, 0, 2], &[2; 32], &[5]];
        assert_eq!(short.to_blob(), expected.concat());
    }

    #[test]
    fn non_canonical_manifests_are_refused() {
        let whole = CHUNK_BYTES as u64;
        assert!(Manifest::new(0, vec![]).unwrap().is_empty());
        assert_eq!(Manifest::new(0, vec![child(1, whole), child(2, 1)]).unwrap().len(), whole + 1);
        for (height, children) in [
            (1, vec![]),
            (0, vec![child(1, 0)]),
            (0, vec![child(1, 0), child(2, whole)]),
            (0, vec![child(1, whole + 1)]),
            (0, vec![child(1, whole); CHILDREN_MAX + 1]),
            (HEIGHT_MAX + 1, vec![child(1, 1)]),
            (HEIGHT_MAX, vec![child(1, full_child_bytes(HEIGHT_MAX)); CHILDREN_MAX]),
        ] {
            let refused = Manifest::new(height, children);
            assert_matches!(refused, Err(ManifestError::Shape(_)));
        }
        let blob = Manifest::new(0, vec![child(1, 5)]).unwrap().to_blob();
        let lying = codec::encode(&Manifest { height: 0, len: 6, children: vec![child(1, 5)] });
        assert!(Manifest::from_blob(&[MAGIC, &lying].concat()).is_err());
        assert_eq!(Manifest::from_blob(b"chinwag file 2\n"), Err(ManifestError::Magic));
        assert!(Manifest::from_blob(&[&blob[..], b"x"].concat()).is_err(), "nothing follows it");
        assert!(Manifest::from_blob(MAGIC).is_err());
    }

    #[test]
    fn an_integer_not_in_its_shortest_encoding_is_refused() {
        let shortest = Manifest::new(0, vec![child(1, 5)]).unwrap().to_blob();
        let at = MAGIC.len() + 1;
        assert_eq!(shortest[at], 5, "the length of the file");
        let longer = [&shortest[..at], &[251, 5, 0], &shortest[at + 1..]].concat();
        let wire: Manifest = codec::decode::<BLOB_BYTES_MAX, _>(&longer[MAGIC.len()..]).unwrap();
        assert_eq!(wire.len, 5, "the decoder takes both");
        assert_matches!(Manifest::from_blob(&longer), Err(ManifestError::Shape(_)));
    }

    proptest! {
        #[test]
        fn a_decoded_manifest_encodes_to_the_same_blob(bytes: Vec<u8>) {
            let blob = [MAGIC, &bytes].concat();
            if let Ok(manifest) = Manifest::from_blob(&blob) {
                // The encoding is canonical.
                prop_assert_eq!(manifest.to_blob(), blob);
            }
        }
    }
}
