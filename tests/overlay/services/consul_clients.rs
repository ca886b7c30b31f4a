//! Programs that were written for Consul, against real daemons: Prometheus, HAProxy, dig and py-consul.
//!
//! Each machine is a network namespace, so the configurations in `examples/services/` run unchanged, with
//! their fixed ports. The slow tests need root and the programs, which `.ci/long` installs.
//! `.ci/consul` covers Traefik and Consul's own command.

use chinwag_api::MemberState;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::{PROGRAM_DIRS, can_run, has_programs};
use chinwag_harness::{
    Daemon, TIMEOUT, TestEnv, ensure, eventually, eventually_with_timeout, process, program, repository,
    wait_converged,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const ADA: usize = 0;
const BOB: usize = 1;
const NAMES: [&str; 2] = ["ada", "bob"];
const IPS: [&str; 2] = ["192.168.1.10", "192.168.1.11"];

/// A program in the background. It is killed on drop, and its output is shown if the test has failed.
struct Background {
    child: Child,
    log: PathBuf,
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("--- {}:\n{}", self.log.display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }
}

/// Two machines on a switch. The clients run on ada's.
struct Machines {
    env: TestEnv,
    lan: Lan,
}

impl Machines {
    /// Returns `None` and prints the reason if root or one of the programs is missing.
    fn new(programs: &[&str]) -> Option<Self> {
        let lan = has_programs(programs).then(|| Lan::new(2)).flatten()?;
        for machine in [ADA, BOB] {
            lan.address(machine, &format!("{}/24", IPS[machine]));
        }
        Some(Machines { env: TestEnv::new(), lan })
    }

    async fn start_overlay(&self) -> [Daemon; 2] {
        let flags = ["--http", "8500", "--dns", "8600"];
        self.env.init("ada", "home").await;
        let ada = self.env.start_under(&self.lan.command_prefix(ADA), "ada", &flags, &[]).await;
        let token = ada.invite().await;
        let bob =
            self.env.start_under(&self.lan.command_prefix(BOB), "bob", &flags, &["--join", &token]).await;
        wait_converged(&[&ada, &bob]).await;
        [ada, bob]
    }

    /// The words of `line` as a command on a machine.
    fn command(&self, machine: usize, line: &str) -> Command {
        let prefix = self.lan.command_prefix(machine);
        let mut command = self.env.command(prefix[0]);
        command.env("PATH", PROGRAM_DIRS.join(":"));
        command.args(&prefix[1..]).args(line.split_whitespace()).stdin(Stdio::null());
        command
    }

    fn spawn(&self, machine: usize, line: &str) -> Background {
        let program = line.split(' ').next().unwrap();
        let log = self.env.path().join(format!("{}-{program}.log", NAMES[machine]));
        let file = File::create(&log).unwrap();
        let child =
            self.command(machine, line).stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Background { child, log }
    }

    /// The standard output of a command, or all its output if it fails.
    fn output(&self, machine: usize, line: &str) -> Result<String, String> {
        let output = self.command(machine, line).output().unwrap();
        ensure(output.status.success(), || format!("{line}: {output:?}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Starts a web server that answers with its machine's name and has one metric,
    /// and registers it as `web`.
    async fn start_web_service(&self, machine: usize) -> Background {
        let name = NAMES[machine];
        let site = self.env.path().join(format!("{name}-site"));
        fs::create_dir_all(&site).unwrap();
        fs::write(site.join("index.html"), name).unwrap();
        fs::write(site.join("metrics"), format!("web_machine {machine}\n")).unwrap();
        let server = self.spawn(machine, &format!("python3 -m http.server --directory {name}-site 8080"));
        eventually("the web server answers", async || self.output(machine, "curl -fsS 127.0.0.1:8080")).await;
        let add = format!("-n {name} services add web --port 8080 --check http://127.0.0.1:8080/ --every 1s");
        self.env.run(&add).await.exits(0);
        server
    }

    /// Copies a file of `examples/services/` into the directory in which the programs run.
    fn copy_example(&self, name: &str) {
        let examples = repository().join("examples/services");
        fs::copy(examples.join(name), self.env.path().join(name)).unwrap();
    }

    /// Waits until a query of Prometheus has these series, each as `SERVICE@MEMBER=VALUE`.
    async fn wait_for_series(&self, query: &str, expected: &[&str]) {
        // Prometheus applies discovered targets only every five seconds.
        eventually_with_timeout(Duration::from_secs(90), query, async || {
            let text = self.output(ADA, &format!("curl -gfsS 127.0.0.1:9090/api/v1/query?query={query}"))?;
            let reply: Value = serde_json::from_str(&text).unwrap();
            let describe = |series: &Value| {
                let [service, member, value] =
                    [&series["metric"]["service"], &series["metric"]["member"], &series["value"][1]]
                        .map(|value| value.as_str().unwrap_or_default());
                format!("{service}@{member}={value}")
            };
            let mut found: Vec<String> =
                reply["data"]["result"].as_array().unwrap().iter().map(describe).collect();
            found.sort();
            ensure(found == expected, || format!("{found:?}"))
        })
        .await;
    }

    /// Waits until ten requests in a row to HAProxy succeed, and are answered by exactly these machines.
    async fn wait_for_backends(&self, expected: &[&str]) {
        eventually(&format!("HAProxy sends to {expected:?}"), async || {
            let answers = (0..10).map(|_| self.output(ADA, "curl -fsS 127.0.0.1:8000"));
            let found = answers.collect::<Result<BTreeSet<String>, String>>()?;
            ensure(found.iter().eq(expected), || format!("{found:?}"))
        })
        .await;
    }

    /// Asks the DNS server of a machine.
    fn dig(&self, machine: usize, arguments: &str) -> String {
        self.output(machine, &format!("dig @127.0.0.1 -p 8600 +timeout=30 {arguments}")).unwrap()
    }

    /// Waits until ada's DNS server has exactly these records, by UDP and by TCP.
    async fn wait_for_records(&self, question: &str, expected: &[&str]) {
        for transport in ["+notcp +ignore", "+tcp"] {
            eventually(&format!("{question} {transport}"), async || {
                let output = self.dig(ADA, &format!("+short {transport} {question}"));
                let mut found: Vec<&str> = output.lines().collect();
                found.sort_unstable();
                ensure(found == expected, || format!("{found:?}"))
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_daemon_serves_dns_at_the_address_in_its_status() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &["--listen", "127.0.0.1:0", "--dns", "0"]).await;
    let address = ada.status().await.dns.unwrap();
    env.run("-n ada services add web --port 80 --address 10.1.2.3").await.exits(0);
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket
        .send_to(&chinwag_daemon::fuzzing::dns_query("web.service.consul", 1, None), address)
        .await
        .unwrap();
    let mut reply = [0; 512];
    let length = tokio::time::timeout(TIMEOUT, socket.recv(&mut reply)).await.unwrap().unwrap();
    assert!(reply[..length].ends_with(&[10, 1, 2, 3]), "{:?}", &reply[..length]);

    let second = env.run_daemon("bob", &["--dns", &address.to_string()]).await;
    second.exits(4).assert_stderr("(`dns`)").assert_stderr("is taken by another program");
}

/// Waits until ada lists the service `web` with this text.
async fn wait_for_listing(env: &TestEnv, text: &str) {
    // A member that has advertised stalls gets more time.
    eventually_with_timeout(4 * TIMEOUT, text, async || {
        let listing = env.run("-n ada services web").await.out;
        ensure(listing.contains(text), || listing)
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn of_two_members_a_failed_one_is_critical() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    env.run("-n bob services add web --port 80").await.exits(0);
    wait_for_listing(&env, "passing").await;
    bob.pause();
    wait_for_listing(&env, "bob is down").await;
    bob.resume();
    wait_for_listing(&env, "passing").await;
    bob.kill_9();
    wait_for_listing(&env, "bob is down").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn prometheus_discovers_and_scrapes_and_keeps_the_target_of_a_member_that_is_shut_down() {
    let Some(machines) = Machines::new(&["prometheus", "curl", "python3"]) else { return };
    let [ada, mut bob] = machines.start_overlay().await;
    let _web_of_ada = machines.start_web_service(ADA).await;
    let web_of_bob = machines.start_web_service(BOB).await;
    machines.copy_example("prometheus.yml");
    let _prometheus = machines.spawn(ADA, "prometheus --config.file prometheus.yml --storage.tsdb.path data");
    machines.wait_for_series(r#"up{job="services"}"#, &["web@ada=1", "web@bob=1"]).await;
    machines.wait_for_series("web_machine", &["web@ada=0", "web@bob=1"]).await;
    machines.wait_for_series(r#"chinwag_member_up{member="bob"}"#, &["@bob=1"]).await;

    bob.shut_down().await;
    drop(web_of_bob);
    ada.wait_for_state("bob", MemberState::Stopped).await;
    // The new target proves that Prometheus has read the list again since the shutdown.
    machines.env.run("-n ada services add later --port 8080").await.exits(0);
    machines.wait_for_series(r#"up{job="services"}"#, &["later@ada=1", "web@ada=1", "web@bob=0"]).await;
    machines.wait_for_series(r#"chinwag_member_up{member="bob"}"#, &["@bob=0"]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn haproxy_fails_over_by_srv_records() {
    let Some(machines) = Machines::new(&["haproxy", "curl", "python3"]) else { return };
    let [_ada, mut bob] = machines.start_overlay().await;
    let _web = [machines.start_web_service(ADA).await, machines.start_web_service(BOB).await];
    machines.copy_example("haproxy.cfg");
    let _haproxy = machines.spawn(ADA, "haproxy -f haproxy.cfg");
    machines.wait_for_backends(&["ada", "bob"]).await;

    // Bob's web server keeps running, so only the records can make HAProxy avoid it.
    bob.kill_9();
    machines.wait_for_backends(&["ada"]).await;
    bob.restart().await;
    machines.wait_for_backends(&["ada", "bob"]).await;
    machines.env.run("-n ada services rm web").await.exits(0);
    machines.wait_for_backends(&["bob"]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn dig_gets_the_catalog_by_udp_and_tcp_and_servfail_from_an_evicted_member() {
    let Some(machines) = Machines::new(&["dig", "curl", "python3"]) else { return };
    let _daemons = machines.start_overlay().await;
    let web_of_ada = machines.start_web_service(ADA).await;
    let _web_of_bob = machines.start_web_service(BOB).await;
    machines.env.run("-n bob services add db --port 5432 --tag primary --address fd00::5").await.exits(0);
    machines.wait_for_records("web.service.consul", &IPS).await;
    let srv = ["1 1 8080 c0a8010a.addr.consul.", "1 1 8080 c0a8010b.addr.consul."];
    machines.wait_for_records("_web._tcp.service.home.consul SRV", &srv).await;
    machines.wait_for_records("c0a8010b.addr.consul", &[IPS[BOB]]).await;
    machines.wait_for_records("BOB.node.consul", &[IPS[BOB]]).await;
    machines.wait_for_records("primary.db.service.consul AAAA", &["fd00::5"]).await;
    for (question, status) in [
        ("web.service.consul TLSA", "NOERROR"),
        ("mail.service.consul", "NXDOMAIN"),
        ("example.org", "REFUSED"),
    ] {
        for transport in ["+notcp", "+tcp"] {
            let output = machines.dig(ADA, &format!("{transport} {question}"));
            assert!(
                output.contains(&format!("status: {status},")) && output.contains("ANSWER: 0,"),
                "{output}"
            );
        }
    }

    // Twelve SRV records exceed a datagram without EDNS, so dig repeats its query over TCP.
    for port in 1..=12 {
        machines.env.run(&format!("-n ada services add many --id many-{port} --port {port}")).await.exits(0);
    }
    let output = machines.dig(ADA, "+noedns many.service.consul SRV");
    assert!(output.contains("Truncated, retrying in TCP mode") && output.contains("ANSWER: 12,"), "{output}");

    drop(web_of_ada);
    machines.wait_for_records("web.service.consul", &[IPS[BOB]]).await;

    machines.env.run("-n ada evict bob --yes").await.exits(0);
    machines.wait_for_records("web.service.consul", &[]).await;
    eventually("the evicted member fails", async || {
        let output = machines.dig(BOB, "web.service.consul");
        ensure(output.contains("status: SERVFAIL,"), || output)
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn the_tests_of_py_consul_pass_within_the_served_subset() {
    if !can_run("python3 -c 'import venv'") {
        return;
    }
    let folder = repository().join("tests/interop/consul");
    let programs = program().parent().unwrap();
    let output = process::build_tool(folder.join("run.sh"))
        .arg(env!("CARGO_TARGET_TMPDIR"))
        .arg(programs)
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{out}{err}");
    // pytest also succeeds if it skips a test.
    for name in fs::read_to_string(folder.join("tests.txt")).unwrap().lines() {
        assert!(out.contains(&format!("{name} PASSED")), "{name}: {out}");
    }
}
