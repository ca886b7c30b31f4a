//! A daemon's data directory, and the files in it.
//!
//! [`DataDir`] locks the directory, converts that of an earlier release, and has the small files, such as the
//! node's key. [`Storage`] has the open files of a running node. It verifies them when it opens and when it
//! closes, and replaces a damaged database without deleting it. Both fail with a [`StoreError`].
//!
//! Snapshots and undo files lie in the same directory, but a start reads no state from them. They are exports
//! for the user, so the daemon's operations write them.
//!
//! # Writes
//!
//! The protocol crates decide what to store, and the daemon passes that on as a [`Request`]. The replicated
//! state and the DHT's records each have a thread that commits them, and reports the result as an event.
//! So a large file doesn't delay a small write, and no disk delays the membership.
//!
//! # Layers
//!
//! Each module imports only those that are listed before it.
//!
//! | module | contents |
//! |---|---|
//! | `layout` | the names of the files, and what a start, a join and a leave do with each |
//! | `error`, `disk` | the errors for the caller, and those for the node |
//! | [`plain_file`] | appending to a file, and replacing it, without an fsync |
//! | `side_file` | saving a small file in the background when it has changed: [`SideFile`] |
//! | [`mail`] | the letters on a relay server's disk, or in a user's folder |
//! | `rows` | values with a checksum |
//! | `database` | opening and verifying a redb database, and reading a damaged one |
//! | [`mod@format`] | the conversion of an earlier release's files |
//! | `repair` | swapping a damaged database for a new one |
//! | `members` | the members' signed records, and the access list |
//! | [`unsent`] | keys that the overlay lacks, as JSON lines for a later import |
//! | `past` | the values that were replaced or deleted |
//! | `dht` | the DHT's records in a database, and a file for each blob |
//! | `state` | the replicated state: a journal, a database with its checkpoints, and [`salvaged`] stores |
//! | `data_dir` | the lock, keys and credentials; moving the files at a join or a leave |
//! | `storage` | the order in which the files are opened, checked, repaired and closed |

mod data_dir;
mod database;
mod dht;
mod disk;
mod error;
pub mod format;
#[doc(hidden)]
pub mod fuzzing;
mod layout;
pub mod mail;
mod members;
mod past;
pub mod plain_file;
mod repair;
mod rows;
mod side_file;
mod state;
mod storage;
pub mod unsent;

pub use data_dir::{Credentials, DataDir, Disposal, LockHolder, restrict_to_owner};
pub use dht::{ExaminedRecords, RecordStorageEvent};
pub use error::{ErrorKind, StoreError};
pub use layout::{DataFile, FileGroup, replaced_file_name};
pub use past::{Past, TimedWrite};
pub use side_file::{SideContent, SideFile};
pub use state::{Backup, Compacted, ExaminedStore, RedeemOutcome, Snapshot, StorageEvent, salvaged};
pub use storage::{Loader, Notice, Opened, Request, Saver, Storage};
