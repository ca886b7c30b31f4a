//! Refuses to share the secret key of a daemon, under any name: every member could then act as that daemon.
//!
//! A key file has only 64 hexadecimal digits, like a checksum. So such text is compared: its public key is a
//! member's or the overlay's root, or a key file of a daemon on this machine has the same digits.

use crate::data_dir::user_dirs;
use crate::engine::State;
use chinwag_api::file::cut::BLOCK_BYTES;
use chinwag_api::{Failure, Kind};
use chinwag_base::{Keypair, NodeId, OverlayId, hex};
use chinwag_os::fs::open_untrusted;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{DataDir, FileGroup};
use std::io::Read as _;
use std::path::{Path, PathBuf};

const DIGITS: usize = 64;

/// Checks values that a client writes.
pub(super) async fn check_values(state: &State, values: &[&[u8]]) -> Result<(), Failure> {
    let candidates: Vec<_> = values.iter().filter_map(|value| Some(((), parse(value)?))).collect();
    find(state, candidates).await?.map_or(Ok(()), |()| Err(failure("the value")))
}

/// Checks a chunk of the file `name`. In a tar archive, a file begins at a block, and zeros follow it.
pub(super) async fn check_chunk(state: &State, name: &str, chunk: &[u8]) -> Result<(), Failure> {
    let blocks = chunk
        .chunks(BLOCK_BYTES)
        .enumerate()
        .filter(|(_, block)| block.get(DIGITS + 2).is_none_or(|byte| *byte == 0));
    let candidates: Vec<_> =
        blocks.filter_map(|(index, block)| Some((index, parse(before_zero(block))?))).collect();
    match find(state, candidates).await? {
        None => Ok(()),
        Some(0) => Err(failure(name)),
        Some(index) => {
            let path = String::from_utf8_lossy(before_zero(&chunk[(index - 1) * BLOCK_BYTES..][..100]));
            Err(failure(&path).hint("leave it out with --exclude"))
        }
    }
}

fn before_zero(bytes: &[u8]) -> &[u8] {
    bytes.split(|byte| *byte == 0).next().unwrap_or_default()
}

fn parse(text: &[u8]) -> Option<[u8; 32]> {
    let digits = Some(text.trim_ascii()).filter(|digits| digits.len() == DIGITS)?;
    hex::decode(std::str::from_utf8(digits).ok()?)?.try_into().ok()
}

/// Returns the label of the first candidate that is a secret.
async fn find<T: Send + 'static>(
    state: &State,
    candidates: Vec<(T, [u8; 32])>,
) -> Result<Option<T>, Failure> {
    if candidates.is_empty() {
        return Ok(None);
    }
    let engine = state.overlay_engine().await?;
    let overlay = engine.credentials().map(|credentials| credentials.overlay());
    let members: Vec<NodeId> =
        engine.query(|node, _, _| node.membership().records().map(|it| it.id()).collect()).await?;
    let dir = state.data_dir().path().to_owned();
    let runtime_dir = state.config().runtime_dir.clone();
    let compare = move || {
        let mut dirs = runtime_dir.as_deref().map(user_dirs).unwrap_or_default();
        dirs.insert(dir);
        let local: Vec<[u8; 32]> = dirs.iter().flat_map(|dir| secrets_in(dir)).collect();
        let is_secret = |secret: &[u8; 32]| {
            let id = Keypair::from_secret(*secret).id();
            local.contains(secret) || members.contains(&id) || overlay == Some(OverlayId::of_root(&id))
        };
        candidates.into_iter().find(|(_, secret)| is_secret(secret)).map(|(label, _)| label)
    };
    spawn_blocking(compare).await.map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))
}

/// The secrets in a data directory, and in the archives of its former members.
fn secrets_in(dir: &Path) -> Vec<[u8; 32]> {
    let mut dirs = DataDir::unlocked(dir).list(FileGroup::Archives);
    dirs.push(dir.to_owned());
    dirs.iter().flat_map(|dir| DataDir::unlocked(dir).key_files()).filter_map(read_secret).collect()
}

fn read_secret(path: PathBuf) -> Option<[u8; 32]> {
    let mut text = Vec::new();
    open_untrusted(&path).ok()?.take(BLOCK_BYTES as u64).read_to_end(&mut text).ok()?;
    parse(&text)
}

fn failure(subject: &str) -> Failure {
    Failure::new(Kind::Refused, format!("{subject} is a daemon's secret key"))
        .because("every member could read it, and act as that daemon; it was not stored")
}
