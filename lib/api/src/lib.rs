//! The HTTP API's request and reply types, its errors and exit codes, and a client.
//!
//! The API is HTTP/JSON on a daemon's Unix socket, with server-sent events for streams. The CLI, the web page
//! and curl all use it, and nothing else reaches a daemon. The daemon replies with these types, the CLI reads
//! them, and this crate's tests pin their JSON.
//!
//! # JSON conventions
//! - Every reply is one object whose `"schema"` is `chinwag.NAME/VERSION` ([`Schema`]). Fields may be added
//!   within a version, so clients ignore unknown fields.
//! - The routes in `docs/src/reference/formats.md` never lose a field or change its meaning. The others may
//!   change before 1.0.
//! - Keys are `snake_case` with their unit last: `uptime_ms`, `expires_unix_ms`.
//! - Ids, digests and generations are text: they have more digits than a JSON number keeps in most languages.
//! - A value is bytes. A single value is `"value"` if it is UTF-8 and `"value_base64"` if not; in a list, a
//!   value is a string or `{"base64": "…"}` ([`Bytes`]).
//! - An error is `chinwag.error/1` ([`Failure`]), whose kind decides the HTTP status and the exit code
//!   ([`Kind`]).
//!
//! | request | reply |
//! |---|---|
//! | `GET /v1/version` | [`Version`] |
//! | `GET /v1/status` | [`Status`] |
//! | `GET /v1/members` | [`Members`] |
//! | `GET /v1/explain/NAME`, with a member's name, id, or the beginning of its id | [`Explanation`] |
//! | `GET /v1/reach` | [`Reach`] |
//! | `GET /v1/timeline?since_unix_s=&rows=REV` | [`History`] |
//! | `GET /v1/writes?limit=` | [`Writes`] |
//! | `GET /v1/keys/KEY?json&field=&siblings&token=` | [`Cell`] |
//! | `GET /v1/keys?values&pattern=&contains=&search=&conflicts&siblings&limit=&cursor=&token=` | [`Cells`] |
//! | `GET /v1/keys?pattern=&conflicts&limit=&cursor=&token=` | [`Keys`] |
//! | `GET /v1/keys/KEY?field=&token=` | the plain value |
//! | `PUT /v1/keys/KEY?field=&wait=&ttl_ms=&ephemeral`, the value as its body; `DELETE /v1/keys/KEY?field=&wait=&undo` | [`WriteReply`] |
//! | `POST /v1/write` [`WriteRequest`] | [`WriteReply`] |
//! | `POST /v1/delete` [`DeleteRequest`] | [`WriteReply`] |
//! | `POST /v1/barrier` | [`Barrier`] |
//! | `POST /v1/import?` [`ImportQuery`], an export as its body | [`Imported`] |
//! | `GET /v1/watch?pattern=&current&position=` | server-sent [`WatchItem`] |
//! | `GET /v1/events?level=&since_unix_ms=` | server-sent [`NodeEvent`] |
//! | `GET /v1/logs/NAME?` [`LogQuery`], with a member's name, id, or the beginning of its id | [`LogPage`] |
//! | `GET /v1/services` | [`Catalog`] |
//! | `PUT /v1/services/ID` [`Registration`] | [`Instance`] |
//! | `DELETE /v1/services/ID` | [`Deregistered`] |
//! | `POST /v1/init` [`InitRequest`] | [`InitReply`] |
//! | `POST /v1/invite` [`InviteRequest`] | [`InviteReply`] |
//! | `POST /v1/join` [`JoinRequest`] | [`JoinReply`] |
//! | `POST /v1/connect` [`ConnectRequest`] | [`ConnectReply`] |
//! | `GET /v1/relays` | [`Relays`] |
//! | `PUT /v1/relays/ADDRESS?mail=`, `DELETE /v1/relays/ADDRESS` | [`Relay`] |
//! | `GET /v1/leave` | [`PendingHandoff`] |
//! | `POST /v1/leave` [`LeaveRequest`] | [`LeaveReply`] |
//! | `POST /v1/stop` [`StopRequest`] | [`StopReply`] |
//! | `GET /v1/config`, `POST /v1/config/reload` | [`Settings`] |
//! | `GET /v1/doctor` | [`Doctor`] |
//! | `GET /v1/check?blobs` | [`Check`] |
//! | `POST /v1/compact` | [`Compacted`] |
//! | `POST /v1/accept-loss` | [`LossAccepted`] |
//! | `POST /v1/snapshot` | [`SnapshotTaken`] |
//! | `GET /v1/grants` | [`Grants`] |
//! | `POST /v1/grants` [`GrantRequest`] | [`GrantRow`] |
//! | `POST /v1/evict` [`EvictRequest`] | [`Evicted`] |
//! | `GET /v1/convergence?online&keys&began=&timeout_ms=` | [`Convergence`] |
//! | `GET /v1/diff/NAME`, with a member's name, id, or the beginning of its id | [`Diff`] |
//! | `GET /v1/answers/KEY?field=` | [`Answers`] |
//! | `GET /v1/trace/KEY?field=` | [`Trace`] |
//! | `GET /v1/past` | [`KeyChanges`] |
//! | `GET /v1/past/KEY?field=` | [`Past`] |
//! | `DELETE /v1/past/KEY?field=` | [`PastCleared`] |
//! | `GET /v1/files?pattern=&removed&copies`, `GET /v1/files/NAME/versions` | [`Files`] |
//! | `PUT /v1/files/NAME?ttl_ms=&wait=&timeout_ms=`, the file as its body; `POST /v1/files/NAME/restore` | [`FileStored`] |
//! | `GET /v1/files/NAME?offset=&timeout_ms=`, with a name or a hash | the file, as `application/octet-stream` |
//! | `DELETE /v1/files/NAME?purge` | [`FileRemoved`] |
//! | `POST /v1/dht/write` [`DhtWrite`] | [`DhtWritten`] |
//! | `GET /v1/dht/cells/KEY?quorum=&siblings&trace&lookup&timeout_ms=` | [`DhtCell`] |
//! | `GET /v1/dht/find/cell/KEY`, `GET /v1/dht/find/blob/HASH` | [`DhtFound`] |
//! | `POST /v1/dht/blobs?ttl_ms=&wait=&timeout_ms=`, the blob as its body | [`DhtBlob`] |
//! | `GET /v1/dht/blobs/HASH?timeout_ms=` | the blob, as `application/octet-stream` |
//! | `GET /v1/dht/positions` | [`DhtPositions`] |
//! | `GET /v1/dht/buckets` | [`DhtBuckets`] |
//! | `GET /v1/dht/records?pattern=&contains=&kind=&limit=&cursor=` | [`DhtRecords`] |
//! | `POST /v1/lab/cut` [`LabCut`] | [`LabCut`] |
//! | `GET /metrics` | OpenMetrics text |
//! | `GET /healthz`, `GET /readyz` | 200 or 503, with [`Health`] |

