//! The default log of each of three machines, as text, after one machine was cut off.

use crate::support::net::Net;
use crate::support::recorder::Recorder;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, eventually_with_timeout, set, wait_converged};
use regex_lite::Regex;
use std::time::Instant;

const NAMES: [&str; 3] = ["ada", "bob", "cleo"];

/// The log of a daemon from a byte offset on.
struct LogTail<'a> {
    daemon: &'a Daemon,
    from: usize,
}

impl LogTail<'_> {
    fn text(&self) -> String {
        self.daemon.log()[self.from..].to_owned()
    }

    /// Waits for a matching line. Returns the offset and the capture groups of the first match.
    async fn wait_for_line(&self, pattern: &str) -> (usize, Vec<String>) {
        let regex = Regex::new(&pattern.replace(' ', " +")).unwrap();
        eventually_with_timeout(3 * TIMEOUT, &format!("{} logs {pattern:?}", self.daemon.name), async || {
            let text = self.text();
            let found = regex.captures(&text).ok_or_else(|| text.clone())?;
            let groups = found.iter().skip(1).flatten().map(|group| group.as_str().to_owned());
            Ok((found.get(0).unwrap().start(), groups.collect()))
        })
        .await
    }
}

/// The time, level and name of each line.
fn heads(log: &str) -> String {
    log.lines().flat_map(|line| line.split_whitespace().take(3)).collect()
}

/// Parses a logged duration below an hour: `140ms`, `6.1s`, `1m02s`.
fn seconds(text: &str) -> f64 {
    let number = |text: &str| text.parse::<f64>().unwrap();
    match (text.strip_suffix("ms"), text.trim_end_matches('s').split_once('m')) {
        (Some(ms), _) => number(ms) / 1_000.0,
        (None, Some((minutes, seconds))) => 60.0 * number(minutes) + number(seconds),
        (None, None) => number(text.trim_end_matches('s')),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_members_default_log_shows_a_partition_and_its_repair() {
    let Some(net) = Net::new(8) else { return };
    let env = TestEnv::new();
    let recorder = Recorder::default();
    env.init(NAMES[0], "home").await;
    let mut daemons: Vec<Daemon> = Vec::new();
    for (machine, name) in NAMES.into_iter().enumerate() {
        let listen = format!("{}:7171", Net::address(machine));
        let mut flags = vec!["--listen", &listen, "--mdns=off", "--port-mapping=off", "--log-format", "text"];
        let invite = match daemons.first() {
            Some(ada) => Some(ada.invite().await),
            None => None,
        };
        flags.extend(invite.iter().flat_map(|token| ["--join", token]));
        daemons.push(env.start_under(&net.command_prefix(machine), name, &flags, &[]).await);
    }
    let all: Vec<&Daemon> = daemons.iter().collect();
    wait_converged(&all).await;
    all[0].write_everywhere(vec![set("lunch", "pizza")]).await;
    for daemon in &daemons {
        LogTail { daemon, from: 0 }.wait_for_line("converged members=3/3 keys=1 ").await;
    }
    LogTail { daemon: all[0], from: 0 }
        .wait_for_line("member.joined name=cleo role=member invited_by=ada")
        .await;

    let tails = [0, 1, 2].map(|n| LogTail { daemon: all[n], from: all[n].log().len() });
    let [ada, bob, cleo] = &tails;
    net.cut(&[0, 1], &[2], &recorder);
    net.cut(&[2], &[0, 1], &recorder);
    let cut = Instant::now();
    ada.wait_for_line("INFO member.down name=cleo").await;
    bob.wait_for_line("INFO member.down name=cleo").await;
    cleo.wait_for_line("INFO member.down name=ada").await;
    cleo.wait_for_line("INFO member.down name=bob").await;
    for (tail, key) in [(ada, "wifi"), (bob, "note"), (cleo, "note"), (cleo, "todo"), (cleo, "trip")] {
        tail.daemon.write(vec![set(key, &format!("secret of {}", tail.daemon.name))]).await.unwrap();
        // Wait until this write has reached every member on its side of the partition, so that the next write
        // causally follows it.
        for side in &tails {
            if (side.daemon.name == "cleo") == (tail.daemon.name == "cleo") {
                side.wait_for_line(&format!("write.(local|received) key={key} op=set")).await;
            }
        }
    }
    let at_least = cut.elapsed().as_secs_f64();
    net.heal(&[0, 1], &[2], &recorder);
    net.heal(&[2], &[0, 1], &recorder);
    let digest = wait_converged(&all).await;

    for (tail, missing) in [(ada, &NAMES[2..]), (bob, &NAMES[2..]), (cleo, &NAMES[..2])] {
        let converged =
            format!(r"converged members=3/3 keys=5 digest={} apart=(\S+) took=(\w+.*)", &digest[..8]);
        let (agreed, times) = tail.wait_for_line(&converged).await;
        let text = tail.text();
        eprintln!("--- {}:\n{text}", tail.daemon.name);
        assert_eq!(text.find("converged "), Some(agreed), "no member has converged during the cut");
        let side = format!("converged.online members={}/3 missing={} ", 3 - missing.len(), missing.join(","));
        assert!(text[..agreed].contains(&side), "each side has agreed during the cut: {text}");
        assert!(seconds(&times[1]) <= cut.elapsed().as_secs_f64() - at_least + 1.0);
        // A logged absence starts at the peer's last message, a little before the cut.
        let possible = at_least - 1.0..cut.elapsed().as_secs_f64() + 5.0;
        assert!(possible.contains(&seconds(&times[0])), "{times:?} for {possible:?}");
        for name in missing {
            let (back, away) = tail.wait_for_line(&format!(r"member.alive name={name} away=(\S+)")).await;
            assert!(back < agreed && possible.contains(&seconds(&away[0])), "{away:?} for {possible:?}");
        }
        for key in ["wifi", "note", "todo", "trip"] {
            assert!(text[..agreed].contains(&format!(" key={key} op=set")), "{text}");
        }
        let (conflict, _) = tail.wait_for_line("WARN conflict key=note shown=cleo also=bob ").await;
        assert!(conflict < agreed && text.matches(" conflict ").count() == 1, "{text}");
        assert!(!tail.daemon.log().contains("secret"), "{text}");

        let name = &tail.daemon.name;
        assert_eq!(env.run(&format!("-n {name} keys --conflicts")).await.exits(0).out, "note\n");
        assert_eq!(tail.daemon.status().await.conflicts, 1);
        let shown = env.run(&format!("-n {name} logs")).await.exits(0).out;
        assert!(heads(&shown).contains(&heads(&text)), "`logs` has the same events: {shown}");
        for sentence in [
            format!("{name} has concurrent values of note: cleo's is shown, and bob's is kept too"),
            format!("(5 keys, digest {})", &digest[..8]),
        ] {
            assert!(shown.contains(&sentence), "{shown}");
        }
    }
}
