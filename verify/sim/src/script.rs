//! Scenario files: protocol behaviour as prose, commands and the resulting trace.
//!
//! A file is played from top to bottom, like etcd raft's `testdata`. Lines that start with `#` are prose.
//! Other lines up to `----` are commands; the lines between `----` and the next empty line are their expected
//! output. A change of behaviour thus gives a readable diff, and a bug becomes a file.
//! Playing a file returns it with the current output.
//!
//! | command | does |
//! |---|---|
//! | `overlay HOSTS [seed=N] [profile=lan] [transport=tcp] [latency=MS] [loss=SHARE]` | creates an overlay with all hosts joined to n0, at time zero |
//! | `run TIME [frames \| WORD…]` | advances time; prints events and received frames: all, or those with one of these words |
//! | `quietly TIME` | advances time without output |
//! | `kill H`, `power-cut H`, `stop H`, `leave H`, `pause H`, `resume H`, `start H [wiped\|rolled-back]`, `snapshot H` | a fault on a host |
//! | `skip DAYS` | days pass in one step, while every machine sleeps or is off: `skip 30d` |
//! | `evict H` | the admin n0 evicts a member |
//! | `cut A B`, `restore A B`, `partition A…`, `restore-all`, `reset A B` | a fault in the network |
//! | `set H KEY VALUE`, `delete H KEY`, `add H KEY ELEMENT`, `remove H KEY ELEMENT`, `count H KEY N` | a client writes, without waiting for the answer |
//! | `wait H majority\|online\|all KEY VALUE` | the same as `set`, with a wait for other members |
//! | `hold H KIND` | delays frames of this kind (`push`, `chunk`, …) before H receives them |
//! | `release H [in-reverse]` | delivers the delayed frames |
//! | `show H [KEY]` | prints H's state |
//! | `members H` | prints H's view |

use crate::interceptor::Interceptor;
use crate::observation::{Damage, Host};
use crate::plan::{Action, LaptopPlan, NetworkPlan, Plan, Transport, WaitFor};
use crate::trace::{self, LineKind};
use crate::world::World;
use chinwag_base::{Key, Moment, Value};
use chinwag_crdt::{KeyContent, Op};
use chinwag_membership::Profile;
use chinwag_node::Input;
use std::cell::RefCell;
use std::fmt::Write;
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct ScriptError {
    /// Line number, starting at 1.
    pub line: usize,
    /// What is wrong with the line.
    pub why: String,
}

/// Plays a scenario file. Returns the file with the current output of its commands.
///
/// # Errors
/// [`ScriptError`]: an unknown command, or one that is impossible at this point.
pub fn play(text: &str) -> Result<String, ScriptError> {
    let mut out = String::new();
    let mut player = Player::default();
    let mut printed = String::new();
    let mut lines = text.lines().enumerate();

    while let Some((number, line)) = lines.next() {
        out.push_str(line);
        out.push('\n');
        if line == "----" {
            out.push_str(&printed);
            printed.clear();
            // Skip the expected output, up to the next empty line.
            for (_, expected) in lines.by_ref() {
                if expected.is_empty() {
                    out.push('\n');
                    break;
                }
            }
        } else if !line.is_empty() && !line.starts_with('#') {
            let output = player.command(line).map_err(|why| ScriptError { line: number + 1, why })?;
            printed.push_str(&output);
        }
    }

    Ok(out)
}

/// Formats the lines in which `played` differs from `expected`.
pub fn difference(expected: &str, played: &str) -> String {
    let mut text = String::new();
    let old: Vec<&str> = expected.lines().collect();
    let new: Vec<&str> = played.lines().collect();
    let same = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let _ = writeln!(text, "from line {}:", same + 1);
    for line in old.iter().skip(same).take(12) {
        let _ = writeln!(text, "- {line}");
    }
    for line in new.iter().skip(same).take(12) {
        let _ = writeln!(text, "+ {line}");
    }
    text
}

/// The frames that a script's `hold` command delays, and the rules that select them.
#[derive(Default)]
struct DelayedFrames {
    rules: Vec<(Host, String)>,
    frames: Vec<(Host, Input)>,
}

