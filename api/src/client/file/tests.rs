//! Tests of adding and reading files, against a fake daemon that keeps blobs in a map.

use super::add::Upload;
use super::cat::ChunkIter;
use super::manifest::{CHILDREN_MAX, Child, Manifest};
use super::*;
use crate::client::Client;
use crate::dht::{DhtAdded, DhtBlob, DhtFetched};
use crate::paths;
use chinwag_base::BlobHash;
use chinwag_fake::{Fake, FakeRequest, FakeResponse};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

type Blobs = Arc<Mutex<BTreeMap<BlobHash, Vec<u8>>>>;

fn respond(blobs: &Blobs, request: &FakeRequest) -> FakeResponse {
    if request.method == "POST" {
        let hash = BlobHash::of(&request.bytes);
        blobs.lock().unwrap().insert(hash, request.bytes.clone());
        return FakeResponse::ok(&DhtBlob {
            hash,
            holders: 1,
            owners: 1,
            took_ms: 0.1,
            expires_unix_ms: Some(9),
        });
    }
    let hash = request.path.strip_prefix(paths::DHT_BLOBS).unwrap().trim_start_matches('/').parse().unwrap();
    match blobs.lock().unwrap().get(&hash) {
        Some(bytes) => FakeResponse::Bytes(bytes.clone()),
        None => FakeResponse::error(&Failure::new(Kind::NoSuchKey, "no such blob")),
    }
}

struct TestEnv {
    _dir: tempfile::TempDir,
    client: Client,
    blobs: Blobs,
    fake: Fake,
}

fn test_env(
    override_response: impl Fn(&FakeRequest) -> Option<FakeResponse> + Send + Sync + 'static,
) -> TestEnv {
    let dir = tempfile::tempdir().unwrap();
    let blobs = Blobs::default();
    let kept = blobs.clone();
    let fake = Fake::listen(&dir.path().join("s"), move |request| {
        override_response(request).unwrap_or_else(|| respond(&kept, request))
    });
    TestEnv { client: Client::new(dir.path().join("s")), _dir: dir, blobs, fake }
}

fn pseudo_random_bytes(len: usize) -> Vec<u8> {
    let mut x = 1u32;
    let mut next = || {
        x ^= x << 13;
        x ^= x >> 17;
        x ^= x << 5;
        x as u8
    };
    (0..len).map(|_| next()).collect()
}

async fn put(env: &TestEnv, bytes: &[u8]) -> DhtAdded {
    add(&env.client, &mut &bytes[..], &Default::default(), |_| {}).await.unwrap()
}

async fn get(env: &TestEnv, hash: BlobHash) -> Result<(Vec<u8>, DhtFetched), Failure> {
    let mut out = Vec::new();
    let written = cat(&env.client, hash, &mut out, false, None, |_, _| {}).await?;
    Ok((out, written))
}

#[tokio::test]
async fn files_of_all_sizes_round_trip() {
    let env = test_env(|_| None);
    for (len, chunks) in [(0, 0), (1, 1), (CHUNK_BYTES, 1), (CHUNK_BYTES + 1, 2), (20 * CHUNK_BYTES + 7, 21)]
    {
        let file = pseudo_random_bytes(len);
        let added = put(&env, &file).await;
        assert_eq!((added.bytes, added.chunks, added.manifests), (len as u64, chunks, 1));
        assert_eq!(added.expires_unix_ms, Some(9));
        assert_eq!(put(&env, &file).await.hash, added.hash, "one file, one name");
        let (out, written) = get(&env, added.hash).await.unwrap();
        assert!(out == file && written.is_file && written.chunks == chunks, "{len}");
    }
}

/// A reader that returns more data after an end-of-file, like a file that another process appends to.
struct GrowingFile(Vec<Vec<u8>>);

