//! The table of all events of the log.
//!
//! A row has the event's variant and name, its [`Area`], its usual level and the others that it can have, its
//! [`Sharing`], and its [`EventRule`]s. Each field is `shared` with the other members or `private`, and has a
//! type and its [`FieldRole`]s. The log prints the fields in this order. The row's comment is for the book.
//!
//! An event is a warning only if a person should act. What a laptop meets on a normal day is `info` or `debug`.
//!
//! People read an everyday event as a sentence, which is in `lib/api/src/log/sentence.rs`.
//!
//! Keep a field private if it has an invite, a path, a setting, a value, or the free text of an error.

use super::Level;
use super::declaration::{Area, Declaration, EventRule, Field, FieldRole, Sharing, events};
use super::values::{FieldWriter, LoggedEffect, LoggedOp, MemberNames};
use crate::TracePath;
use chinwag_base::{Digest, Generation, NodeId, Role};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A text that is part of the program.
type Word = &'static str;

events! {
    /// The daemon is ready; earlier warnings about links, sockets and settings have ended.
    DaemonStarted = "daemon.started", Daemon, Info, Shared {
        shared name: String,
        private overlay: String,
        shared release: Word,
        private pid: u32,
        private next: Word,
    };
    /// The daemon cannot continue, and why.
    DaemonFailed = "daemon.failed", Daemon, Error, Redacted { private why: String };
    /// The daemon has closed its store.
    DaemonStopped = "daemon.stopped", Daemon, Info, Shared;
    /// The daemon cannot do its work: see [health](../monitoring.md#health).
    DaemonUnhealthy = "daemon.unhealthy", Daemon, Warn, Redacted {
        shared kinds: Vec<Word>,
        private problems: String,
    };
    /// The daemon can do its work again.
    DaemonHealthy = "daemon.healthy", Daemon, Info, Shared [Ends(DaemonUnhealthy)];
    /// Older events up to this level were dropped; warnings stay longer than writes.
    LogTruncated = "log.truncated", Daemon, Info | Debug | Warn | Error, Shared { shared lost: String };
    /// The `variable` with a filter for the log doesn't parse, so the default filter applies.
    FilterIgnored = "filter.ignored", Daemon, Warn, Redacted { private variable: Word, private why: String };
    /// A member is new, with its `role` and the admin that it was `invited_by`.
    MemberJoined = "member.joined", Membership, Info, Shared [RunsHook, CommonFact] {
        shared name: String [Subject],
        shared id: NodeId [Id],
        private incarnation: Option<u64> [Measured],
        private generation: Option<Generation>,
        shared role: Role,
        private invited_by: String,
    };
    /// A member is found after a start, or is back after being `away`. This daemon may have that from another
    /// member, which vouches for a silent member until its verdict.
    MemberAlive = "member.alive", Membership, Info | Debug, Shared [RunsHook, CommonFact, Lasting] {
        shared name: String [Subject],
        shared id: NodeId [Id],
        private incarnation: Option<u64> [Measured],
        private generation: Option<Generation>,
        private unstable: bool [Routine, IfSet],
        shared away_ms: Option<Duration>,
    };
    /// This daemon has started, and no member has answered, though the `missing` ones hadn't stopped.
    MemberUnreached = "member.unreached", Membership, Info, Shared { shared missing: MemberNames };
    /// A member has other tags.
    MemberTagged = "member.tagged", Membership, Info, Private [RunsHook, CommonFact] {
        private name: String [Subject],
        private tags: String,
        private id: NodeId [Id],
    };
    /// A member, or this daemon, has had other IP addresses for two seconds.
    MemberMoved = "member.moved", Membership, Debug, Private [RunsHook, CommonFact] {
        private name: String [Subject],
        private addresses: Vec<String>,
        private id: NodeId [Id],
    };
    /// A member is suspected: `by` this member, with this phi; `debug`, like its end, while the link is
    /// `unstable`. With `after_sleep` it is `debug` too: the member hasn't answered since this machine woke up.
    MemberSuspect = "member.suspect", Membership, Info | Debug, Shared [RunsHook, CommonFact] {
        shared name: String [Subject],
        shared id: NodeId [Id],
        private incarnation: Option<u64> [Measured],
        private generation: Option<Generation>,
        shared phi: f64 [Measured],
        shared by: String [Measured],
        shared unverified: bool [IfSet],
        private unstable: bool [Routine, IfSet],
        private after_sleep: bool [Routine, IfSet],
        shared connection: Option<Word> [Measured],
    };
    /// A member is declared down after being `silent`; `unverified` if too few other members could confirm
    /// that. With `connection=refused`, its address has refused a connection of this daemon or of a prober,
    /// so phi rises without a wait. With `before_start`, it was online when this daemon last ran, and has not
    /// answered since, while others have. `debug` if this absence was logged already.
    MemberDown = "member.down", Membership, Info | Debug, Shared [RunsHook, CommonFact, Lasting] {
        shared name: String [Subject],
        shared id: NodeId [Id],
        private incarnation: Option<u64> [Measured],
        private generation: Option<Generation>,
        shared phi: Option<f64> [Measured],
        shared silent_ms: Option<Duration>,
        shared by: Option<String> [Measured],
        shared unverified: bool [IfSet],
        shared time: Option<Word>,
        shared before_start: bool [IfSet],
        shared connection: Option<Word>,
    };
    /// The link to a member was silent `count` times in ten minutes, for `mean` on average; the member is now
    /// `down_after` this time. If the name is that of this daemon, it has lost all its peers at once so
    /// often.
    LinkUnstable = "link.unstable", Membership, Debug, Private {
        private name: String [Subject],
        private id: NodeId [Id],
        private count: u32,
        private mean_ms: Duration,
        private down_after_ms: Duration,
    };
    /// Such a link has had no silence for ten minutes.
    LinkSteady = "link.steady", Membership, Debug, Private {
        private name: String [Subject],
        private id: NodeId [Id],
    };
    /// A member was shut down; it stays a member.
    MemberStopped = "member.stopped", Membership, Info, Shared [RunsHook, CommonFact, Lasting] {
        shared name: String [Subject],
        shared id: NodeId [Id],
        shared time: Option<Word>,
    };
    /// A member has left the overlay permanently.
    MemberLeft = "member.left", Membership, Info, Shared [RunsHook, CommonFact] {
        shared name: String [Subject],
    };
    /// A member has another role.
    MemberGranted = "member.granted", Membership, Info, Shared [CommonFact] {
        shared name: String [Subject],
        shared role: Role,
    };
    /// An admin has evicted a member.
    MemberEvicted = "member.evicted", Membership, Info, Shared [RunsHook, CommonFact, Lasting] {
        shared name: String [Subject],
        shared by: String,
    };
    /// The node `name` is a member although `by` has evicted it: [evict or pardon
    /// it](../members.md#an-eviction-has-no-effect).
    EvictionUnsettled = "eviction.unsettled", Membership, Warn, Shared {
        shared name: String [Subject],
        shared by: String,
        shared id: NodeId [Id],
    };
    /// It was evicted or pardoned.
    EvictionSettled = "eviction.settled", Membership, Info, Shared [Ends(EvictionUnsettled)] {
        shared name: String [Subject],
        shared id: NodeId [Id],
    };
    /// With `--leave-on-terminate`, the handoff failed and the daemon stays a member, or the leave is
    /// unconfirmed.
    LeaveFailed = "leave.failed", Membership, Warn, Redacted { private why: String };
    /// With `--leave-on-terminate`, the daemon has left and keeps its data in `archive`, because no remaining
    /// member can restore these removed `versions` of files.
    LeaveKept = "leave.kept", Membership, Warn, Redacted { private versions: u64, private archive: PathBuf };
    /// The file `members` is gone; another member sends the list again.
    MembersMissing = "members.missing", Membership, Warn, Redacted {
        private path: PathBuf,
        private why: Word,
    };
    /// Two live members have the same name; use their ids.
    MemberNameConflict = "member.name_conflict", Membership, Warn, Shared [RunsHook, CommonFact] {
        shared name: String [Subject],
        shared first: String,
        shared second: String,
        private id: NodeId [Id],
    };
    /// One of them was renamed or removed.
    NamesDistinct = "names.distinct", Membership, Info, Shared [Ends(MemberNameConflict)] {
        shared name: String [Subject],
    };
    /// A peer sent an invalid record of a member, and why.
    MemberRecordRefused = "member.record_refused", Membership, Warn, Redacted [CommonFact] {
        shared peer: String,
        private name: String [Subject],
        private why: String,
    };
    /// This daemon has joined an `overlay`, with this `role`.
    SelfJoined = "self.joined", Membership, Info, Private { private overlay: String, private role: Role };
    /// Other members suspected this daemon, and it has refuted that.
    SelfRefuted = "self.refuted", Membership, Debug, Private { private incarnation: u64 [Measured] };
    /// This process did not run for a while; `debug` below a second.
    SelfStalled = "self.stalled", Membership, Info | Debug, Shared { shared lasted_ms: u64 };
    /// This machine was suspended, or this process did not run for more than 30 s.
    SelfSlept = "self.slept", Membership, Info, Shared { shared lasted_ms: u64 };
    /// Members remember a higher generation of this daemon, as after a restore; its node restarts above it.
    SelfOutdated = "self.outdated", Membership, Warn, Redacted { private generation: Generation };
    /// Another live process has this daemon's key; the older one stops.
    SelfConflict = "self.conflict", Membership, Error, Redacted { private generation: Generation };
    /// A peer has another view of the members; they compare.
    ViewDiverged = "view.diverged", Membership, Debug, Private {
        private peer: String,
        private digest: Digest [State],
    };
    /// This daemon has sent or received a ping of SWIM.
    SwimPing = "swim.ping", Membership, Trace, Private {
        private from: String,
        private to: String,
        private sequence: u64,
    };
    /// The answer to the ping with this `sequence`.
    SwimAck = "swim.ack", Membership, Trace, Private {
        private from: String,
        private to: String,
        private sequence: u64,
    };
    /// An indirect probe: one member asks another to ping the `subject`, which has not answered.
    SwimPingReq = "swim.ping_req", Membership, Trace, Private {
        private from: String,
        private to: String,
        private subject: String,
    };
    /// The `result` of an indirect probe: `alive`, `silent` or `refused`.
    SwimProbed = "swim.probed", Membership, Trace, Private {
        private from: String,
        private to: String,
        private subject: String,
        private result: Word,
    };
    /// A client of this daemon has written.
    WriteLocal = "write.local", Gossip, Info, Shared [LoggedByAuthor] {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
        shared op: Option<LoggedOp> [Op],
        shared unchanged: bool [IfSet],
    };
    /// A write `from` another member is visible here; `delay` is by the two machines' clocks. With
    /// `overwritten`, a later write had arrived first, so reads never show this one.
    /// With `by=anti-entropy`, this daemon had missed the write, and has fetched it; with `by=mail`, it has
    /// read it in a letter. With `survives`, the write is a delete, and the key keeps content that its writer had not seen.
    WriteReceived = "write.received", Gossip, Info, Shared [ReceiptOf(WriteLocal)] {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
        shared op: Option<LoggedOp> [Op],
        shared from: Option<String> [Author],
        shared delay_ms: Option<u64> [Delay],
        shared overwritten: bool [IfSet],
        shared by: Option<Word> [Detour],
        shared unchanged: bool [IfSet],
        shared survives: bool [IfSet],
    };
    /// A state transfer from `peer` has changed a key. The line has only the result of the writes that this
    /// daemon missed, and not their order; `from` is absent if the writer is unknown, as for a removal.
    WriteTransferred = "write.transferred", Gossip, Info, Shared {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
        shared op: Option<LoggedOp> [Op],
        shared from: Option<String> [Author],
        shared delay_ms: Option<u64> [Delay],
        shared peer: String,
        shared overwritten: bool [IfSet],
    };
    /// The numbers of these three within a second, and their `keys`, under load.
    Writes = "writes", Gossip, Info, Shared {
        shared local: u64 [IfSet],
        shared received: u64 [IfSet],
        shared transferred: u64 [IfSet],
        shared from: MemberNames [Author],
        shared keys: Vec<String> [Keys],
    };
    /// Each write, also under load, with the `path` that it took; the only line for a removal of `expired`
    /// values.
    WriteApplied = "write.applied", Gossip, Debug, Private {
        private key: String [Subject, Keys],
        private origin: Option<String>,
        private dot: Option<String>,
        private age_ms: u64,
        private path: TracePath,
        private op: Option<LoggedOp> [Op],
        private overwritten: bool [IfSet],
        private effect: Option<Box<LoggedEffect>>,
        private from: Option<String> [Author],
        private unchanged: bool [IfSet],
        private expired: bool [IfSet],
    };
    /// Concurrent writes have left several values on a key, the one `shown` and `also` others, or several
    /// `types`.
    Conflict = "conflict", Gossip, Warn, Shared {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
        shared shown: Option<String> [Author],
        shared also: MemberNames,
        shared types: Vec<Word> [IfSet],
        private r#try: String [Measured, Redundant],
    };
    /// The conflict is resolved.
    ConflictResolved = "conflict.resolved", Gossip, Info, Shared [Ends(Conflict)] {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
    };
    /// A peer has connected, or is alive again.
    SyncBegan = "sync.began", Gossip, Debug, Private;
    /// This daemon and such peers hold each other's writes.
    SyncDone = "sync.done", Gossip, Debug, Private {
        private peer: MemberNames,
        private received: u64,
        private sent: u64,
        private by: Word,
        private after_ms: Duration,
    };
    /// Values of a key may have been hidden or shown again, because of a lease.
    LeaseToggled = "lease.toggled", Gossip, Trace, Private { private key: String [Subject, Keys] };
    /// All members are known to hold the same state. They were `apart` for this long, `took` is the time
    /// since all were reachable, and in JSON `after_ms` that since the first write that one of them was
    /// missing; `debug` after a mere expiry.
    Converged = "converged", Gossip, Info | Debug, Shared {
        shared members: usize,
        shared of: usize,
        shared keys: usize [Redundant],
        shared digest: Digest [State],
        shared apart_ms: Option<Duration>,
        shared after_ms: Duration,
        shared took_ms: Duration,
    };
    /// The online `members` hold the same state, and the `missing` ones are offline; `of` counts both. With
    /// one member, this daemon reaches no other.
    ConvergedOnline = "converged.online", Gossip, Info | Debug, Shared {
        shared members: usize,
        shared of: usize,
        shared missing: MemberNames,
        shared digest: Digest [State],
    };
    /// Each of the `members` has had these `writes` on its disk, although some member is offline now. The
    /// writes are `from` these members, to these `keys` and to the `lists` of files or services, and the oldest
    /// has taken up to `after`, by its writer's clock, as far as this daemon still knows. The members `behind`
    /// aren't known to have up to `unconfirmed` other writes, to `unconfirmed_keys` and `unconfirmed_lists`. A
    /// value that has expired doesn't count. If no member is behind, the line has the members that
    /// are `offline`, and `unseen` for up to this time. `debug` after a mere expiry.
    ConvergedKnown = "converged.known", Gossip, Info | Debug, Shared {
        shared members: usize,
        shared writes: u64,
        shared from: Vec<String> [IfSet],
        shared keys: Vec<String> [Keys, IfSet],
        shared lists: Vec<Word> [IfSet],
        shared after_ms: Option<Duration>,
        shared behind: MemberNames,
        shared unconfirmed: u64 [IfSet],
        shared unconfirmed_keys: Vec<String> [IfSet],
        shared unconfirmed_lists: Vec<Word> [IfSet],
        shared offline: MemberNames,
        shared unseen_ms: Option<Duration>,
    };
    /// A difference with a connected member has made no progress for a minute.
    SyncStuck = "sync.stuck", Gossip, Warn, Shared {
        shared peer: String [Peer],
        shared they_lack: u64,
        shared we_lack: u64,
        shared lasted_ms: Duration,
        shared id: NodeId [Id],
    };
    /// Both have the same state again.
    SyncResumed = "sync.resumed", Gossip, Info, Shared [Ends(SyncStuck)] {
        shared peer: String,
        shared id: NodeId [Id],
    };
    /// The live members no longer hold the same state.
    Diverged = "diverged", Gossip, Debug, Private { private digest: Digest [State] };
    /// A peer is missing writes, and how many.
    SyncBehind = "sync.behind", Gossip, Debug, Private { private peer: String, private ops: u64 };
    /// An exchange with a peer has ended: entries sent and received.
    SyncRound = "sync.round", Gossip, Debug | Trace, Private {
        private peer: String,
        private equal: bool,
        private sent: usize,
        private received: usize,
        private after_ms: Duration,
    };
    /// An exchange has not ended, and why.
    SyncAbandoned = "sync.abandoned", Gossip, Debug, Private { private peer: String, private why: String };
    /// This daemon was away for longer than the other members' logs reach and receives a state transfer:
    /// the keys `copied` so far, and the total in `of`.
    TransferProgress = "transfer.progress", Gossip, Info, Shared {
        shared peer: String,
        shared copied: usize,
        shared of: Option<usize>,
    };
    /// A state transfer has ended.
    TransferDone = "transfer.done", Gossip, Info, Shared {
        shared peer: String,
        shared copied: usize,
        shared after_ms: Duration [Redundant],
    };
    /// A state transfer from this peer has deleted `keys` keys here, and given `overwritten` others a new
    /// value (`info` if that is all); `file` has their former content ([Keys have
    /// disappeared](../troubleshooting.md#keys-have-disappeared)).
    StateReplaced = "state.replaced", Gossip, Warn | Info, Shared {
        shared peer: String,
        shared keys: usize,
        shared overwritten: usize,
        private file: String,
    };
    /// This daemon has lost writes to unknown keys (`lost`), and [refuses to read
    /// keys](../troubleshooting.md#a-store-is-lost-or-damaged).
    StateIncomplete = "state.incomplete", Gossip, Error, Shared { shared lost: Word };
    /// The incomplete state was ended `by` `peers` or `accept-loss`.
    StateComplete = "state.complete", Gossip, Info, Shared [Ends(StateIncomplete)] {
        shared by: Word [Detail(1)],
    };
    /// A state transfer from a peer was refused, and why.
    TransferRefused = "transfer.refused", Gossip, Warn, Redacted {
        shared peer: String [Peer],
        private why: String,
    };
    /// Two members have equal clocks and unequal digests: please report it.
    StateCorrupt = "state.corrupt", Gossip, Error, Redacted {
        shared peer: String,
        private ours: Digest,
        private theirs: Digest,
    };
    /// A peer's clock is more than half a second ahead of this one.
    ClockAhead = "clock.ahead", Gossip, Warn, Shared {
        shared peer: String [Peer],
        shared ahead_ms: u64,
        shared id: NodeId [Id],
    };
    /// Its writes have the right time again.
    ClockCorrected = "clock.corrected", Gossip, Info, Shared [Ends(ClockAhead)] {
        shared peer: String,
        shared id: NodeId [Id],
    };
    /// A write from a peer was refused, and why.
    EntryRefused = "entry.refused", Gossip, Warn, Redacted {
        shared peer: String [Peer],
        private dot: String,
        private why: String,
    };
    /// `author` has signed two versions of one write, and members hold different values: evict it.
    WriteForked = "write.forked", Gossip, Error, Redacted { shared author: String, private dot: String };
    /// A member has removed or covered writes that this node hadn't made; it doesn't use their numbers,
    /// `from` to `to`.
    WritesSkipped = "writes.skipped", Gossip, Warn, Redacted { private from: u64, private to: u64 };
    /// A peer sent more entries than the queue holds; the rest is fetched later.
    EntriesDropped = "entries.dropped", Gossip, Debug, Private {
        private peer: String [Peer],
        private entries: usize,
    };
    /// Letters with this `count` of new writes, or with all that is missing of these `files`, wait for a member (`to`)
    /// at the `carrier`: a relay's address, or `folder`.
    MailLeft = "mail.left", Gossip, Info, Shared {
        shared to: String [Subject],
        shared count: u64 [IfSet],
        shared files: Vec<String> [Keys, IfSet],
        shared carrier: String,
    };
    /// The letters `from` a member have brought this many new `writes`.
    MailRead = "mail.read", Gossip, Debug, Private {
        private from: String,
        private writes: u64,
        private carrier: String,
    };
    /// A letter is damaged or forged, and is skipped. The sender posts its content again.
    MailDamaged = "mail.damaged", Gossip, Info, Shared { shared peer: String [Peer], shared carrier: String };
    /// A letter has another version of the `protocol`: `upgrade` chinwag on that machine.
    MailIncompatible = "mail.incompatible", Gossip, Warn, Shared {
        shared peer: String [Peer],
        shared protocol: u16,
        shared upgrade: String,
    };
    /// Mail can't bring all writes that `peer` lacks, or with `behind` that this daemon lacks. Both must be online
    /// together once.
    MailMustMeet = "mail.must_meet", Gossip, Warn, Shared { shared peer: String [Peer], shared behind: bool [IfSet] };
    /// A `carrier` of mail fails, and why; `info` if a folder is only absent or silent, and `debug` if a relay is.
    MailInterrupted = "mail.interrupted", Gossip, Warn | Info | Debug, Shared {
        shared carrier: String [Subject],
        shared why: String,
    };
    /// That carrier works again; `debug` if its failure was.
    MailRestored = "mail.restored", Gossip, Info | Debug, Shared [Ends(MailInterrupted)] {
        shared carrier: String [Subject],
    };
    /// The `--on-member` command failed, with the first line of its standard error.
    HookFailed = "hook.failed", Daemon, Warn, Redacted { private of: String, private why: String };
    /// The command is too slow, so it skips an event, and `suppressed` more. It still gets each member's
    /// latest event of each kind.
    HookDropped = "hook.dropped", Daemon, Warn, Redacted;
    /// A file has a name here; `from` another member if it was put there.
    FilePut = "file.put", Dht, Info, Shared [LoggedByAuthor] {
        shared name: String [Subject, Keys],
        shared bytes: u64,
        shared from: Option<String> [Author],
        shared by: Option<Word> [Detour, Detail(1)],
    };
    /// Other members have sent the last chunk that this daemon must store of a file; `size` is less than the
    /// file if it owns only some.
    FileReceived = "file.received", Dht, Info, Shared {
        shared name: String [Subject, Keys],
        shared bytes: u64,
    };
    /// This daemon has learned that `count` `files` that it has put are on all their `owners`.
    FileReplicated = "file.replicated", Dht, Info, Shared {
        shared files: Vec<String> [Keys],
        shared count: usize,
        shared owners: usize,
    };
    /// This daemon has [adopted](../files.md#chunks-without-an-index) `blobs` of a file.
    FileAdopted = "file.adopted", Dht, Info, Shared {
        shared name: String [Subject, Keys],
        shared blobs: u64,
    };
    /// A file was removed, here or `from` another member.
    /// With `by=state-transfer` or `by=later-write`, the member that has removed it may be unknown.
    FileRemoved = "file.removed", Dht, Info, Shared [LoggedByAuthor] {
        shared name: String [Subject, Keys],
        shared from: Option<String> [Author],
        shared by: Option<Word> [Detour, Detail(1)],
    };
    /// Concurrent puts have left several files with one name: `chinwag file ls` lists them.
    FileConflict = "file.conflict", Dht, Warn, Shared {
        shared name: String [Subject, Keys],
        shared shown: String [Author],
        shared also: MemberNames,
    };
    /// The conflict is resolved.
    FileResolved = "file.resolved", Dht, Info, Shared [Ends(FileConflict)] {
        shared name: String [Subject, Keys],
    };
    /// A chunk of a file is stored here.
    ChunkReceived = "chunk.received", Dht, Trace, Private;
    /// This daemon has stored a record for its own client; only owners store and log a record.
    RecordPut = "record.put", Dht, Info, Shared [LoggedByAuthor] { shared key: String [Subject, Keys] };
    /// This daemon has stored a record that another member has sent; its new value is `from` this writer.
    RecordReceived = "record.received", Dht, Info, Shared [ReceiptOf(RecordPut)] {
        shared key: String [Subject, Keys],
        shared from: String [Author],
    };
    /// As these two, if the change has deleted the record.
    RecordRemoved = "record.removed", Dht, Info, Shared [LoggedByAuthor] {
        shared key: String [Subject, Keys],
        shared from: Option<String> [Author],
    };
    /// As `conflict`, for a record.
    RecordConflict = "record.conflict", Dht, Warn, Shared {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
        shared shown: Option<String> [Author],
        shared also: MemberNames,
        private r#try: String [Measured, Redundant],
    };
    /// The conflict is resolved.
    RecordResolved = "record.resolved", Dht, Info, Shared [Ends(RecordConflict)] {
        shared key: String [Subject, Keys],
        shared field: Vec<String> [KeyPath, IfSet],
    };
    /// An owner has stored the records and chunks that it needed: the owner (`to`), their number and `size`,
    /// and the time.
    HandoffDone = "handoff.done", Dht, Debug, Private {
        private to: String [Peer],
        private records: usize,
        private bytes: usize,
        private after_ms: Duration [Detail(1)],
    };
    /// The chunks for an owner (`to`) wait, because a member (`by`) compares its keys or fetches missed ones.
    HandoffPaused = "handoff.paused", Dht, Debug, Private {
        private to: String [Peer],
        private by: String,
    };
    /// A record of the DHT was refused, and why.
    RecordRefused = "record.refused", Dht, Warn, Redacted {
        private key: String [Subject, Keys],
        shared peer: String,
        private why: String,
    };
    /// A record of the DHT is damaged on this disk; the other owners are asked for it.
    RecordDamaged = "record.damaged", Dht, Error, Shared {
        shared key: String [Subject, Keys],
        private why: String,
    };
    /// Another owner had the record, or its file is back on this disk.
    RecordRepaired = "record.repaired", Dht, Info, Shared [Ends(RecordDamaged)] {
        shared key: String [Subject, Keys],
    };
    /// No other owner had the record.
    RecordIrreparable = "record.irreparable", Dht, Error, Shared { shared key: String [Subject, Keys] };
    /// A Kademlia lookup has `asked` each `peer`; `debug` unless it was requested.
    /// It may have `found` new members.
    RecordLookup = "record.lookup", Dht, Info | Debug, Shared {
        shared key: String [Subject, Keys],
        shared cause: String,
        shared finished: bool,
        private asked: Option<usize>,
        shared peer: Vec<String>,
        shared found: Vec<String> [IfSet],
        shared after_ms: u64,
    };
    /// A read found owners with an older copy, and has updated them.
    RecordReadRepaired = "record.read_repaired", Dht, Debug, Private {
        private key: String [Subject, Keys],
        private owners: usize,
    };
    /// This daemon no longer owns these records; all of their owners have them.
    RecordDropped = "record.dropped", Dht, Debug, Private { private records: usize };
    /// Chunks were deleted: their files are purged or expired, or removed and the space is needed.
    RecordCollected = "record.collected", Dht, Debug, Private { private records: usize };
    /// Records have expired.
    RecordExpired = "record.expired", Dht, Debug, Private { private records: usize };
    /// A frame from a peer is not valid.
    FrameRefused = "frame.refused", Net, Warn, Redacted {
        shared peer: String [Peer],
        private lane: Option<String>,
        private why: String,
    };
    /// A present or former member was refused, or has refused this daemon; logged once in ten minutes for
    /// each member and reason.
    GrantRefused = "grant.refused", Net, Warn, Redacted {
        shared peer: String [Peer],
        private why: String,
        private address: Option<String>,
    };
    /// All other refusals since the last such line, counted by reason: of unknown peers or by them, of slow
    /// handshakes, and at the gateway. Logged at most once in ten minutes, and at a stop.
    PeersRefused = "peers.refused", Net, Info, Private { private times: u64, private why: String };
    /// A connection to a member has opened.
    ConnectionOpened = "connection.opened", Net, Debug, Private {
        private peer: String,
        private address: Option<String>,
        private relay: Option<String>,
        private dialled: bool,
    };
    /// Another connection to a member has taken over, for example a direct one; the requests that were in
    /// flight are repeated.
    ConnectionReplaced = "connection.replaced", Net, Debug, Private {
        private peer: String,
        private address: Option<String>,
        private relay: Option<String>,
        private dialled: bool,
    };
    /// The connection to `peer` has gone through this `relay` for ten seconds; logged again only if the route
    /// changes.
    ConnectionRelayed = "connection.relayed", Net, Debug, Private {
        private peer: String,
        private relay: String,
    };
    /// That member has been connected directly again for ten seconds.
    ConnectionDirect = "connection.direct", Net, Debug, Private { private peer: String };
    /// A member without a direct connection was asked to dial this one.
    HolepunchSent = "holepunch.sent", Net, Debug, Private { private peer: String };
    /// The relay at `address` is added for all members, here or `from` another member.
    RelayAdded = "relay.added", Net, Info, Shared [LoggedByAuthor] {
        shared address: String [Subject],
        shared from: Option<String> [Author],
        shared by: Option<Word> [Detour, Detail(1)],
    };
    /// That relay is removed.
    RelayRemoved = "relay.removed", Net, Info, Shared [LoggedByAuthor, Ends(RelayUnreachable)] {
        shared address: String [Subject],
        shared from: Option<String> [Author],
        shared by: Option<Word> [Detour, Detail(1)],
    };
    /// This daemon is connected to a relay: for the first time since its start, or after `relay.unreachable`.
    /// `debug` after a mere `relay.lost`.
    RelayConnected = "relay.connected", Net, Info | Debug, Shared [Ends(RelayUnreachable)] {
        shared address: String [Subject],
    };
    /// A dial of a relay has failed, and why. Logged once, and the daemon keeps trying.
    RelayLost = "relay.lost", Net, Debug, Private {
        private address: String [Subject],
        private why: Option<String>,
    };
    /// A relay has been unreachable for a minute in which this machine was awake and had a network.
    /// `chinwag doctor` says whether the relay or that network is at fault.
    RelayUnreachable = "relay.unreachable", Net, Warn, Redacted {
        shared address: String [Subject],
        private why: Option<String>,
    };
    /// On a relay: it serves the members that know it at `address`, and keeps their letters in `mail`.
    RelayStarted = "relay.started", Net, Info, Private {
        private address: String,
        private listen: Vec<String>,
        private release: Word,
        private mail: PathBuf,
    };
    /// On a relay: it can't keep or read letters, and why. Logged again only for another reason.
    RelayMailFailed = "relay.mail_failed", Net, Warn, Private { private why: String };
    /// On a relay: the machine with the id `peer` has connected from `address`.
    RelayPeerConnected = "relay.peer_connected", Net, Info, Private {
        private peer: NodeId,
        private address: Option<String>,
    };
    /// On a relay: that connection has ended, and why.
    RelayPeerLeft = "relay.peer_left", Net, Info, Private { private peer: NodeId, private why: String };
    /// On a relay, each hour and at its stop: the `bytes` that it has forwarded since the last such line, and
    /// the machines that are `connected`.
    RelayTraffic = "relay.traffic", Net, Info, Private { private bytes: u64, private connected: usize };
    /// On a relay: it has closed all connections.
    RelayStopped = "relay.stopped", Net, Info, Private;
    /// This machine has `lost` or `gained` addresses; members are dialled anew. With `no_route`, it now has no
    /// default route, and no route to any member on another machine. Only that and its end are `info`, and not
    /// just after a sleep.
    NetworkChanged = "network.changed", Net, Debug | Info, Shared {
        shared lost: Vec<String> [IfSet],
        shared gained: Vec<String> [IfSet],
        shared no_route: bool [IfSet],
    };
    /// The DNS name in `announce` has these addresses now.
    HostResolved = "host.resolved", Net, Info, Shared [Ends(HostUnresolved)] {
        private addresses: String,
        private host: String,
    };
    /// The DNS name in `announce` does not resolve; the daemon keeps trying.
    HostUnresolved = "host.unresolved", Net, Warn, Redacted { private why: String, private host: String };
    /// A socket for members has failed, and why; if it has closed, the daemon opens it again within five
    /// seconds.
    ListenerFailed = "listener.failed", Net, Warn, Redacted { private why: String };
    /// The router forwards `address` to this machine; `debug` when that repeats within ten minutes.
    PortMapped = "port.mapped", Net, Info | Debug, Private {
        private address: String,
        private by: Word [Detail(1)],
    };
    /// The router maps no port, and why; `debug` when that repeats, or if no router offers the service.
    PortRefused = "port.refused", Net, Info | Debug, Private { private why: String };
    /// A connection has closed, and why.
    ConnectionClosed = "connection.closed", Net, Debug, Private {
        private peer: String,
        private reason: String,
    };
    /// A client has added or replaced a `service` of this member.
    ServiceRegistered = "service.registered", Daemon, Info, Shared {
        shared service: String,
        private port: u16,
    };
    /// A client has removed it; `warn` if a check was critical for too long.
    ServiceDeregistered = "service.deregistered", Daemon, Info | Warn, Shared {
        shared service: String [Subject],
        private why: Option<Word>,
    };
    /// A check has its first result, or a new `status`; `warn` unless it is passing.
    ServiceChecked = "service.checked", Daemon, Info | Warn, Shared {
        shared service: String [Subject],
        shared check: String,
        shared status: Word,
        private output: String,
    };
    /// A service, here or `from` another member, has this `status`.
    ServiceChanged = "service.changed", Daemon, Info, Shared [LoggedByAuthor] {
        shared name: String [Subject],
        shared status: Word,
        shared from: Option<String> [Author],
        shared by: Option<Word> [Detour, Detail(1)],
    };
    /// A client has enabled or disabled a service's maintenance.
    ServiceMaintenance = "service.maintenance", Daemon, Info, Private {
        private service: String,
        private enabled: bool,
    };
    /// This many `keys` of this member's services differed from `services.json`, and were corrected.
    ServiceRepublished = "service.republished", Daemon, Debug, Private { private keys: usize };
    /// These keys can't be written, so members see an old status; the daemon keeps trying.
    ServiceUnpublished = "service.unpublished", Daemon, Warn, Redacted { private why: String };
    /// All keys were written to a snapshot.
    SnapshotTaken = "snapshot.taken", Store, Debug, Private {
        private name: String [Subject],
        private keys: u64,
        private bytes: u64,
    };
    /// No snapshot could be taken; the next try is an hour later.
    SnapshotFailed = "snapshot.failed", Store, Warn, Redacted { private why: String };
    /// The disk refused a write.
    StorageFailed = "storage.failed", Store, Error, Redacted {
        private entries: Option<usize>,
        private why: String,
    };
    /// The disk refused a checkpoint; the daemon tries again, and the log on disk grows meanwhile.
    CheckpointFailed = "checkpoint.failed", Store, Error, Redacted {
        private keys: usize,
        private why: String,
    };
    /// This daemon has run before, and a database, its journal, `overlay.toml` or blobs are gone.
    StoreMissing = "store.missing", Store, Warn, Redacted { private path: PathBuf, private why: String };
    /// A start has replaced the damaged database `path` by its intact rows; the damaged file is `kept`, and
    /// `unreadable` names the first keys whose own rows are damaged.
    StoreReplaced = "store.replaced", Store, Error, Redacted {
        private path: PathBuf,
        private why: String,
        private kept: Option<PathBuf>,
        private unreadable: Option<String>,
    };
    /// The same from memory, without a loss.
    StoreRewritten = "store.rewritten", Store, Error, Redacted {
        private path: PathBuf,
        private why: String,
        private kept: Option<PathBuf>,
    };
    /// An operator has given up the absent disk of `blobs`.
    BlobsGivenUp = "blobs.given_up", Store, Warn, Redacted;
    /// `rows` rows of the journal are damaged or missing; peers send those that they have.
    StoreRowsLost = "store.rows_lost", Store, Error, Redacted { private rows: usize, private why: Word };
    /// The daemon waits for a file with an invite.
    JoinWaiting = "join.waiting", Membership, Info, Private { private file: PathBuf };
    /// The inviter of `--join` is unreachable or busy, and why; the daemon keeps trying.
    JoinRetrying = "join.retrying", Membership, Warn, Redacted { private why: String };
    /// The daemon cannot write its entry in the runtime directory.
    RuntimeUnwritable = "runtime.unwritable", Daemon, Warn | Debug, Redacted { private why: String };
    /// The socket of the API was deleted, and is now here: `socket`.
    RuntimeMoved = "runtime.moved", Daemon, Debug, Private { private socket: PathBuf };
    /// A group had access to the keys in the data directory, and the daemon has taken it away.
    DataRestricted = "data.restricted", Store, Warn, Redacted { private path: PathBuf, private why: Word };
    /// The file with the recorded minutes is damaged, another daemon's, or from a newer release, and why; it
    /// is written anew.
    HistoryUnreadable = "history.unreadable", Store, Warn, Redacted {
        private path: PathBuf,
        private why: String,
    };
    /// The last minute was not written, and why.
    HistoryWriteFailed = "history.write_failed", Store, Debug, Private { private why: String };
    /// Discovery runs on this interface.
    LanOpened = "lan.opened", Net, Debug, Private { private ip: IpAddr, private service: String };
    /// A machine on the local network, or at an invite's address, claims to be the member `peer`.
    LanFound = "lan.found", Net, Debug, Private {
        private peer: NodeId,
        private address: String,
        private known: bool,
    };
    /// A saved address can't be bound now, and why.
    AddressDeferred = "address.deferred", Net, Warn, Redacted { private why: String };
    /// The daemon has bound such an address.
    AddressBound = "address.bound", Net, Info, Shared [Ends(AddressDeferred)] {
        private setting: Word,
        private address: String,
    };
    /// The daemon cannot listen on UDP, and why; it goes on by TCP.
    ListenNoUdp = "listen.no_udp", Net, Warn, Redacted { private why: String };
    /// Without the setting `listen`, the daemon listens on another port than 7171.
    ListenOtherPort = "listen.other_port", Net, Info, Private { private port: u16, private r#try: String };
    /// Multicast does not work on this interface, and why.
    LanUnusable = "lan.unusable", Net, Debug, Private { private ip: IpAddr, private why: String };
    /// External clients can connect to this address.
    GatewayOpened = "gateway.opened", Net, Info, Private { private peer: String, private addresses: String };
    /// The gateway opens once the daemon belongs to an overlay.
    GatewayDeferred = "gateway.deferred", Net, Info, Private { private why: Word };
    /// An external client tried to put a record, or exceeded a limit.
    GatewayRefused = "gateway.refused", Net, Debug, Private {
        private peer: String,
        private reason: Word,
        private why: String,
    };
    /// The settings were read again.
    ConfigReloaded = "config.reloaded", Daemon, Info, Private { private log: String };
    /// These settings have changed, and take effect after a restart.
    ConfigNeedsRestart = "config.needs_restart", Daemon, Warn, Redacted { private settings: String };
    /// The settings are not valid, and the earlier ones stay in force.
    ConfigRefused = "config.refused", Daemon, Error, Redacted { private why: String };
    /// The file for invites cannot be written, and why.
    InviteWriteFailed = "invite.write_failed", Membership, Warn, Redacted {
        private file: PathBuf,
        private why: String,
    };
    /// This member cannot use the invite that it was started with, and why.
    InviteIgnored = "invite.ignored", Membership, Warn, Redacted {
        private invite: String,
        private why: String,
    };
    /// At a start, a join or the end of a repair: this file has keys from before `init` or `join`, or from a
    /// damaged store, that the overlay may not have.
    KeysUnsent = "keys.unsent", Gossip, Warn, Redacted { private keys: u64, private file: String };
    /// At a join: this machine had this file, and the overlay doesn't have it.
    FileUnsent = "file.unsent", Dht, Warn, Redacted [Unlimited] {
        private name: String [Subject, Keys],
        private hash: String,
    };
    /// The same for a record of the DHT; the first 100 are logged.
    RecordUnsent = "record.unsent", Dht, Warn, Redacted { private key: String [Subject, Keys] };
    /// At a join: this machine had deleted this key, file or record, or a part of the key, and the overlay
    /// still has that; the first 100 are logged.
    DeletionUnsent = "deletion.unsent", Gossip, Warn, Redacted {
        private name: String [Subject, Keys],
        private of: String,
    };
    /// A client's request, and the status of its reply.
    ApiCall = "api.call", Daemon, Debug, Private { private call: String, private status: u16 };
    /// A client's connection ended before its reply did.
    ApiDisconnected = "api.disconnected", Daemon, Debug, Private { private why: String };
    /// A program of another user tried to connect to the API.
    ApiRefused = "api.refused", Daemon, Warn, Redacted { private why: Word };
    /// `--http` listens beyond loopback, and has no TLS.
    HttpExposed = "http.exposed", Daemon, Warn, Redacted { private address: String, private why: Word };
    /// A program has asked for a part of [Consul's API](../reference/consul.md#errors) that chinwag refuses:
    /// `what`, `why`; once a minute for each reason.
    ConsulRefused = "consul.refused", Daemon, Warn, Redacted { private what: String, private why: Word };
    /// The API cannot accept connections at present, and why.
    ApiAcceptFailed = "api.accept_failed", Daemon, Warn, Redacted { private why: String };
}