struct FrameDelayer(Rc<RefCell<DelayedFrames>>);

impl Interceptor for FrameDelayer {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let mut delayed = self.0.borrow_mut();
        if let Input::Frame { lane, bytes, .. } = &input
            && let Some(kind) = trace::frame_kind(*lane, bytes)
            && delayed.rules.iter().any(|(at, what)| *at == host && *what == kind)
        {
            delayed.frames.push((host, input));
            return None;
        }
        Some(input)
    }
}

#[derive(Default)]
struct Player {
    world: Option<World>,
    trace: Rc<RefCell<Vec<(Moment, LineKind, String)>>>,
    delayed: Rc<RefCell<DelayedFrames>>,
}

impl Player {
    fn command(&mut self, line: &str) -> Result<String, String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (name, rest) = words.split_first().ok_or("missing command")?;
        if *name == "overlay" {
            self.world = Some(self.overlay(rest)?);
            return Ok(String::new());
        }

        let world = self.world.as_mut().ok_or("there is no overlay yet")?;
        match (*name, rest) {
            ("run", [time, more @ ..]) => {
                let wanted = |text: &str| more.iter().any(|word| *word == "frames" || text.contains(word));
                world.run_until(world.now() + duration(time)?);
                drop(world.drain_observations());
                let lines = std::mem::take(&mut *self.trace.borrow_mut());
                let mut text = String::new();
                for (at, line, words) in lines {
                    if line != LineKind::Input || wanted(&words) {
                        let _ = writeln!(text, "{:>7} {words}", at.as_millis());
                    }
                }
                return Ok(text);
            }
            ("quietly", [time]) => {
                world.run_until(world.now() + duration(time)?);
                drop(world.drain_observations());
                self.trace.borrow_mut().clear();
            }
            ("hold", [host, kind]) => {
                self.delayed.borrow_mut().rules.push((parse_host(world, host)?, (*kind).to_owned()));
            }
            ("release", [host, how @ ..]) => {
                let host = parse_host(world, host)?;
                self.delayed.borrow_mut().rules.retain(|(at, _)| *at != host);
                let all = std::mem::take(&mut self.delayed.borrow_mut().frames);
                let (mut mine, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|(at, _)| *at == host);
                self.delayed.borrow_mut().frames = others;
                if how.contains(&"in-reverse") {
                    mine.reverse();
                }
                mine.into_iter().for_each(|(host, input)| world.feed(host, input));
            }
            ("show", [host, keys @ ..]) => {
                return show(world, parse_host(world, host)?, keys.first().copied());
            }
            ("members", [host]) => return members(world, parse_host(world, host)?),
            ("skip", [days]) => {
                let days: u64 = number(days.strip_suffix('d').ok_or("skip takes days: 30d")?)?;
                world.skip(Duration::from_hours(days * 24));
            }
            ("wait", [host, wait, key, value]) => {
                let wait = match *wait {
                    "majority" => WaitFor::Majority,
                    "online" => WaitFor::Online,
                    "all" => WaitFor::All,
                    _ => return Err(format!("unknown wait `{wait}`")),
                };
                let host = parse_host(world, host)?;
                let op = op("set", key, Some(value))?;
                world.write_ops(host, vec![op], wait);
            }
            ("set" | "delete" | "add" | "remove" | "count", [host, key, value @ ..]) => {
                let op = op(name, key, value.first().copied())?;
                let host = parse_host(world, host)?;
                world.write_ops(host, vec![op], WaitFor::Local);
            }
            (name, hosts) => {
                let action = action(name, hosts, world)?;
                world.run_action(action);
            }
        }
        Ok(String::new())
    }

    fn overlay(&self, words: &[&str]) -> Result<World, String> {
        let (hosts, settings) = words.split_first().ok_or("overlay HOSTS")?;
        let mut plan = Plan {
            seed: 1,
            hosts: number(hosts)?,
            profile: Profile::Lan,
            heal_ms: u64::from(u32::MAX),
            settle_ms: 0,
            network: NetworkPlan { latency_us: (9_000, 11_000), ..NetworkPlan::default() },
            disk: crate::plan::DiskPlan { fsync_us: (1_000, 2_000) },
            state: crate::plan::StatePlan::default(),
            never_restarted: Vec::new(),
            hostile: Vec::new(),
            laptops: LaptopPlan::default(),
            household: None,
            files: None,
            steps: Vec::new(),
        };

        for setting in settings {
            match setting.split_once('=') {
                Some(("seed", seed)) => plan.seed = number(seed)?,
                Some(("profile", "fast")) => plan.profile = Profile::Fast,
                Some(("profile", "lan")) => plan.profile = Profile::Lan,
                Some(("profile", "wan")) => plan.profile = Profile::Wan,
                Some(("transport", "tcp")) => plan.network.transport = Transport::Tcp,
                Some(("transport", "quic")) => plan.network.transport = Transport::Quic,
                Some(("transport", "datagrams")) => plan.network.transport = Transport::Datagrams,
                Some(("latency", ms)) => {
                    let us = number::<u64>(ms)? * 1_000;
                    plan.network.latency_us = (us * 9 / 10, us * 11 / 10);
                }
                Some(("loss", share)) => plan.network.loss = number(share)?,
                _ => return Err(format!("unknown overlay setting `{setting}`")),
            }
        }
        if let Some(why) = plan.validation_error() {
            return Err(why);
        }

        let trace = self.trace.clone();
        let world = World::new(plan).with_tracer(Box::new(move |at, line, text| {
            trace.borrow_mut().push((at, line, text.to_owned()))
        }));
        Ok(world.with_interceptor(Box::new(FrameDelayer(self.delayed.clone()))))
    }
}

