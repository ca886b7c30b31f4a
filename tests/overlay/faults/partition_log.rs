//! The default log of each of three machines, as text, after one was cut off. The README shows bob's.

use super::net::Net;
use super::recorder::Witness;
use crate::support::{Daemon, Ground, PATIENCE, agree, eventually_within, set};
use regex_lite::Regex;
use std::time::Instant;

const NAMES: [&str; 3] = ["ada", "bob", "cleo"];

/// The log of a daemon from a byte on.
struct Story<'a> {
    daemon: &'a Daemon,
    from: usize,
}

impl Story<'_> {
    fn text(&self) -> String {
        self.daemon.log()[self.from..].to_owned()
    }

    /// Waits for a line that matches. Returns the first one's place in the log, and its groups.
    async fn line(&self, pattern: &str) -> (usize, Vec<String>) {
        let regex = Regex::new(&pattern.replace(' ', " +")).unwrap();
        eventually_within(3 * PATIENCE, &format!("{} logs {pattern:?}", self.daemon.name), async || {
            let text = self.text();
            let found = regex.captures(&text).ok_or_else(|| text.clone())?;
            let groups = found.iter().skip(1).flatten().map(|group| group.as_str().to_owned());
            Ok((found.get(0).unwrap().start(), groups.collect()))
        })
        .await
    }

    /// Of all `sync.done` lines: the writes received, and the most that one peer was sent.
    fn synced(&self) -> (u64, u64) {
        let (regex, text) = (Regex::new(r"sync\.done .* received=(\d+) sent=(\d+)").unwrap(), self.text());
        let numbers =
            regex.captures_iter(&text).map(|found| [1, 2].map(|n| found[n].parse::<u64>().unwrap()));
        numbers.fold((0, 0), |(received, sent), line| (received + line[0], sent.max(line[1])))
    }
}

/// A duration of the log below an hour: `140ms`, `6.1s`, `1m02s`.
fn seconds(text: &str) -> f64 {
    let number = |text: &str| text.parse::<f64>().unwrap();
    match (text.strip_suffix("ms"), text.trim_end_matches('s').split_once('m')) {
        (Some(ms), _) => number(ms) / 1_000.0,
        (None, Some((minutes, seconds))) => 60.0 * number(minutes) + number(seconds),
        (None, None) => number(text.trim_end_matches('s')),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_default_log_alone_shows_a_partition_and_its_repair() {
    let Some(net) = Net::new(8) else { return };
    let (ground, witness) = (Ground::new(), Witness::default());
    ground.found(NAMES[0], "home").await;
    let mut daemons: Vec<Daemon> = Vec::new();
    for (machine, name) in NAMES.into_iter().enumerate() {
        let listen = format!("{}:7171", Net::address(machine));
        let mut flags = vec!["--listen", &listen, "--mdns=off", "--port-mapping=off", "--log-format", "text"];
        let invite = match daemons.first() {
            Some(ada) => Some(ada.invite().await),
            None => None,
        };
        flags.extend(invite.iter().flat_map(|token| ["--join", token]));
        daemons.push(ground.start_under(&net.program(machine), name, &flags, &[]).await);
    }
    let all: Vec<&Daemon> = daemons.iter().collect();
    agree(&all).await;
    all[0].write_everywhere(vec![set("lunch", "pizza")]).await;
    for daemon in &daemons {
        Story { daemon, from: 0 }.line("converged members=3/3 keys=1 ").await;
    }
    Story { daemon: all[0], from: 0 }.line("member.joined name=cleo role=member invited_by=ada").await;

    let stories = [0, 1, 2].map(|n| Story { daemon: all[n], from: all[n].log().len() });
    let [ada, bob, cleo] = &stories;
    net.cut(&[0, 1], &[2], &witness);
    net.cut(&[2], &[0, 1], &witness);
    let cut = Instant::now();
    ada.line("WARN member.down name=cleo").await;
    bob.line("WARN member.down name=cleo").await;
    cleo.line("WARN member.(unreachable|down) name=ada").await;
    cleo.line("WARN member.(unreachable|down) name=bob").await;
    for (story, key) in [(ada, "wifi"), (bob, "note"), (cleo, "note"), (cleo, "todo"), (cleo, "trip")] {
        story.daemon.write(vec![set(key, &format!("secret of {}", story.daemon.name))]).await.unwrap();
        // So that the next write finds this one in all logs of its side.
        for side in &stories {
            if (side.daemon.name == "cleo") == (story.daemon.name == "cleo") {
                side.line(&format!("write.(local|received) key={key} op=set")).await;
            }
        }
    }
    net.mend(&[0, 1], &[2], &witness);
    net.mend(&[2], &[0, 1], &witness);
    let at_least = cut.elapsed().as_secs_f64();
    let digest = agree(&all).await;

    for (story, missing, synced) in
        [(ada, &NAMES[2..], (3, 2)), (bob, &NAMES[2..], (3, 2)), (cleo, &NAMES[..2], (2, 3))]
    {
        let (agreed, after) =
            story.line(&format!(r"converged members=3/3 keys=5 digest={} after=(\w+.*)", &digest[..8])).await;
        let text = story.text();
        eprintln!("--- {}:\n{text}", story.daemon.name);
        assert_eq!(text.find("converged"), Some(agreed), "no member has converged during the cut");
        assert!(seconds(&after[0]) <= cut.elapsed().as_secs_f64() + 1.0);
        for name in missing {
            let (back, away) = story.line(&format!(r"member.alive name={name} away=(\S+)")).await;
            // It was last heard a little before the cut.
            let possible = at_least - 1.0..cut.elapsed().as_secs_f64() + 5.0;
            assert!(back < agreed && possible.contains(&seconds(&away[0])), "{away:?} for {possible:?}");
        }
        assert_eq!(story.synced(), synced, "{text}");
        let (conflict, _) = story.line("WARN conflict key=note shown=cleo also=bob ").await;
        assert!(conflict < agreed && text.matches(" conflict ").count() == 1, "{text}");
        assert!(!story.daemon.log().contains("secret"), "{text}");

        let name = &story.daemon.name;
        assert_eq!(ground.type_in(&format!("-n {name} keys --conflicts")).await.exits(0).out, "note\n");
        assert_eq!(story.daemon.status().await.conflicts, 1);
        let shown = ground.type_in(&format!("-n {name} logs")).await.exits(0).out;
        assert!(shown.contains(&text), "`logs` has the same lines: {shown}");
    }
}
