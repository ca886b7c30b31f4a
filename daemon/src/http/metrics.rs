//! Prometheus metrics (OpenMetrics 1.0). They are read from the node at each scrape, except for the disk's
//! latencies, which the store records. Labels are names of members, states and events, never keys.

use super::Api;
use super::response::ApiResult;
use crate::engine::State;
use crate::engine::gauges::Gauges;
use crate::engine::problem::{Problem, ProblemKind};
use crate::events::EventSink;
use crate::ops::members::peer_views;
use crate::ops::monitoring::status::NodeStats;
use crate::roster::Names;
use axum::http::header;
use axum::response::IntoResponse;
use chinwag_api::{Failure, Kind, LookupCause};
use chinwag_base::Moment;
use chinwag_base::limits::STATE_BYTES_MAX;
use chinwag_net::kad::KadStats;
use chinwag_node::Node;
use futures::TryFutureExt as _;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(super) async fn metrics(axum::extract::State(api): axum::extract::State<Api>) -> ApiResult {
    let prepare = collect(&api.state).map_ok(|registry| {
        let mut text = String::new();
        move || encode(&mut text, &registry).map(|()| text)
    });
    let text = api.rendering.run(prepare).await?;
    let text = text.map_err(|_| Failure::new(Kind::Internal, "the metrics do not encode"))?;
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response())
}

async fn collect(state: &State) -> Result<Registry, Failure> {
    let engine = state.engine().await?;
    let gauges = engine.gauges();
    let storage = engine.storage().clone();
    let problems: Vec<ProblemKind> = state.problems().await.iter().map(Problem::kind).collect();
    let uptime = state.uptime();
    let events = state.events().clone();
    let kad = engine.network().map(|network| network.kad_stats()).unwrap_or_default();
    let read = move |node: &Node, names: &Names, now: Moment| {
        let mut registry = Registry::with_prefix("chinwag");
        register_process(&mut registry, uptime);
        register_health(&mut registry, &problems);
        register_members(&mut registry, node, names, now);
        register_detector(&mut registry, node);
        register_state(&mut registry, node, names, now);
        register_traffic(&mut registry, &gauges);
        register_kad(&mut registry, &kad);
        storage.register_metrics(&mut registry);
        register_events(&mut registry, &events);
        registry
    };
    Ok(engine.query(read).await?)
}

