//! Kademlia's iterative lookups between real daemons.

use crate::support::net::Net;
use chinwag_api::{DhtBucketMember, DhtCellQuery, DhtOp, DhtTimeQuery, DhtWrite, Kind, LookupCause};
use chinwag_base::NodeId;
use chinwag_dht::{Id, OWNERS_DEFAULT, RecordKey};
use chinwag_harness::http::{get, send_request};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, eventually_with_timeout, register};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The timeout of a request, generous for a busy machine.
const REQUEST_MS: Option<u64> = Some(30_000);

async fn bucket_members(daemon: &Daemon) -> Vec<DhtBucketMember> {
    daemon.client.dht_buckets().await.unwrap().buckets.into_iter().flat_map(|bucket| bucket.members).collect()
}

async fn wait_for_buckets(daemon: &Daemon, names: &[&str]) {
    eventually(&format!("{} has {names:?} in its buckets", daemon.name), async || {
        let mut members: Vec<String> = bucket_members(daemon).await.into_iter().map(|m| m.name).collect();
        members.sort();
        ensure(members == names, || format!("{members:?}"))
    })
    .await;
}

/// The value of a series of `/metrics`.
fn metric(daemon: &Daemon, series: &str) -> u64 {
    let metrics = send_request(daemon.client.socket(), &get("/metrics"));
    let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {series} in {metrics}")).parse().unwrap()
}

fn lookups(daemon: &Daemon, cause: LookupCause) -> u64 {
    metric(daemon, &format!("chinwag_kad_lookups_total{{cause=\"{cause}\"}}"))
}

#[tokio::test]
async fn a_lookup_runs_on_request_before_a_doubtful_miss_and_with_an_incomplete_list() {
    let env = TestEnv::new();
    let [ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.wait_connected().await;
    wait_for_buckets(&ada, &["bob", "cleo"]).await;
    let buckets = env.run("-n ada dht buckets").await.exits(0).out;
    assert!(
        buckets.starts_with("BUCKET  PEERS  CONNECTED  MEMBERS\n") && buckets.contains("cleo"),
        "{buckets}"
    );

    // With a complete list and all members connected, requests take one hop.
    env.run("-n ada dht put motto hello --wait 3 --timeout 30s").await.exits(0);
    env.run("-n ada dht get motto --timeout 30s").await.exits(0);
    assert_ne!(env.run("-n ada dht get nothing --timeout 30s").await.code, 0);
    assert_eq!(LookupCause::ALL.map(|cause| lookups(&ada, cause)), [0, 0, 0]);

    eventually("a lookup finds the three owners", async || {
        let found = env.run("-n ada dht find motto --lookup").await;
        let is_found =
            found.out.starts_with("ASKED  DISTANCE") && found.out.contains("the same as by the member list");
        ensure(is_found, || format!("{found:?}"))
    })
    .await;
    let read =
        env.run("-n ada dht get motto --lookup --timeout 30s").await.exits(0).assert_stderr("owners: ");
    assert_eq!(read.out, "hello");
    assert!(
        lookups(&ada, LookupCause::Requested) >= 2 && metric(&bob, "chinwag_kad_served_requests_total") >= 2
    );

    // A member that stops leaves the buckets, and makes a miss doubtful.
    cleo.shut_down().await;
    wait_for_buckets(&ada, &["bob"]).await;
    eventually("a miss runs a lookup", async || {
        env.run("-n ada dht get nothing --timeout 30s").await.exits(7);
        ensure(lookups(&ada, LookupCause::Miss) > 0, || "it ran none".into())
    })
    .await;

    // Bob loses his member list, and never hears of cleo again.
    bob.shut_down().await;
    std::fs::remove_file(bob.data.join("members")).unwrap();
    let bob = env.start_with("bob", &["--listen", "127.0.0.1:0", "--ignore-unknown-members"], &[]).await;
    wait_for_buckets(&bob, &["ada"]).await;
    env.run("-n bob dht put motto again --timeout 30s").await.exits(0);
    assert_eq!(env.run("-n bob dht get motto --timeout 30s").await.exits(0).out, "again");
    assert_eq!(LookupCause::ALL.map(|cause| lookups(&bob, cause)), [0, 2, 0]);
}

/// A request takes two round trips, which here are more than a second.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_behind_a_satellite_link_answers_a_lookup() {
    let Some(net) = Net::with_machines(2, 1) else { return };
    let env = TestEnv::new();
    let alpha = net.start(&env, 0, &["--init", "home"]).await;
    let _beta = net.start(&env, 1, &["--join", &alpha.invite().await]).await;
    wait_for_buckets(&alpha, &["beta"]).await;

    net.change_all(|link| link.delay = Duration::from_millis(300));
    let answered = || metric(&alpha, "chinwag_kad_answered_requests_total");
    eventually("beta answers in time", async || {
        let before = answered();
        let found = env.run("-n alpha dht find motto --lookup").await;
        ensure(answered() > before, || format!("{found:?}"))
    })
    .await;
}

