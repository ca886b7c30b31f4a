//! `chinwag logs --all`.

use crate::support::net::Net;
use crate::support::recorder::Recorder;
use chinwag_api::{LogQuery, MemberState};
use chinwag_harness::settings::libfaketime;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, ensure, eventually_with_timeout, set, wait_converged};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use tokio::process::{Child, Command};

/// A running command, with its output in a file.
struct FollowedLog {
    _process: Child,
    output: PathBuf,
}

impl FollowedLog {
    fn start(env: &TestEnv, line: &str) -> Self {
        let output = env.path().join(line.replace(' ', ""));
        let mut command = Command::from(env.chinwag());
        command
            .args(line.split(' '))
            .stdout(File::create(&output).unwrap())
            .stderr(std::process::Stdio::null());
        FollowedLog { _process: command.kill_on_drop(true).spawn().unwrap(), output }
    }

    fn text(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }

    /// Waits for a line that begins with `start` and has `text`, in which each run of spaces is one.
    async fn wait_for(&self, start: &str, text: &str) {
        let is_it = |line: &str| {
            line.starts_with(start) && line.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
        };
        let has_line = async || ensure(self.text().lines().any(is_it), || self.text());
        eventually_with_timeout(3 * TIMEOUT, &format!("a line `{start} … {text}`"), has_line).await;
    }
}

#[tokio::test]
async fn the_merged_log_is_filtered_and_names_a_member_that_is_offline() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    fs::write(env.path().join("plan"), "secret").unwrap();
    for line in
        ["-n bob file put plan", "-n bob config set tags.role db", "-n bob set cfg/a secret --wait all"]
    {
        env.run(line).await.exits(0);
    }
    ada.write_everywhere(vec![set("other", "secret")]).await;
    let log = async |flags: &str| env.run(&format!("-n ada logs {flags}")).await.exits(0).out;
    eventually_with_timeout(TIMEOUT, "all is logged", async || {
        let text = log("--all --unfold --key other").await;
        ensure(text.lines().count() == 2, || text)
    })
    .await;

    let all = log("--all").await;
    let private = ["secret", "config.", "invited", "generation", "incarnation", "pid", "DEBUG"];
    assert!(all.contains("member.joined") && !private.iter().any(|text| all.contains(text)), "{all}");
    let members = |text: String| text.lines().map(|line| line[..3].to_owned()).collect::<Vec<_>>();
    assert_eq!(members(log("--all --unfold --key cfg/").await).len(), 2);
    assert_eq!(members(log("--member bob --key pla? --tail 1").await), ["bob"]);
    assert_eq!(members(log("--all --tail 3").await).len(), 3);
    assert_eq!(log("--key cfg/*").await.lines().count(), 1);
    assert!(!log("--all --since 0s").await.contains("cfg/a"));
    let line: Value = serde_json::from_str(&log("--member bob --tail 1 --json").await).unwrap();
    assert_eq!([&line["schema"], &line["member"]], ["chinwag.event/1", "bob"]);
    env.run("-n ada logs --member nobody").await.exits(1).assert_stderr("no member has the name");
    env.run("-n ada logs --all --level debug").await.exits(2);

    bob.shut_down().await;
    ada.wait_for_state("bob", MemberState::Stopped).await;
    let output = env.run("-n ada logs --all --unfold").await.exits(1);
    assert!(output.out.starts_with("— bob is offline —\nada"), "{output:?}");

    let follower = FollowedLog::start(&env, "-n ada logs --all -f");
    follower.wait_for("—", "bob is offline").await;
    env.run("-n ada evict bob --yes").await.exits(0);
    follower.wait_for("—", "bob is no longer a member").await;
}

#[tokio::test]
async fn a_member_shares_nothing_from_an_earlier_overlay() {
    let env = TestEnv::new();
    let mut bob = env.start_founder("bob").await;
    bob.write(vec![set("private", "v")]).await.unwrap();
    env.run("-n bob leave --force").await.exits(0);
    bob.wait_exit().await;
    let [ada] = env.overlay(["ada"]).await;
    bob.restart().await;
    env.run(&format!("-n bob join {}", ada.invite().await)).await.exits(0);
    bob.write_everywhere(vec![set("shared", "v")]).await;
    FollowedLog::start(&env, "-n ada logs --member bob -f").wait_for("bob", "shared").await;
    assert!(env.run("-n bob logs").await.exits(0).out.contains("bob sets private"));
    assert!(!env.run("-n ada logs --all").await.exits(0).out.contains("private"));
}