/// A family of gauges with one label.
type GaugeFamily = Family<[(&'static str, String); 1], Gauge<f64, AtomicU64>>;

fn register_process(registry: &mut Registry, uptime: Duration) {
    let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
    registry.register("build", "The daemon's version", build);
    let help = "Time since the daemon started";
    registry.register_with_unit("uptime", help, Unit::Seconds, ConstGauge::new(uptime.as_secs_f64()));
}

fn register_health(registry: &mut Registry, problems: &[ProblemKind]) {
    let mut gauge = |name: &str, help: &str, value: bool| {
        registry.register(name, help, ConstGauge::new(i64::from(value)));
    };
    gauge("healthy", "1 if /healthz reports no problem, else 0", problems.is_empty());
    gauge(
        "storage_healthy",
        "1 if the disk accepts writes, else 0",
        !problems.contains(&ProblemKind::Storage),
    );
    gauge(
        "records_healthy",
        "1 if DHT records can be written and read, else 0",
        !problems.contains(&ProblemKind::Records),
    );
}

fn register_members(registry: &mut Registry, node: &Node, names: &Names, now: Moment) {
    let membership = node.membership();
    let states = GaugeFamily::default();
    let up = GaugeFamily::default();
    let silence = GaugeFamily::default();
    let phi = GaugeFamily::default();
    let rtt = GaugeFamily::default();
    let rto = GaugeFamily::default();
    let stall = GaugeFamily::default();
    let behind = GaugeFamily::default();

    // A state without members is reported as 0. Otherwise its series would be missing, and an alert could not
    // compare it.
    for state in ["alive", "suspect", "down", "stopped"] {
        drop(states.get_or_create(&[("state", state.to_owned())]));
    }

    let peers = peer_views(node);
    for member in membership.members(now) {
        states.get_or_create(&[("state", member.state.to_string())]).inc();
        let label = [("member", names.label(&member.id))];
        // Unknown for an unconnected member and before a peer's first report. The series is left out then,
        // because 0 means in sync.
        if let Some(operations) = peers.get(&member.id).and_then(|peer| peer.behind) {
            behind.get_or_create(&label).set(operations as f64);
        }

        // The remaining metrics are the failure detector's view of other members.
        if member.id == membership.me() {
            continue;
        }
        // These two metrics also exist for an offline member, so that an alert can name it.
        up.get_or_create(&label).set(f64::from(u8::from(member.state.is_online())));
        if let Some(heard) = member.heard {
            silence.get_or_create(&label).set(heard.as_secs_f64());
        }

        // In a large overlay, each node monitors only some members.
        if !member.observed || !member.state.is_online() {
            continue;
        }
        phi.get_or_create(&label).set(member.phi);
        rto.get_or_create(&label).set(member.rto.as_secs_f64());
        stall.get_or_create(&label).set(member.stall_mean.as_secs_f64());
        if let Some(round_trip) = member.rtt {
            rtt.get_or_create(&label).set(round_trip.as_secs_f64());
        }
    }

    registry.register("members", "Members by state", states);
    let help = "1 for each other member that is alive or suspect, 0 if it is down or stopped";
    registry.register("member_up", help, up);
    let help = "Time since each other member was last seen";
    registry.register_with_unit("member_silence", help, Unit::Seconds, silence);
    let help = format!("Suspicion level (phi) of each monitored member; down at {}", membership.phi_down());
    registry.register("member_phi", help, phi);
    let seconds = Unit::Seconds;
    let help = "Smoothed round-trip time to each monitored member";
    registry.register_with_unit("member_round_trip", help, seconds.clone(), rtt);
    let help = "Ping timeout of each monitored member";
    registry.register_with_unit("member_timeout", help, seconds.clone(), rto);
    let help = "Mean stall that each monitored member reports";
    registry.register_with_unit("member_stall", help, seconds, stall);
    registry.register("member_behind_entries", "Entries that each connected member is missing", behind);
}

/// The metrics of this daemon's own failure detector and connections.
fn register_detector(registry: &mut Registry, node: &Node) {
    let membership = node.membership();
    let loss = ConstGauge::new(membership.loss());
    registry.register_with_unit(
        "probe_loss",
        "Fraction of this daemon's pings that fail",
        Unit::Ratios,
        loss,
    );
    let own = ConstGauge::new(membership.stall_mean().as_secs_f64());
    registry.register_with_unit("stall", "Mean stall that this daemon reports", Unit::Seconds, own);
    let connections = ConstGauge::new(membership.connected().count() as i64);
    registry.register("connections", "Members that are connected", connections);
}

fn register_state(registry: &mut Registry, node: &Node, names: &Names, now: Moment) {
    let stats = NodeStats::of(node, names, now);

    let mut gauge = |name: &str, help: &str, value: u64| {
        registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
    };
    gauge("keys", "Keys of the replicated state", stats.keys);
    gauge("queue_entries", "Writes and received entries that wait for the disk", stats.queued_entries);
    gauge(
        "members_in_sync",
        "Members that are known to hold this state, including this one",
        stats.in_sync.members,
    );
    gauge("unreplicated_writes", "Writes that no other member has acknowledged", stats.unreplicated_writes);
    gauge("dht_records", "DHT records stored on this node", stats.dht.records);
    gauge(
        "dht_handing_off_records",
        "DHT records waiting for handoff to other owners",
        stats.dht.pending_handoffs,
    );
    let gossip = node.gossip();
    gauge(
        "log_rows",
        "Log entries kept for members that are missing them",
        gossip.replica().log_len() as u64,
    );
    gauge(
        "waits",
        "Durable writes that wait for acknowledgements from other members",
        gossip.open_waits() as u64,
    );

    let mut gauge_bytes = |name: &str, help: &str, bytes: usize| {
        let value = ConstGauge::new(i64::try_from(bytes).unwrap_or(i64::MAX));
        registry.register_with_unit(name, help, Unit::Bytes, value);
    };
    gauge_bytes("state", "Approximate memory of the replicated state", gossip.replica().state_bytes());
    gauge_bytes("state_max", "Size of the state at which this daemon refuses writes", STATE_BYTES_MAX);
    gauge_bytes("log", "Approximate memory of the log", gossip.replica().log_bytes());
    gauge_bytes("queue", "Bytes that wait for the disk", gossip.queued_bytes());
    gauge_bytes(
        "dht",
        "Size of the DHT records stored on this node",
        usize::try_from(stats.dht.bytes).unwrap_or(usize::MAX),
    );
}

fn register_traffic(registry: &mut Registry, gauges: &Gauges) {
    registry.register(
        "gossip_rounds",
        "Anti-entropy exchanges that have ended",
        ConstCounter::new(gauges.rounds),
    );
    let mut bytes = |name: &str, help: &str, value: u64| {
        registry.register_with_unit(name, help, Unit::Bytes, ConstCounter::new(value));
    };
    bytes("received", "Bytes received from members", gauges.in_bytes);
    bytes("sent", "Bytes sent to members", gauges.out_bytes);
}

fn register_kad(registry: &mut Registry, kad: &KadStats) {
    let lookups = Family::<[(&str, String); 1], Counter>::default();
    for cause in LookupCause::ALL.map(|cause| cause.to_string()) {
        let count = kad.lookups.get(&cause).copied().unwrap_or(0);
        lookups.get_or_create(&[("cause", cause)]).inc_by(count);
    }
    registry.register("kad_lookups", "Kademlia lookups that this daemon has started, by cause", lookups);
    for (name, help, count) in [
        ("kad_unfinished_lookups", "Lookups that ran out of time or steps", kad.unfinished_lookups),
        ("kad_answered_requests", "FIND_NODE requests that members have answered", kad.answered_requests),
        ("kad_failed_requests", "FIND_NODE requests to unreachable or silent members", kad.failed_requests),
        ("kad_served_requests", "FIND_NODE requests that this daemon has answered", kad.served_requests),
        ("kad_dials", "Connections that lookups have asked for", kad.dials),
    ] {
        registry.register(name, help, ConstCounter::new(count));
    }
    registry.register(
        "kad_bucket_members",
        "Members in the k-buckets",
        ConstGauge::new(kad.bucket_members as i64),
    );
}

fn register_events(registry: &mut Registry, sink: &EventSink) {
    let events = Family::<[(&str, &str); 1], Counter>::default();
    for (event, count) in sink.counts() {
        events.get_or_create(&[("event", event.name())]).inc_by(count);
    }
    registry.register("events", "Events by name, as in the log and the API", events);
}
