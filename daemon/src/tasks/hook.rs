//! `--on-member`: runs a shell command for each membership event, like serf's event handlers.
//!
//! The command gets the event in its environment (`CHINWAG_EVENT`, `CHINWAG_MEMBER`) and as JSON on standard
//! input. `CHINWAG_NAME` is set, so that `chinwag` in the command selects this daemon. Commands run one at a
//! time, in the order of the events. The daemon never waits for a command: the events wait in a queue, which
//! has room for an outage of all members. If a slow command lets it overflow, only a member's latest
//! event of each kind stays. So the command may skip steps, but always learns each member's present state.

use crate::events::bus::{Missed, Subscription};
use crate::events::{EventSink, LogEvent, LogLine};
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventRule, FieldRole};
use chinwag_api::schema::to_json;
use chinwag_base::limits::{HOOK_QUEUE_MAX, HOOK_SPACING_MS, HOOK_TIMEOUT_MS};
use chinwag_os::process::{self, DETACHED_ENV, ProcessGroup};
use std::collections::{BTreeSet, VecDeque};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep_until, timeout};

/// Environment variables that a command doesn't inherit: secrets, the service manager's socket, and settings
/// that would misconfigure a daemon which the command starts.
const ENV_VARS_NOT_INHERITED: [&str; 7] = [
    "CHINWAG_JOIN",
    "CHINWAG_INIT",
    "CHINWAG_INVITE_TO",
    "CHINWAG_ON_MEMBER",
    "CHINWAG_OVERLAY",
    "NOTIFY_SOCKET",
    DETACHED_ENV,
];
/// Bytes of a command's standard error that are kept for the log.
const STDERR_BYTES_MAX: u64 = 512;
/// Time for reading standard error after the command has exited. A child of the command may hold it open.
const STDERR_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs `command` for each membership event, until the subscription ends.
pub(crate) async fn run(command: String, name: String, mut subscription: Subscription, events: EventSink) {
    let mut queue = VecDeque::new();
    loop {
        let mut arrived = if queue.is_empty() { subscription.next().await } else { subscription.try_next() };
        if arrived.is_none() && queue.is_empty() {
            return;
        }
        let mut dropped = 0;
        while let Some(event) = arrived {
            match event {
                Ok(event) => queue.extend(serde_json::from_str(event.json()).ok().filter(runs_command)),
                Err(Missed(missed)) => dropped += missed,
            }
            arrived = subscription.try_next();
        }
        dropped += shorten(&mut queue);
        if dropped > 0 {
            events.emit(LogLine::from(LogEvent::HookDropped).with_suppressed(dropped - 1));
        }

        let Some(event) = queue.pop_front() else { continue };
        let next = Instant::now() + Duration::from_millis(HOOK_SPACING_MS);
        let result = run_once(&command, &name, &event, Duration::from_millis(HOOK_TIMEOUT_MS)).await;
        if let Err(why) = result {
            events.emit(LogEvent::HookFailed { of: event.event, why });
        }
        sleep_until(next).await;
    }
}

/// Keeps only each member's latest event of each kind if the queue is too long. Returns the number of the
/// others.
fn shorten(queue: &mut VecDeque<NodeEvent>) -> u64 {
    let len = queue.len();
    if len <= HOOK_QUEUE_MAX {
        return 0;
    }
    let mut kept = BTreeSet::new();
    for event in std::mem::take(queue).into_iter().rev() {
        let member = event.text(FieldRole::Subject).unwrap_or_default().to_owned();
        if kept.insert((member, event.event.clone())) {
            queue.push_front(event);
        }
    }
    (len - queue.len()) as u64
}

/// An event below its usual level only repeats an earlier one, unless it is routine. So the command also runs for the
/// suspicions that the default log leaves out.
fn runs_command(event: &NodeEvent) -> bool {
    let mut routine = event.declared_fields().filter(|field| field.has(FieldRole::Routine));
    let is_routine = routine.any(|field| event.fields.contains_key(field.name()));
    event
        .kind()
        .is_some_and(|kind| kind.has(EventRule::RunsHook) && (event.level >= kind.level() || is_routine))
}

/// Runs the command for one event.
async fn run_once(command: &str, name: &str, event: &NodeEvent, time_limit: Duration) -> Result<(), String> {
    let mut shell = shell_for(command, name, event);
    // The group is dropped, and so killed, on a timeout and at shutdown.
    let (mut child, group) =
        ProcessGroup::spawn(&mut shell).map_err(|e| format!("it cannot be started: {e}"))?;

    match timeout(time_limit, communicate(&mut child, &(to_json(event) + "\n"))).await {
        Ok(result) => {
            group.release();
            result
        }
        Err(_) => {
            drop(group);
            let _ = child.wait().await;
            Err(format!("it was killed because it ran for more than {} s", time_limit.as_secs_f64()))
        }
    }
}