impl tokio::io::AsyncRead for GrowingFile {
    fn poll_read(
        mut self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
        buffer: &mut tokio::io::ReadBuf<'_>,
    ) -> std::task::Poll<std::io::Result<()>> {
        if let Some(next) = self.0.first_mut() {
            let rest = next.split_off(next.len().min(buffer.remaining()));
            buffer.put_slice(next);
            // An empty read signals the current end of the file.
            if next.is_empty() {
                drop(self.0.remove(0))
            } else {
                *next = rest
            };
        }
        std::task::Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn a_growing_file_is_added_up_to_its_first_eof() {
    let env = test_env(|_| None);
    for len in [7, CHUNK_BYTES, CHUNK_BYTES + 7] {
        let (file, more) = (pseudo_random_bytes(len), pseudo_random_bytes(2 * CHUNK_BYTES));
        let mut growing = GrowingFile(vec![file.clone(), more]);
        let added = add(&env.client, &mut growing, &Default::default(), |_| {}).await.unwrap();
        assert_eq!(added.bytes, len as u64);
        assert!(get(&env, added.hash).await.unwrap().0 == file);
    }
}

/// Builds a two-level tree without a gigabyte of data, by repeating one full chunk.
#[tokio::test]
async fn a_file_too_large_for_one_manifest_gets_a_second_level() {
    let env = test_env(|_| None);
    let chunk = Child { hash: BlobHash::of(&[0; CHUNK_BYTES]), len: CHUNK_BYTES as u64 };
    let last = Child { hash: BlobHash::of(b"!"), len: 1 };
    let tree = async |children: &mut dyn Iterator<Item = Child>| {
        let mut upload = Upload::new(&env.client, Default::default(), |_| {});
        for child in children {
            upload.append(0, child).await.unwrap();
        }
        upload.finish().await.unwrap()
    };
    let all = || std::iter::repeat_n(chunk, CHILDREN_MAX);
    let full = tree(&mut all()).await;
    let len = chunk.len * CHILDREN_MAX as u64;
    assert_eq!((full.bytes, full.manifests), (len, 1), "exactly one manifest's worth");
    let more = tree(&mut all().chain([last])).await;
    assert_eq!((more.bytes, more.manifests), (len + 1, 3));

    let root = Manifest::from_blob(&env.blobs.lock().unwrap()[&more.hash]).unwrap();
    assert_eq!((root.height(), root.len()), (1, len + 1));
    assert_eq!(root.clone().into_children()[0], Child { hash: full.hash, len });
    let mut chunks = ChunkIter::new(&env.client, None, root);
    for expected in all().chain([last]) {
        assert_eq!(chunks.next_chunk().await.unwrap(), Some(expected));
    }
    assert_eq!(chunks.next_chunk().await.unwrap(), None);
}

#[tokio::test]
async fn cat_distinguishes_plain_blobs_from_manifests() {
    let env = test_env(|_| None);
    for blob in [&b"hello"[..], manifest::MAGIC, b"chinwag file 1\nis how my letter begins"] {
        let hash = env.client.dht_put_blob(blob.to_vec(), &Default::default()).await.unwrap().hash;
        let (out, written) = get(&env, hash).await.unwrap();
        assert_eq!((out.as_slice(), written.is_file), (blob, false));
    }
    // A file whose content is itself a valid manifest is returned unchanged.
    let inner = put(&env, b"inner").await;
    let letter = env.blobs.lock().unwrap()[&inner.hash].clone();
    let outer = put(&env, &letter).await;
    assert_eq!(get(&env, outer.hash).await.unwrap().0, letter);
}

#[tokio::test]
async fn a_chunk_is_retried_after_a_transient_error() {
    let failed = AtomicUsize::new(0);
    let env = test_env(move |_| {
        let busy = || FakeResponse::error(&Failure::new(Kind::Busy, "too many requests"));
        (failed.fetch_add(1, Ordering::Relaxed) % 5 == 1).then(busy)
    });
    let file = pseudo_random_bytes(6 * CHUNK_BYTES);
    let added = put(&env, &file).await;
    assert!(get(&env, added.hash).await.unwrap().0 == file);
    assert!(env.fake.requests().len() > 14);
}

#[tokio::test]
async fn refused_missing_or_corrupt_chunks_fail_without_bad_output() {
    let refusing = test_env(|_| {
        Some(FakeResponse::error(&Failure::new(Kind::ReadOnly, "a reader may not put records")))
    });
    let refused = add(&refusing.client, &mut &b"x"[..], &Default::default(), |_| {}).await.unwrap_err();
    assert_eq!((refused.kind, refusing.fake.requests().len()), (Kind::ReadOnly, 1), "not tried again");

    let env = test_env(|_| None);
    let file = pseudo_random_bytes(3 * CHUNK_BYTES);
    let added = put(&env, &file).await;
    let second = BlobHash::of(&file[CHUNK_BYTES..2 * CHUNK_BYTES]);
    env.blobs.lock().unwrap().get_mut(&second).unwrap()[7] ^= 1;
    let mut out = Vec::new();
    let failure = cat(&env.client, added.hash, &mut out, false, None, |_, _| {}).await.unwrap_err();
    assert_eq!(failure.kind, Kind::Incompatible, "{failure}");
    assert!(out == file[..CHUNK_BYTES], "a true beginning");
    env.blobs.lock().unwrap().remove(&second);
    let failure = get(&env, added.hash).await.unwrap_err();
    assert_eq!(failure.kind, Kind::NoSuchKey);
    assert!(failure.because[0].contains("of 786432 bytes"), "{failure}");

    // A manifest that lists a chunk with the wrong length is refused.
    let chunk = Child { hash: BlobHash::of(&file[..CHUNK_BYTES]), len: 5 };
    let lying = Manifest::new(0, vec![chunk]).unwrap().to_blob();
    let hash = env.client.dht_put_blob(lying, &Default::default()).await.unwrap().hash;
    assert_eq!(get(&env, hash).await.unwrap_err().kind, Kind::Incompatible);
}