#[tokio::test]
async fn a_followed_log_has_each_line_once_through_restarts_of_both_daemons() {
    let env = TestEnv::new();
    let mut daemons = env.overlay(["ada", "bob"]).await;
    let follower = FollowedLog::start(&env, "-n ada logs --all --unfold -f --since 1h");
    for (key, restarted) in [("first", None), ("second", Some(1)), ("third", Some(0))] {
        if let Some(at) = restarted {
            daemons[at].shut_down().await;
            daemons[at].restart().await;
        }
        daemons[1].write(vec![set(key, "v")]).await.unwrap();
        for member in ["ada", "bob"] {
            follower.wait_for(member, key).await;
        }
    }
    let text = follower.text();
    let counts =
        ["first", "second", "third", "daemon.stopped", "missing —"].map(|it| text.matches(it).count());
    assert_eq!(counts, [2, 2, 2, 2, 0], "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn three_laptops_with_wrong_clocks_a_cut_a_sleep_and_a_restart_have_one_log() {
    let Some((net, library)) = Net::new(3).zip(libfaketime()) else { return };
    let env = TestEnv::new();
    let preload = format!("LD_PRELOAD={}", library.display());
    let mut daemons: Vec<Daemon> = Vec::new();
    env.init("ada", "home").await;
    for (machine, (name, clock)) in [("ada", "+0"), ("bob", "-60"), ("cleo", "+60")].into_iter().enumerate() {
        let clock = format!("FAKETIME={clock}");
        let mut program = net.command_prefix(machine).to_vec();
        program.extend(["/usr/bin/env", &preload, &clock, "FAKETIME_DONT_FAKE_MONOTONIC=1"]);
        let listen = format!("{}:7171", Net::address(machine));
        let flags = ["--listen", &listen, "--mdns=off", "--port-mapping=off"];
        let invite = if let Some(ada) = daemons.first() { Some(ada.invite().await) } else { None };
        let join: Vec<&str> = invite.iter().flat_map(|token| ["--join", token]).collect();
        daemons.push(env.start_under(&program, name, &flags, &join).await);
    }
    let [ada, bob, cleo] = &mut daemons[..] else { unreachable!() };
    wait_converged(&[ada, bob, cleo]).await;
    let text = FollowedLog::start(&env, "-n ada logs --all --unfold -f");
    let folded = FollowedLog::start(&env, "-n ada logs --all -f");
    let json = FollowedLog::start(&env, "-n ada logs --all -f --since 1h --json");
    text.wait_for("cleo", "converged cleo finds that all 3 members agree").await;

    let recorder = Recorder::default();
    net.cut(&[0, 1], &[2], &recorder);
    net.cut(&[2], &[0, 1], &recorder);
    text.wait_for("—", "cleo is offline").await;
    cleo.wait_for_state("ada", MemberState::Down).await;
    for daemon in [&ada, &cleo] {
        daemon.write(vec![set("note", &daemon.name)]).await.unwrap();
    }
    net.heal(&[0, 1], &[2], &recorder);
    net.heal(&[2], &[0, 1], &recorder);
    text.wait_for("—", "cleo is back; its log since").await;
    text.wait_for("cleo", "member.down cleo can't reach ada").await;
    text.wait_for("cleo", "conflict cleo has concurrent values of note").await;

    bob.pause();
    text.wait_for("—", "bob is offline").await;
    cleo.write(vec![set("asleep", "v")]).await.unwrap();
    text.wait_for("ada", "ada gets cleo's write to asleep").await;
    bob.resume();
    cleo.shut_down().await;
    bob.write(vec![set("stopped", "v")]).await.unwrap();
    cleo.restart().await;
    wait_converged(&[ada, bob, cleo]).await;
    cleo.write_everywhere(vec![set("last", "v")]).await;
    for name in ["ada", "bob", "cleo"] {
        json.wait_for(&format!(r#"{{"schema":"chinwag.event/1","member":"{name}""#), r#""last""#).await;
    }
    folded.wait_for("2", "concurrent values of note: ").await;
    eprintln!("{}", folded.text());

    let lines: Vec<Value> = json.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for daemon in [&ada, &bob, &cleo] {
        let is_its = |line: &&Value| line["member"] == daemon.name.as_str() && line["notice"].is_null();
        let shown: Vec<_> =
            lines.iter().filter(is_its).map(|it| (it["event"].clone(), it["fields"].clone())).collect();
        let own = daemon.client.log(&daemon.name, &LogQuery::default()).await.unwrap().events;
        let own: Vec<(Value, Value)> =
            own.into_iter().map(|it| (it.event.into(), it.fields.into())).collect();
        assert_eq!(shown, own[..shown.len()], "{}", daemon.name);
    }
    // An unshifted time would be off by a minute. The round trip may be long on a busy machine.
    let mut made = BTreeMap::new();
    let write = |line: &Value, writer: &Value| {
        (format!("{writer} {}", line["fields"]["key"]), line["at_unix_ms"].as_i64())
    };
    made.extend(lines.iter().filter(|it| it["event"] == "write.local").map(|it| write(it, &it["member"])));
    let received = lines.iter().filter(|it| it["event"] == "write.received");
    let delays_ms: Vec<i64> = received
        .map(|line| write(line, &line["fields"]["from"]))
        .filter_map(|(write, at)| Some(at? - (*made.get(&write)?)?))
        .collect();
    eprintln!("from each write to its reception: {delays_ms:?} ms");
    assert!(delays_ms.len() >= 6 && delays_ms.iter().all(|ms| *ms > -1_000), "{delays_ms:?}");
}