fn number<N: FromStr>(text: &str) -> Result<N, String> {
    text.parse().map_err(|_| format!("`{text}` is not a valid number"))
}

fn duration(text: &str) -> Result<Duration, String> {
    if let Some(ms) = text.strip_suffix("ms") {
        return Ok(Duration::from_millis(number(ms)?));
    }
    let seconds = text.strip_suffix('s').ok_or_else(|| format!("`{text}` is not a time: 5s or 200ms"))?;
    Ok(Duration::from_secs(number(seconds)?))
}

fn parse_host(world: &World, text: &str) -> Result<Host, String> {
    let host = text.strip_prefix('n').and_then(|n| n.parse().ok()).map(Host);
    host.filter(|host| host.0 < world.plan().hosts).ok_or_else(|| format!("there is no host `{text}`"))
}

fn action(name: &str, words: &[&str], world: &World) -> Result<Action, String> {
    let hosts = || words.iter().map(|word| parse_host(world, word)).collect::<Result<Vec<Host>, String>>();
    Ok(match (name, words) {
        ("start", [host, "wiped"]) => {
            Action::Start { host: parse_host(world, host)?, damage: Some(Damage::Wiped) }
        }
        ("start", [host, "rolled-back"]) => {
            Action::Start { host: parse_host(world, host)?, damage: Some(Damage::RolledBack) }
        }
        ("restore-all", []) => Action::RestoreAll,
        ("partition", [_, ..]) => Action::Partition { side: hosts()? },
        (_, [_]) => {
            let host = hosts()?[0];
            match name {
                "kill" => Action::Kill { host },
                "power-cut" => Action::PowerCut { host },
                "stop" => Action::Stop { host },
                "leave" => Action::Leave { host, force: false },
                "evict" => Action::Evict { host },
                "pause" => Action::Pause { host },
                "resume" => Action::Resume { host },
                "snapshot" => Action::Snapshot { host },
                "start" => Action::Start { host, damage: None },
                _ => return Err(format!("unknown command `{name}`")),
            }
        }
        (_, [_, _]) => {
            let [from, to] = hosts()?[..] else { return Err("two hosts".to_owned()) };
            match name {
                "cut" => Action::Cut { from, to },
                "restore" => Action::Restore { from, to },
                "reset" => Action::Reset { one: from, other: to },
                _ => return Err(format!("unknown command `{name}`")),
            }
        }
        _ => return Err(format!("unknown command `{name}`, or wrong arguments")),
    })
}