#![warn(missing_docs)]

pub mod answers;
pub mod bytes;
pub mod cell;
pub mod check;
#[cfg(feature = "client")]
pub mod client;
pub mod columns;
pub mod compact;
pub mod config;
pub mod convergence;
pub mod convert;
pub mod dht;
pub mod diff;
pub mod doctor;
pub mod dotenv;
pub mod english;
pub mod event;
pub mod explain;
pub mod export;
pub mod failure;
pub mod file;
pub mod grants;
pub mod history;
pub mod human;
pub mod import;
pub mod index;
pub mod json;
mod kad;
pub mod lab;
pub mod leave;
pub mod lines;
pub mod log;
pub mod loss;
pub mod mail;
pub mod member;
pub mod overlay;
pub mod past;
pub mod paths;
pub mod precondition;
pub mod reach;
pub mod relay;
pub mod room;
pub mod runtime;
pub mod schema;
pub mod service;
pub mod snapshot;
pub mod status;
pub mod text_file;
pub mod trace;
pub mod write;

#[cfg(test)]
mod golden;

pub use answers::{Answer, Answers, MemberAnswer, ValueComparison};
pub use bytes::{Base64, Bytes};
pub use cell::{
    Cell, CellQuery, Cells, CellsQuery, Content, Count, Expiry, KeyQuery, KeyRow, Keys, KeysQuery,
    Kind as CellKind, Sibling, Token,
};
pub use check::{Check, CheckQuery, CheckedRecords, CheckedStore};
pub use chinwag_base::{BlobHash, Digest, Pattern};
#[cfg(feature = "client")]
pub use client::Client;
pub use compact::{CompactQuery, Compacted};
pub use config::{Setting, SettingSource, Settings};
pub use convergence::{Convergence, ConvergenceQuery};
pub use dht::{
    DhtBlob, DhtBlobQuery, DhtCell, DhtCellQuery, DhtFound, DhtKind, DhtOp, DhtRecords, DhtRecordsQuery,
    DhtResponse, DhtRow, DhtStatus, DhtTimeQuery, DhtTraceEntry, DhtWrite, DhtWritten,
};
pub use diff::{Diff, DiffKey, DiffWriter};
pub use doctor::{CheckStatus, Doctor, Finding};
pub use event::{AppliedOp, Change, EventsQuery, NodeEvent, Position, Ready, Reset, WatchItem, WatchQuery};
pub use explain::{EvidenceEntry, EvidenceKind, ExplainQuery, Explanation, FailedDial, PhiSample, Silences};
pub use failure::{Exit, Failure, Kind, on_member};
pub use file::{
    FileFetched, FileGetQuery, FileInfo, FilePutQuery, FileRemoveQuery, FileRemoved, FileStored, Files,
    FilesQuery,
};
pub use grants::{EvictRequest, Evicted, GrantRequest, GrantRow, Grants, Renewed};
pub use history::{
    History, HistoryColumns, HistoryMember, HistoryQuery, HistoryRows, HistorySince, LatestWrite,
    WholeHistory, WriteStage, Writes, WritesQuery,
};
pub use import::{
    Existing, ImportFormat, ImportQuery, Imported, KeyList, LastWrite, PlannedChange, ReplacedKey, SkipReason,
};
pub use index::{Endpoint, Index};
pub use kad::{
    DhtBucket, DhtBucketMember, DhtBuckets, DhtLookup, DhtLookupStep, DhtPosition, DhtPositions, LookupCause,
};
pub use lab::LabCut;
pub use leave::{LeaveReply, LeaveRequest, PendingHandoff, SoleVersion};
pub use log::{LogPage, LogQuery};
pub use loss::{AcceptLossQuery, LossAccepted, SavedFile};
pub use mail::{Delivery, Mail, Place};
pub use member::{FormerMember, Member, MemberState, Members, MembersQuery, RemovalReason, Via};
pub use overlay::{
    ConnectReply, ConnectRequest, InitReply, InitRequest, InviteReply, InviteRequest, Inviter, JoinReply,
    JoinRequest, Overlay, StopReply, StopRequest, Unsent, UnsentDeletion, UnsentOrigin,
};
pub use past::{FileChange, KeyChange, KeyChanges, KeyChangesQuery, Past, PastCleared, PastWrite};
pub use reach::{Reach, ReachAnswer, ReachFailure, ReachMember, UnreachableMember};
pub use relay::{Relay, RelayQuery, RelayState, Relays};
pub use room::{NoRoom, Room};
pub use schema::{Schema, escape_unprintable, from_json, to_json, to_printable_json};
pub use service::{
    Catalog, CatalogMember, CheckDefinition, CheckKind, Deregistered, HealthCheck, HealthStatus, Instance,
    Probe, Registration, Service, Weights,
};
pub use snapshot::SnapshotTaken;
pub use status::{
    Counts, Gossip, Health, KadGatewayStatus, OfflineMember, Phi, Problem, ReachKind, Reachability,
    Receiving, StateTransfer, Status, SyncCount, UnconfirmedEviction, UnreplicatedFiles, Version,
};
pub use trace::{Trace, TraceMember, TracePath};
pub use write::{
    Barrier, Condition, DeleteRequest, KeyWriteQuery, Operation, Outcome, ReplacedValue, Wait, WriteOp,
    WriteReply, WriteRequest,
};