/// The shell that runs `command`, with the event and the daemon's `name` in its environment.
fn shell_for(command: &str, name: &str, event: &NodeEvent) -> Command {
    let member = event.text(FieldRole::Subject).unwrap_or_default();
    let mut shell = process::shell(command);
    for name in ENV_VARS_NOT_INHERITED {
        shell.env_remove(name);
    }

    let mut shell = Command::from(shell);
    shell
        .env("CHINWAG_EVENT", &event.event)
        .env("CHINWAG_MEMBER", member)
        .env("CHINWAG_NAME", name)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    shell
}

/// Writes the event to the command's standard input, and collects its standard error until it exits.
async fn communicate(child: &mut Child, event: &str) -> Result<(), String> {
    let stdin = child.stdin.take();
    let stderr = child.stderr.take();
    let mut output = Vec::new();
    let receive = async {
        if let Some(stderr) = stderr {
            let mut stderr = stderr.take(STDERR_BYTES_MAX);
            let _ = stderr.read_to_end(&mut output).await;
            // The rest is read too, so that the command never blocks on a full pipe.
            let _ = tokio::io::copy(&mut stderr.into_inner(), &mut tokio::io::sink()).await;
        }
    };

    let run = async {
        if let Some(mut stdin) = stdin {
            // The command need not read its input.
            let _ = stdin.write_all(event.as_bytes()).await;
        }
        child.wait().await.map_err(|e| e.to_string())
    };

    let status = {
        tokio::pin!(receive, run);
        let mut is_closed = false;
        let status = loop {
            tokio::select! {
                status = &mut run => break status?,
                () = &mut receive, if !is_closed => is_closed = true,
            }
        };
        if !is_closed {
            let _ = timeout(STDERR_TIMEOUT, receive).await;
        }
        status
    };

    if status.success() {
        return Ok(());
    }
    let output = String::from_utf8_lossy(&output);
    let first = output.lines().next().unwrap_or_default().trim();
    Err(if first.is_empty() { status.to_string() } else { format!("{status}: {}", first.escape_debug()) })
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use crate::events::bus::{EncodedEvent, EventBus};
    use chinwag_api::event::Level;
    use serde_json::Map;
    use tokio::time::sleep;

    fn event(event: &str, member: &str) -> NodeEvent {
        let fields = Map::from_iter([("name".to_owned(), member.into())]);
        NodeEvent { at_unix_ms: 1, level: Level::Info, event: event.into(), fields }
    }

    async fn run_command(command: &str, within_ms: u64) -> Result<(), String> {
        run_once(command, "alpha", &event("member.down", "gamma"), Duration::from_millis(within_ms)).await
    }

    #[tokio::test]
    async fn a_hook_gets_the_event_in_its_environment_and_on_stdin() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("output");
        let command =
            format!("{{ echo $CHINWAG_EVENT $CHINWAG_MEMBER $CHINWAG_NAME; cat; }} > {}", file.display());
        assert_eq!(run_command(&command, 10_000).await, Ok(()));
        let output = std::fs::read_to_string(file).unwrap();
        let (env, json) = output.split_once('\n').unwrap();
        assert_eq!(env, "member.down gamma alpha");
        assert!(json.starts_with(r#"{"schema":"chinwag.event/1","at_unix_ms":1"#), "{json}");
        assert_eq!(run_command("exec <&-; exit 0", 10_000).await, Ok(()), "it need not read");
    }

    #[tokio::test]
    async fn a_failed_hook_reports_its_status_and_first_stderr_line() {
        assert_eq!(
            run_command("echo 'no \u{1b}such thing' >&2; echo more >&2; exit 3", 10_000).await.unwrap_err(),
            "exit status: 3: no \\u{1b}such thing"
        );
        assert_eq!(run_command("exit 1", 10_000).await.unwrap_err(), "exit status: 1");
        let endless =
            run_command("head -c 1000000 /dev/zero | tr '\\0' x >&2; exit 2", 10_000).await.unwrap_err();
        assert!(endless.len() < 600 && endless.starts_with("exit status: 2: xxx"), "{endless}");
        assert_eq!(
            run_command("sleep 100 >&2 & exit 0", 10_000).await,
            Ok(()),
            "a process that it leaves running is not waited for"
        );
    }

    #[tokio::test]
    async fn a_hook_that_times_out_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let command = format!("sleep 1000 & echo $! > {}; wait", file.display());
        let hook = tokio::spawn(async move { run_command(&command, 100_500).await });
        wait_for_pid(&file).await;
        // The clock now jumps to the timeout.
        tokio::time::pause();
        let why = hook.await.unwrap().unwrap_err();
        tokio::time::resume();
        assert!(why.starts_with("it was killed because it ran for more than 100.5 s"), "{why}");
        assert_exits(&file).await;
    }

    #[tokio::test]
    async fn a_running_hook_is_killed_when_its_task_is_aborted() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let command = format!("sleep 1000 & echo $! > {}; wait", file.display());
        let hook = tokio::spawn(async move { run_command(&command, 100_000).await });
        wait_for_pid(&file).await;
        hook.abort();
        assert!(hook.await.is_err());
        assert_exits(&file).await;
    }

    async fn wait_for_pid(file: &std::path::Path) {
        while std::fs::read_to_string(file).map_or(true, |pid| !pid.ends_with('\n')) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the process whose id is in `file` has exited.
    async fn assert_exits(file: &std::path::Path) {
        let pid = std::fs::read_to_string(file).unwrap();
        let stat = || std::fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
        for _ in 0..100 {
            // A zombie is dead as well.
            if stat().map_or(true, |stat| stat.contains(") Z ")) {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
        panic!("it lives: {:?}", stat());
    }

    #[tokio::test]
    async fn hooks_run_in_order_and_rate_limited() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("output");
        let bus = EventBus::new(1);
        let events = bus.events(Level::Info);
        let command = format!("echo $CHINWAG_MEMBER >> {}", file.display());
        let hook = tokio::spawn(run(command, "alpha".into(), events, EventSink::in_memory()));
        let begun = Instant::now();
        for n in 0..5 {
            for name in ["write.applied", "member.alive"] {
                bus.publish(Level::Info, &EncodedEvent::from_event(&event(name, &format!("m{n}"))));
            }
        }
        drop(bus);
        timeout(Duration::from_secs(30), hook).await.expect("it ends with its events").unwrap();
        assert_eq!(std::fs::read_to_string(file).unwrap(), "m0\nm1\nm2\nm3\nm4\n");
        assert!(begun.elapsed() >= Duration::from_millis(5 * HOOK_SPACING_MS), "{:?}", begun.elapsed());
    }

    #[tokio::test]
    async fn a_slow_hook_learns_the_latest_state_of_each_member() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("output");
        let bus = EventBus::new(1);
        let command = format!("echo $CHINWAG_MEMBER $CHINWAG_EVENT >> {}", file.display());
        let hook = tokio::spawn(run(command, "alpha".into(), bus.member_events(), EventSink::in_memory()));
        let publish =
            |name, member| bus.publish(Level::Info, &EncodedEvent::from_event(&event(name, member)));
        publish("member.alive", "bob");
        publish("member.down", "cleo");
        // The first command runs, and the second event waits while bob's link flaps.
        (2..HOOK_QUEUE_MAX).for_each(|_| publish("member.suspect", "bob"));
        tokio::task::yield_now().await;
        (1..HOOK_QUEUE_MAX).for_each(|_| publish("member.alive", "bob"));
        publish("member.moved", "bob");
        drop(bus);
        timeout(Duration::from_secs(30), hook).await.expect("it ends with its events").unwrap();
        let output = std::fs::read_to_string(file).unwrap();
        let expected = [
            "bob member.alive",
            "cleo member.down",
            "bob member.suspect",
            "bob member.alive",
            "bob member.moved",
        ];
        assert_eq!(Vec::from_iter(output.lines()), expected);
    }

    #[tokio::test]
    async fn only_events_beyond_the_queue_are_dropped_and_they_are_counted() {
        let sink = EventSink::in_memory();
        let subscription = sink.bus().member_events();
        let event = EncodedEvent::from_event(&event("member.alive", "bob"));
        (0..HOOK_QUEUE_MAX + 3).for_each(|_| sink.bus().publish(Level::Info, &event));
        let mut warnings = sink.bus().events(Level::Warn);
        tokio::spawn(run("true".into(), "alpha".into(), subscription, sink));
        let warning = warnings.next().await.unwrap().unwrap();
        assert!(warning.json().ends_with(r#""hook.dropped","fields":{"suppressed":2}}"#), "{warning:?}");
    }
}