const MEMBERS: usize = 40;
const KEYS: usize = 100;
const BUCKET_SIZE: usize = 4;
/// Each member dials two subjects and one neighbour, and has buckets of four.
/// It uses TCP, because QUIC's idle timeout closes connections on an overloaded machine.
const SPARSE: [&str; 10] = [
    "--sparse-rings",
    "2",
    "--bucket-size",
    "4",
    "--listen",
    "/ip4/127.0.0.1/tcp/0",
    "--profile",
    "wan",
    "--log-format",
    "json",
];
/// The most connections that a member has on average before the lookups: three that it dials, three that
/// others dial, and slack.
const CONNECTIONS_MEAN_MAX: usize = 8;
/// Daemons that start at once.
const WAVE: usize = 4;
/// Attempts for one key, on a machine so busy that members don't answer in time.
const ATTEMPTS_MAX: usize = 20;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);

/// A daemon with a runtime directory of its own, so that it finds other members only through the overlay.
struct Machine {
    daemon: Daemon,
    id: NodeId,
    _env: TestEnv,
}

impl Machine {
    async fn new(mut daemon: Daemon, env: TestEnv) -> Self {
        daemon.expect_ready().await;
        daemon.client = daemon.client.clone().with_timeout(SETTLE_TIMEOUT);
        let id = daemon.status().await.id;
        Machine { daemon, id, _env: env }
    }
}

async fn start_sparse_overlay() -> Vec<Machine> {
    let env = TestEnv::new();
    env.init("n00", "home").await;
    let mut machines = vec![Machine::new(env.spawn("n00", &SPARSE, &[]), env).await];
    while machines.len() < MEMBERS {
        let mut wave = Vec::new();
        for n in machines.len()..MEMBERS.min(machines.len() + WAVE) {
            let env = TestEnv::new();
            let token = machines[0].daemon.invite().await;
            wave.push((env.spawn(&format!("n{n:02}"), &SPARSE, &["--join", &token]), env));
        }
        for (daemon, env) in wave {
            machines.push(Machine::new(daemon, env).await);
        }
        // On a busy machine, further joins would pile up behind the unfinished ones.
        for machine in machines.iter().rev() {
            eventually_with_timeout(SETTLE_TIMEOUT, "the wave has joined", async || {
                check_members(machine, machines.len()).await
            })
            .await;
        }
    }
    machines
}