fn op(name: &str, key: &str, value: Option<&str>) -> Result<Op, String> {
    let key: Key = key.parse().map_err(|e| format!("{e}"))?;
    let text = || -> Result<Value, String> {
        Value::new(value.ok_or("a value is missing")?.as_bytes()).map_err(|e| format!("{e}"))
    };
    Ok(match name {
        "set" => Op::Set { key, value: text()? },
        "add" => Op::Add { key, element: text()? },
        "remove" => Op::Remove { key, element: text()? },
        "count" => Op::Increment { key, by: number(value.ok_or("a number is missing")?)? },
        _ => Op::Delete { key, kind: None },
    })
}

fn show(world: &World, host: Host, only: Option<&str>) -> Result<String, String> {
    let node = world.node(host).ok_or_else(|| format!("{host} does not run"))?;
    let replica = node.gossip().replica();
    let mut text = String::new();
    for key in replica.keys().filter(|key| only.is_none_or(|only| key.as_str() == only)) {
        let _ = writeln!(
            text,
            "{host} {key} = {}",
            replica.get(&key).as_ref().map_or_else(String::new, describe_read)
        );
    }
    if text.is_empty() {
        text = format!("{host} has no value\n");
    }
    Ok(text)
}

fn describe_read(read: &KeyContent) -> String {
    let text = |value: &Value| value.as_text().unwrap_or("?").to_owned();
    match read {
        KeyContent::Register { siblings, .. } => {
            siblings.iter().map(|s| text(&s.value)).collect::<Vec<_>>().join(" | ")
        }
        KeyContent::Counter { total, .. } => total.to_string(),
        KeyContent::Set(elements) => {
            format!("{{{}}}", elements.iter().map(text).collect::<Vec<_>>().join(", "))
        }
        KeyContent::Flag => "on".to_owned(),
        KeyContent::Map(fields) => {
            let fields = fields.iter().map(|(name, read)| format!("{name}: {}", describe_read(read)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        KeyContent::Conflict(reads) => reads.iter().map(describe_read).collect::<Vec<_>>().join(" or "),
    }
}

fn members(world: &World, host: Host) -> Result<String, String> {
    let node = world.node(host).ok_or_else(|| format!("{host} does not run"))?;
    let mut all: Vec<(Host, String)> = node
        .membership()
        .members(world.moment_of(host))
        .filter_map(|m| {
            let unverified = if m.unverified { ", by silence alone" } else { "" };
            Some((world.host_of(&m.id)?, format!("{}{unverified}, incarnation {}", m.state, m.incarnation)))
        })
        .collect();
    all.sort();
    let mut text = String::new();
    for (about, words) in all {
        let _ = writeln!(text, "{host} sees {about} as {words}");
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn playing_a_script_replaces_its_expected_output() {
        let text = "# Two meet.\noverlay 2\nquietly 3s\nmembers n0\n----\nwrong\n\n# The end.\n";
        let played = play(text).unwrap();
        let expected = "# Two meet.\noverlay 2\nquietly 3s\nmembers n0\n----\n\
                        n0 sees n0 as alive, incarnation 1\nn0 sees n1 as alive, incarnation 1\n\n# The end.\n";
        assert_eq!(played, expected);
        assert_eq!(play(&played).unwrap(), expected, "what was written stays");
        assert!(difference(text, &played).starts_with("from line 6:\n- wrong\n"));
    }

    #[test]
    fn script_errors_name_their_line() {
        for (text, line) in [
            ("run 5s", 1),
            ("overlay 2\nkill n7", 2),
            ("overlay none", 1),
            ("overlay 2\n\ndance n0", 3),
            ("overlay 2 loss=2", 1),
            ("overlay 2\nset n0", 2),
            ("overlay 2\nrun long", 2),
        ] {
            assert_eq!(play(text).unwrap_err().line, line, "{text}");
        }
    }
}
