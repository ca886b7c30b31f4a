//! The daemon's version, status and health.

use crate::engine::authorizer::format_eviction;
use crate::engine::problem::ProblemKind;
use crate::engine::{Engine, State, awaited};
use crate::ops::files::{named_files, unreplicated};
use crate::ops::keys::reader;
use crate::ops::members::{isolation_problem, namesakes};
use crate::ops::overlay;
use crate::ops::overlay::grants::eviction_problems;
use crate::roster::Names;
use crate::shown_digest::shown_digest;
use chinwag_api::status::CONFLICTS_COUNTED_MAX;
use chinwag_api::{
    Counts, DhtStatus, Failure, Gossip, Health, OfflineMember, Phi, Problem, Receiving, StateTransfer,
    Status, SyncCount, UnconfirmedEviction, Version,
};
use chinwag_base::limits::STAGED_ENTRIES_MAX;
use chinwag_base::{Digest, MemberState, Moment, PROTOCOL_VERSION};
use chinwag_dht::Reception;
use chinwag_net::nat::NatReport;
use chinwag_net::transport::admission::Admission;
use chinwag_node::Node;
use chinwag_store::Request;

/// Returns the versions of the program and of its wire protocol.
pub(crate) fn version() -> Version {
    Version {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: PROTOCOL_VERSION,
        protocol_min: PROTOCOL_VERSION,
    }
}

/// Returns the daemon's current problems. It responds even while the node or the disk hangs.
pub(crate) async fn health(state: &State) -> Health {
    let problems: Vec<Problem> = state.problems().await.into_iter().map(Into::into).collect();
    // Start a probe write, because only a write shows that an idle disk has failed or recovered.
    // The next call sees the result.
    if let Some(engine) = state.try_engine() {
        engine.storage().submit(Request::Probe);
    }
    Health { ok: problems.is_empty(), problems }
}

/// Like [`health`], but also fails while a new member waits for the overlay's keys.
pub(crate) async fn readiness(state: &State) -> Health {
    let mut problems = health(state).await.problems;
    problems.extend(state.try_engine().and_then(|engine| engine.joining_problem()));
    Health { ok: problems.is_empty(), problems }
}

