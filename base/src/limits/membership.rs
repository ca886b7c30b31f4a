//! Limits of the member list, failure detection, grants and invites.

/// Members in one overlay. Every member keeps a list of all members. This is the largest overlay that
/// membership has run in virtual time.
pub const MEMBERS_MAX: usize = 4_096;
/// Length of the chain of admin grants from the root key to an admin. Limited because each grant carries the
/// grants of all admins in its chain.
pub const RANK_MAX: usize = 8;
/// Maximum distance between a writer's known dot counter and one that another member claims to have seen:
/// 2^31. A returning member is never that far behind, and a writer that has to skip counters survives four
/// billion such claims.
pub const COUNTER_AHEAD_MAX: u64 = 1 << 31;
/// Evictions, grants and pardons in the access list. They are kept for good, so an overlay has more of them
/// than members. Invites are refused once less than [`MEMBERS_MAX`] more fit, so that every member can still
/// be evicted.
pub const ACCESS_CHANGES_MAX: usize = 20_000;
/// Like [`ACCESS_CHANGES_MAX`], for leaves.
pub const LEAVES_MAX: usize = 20_000;
/// Records of former members, which are kept for their names and in case a grant admits them again.
pub const FORMER_MEMBERS_MAX: usize = ACCESS_CHANGES_MAX + LEAVES_MAX;
/// Size of the members file when it has the maximum number of records and access changes,
/// at less than 5 KiB each.
pub const MEMBERS_FILE_BYTES_MAX: usize = (MEMBERS_MAX + 2 * FORMER_MEMBERS_MAX) * 5 * 1024;
/// Changes of the access list in one frame. Each takes up to nine signatures to check,
/// and the driver checks them.
pub const ACCESS_CHANGES_PER_FRAME_MAX: usize = 64;
/// Verified member records cached for all nodes of one process, so that each record is checked and stored
/// once. Allows four per member: the latest, and three older ones that some nodes may still have.
pub const VERIFIED_RECORDS_MAX: usize = 4 * MEMBERS_MAX;
/// Length of a member's name, which is typed after `-n` and shown in a table column.
pub const NAME_BYTES_MAX: usize = 63;
/// Length of an overlay's name, which is part of every invite token.
pub const OVERLAY_NAME_BYTES_MAX: usize = 24;
/// Length of an address as text: enough for a multiaddr with two IPv6 hops and a peer id.
pub const ADDRESS_BYTES_MAX: usize = 160;
/// Addresses that a member advertises: two transports on a handful of interfaces.
pub const ADDRESSES_MAX: usize = 16;
/// Length of the DNS name that a member advertises: the longest that DNS allows (RFC 1035).
pub const HOST_NAME_BYTES_MAX: usize = 253;
/// IP addresses of each family that are dialled for one DNS name. With two transports they take half of
/// [`ADDRESSES_MAX`].
pub const RESOLVED_IPS_PER_FAMILY_MAX: usize = 2;
/// DNS names that one process resolves at a time. Each takes a thread until the system's resolver returns.
pub const DNS_LOOKUPS_MAX: usize = 32;
/// Members whose failure-detection evidence is kept for `explain`: more than are suspected at the same time.
pub const EVIDENCE_MEMBERS_MAX: usize = 256;
/// Pieces of evidence kept per member: the probe rounds before it was declared down,
/// and the events after that.
pub const EVIDENCE_PER_MEMBER_MAX: usize = 48;
/// Connectivity tests (`chinwag doctor --reach`) that a member processes at a time:
/// it pings all its peers for each.
pub const REACH_QUERIES_MAX: usize = 16;
/// Reach queries of one peer that a member processes at a time.
pub const REACH_QUERIES_PER_PEER_MAX: usize = 2;
/// Reach queries remembered for some seconds, to recognise duplicates.
pub const REACH_QUERIES_SEEN_MAX: usize = 256;
/// Unresponsive members listed in one report of `chinwag doctor --reach`. Further ones are only counted.
pub const REACH_SILENT_MAX: usize = 64;
/// Events waiting for the `on-member` command: a suspicion, a verdict and a return of each member. Beyond
/// that only a member's latest event of each kind stays.
pub const HOOK_QUEUE_MAX: usize = 3 * MEMBERS_MAX;
/// Milliseconds between the starts of two `on-member` commands, so that many events don't start many
/// processes at once.
pub const HOOK_SPACING_MS: u64 = 20;
/// Milliseconds after which an `on-member` command is killed, including its child processes.
pub const HOOK_TIMEOUT_MS: u64 = 10_000;
/// Tags that an operator gives a member (name and value are each a short word).
pub const TAGS_MAX: usize = 16;
/// Tags in a member's record: the operator's, `health`, and those that later releases add.
pub const RECORD_TAGS_MAX: usize = TAGS_MAX + 8;
/// Bytes of one tag's name or value.
pub const TAG_BYTES_MAX: usize = 64;
/// Maximum increase of a member's incarnation in one update; larger steps are refused, so that no peer can
/// exhaust the range.
pub const INCARNATION_STEP_MAX: u64 = 1 << 16;
/// Membership updates in one frame of gossip or member list exchange; the frame size limits it further.
pub const UPDATES_PER_FRAME_MAX: usize = 1_024;
/// Unresponsive members that one node checks by direct and indirect probes at the same time.
pub const INVESTIGATIONS_MAX: usize = 64;
/// Concurrent indirect probes that a node runs for other members.
pub const INDIRECT_PROBES_MAX: usize = 256;
/// Concurrent dials of one node.
pub const DIALS_MAX: usize = 8;

/// Invites that one daemon keeps open for redemption.
pub const INVITES_MAX: usize = 1_024;
/// Uses of one invite.
pub const INVITE_USES_MAX: u32 = 1_024;
/// Maximum ttl of an invite, in seconds: 30 days.
/// Any machine that learns the token can join until it expires.
pub const INVITE_TTL_S_MAX: u64 = 30 * 24 * 3_600;