/// Checks that `machine` sees `count` members alive.
async fn check_members(machine: &Machine, count: usize) -> Result<(), String> {
    let members = machine.daemon.status().await.members;
    let is_complete = members.alive as usize == count && members.suspect == 0;
    if !is_complete {
        // Frequent polls would take processor time from the daemons.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure(is_complete, || format!("{} sees {members:?}", machine.daemon.name))
}

fn distance(a: &Id, b: &Id) -> [u8; 32] {
    std::array::from_fn(|i| a.as_bytes()[i] ^ b.as_bytes()[i])
}

/// The names of a cell's owners by the full list, the nearest first.
fn true_owners(machines: &[Machine], key: &str) -> Vec<String> {
    let target = RecordKey::Cell(key.parse().unwrap()).id();
    let mut nearest: Vec<&Machine> = machines.iter().collect();
    nearest.sort_by_cached_key(|machine| distance(&Id::of_node(&machine.id), &target));
    nearest.iter().take(OWNERS_DEFAULT).map(|machine| machine.daemon.name.clone()).collect()
}

async fn connected_members(daemon: &Daemon) -> BTreeSet<String> {
    let members = daemon.client.members().await.unwrap().members;
    members.into_iter().filter(|member| member.via.is_some()).map(|member| member.name).collect()
}

/// Checks that each k-bucket of `machine` has only members of `machines`, and as many as fit.
async fn check_buckets(machine: &Machine, machines: &[Machine]) -> Result<(), String> {
    let mut ranges: BTreeMap<u32, BTreeSet<NodeId>> = BTreeMap::new();
    for other in machines.iter().filter(|other| other.id != machine.id) {
        let apart = distance(&Id::of_node(&machine.id), &Id::of_node(&other.id));
        let index = u128::from_be_bytes(apart[..16].try_into().unwrap()).ilog2() + 128;
        ranges.entry(index).or_default().insert(other.id);
    }
    let buckets = machine.daemon.client.dht_buckets().await.map_err(|e| e.to_string())?.buckets;
    let are_right = buckets.iter().all(|bucket| {
        ranges.get(&bucket.index).is_some_and(|range| {
            bucket.members.len() == range.len().min(BUCKET_SIZE)
                && bucket.members.iter().all(|m| range.contains(&m.id))
        })
    });
    ensure(are_right && buckets.len() == ranges.len(), || format!("{} has {buckets:?}", machine.daemon.name))
}

/// Waits until each member has seen exactly `machines` online, and has filled its buckets with them.
async fn settle(machines: &[Machine]) {
    for machine in machines {
        eventually_with_timeout(SETTLE_TIMEOUT, "the overlay settles", async || {
            check_members(machine, machines.len()).await?;
            check_buckets(machine, machines).await
        })
        .await;
    }
}

/// Waits until the members have closed the connections that they needed only for the joins.
/// Returns each one's number.
async fn wait_for_few_connections(machines: &[Machine]) -> Vec<usize> {
    eventually_with_timeout(SETTLE_TIMEOUT, "the members have few connections", async || {
        // Forty daemons answer each poll, so frequent polls would slow them down.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut connections = Vec::new();
        for machine in machines {
            connections.push(connected_members(&machine.daemon).await.len());
        }
        let are_few = connections.iter().sum::<usize>() <= CONNECTIONS_MEAN_MAX * machines.len();
        ensure(are_few, || format!("{connections:?}")).map(|()| connections)
    })
    .await
}

/// The number of times that a daemon has declared one of `machines` down.
fn false_verdicts(machines: &[Machine]) -> usize {
    let verdicts = machines.iter().flat_map(|machine| machine.daemon.events("member.down"));
    verdicts.filter(|event| machines.iter().any(|machine| machine.daemon.name == event.field("name"))).count()
}

/// Looks up random keys, each at another member, and compares the results with the full list.
async fn look_up_random_keys(machines: &[Machine]) {
    let started = Instant::now();
    let random = u64::from_le_bytes(machines[0].id.as_bytes()[..8].try_into().unwrap());
    let mut far_owners = 0;
    let mut asked = 0;
    let mut dialled = 0;
    let mut repeated = 0;
    let mut verdicts = false_verdicts(machines);
    settle(machines).await;

    for n in 0..KEYS {
        let key = format!("{random:x}/{}/{n}", machines.len());
        let asker = &machines[n % machines.len()].daemon;
        let expected = true_owners(machines, &key);
        let mut attempts = 0;
        let (lookup, mut near) = loop {
            let mut near = connected_members(asker).await;
            near.extend(bucket_members(asker).await.into_iter().map(|member| member.name));
            let query = DhtTimeQuery { lookup: true, timeout_ms: REQUEST_MS };
            let result = asker.client.dht_find_cell(&key, &query).await.map(|found| found.lookup.unwrap());
            let is_slow = match &result {
                Ok(lookup) if lookup.found_owners == expected && lookup.list_owners == expected => {
                    break (lookup.clone(), near);
                }
                Ok(lookup) => lookup.steps.iter().any(|step| !step.answered),
                Err(failure) => failure.kind == Kind::Timeout,
            };

            // Only a machine so busy that a live member seems dead excuses a wrong result.
            let before = std::mem::replace(&mut verdicts, false_verdicts(machines));
            attempts += 1;
            repeated += 1;
            let is_excused = (is_slow || verdicts > before) && attempts < ATTEMPTS_MAX;
            assert!(is_excused, "{} finds {result:#?} instead of {expected:?}", asker.name);
            if verdicts > before {
                settle(machines).await;
            }
        };

        near.insert(asker.name.clone());
        far_owners += expected.iter().filter(|owner| !near.contains(*owner)).count();
        asked += lookup.steps.len();
        dialled += lookup.steps.iter().filter(|step| step.dialled).count();
    }

    eprintln!(
        "{KEYS} lookups among {} members found the right owners in {:?}: {asked} FIND_NODE requests, {dialled} after a dial; \
         {far_owners} owners were neither connected nor in the asker's buckets; {repeated} lookups were repeated",
        machines.len(),
        started.elapsed()
    );
    assert!(far_owners > 0 && dialled > 0);
}

/// A newcomer that is told of no member reads a record whose owners it has never heard of.
async fn get_with_an_incomplete_list(machines: &[Machine]) {
    let env = TestEnv::new();
    let token = machines[0].daemon.invite().await;
    let flags = [&SPARSE[..], &["--ignore-unknown-members"]].concat();
    let newcomer = env.start_with("newcomer", &flags, &["--join", &token]).await;
    eventually_with_timeout(SETTLE_TIMEOUT, "the newcomer has a contact", async || {
        let buckets = newcomer.client.dht_buckets().await.map_err(|e| e.to_string())?.buckets;
        ensure(!buckets.is_empty(), || "its buckets are empty".into())
    })
    .await;

    let position = Id::of_node(&newcomer.status().await.id);
    let mut keys = (0..100_000).map(|n| format!("far/{n}"));
    let (key, known, lookup) = eventually_with_timeout(
        SETTLE_TIMEOUT,
        "a get finds owners that the newcomer didn't know",
        async || {
            let members = newcomer.client.members().await.unwrap().members;
            let known: BTreeSet<String> = members.into_iter().map(|member| member.name).collect();

            // A majority of unknown owners means that no quorum of known members has the record.
            // The newcomer must not own it.
            let is_far = |key: &String| {
                let is_in_other_half =
                    distance(&RecordKey::Cell(key.parse().unwrap()).id(), &position)[0] >= 128;
                is_in_other_half
                    && true_owners(machines, key).iter().filter(|owner| !known.contains(*owner)).count() >= 3
            };
            let key = keys.find(is_far).expect("a key with unknown owners");

            let put = DhtWrite {
                timeout_ms: REQUEST_MS,
                ..DhtWrite::new(&key, DhtOp::Set { value: "far".into() })
            };
            machines[0].daemon.client.dht_write(&put).await.map_err(|e| e.to_string())?;

            let query = DhtCellQuery { trace: true, timeout_ms: REQUEST_MS, ..DhtCellQuery::default() };
            let cell = newcomer.client.dht_cell(&key, &query).await.map_err(|e| e.to_string())?;
            assert_eq!(cell.content, register("far"));
            let lookup = cell.lookup.expect("a lookup");
            let owners = true_owners(machines, &key);
            let is_new = lookup.list_owners != owners && lookup.steps.iter().any(|step| step.dialled);
            ensure(lookup.found_owners == owners && is_new, || format!("{lookup:?}"))
                .map(|()| (key, known.len(), lookup))
        },
    )
    .await;

    assert_eq!(lookup.cause, LookupCause::IncompleteList);
    eprintln!(
        "a member that knew {known} members got {key} from {:?} after {} FIND_NODE requests; its list gave {:?}",
        lookup.found_owners,
        lookup.steps.len(),
        lookup.list_owners
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn lookups_among_forty_sparsely_connected_daemons_find_the_owners_of_the_full_list() {
    let started = Instant::now();
    let mut machines = start_sparse_overlay().await;
    eprintln!("{MEMBERS} daemons started in {:?}", started.elapsed());
    eprintln!("their connections: {:?}", wait_for_few_connections(&machines).await);
    look_up_random_keys(&machines).await;

    // Dropping a daemon kills it with SIGKILL. The ids are random, so the last fifth is a random one.
    machines.truncate(MEMBERS - MEMBERS / 5);
    look_up_random_keys(&machines).await;
    get_with_an_incomplete_list(&machines).await;
}