/// Returns everything that `chinwag status` prints.
pub(crate) async fn status(state: &State) -> Result<Status, Failure> {
    let engine = state.engine().await?;
    // The queries below would wait forever for a stuck driver.
    engine.check_responsive()?;

    let gauges = engine.gauges();
    let stats = NodeStats::query(&engine).await?;
    let external_addresses = engine.external_addresses();
    let nat = engine
        .query(|node, names, now| NatReport::new(external_addresses, node, |id| names.label(id), now))
        .await?;
    let Health { ok: healthy, mut problems } = health(state).await;
    add_warnings(state, &engine, &mut problems).await?;

    Ok(Status {
        name: state.name().to_string(),
        id: engine.id(),
        generation: engine.generation(),
        overlay: engine.credentials().map(overlay::describe),
        // Without an overlay, the node runs with a grant from itself, which gives it no role.
        role: engine.credentials().map(|_| engine.authorizer().grant().role()),
        pid: std::process::id(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: PROTOCOL_VERSION,
        uptime_ms: state.uptime().as_millis() as u64,
        healthy,
        problems,
        members: stats.members,
        phi_highest: stats.phi_highest,
        offline: engine.query(offline_members).await?,
        unconfirmed_eviction: engine.query(unconfirmed_eviction).await?,
        keys: stats.keys,
        conflicts: stats.conflicts,
        digest: stats.digest,
        in_sync: stats.in_sync,
        only_here: stats.unreplicated_writes,
        unreplicated_files: unreplicated(&engine).await?,
        behind: stats.missing_writes,
        transfer: stats.transfer,
        receiving: receiving(&engine).await?,
        mail: crate::ops::mail::status(state, &engine).await?,
        metered: state.is_metered(),
        no_room: engine.query(crate::ops::dht::room::no_room).await?,
        gossip: Gossip {
            queue: stats.queued_entries,
            queue_max: STAGED_ENTRIES_MAX as u64,
            rounds_per_s: gauges.rates.map(|rates| rates.rounds_per_s),
            in_bytes_per_s: gauges.rates.map(|rates| rates.in_bytes_per_s),
            out_bytes_per_s: gauges.rates.map(|rates| rates.out_bytes_per_s),
        },
        dht: Some(stats.dht),
        addresses: state.addresses(),
        reach: nat.reachability(),
        gateway: engine.kad_gateway().map(|gateway| gateway.status()),
        http: state.http_address().get().copied(),
        dns: state.dns_address().get().copied(),
        socket: state.registration().socket(),
        data: state.data_dir().path().to_owned(),
    })
}

/// Adds the problems that are shown, but don't make the daemon unhealthy, because nothing in it has failed.
async fn add_warnings(state: &State, engine: &Engine, problems: &mut Vec<Problem>) -> Result<(), Failure> {
    problems.extend(engine.joining_problem());
    problems.extend(engine.query(eviction_problems).await?);
    problems.extend(engine.query(awaited::problem).await?);
    match problems.iter_mut().find(|problem| problem.kind == ProblemKind::Evicted.as_str()) {
        // The members refuse a former member, so their silence is no problem of its own.
        Some(removal) => {
            let by = engine.query(|node, names, _| {
                let eviction = node.membership().eviction()?;
                Some(format_eviction(eviction, &names.label(&eviction.signer())))
            });
            removal.message += &by.await?.unwrap_or_default();
        }
        None => {
            problems.extend(engine.query(isolation_problem).await?);
            problems.extend(engine.query_roster(namesakes::problems).await?);
        }
    }
    problems.extend(state.deferred().problems());
    Ok(())
}

/// The node's counters, all read at the same moment.
pub(crate) struct NodeStats {
    pub(crate) members: Counts,
    pub(crate) phi_highest: Option<Phi>,
    pub(crate) keys: u64,
    pub(crate) conflicts: u64,
    pub(crate) digest: Digest,
    pub(crate) in_sync: SyncCount,
    /// Local writes that no other member has acknowledged.
    pub(crate) unreplicated_writes: u64,
    /// Writes that a connected member has and this daemon lacks.
    pub(crate) missing_writes: u64,
    /// The incoming state transfer, if one is running.
    pub(crate) transfer: Option<StateTransfer>,
    pub(crate) queued_entries: u64,
    pub(crate) dht: DhtStatus,
}

impl NodeStats {
    /// Reads the counters on the driver's task.
    pub(crate) async fn query(engine: &Engine) -> Result<Self, Failure> {
        Ok(engine.query(Self::of).await?)
    }

    pub(crate) fn of(node: &Node, names: &Names, now: Moment) -> Self {
        let me = node.membership().me();
        let mut members = Counts::default();
        let mut in_sync = SyncCount { members: 1, of: 0 };
        let mut phi_highest: Option<Phi> = None;
        for member in node.membership().members(now) {
            #[warn(clippy::wildcard_enum_match_arm)]
            match member.state {
                MemberState::Connecting => members.connecting += 1,
                MemberState::Alive => members.alive += 1,
                MemberState::Suspect => members.suspect += 1,
                MemberState::Down => members.down += 1,
                MemberState::Stopped => members.stopped += 1,
                state if state.is_online() => members.alive += 1,
                _ => members.down += 1,
            }

            in_sync.of += 1;
            if member.id == me || !member.state.is_online() {
                continue;
            }
            in_sync.members += u64::from(node.gossip().agrees_with(member.id));
            if phi_highest.as_ref().is_none_or(|highest| member.phi > highest.phi) {
                phi_highest = Some(Phi {
                    name: names.label(&member.id),
                    phi: member.phi,
                    down_at: node.membership().phi_down(),
                });
            }
        }

        let replica = reader::unchecked(node);
        let conflicts = replica.conflicts_after("").filter(|key| replica.shows_conflict(key));
        NodeStats {
            members,
            phi_highest,
            keys: replica.unreserved_len() as u64,
            conflicts: conflicts.take(CONFLICTS_COUNTED_MAX as usize).count() as u64,
            digest: shown_digest(node, replica.digest()),
            in_sync,
            unreplicated_writes: if in_sync.of > 1 { node.gossip().writes_only_here() } else { 0 },
            missing_writes: node.gossip().missing_writes(),
            transfer: node.gossip().transfer_progress().map(|transfer| StateTransfer {
                from: names.label(&transfer.from),
                cells: transfer.cells as u64,
                of: transfer.of.map(|of| of as u64),
            }),
            queued_entries: node.gossip().queued_entries() as u64,
            dht: dht_status(node),
        }
    }
}

fn offline_members(node: &Node, names: &Names, now: Moment) -> Vec<OfflineMember> {
    let offline = node
        .membership()
        .liveness(now)
        .filter(|it| matches!(it.state, MemberState::Down | MemberState::Stopped));
    let mut all = Vec::from_iter(offline.map(|member| {
        let sighting = node.gossip().shown(member.id).last_seen();
        OfflineMember {
            name: names.label(&member.id),
            state: member.state,
            unverified: node.membership().is_unverified(&member.id),
            last_seen_unix_ms: sighting.map(|(at, _)| at.unix_ms()),
            seen_by: sighting.and_then(|(_, witness)| witness).map(|witness| names.label(&witness)),
            behind: node.gossip().shown(member.id).unconfirmed(),
        }
    }));
    all.sort_by_key(|member| std::cmp::Reverse(member.last_seen_unix_ms));
    all
}

fn unconfirmed_eviction(node: &Node, names: &Names, _: Moment) -> Option<UnconfirmedEviction> {
    // The members refuse a former member, so their records here are out of date.
    if node.membership().eviction().is_some() {
        return None;
    }
    let (eviction, ids) = node.membership().unconfirmed_eviction()?;
    let mut members = Vec::from_iter(ids.iter().map(|id| names.label(id)));
    members.sort();
    Some(UnconfirmedEviction { name: eviction.name().to_string(), members })
}

async fn receiving(engine: &Engine) -> Result<Vec<Receiving>, Failure> {
    let receptions = engine.query(|node, names, now| {
        Vec::from_iter(
            node.dht().receptions(now).map(|(member, reception)| (names.label(&member), reception)),
        )
    });
    let receptions = receptions.await?;
    // Most of the time no member receives anything.
    if receptions.is_empty() {
        return Ok(Vec::new());
    }
    let named = named_files(engine).await?;
    let describe = |(member, Reception { pin, bytes, of_bytes })| {
        let file = named.iter().find(|file| file.pin == pin)?.name.to_string();
        Some(Receiving { member, file, bytes, of_bytes })
    };
    let mut all: Vec<Receiving> = receptions.into_iter().filter_map(describe).collect();
    all.sort_by(|one, other| one.member.cmp(&other.member));
    Ok(all)
}

fn dht_status(node: &Node) -> DhtStatus {
    let dht = node.dht();
    let usage = dht.store().usage();
    DhtStatus {
        records: usage.records as u64,
        bytes: (usage.memory_bytes + usage.blob_bytes) as u64,
        owners: dht.members() as u64,
        pending_handoffs: dht.pending_handoffs() as u64,
    }
}
