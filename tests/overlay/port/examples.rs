//! The programs for Python and Node in `examples/`. They run as a user that can't open the socket, so these
//! tests are skipped without root.

use chinwag_api::{Bytes, CellsQuery, Content, Kind, WriteRequest};
use chinwag_harness::http::{HttpClient, token};
use chinwag_harness::random::Rng;
use chinwag_harness::settings::{can_run, has_programs};
use chinwag_harness::{
    Daemon, TestEnv, del, ensure, eventually, incr, repository, run_to_exit, set, wait_converged,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use tokio::process::Child;

const AS_OTHER_USER: &str = "setpriv --reuid 60002 --regid 60002 --clear-groups";
const CLIENTS: [[&str; 2]; 2] = [["python3", "client.py"], ["node", "client.mjs"]];

/// A machine on which another user can read a copy of the examples, and the file `token/write`.
struct Machine {
    env: TestEnv,
    /// The address of `--http`, which stays the same across restarts.
    http: SocketAddr,
}

impl Machine {
    fn new() -> Option<Self> {
        if !has_programs(&["python3", "node"]) || !can_run(&format!("{AS_OTHER_USER} true")) {
            return None;
        }
        let env = TestEnv::new();
        fs::set_permissions(env.path(), Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(env.path().join("token")).unwrap();
        for file in ["client.py", "client.mjs", "visits.py"] {
            fs::write(env.path().join(file), example(file)).unwrap();
        }
        Some(Machine { env, http: unused_address() })
    }

    fn token_file(&self) -> PathBuf {
        self.env.path().join("token/write")
    }

    fn as_other_user(&self, words: &[&str]) -> Command {
        let mut command = self.env.command("setpriv");
        command.args(AS_OTHER_USER.split(' ').skip(1)).args(words);
        command
            .env("CHINWAG_URL", format!("http://{}", self.http))
            .env("CHINWAG_TOKEN_FILE", self.token_file());
        command
    }

    /// Starts a program of the other user, with its standard output in the file `output`, and its standard
    /// error in `output.err`.
    fn spawn(&self, words: &[&str], output: &str) -> Child {
        let mut command = tokio::process::Command::from(self.as_other_user(words));
        command
            .stdout(File::create(self.env.path().join(output)).unwrap())
            .stderr(File::create(self.env.path().join(format!("{output}.err"))).unwrap())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    async fn start_founder(&self) -> Daemon {
        self.env.init("alpha", "home").await;
        let flags = ["--listen", "127.0.0.1:0", "--http", &self.http.to_string()];
        let alpha = self.env.start_with("alpha", &flags, &[]).await;
        fs::write(self.token_file(), token(&self.env, &alpha, "--write").await + "\n").unwrap();

        let connect = "import socket, sys; socket.socket(socket.AF_UNIX).connect(sys.argv[1])";
        let attempt =
            self.as_other_user(&["python3", "-c", connect, alpha.client.socket().to_str().unwrap()]);
        run_to_exit(attempt).await.exits(1).assert_stderr("PermissionError");
        alpha
    }
}

fn example(file: &str) -> String {
    fs::read_to_string(repository().join("examples").join(file)).unwrap()
}

/// A free port, on a loopback address that only this process uses. So no other test takes the port while its
/// server is stopped.
fn unused_address() -> SocketAddr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ip = std::net::Ipv4Addr::new(127, 128 + high, middle, low);
    TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap()
}

/// The `watch` commands of both clients, each of which prints its whole mirror after each change.
struct Mirrors<'a> {
    machine: &'a Machine,
    processes: [Child; 2],
}

impl<'a> Mirrors<'a> {
    fn start(machine: &'a Machine) -> Self {
        let processes = CLIENTS.map(|[program, file]| machine.spawn(&[program, file, "watch", "*"], program));
        Mirrors { machine, processes }
    }

    fn signal(&self, signal: Signal) {
        for process in &self.processes {
            kill_process(Pid::from_raw(process.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
        }
    }

    /// Waits until both mirrors equal the keys of `daemon`, and returns the types in those keys.
    async fn wait_until_equal(&self, daemon: &Daemon) -> Vec<String> {
        eventually("both mirrors equal the daemon's keys", async || {
            let page = daemon.client.cells(&CellsQuery::default()).await.map_err(|why| why.to_string())?;
            assert_eq!(page.next, None);
            let keys: Value =
                page.cells.iter().map(|cell| (cell.key.clone(), printed(&cell.content))).collect();
            let keys = sorted(keys);

            for [program, _] in CLIENTS {
                let output = fs::read(self.machine.env.path().join(program)).unwrap();
                let line = output.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap();
                let mirror = sorted(serde_json::from_slice(line).map_err(|why| format!("{program}: {why}"))?);
                ensure(mirror == keys, || format!("{program} has\n{mirror}\ninstead of\n{keys}"))?;
            }
            Ok(page.cells.iter().flat_map(|cell| kinds_in(&cell.content)).collect())
        })
        .await
    }
}

fn kinds_in(content: &Content) -> Vec<String> {
    let mut kinds = vec![content.kind().to_string()];
    match content {
        Content::Map { fields } => kinds.extend(fields.values().flat_map(kinds_in)),
        Content::Conflict { contents } => kinds.extend(contents.iter().flat_map(kinds_in)),
        _ => {}
    }
    kinds
}

/// A value in the form in which the clients print it.
fn printed(content: &Content) -> Value {
    match content {
        Content::Register { value, .. } => json!(value),
        Content::Counter { count, .. } => json!(count),
        Content::Set { elements } => json!(elements),
        Content::Flag { on } => json!(on),
        Content::Map { fields } => {
            fields.iter().map(|(name, field)| (name.clone(), printed(field))).collect()
        }
        Content::Conflict { contents } => {
            contents.iter().map(|content| (content.kind().to_string(), printed(content))).collect()
        }
        other => panic!("the clients must learn {other:?}"),
    }
}

/// Sorts the elements of all sets.
fn sorted(value: Value) -> Value {
    match value {
        Value::Array(mut elements) => {
            elements.sort_by_key(Value::to_string);
            elements.into()
        }
        Value::Object(fields) => fields.into_iter().map(|(name, field)| (name, sorted(field))).collect(),
        other => other,
    }
}

fn pick<T: Clone>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.number_below(choices.len() as u64) as usize].clone()
}

/// An operation on one of a few keys and fields, so that types meet. The texts are hard to parse.
fn random_operation(rng: &mut Rng) -> Value {
    let texts = ["", "a", "b", "\u{feff}ß\u{2028}😀", "\n\ndata: {\"count\":1}\n\n"];
    let value = if rng.number_below(5) == 0 { Bytes::from(vec![0xff, 0]) } else { pick(rng, &texts).into() };
    let mut op = match rng.number_below(10) {
        0 | 1 => json!(chinwag_api::WriteOp::Set { key: String::new(), value }),
        // JavaScript's numbers would round the larger sums.
        2 => json!({ "op": "incr", "by": pick(rng, &[1_i64, -1, 0, (1 << 53) + 1]) }),
        3 | 4 => json!({ "op": "sadd", "elements": [value, pick(rng, &texts)] }),
        5 => json!({ "op": "srem", "elements": [value] }),
        6 => json!({ "op": "enable" }),
        7 => json!({ "op": "disable" }),
        8 => json!({ "op": "del" }),
        _ => json!({ "op": "del", "kind": pick(rng, &["register", "counter", "set", "flag", "map"]) }),
    };

    op["key"] = json!(pick(rng, &["a", "b", "c", "d/e", "..", "__proto__", "count", "ü ?#%"]));
    op["field"] = json!(pick::<&[&str]>(rng, &[&[], &[], &[], &["x"], &["__proto__"], &["x", "count"]]));
    match rng.number_below(8) {
        0 | 1 => op["concurrent"] = json!(true),
        2 => op["ephemeral"] = json!(true),
        3 => op["ttl_ms"] = json!(30),
        _ => {}
    }
    op
}

/// Makes one random write. Most types refuse most operations, so it tries until one changes a key.
async fn write_randomly(rng: &mut Rng, daemon: &Daemon) {
    loop {
        let body = json!({ "ops": [random_operation(rng)] }).to_string();
        match daemon.client.write(&WriteRequest::from_json(body.as_bytes()).unwrap()).await {
            Ok(reply) if reply.changed() => return,
            Ok(_) => {}
            Err(why) => {
                assert!([Kind::WrongKind, Kind::Conflict, Kind::BadRequest].contains(&why.kind), "{why}")
            }
        }
    }
}

/// Makes `writes` random writes in three runs of the daemon. Returns the types that the mirrors have had.
async fn check_mirrors(machine: &Machine, writes: usize) -> BTreeSet<String> {
    let mut alpha = machine.start_founder().await;
    let beta = machine
        .env
        .start_with("beta", &["--listen", "127.0.0.1:0"], &["--join", &alpha.invite().await])
        .await;
    wait_converged(&[&alpha, &beta]).await;
    let mirrors = Mirrors::start(machine);
    let mut rng = Rng::from_env();
    let mut kinds = BTreeSet::new();

    for written in 1..=writes {
        write_randomly(&mut rng, if written % 4 == 0 { &beta } else { &alpha }).await;
        // A later write or a restart would repair most faults of a mirror.
        if written % 10 == 0 {
            kinds.extend(mirrors.wait_until_equal(&alpha).await);
        }
        if written != writes / 3 && written != writes * 2 / 3 {
            continue;
        }

        alpha.write(vec![set("doomed", "1")]).await.unwrap();
        mirrors.wait_until_equal(&alpha).await;
        if written == writes / 3 {
            alpha.shut_down().await;
        } else {
            alpha.kill_9();
        }
        // The clients first find no daemon, and then miss a deletion.
        tokio::time::sleep(std::time::Duration::from_millis(1_500)).await;
        mirrors.signal(Signal::STOP);
        alpha.restart().await;
        alpha.write(vec![del("doomed")]).await.unwrap();
        mirrors.signal(Signal::CONT);
        mirrors.wait_until_equal(&alpha).await;
    }
    kinds
}

#[tokio::test]
async fn the_clients_mirror_the_keys_across_a_restart_and_a_kill() {
    let Some(machine) = Machine::new() else { return };
    check_mirrors(&machine, 60).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_clients_mirror_1000_random_writes_of_all_types() {
    let Some(machine) = Machine::new() else { return };
    let kinds = check_mirrors(&machine, 1_000).await;
    assert_eq!(kinds, ["conflict", "counter", "flag", "map", "register", "set"].map(String::from).into());
}

#[tokio::test]
async fn the_mirrors_continue_once_their_file_has_the_renewed_token() {
    let Some(machine) = Machine::new() else { return };
    let alpha = machine.start_founder().await;
    let mirrors = Mirrors::start(&machine);
    mirrors.wait_until_equal(&alpha).await;

    let renewed = token(&machine.env, &alpha, "--renew").await;
    for [program, _] in CLIENTS {
        eventually("the client is refused", async || {
            let errors = fs::read_to_string(machine.env.path().join(format!("{program}.err"))).unwrap();
            ensure(errors.contains("not the daemon's read token"), || errors)
        })
        .await;
    }
    alpha.write(vec![set("after", "the renewal")]).await.unwrap();
    fs::write(machine.token_file(), renewed).unwrap();
    mirrors.wait_until_equal(&alpha).await;
}

#[tokio::test]
async fn the_clients_read_and_write_and_stop_at_a_wrong_token() {
    let Some(machine) = Machine::new() else { return };
    let _alpha = machine.start_founder().await;

    for (number, [program, file]) in CLIENTS.into_iter().enumerate() {
        let command = |words: &[&str]| machine.as_other_user(&[&[program, file], words].concat());
        let run = async |words: &[&str]| run_to_exit(command(words)).await;
        let key = ["ü ?#%/..", ".."][number];
        assert_eq!(run(&["get", key]).await.exits(0).out, "null\n");
        run(&["set", key, "süß"]).await.exits(0);
        assert_eq!(run(&["get", key]).await.exits(0).json(), "süß");
        assert_eq!(run(&["incr", "visits"]).await.exits(0).json(), number + 1);
        run(&["incr", key]).await.exits(1).assert_stderr("is a register, not a counter");

        let mut guess = command(&["watch", "*"]);
        guess.env("CHINWAG_TOKEN", "guess");
        run_to_exit(guess).await.exits(1).assert_stderr("this is not the daemon's read token");

        // The client doesn't wait for a file whose token has never worked.
        let mut wrong_file = command(&["watch", "*"]);
        fs::write(machine.env.path().join("token/guess"), "guess").unwrap();
        wrong_file.env("CHINWAG_TOKEN_FILE", "token/guess");
        run_to_exit(wrong_file).await.exits(1).assert_stderr("this is not the daemon's read token");
    }
}

#[tokio::test]
async fn the_clients_return_no_sum_that_the_daemon_does_not_know() {
    let Some(machine) = Machine::new() else { return };
    let mut alpha = machine.start_founder().await;
    alpha.write(vec![incr("visits", 100)]).await.unwrap();
    alpha.shut_down().await;
    for file in ["store.redb", "store.journal"] {
        fs::remove_file(alpha.data.join(file)).unwrap();
    }
    alpha.restart().await;

    for [program, file] in CLIENTS {
        let output = run_to_exit(machine.as_other_user(&[program, file, "incr", "visits"])).await;
        assert_eq!(output.exits(0).out, "null\n");
    }
}

#[tokio::test]
async fn the_clients_can_write_the_values_that_they_read() {
    const PYTHON: &str = r#"
from client import Client
client = Client.from_environment()
client.write({"op": "srem", "key": "python/set", "elements": client.get("python/set")})
client.incr("python/sum", -client.get("python/sum"))
"#;
    const NODE: &str = r#"
import { Client } from "./client.mjs";
const client = Client.fromEnvironment();
await client.write({ op: "srem", key: "node/set", elements: await client.get("node/set") });
await client.incr("node/sum", -(await client.get("node/sum")));
"#;
    let Some(machine) = Machine::new() else { return };
    let alpha = machine.start_founder().await;

    for (name, words) in [
        ("python", &["python3", "-c", PYTHON][..]),
        ("node", &["node", "--input-type=module", "-e", NODE][..]),
    ] {
        let request = json!({ "ops": [
            { "op": "sadd", "key": format!("{name}/set"), "elements": ["text", { "base64": "/wA=" }] },
            { "op": "incr", "key": format!("{name}/sum"), "by": (1_i64 << 60) + 1 },
        ] });
        alpha.client.write(&WriteRequest::from_json(request.to_string().as_bytes()).unwrap()).await.unwrap();
        run_to_exit(machine.as_other_user(words)).await.exits(0);
        machine.env.run(&format!("-n alpha get {name}/set")).await.exits(1);
        assert_eq!(machine.env.run(&format!("-n alpha get {name}/sum")).await.exits(0).out, "0\n");
    }
}

/// The words of the first `entrypoint` or `command` of a service in `examples/compose.yaml`.
fn command_of(service: &str) -> Vec<String> {
    let compose = example("compose.yaml");
    let (_, rest) = compose.split_once(&format!("\n  {service}:\n")).unwrap();
    let mut lines = rest.lines().map(str::trim);
    let list = lines.find_map(|line| line.strip_prefix("entrypoint: ").or(line.strip_prefix("command: ")));
    serde_json::from_str(list.unwrap()).unwrap()
}

/// Runs the commands of the compose file without containers. `.ci/container` runs the file itself.
#[tokio::test]
async fn the_application_of_the_compose_file_counts_visits() {
    let Some(machine) = Machine::new() else { return };
    let env = &machine.env;
    let page = HttpClient::new(unused_address());
    let on_this_machine = |service: &str| -> Vec<String> {
        let words = command_of(service).into_iter().map(|word| {
            let word = word.replace("/token/", "token/").replace("/app/", "");
            let word = word.replace("0.0.0.0:8500", &machine.http.to_string());
            word.replace("0.0.0.0:8000", &page.address().to_string())
        });
        words.collect()
    };
    let in_container = |program: &str, runtime_dir: PathBuf| {
        let mut command = env.command(program);
        command.env("CHINWAG_DATA", env.data_dir("ada")).env("CHINWAG_RUNTIME_DIR", runtime_dir);
        command
    };
    // This container shares only the data directory with the daemon.
    let run_token_service = async || {
        let words = on_this_machine("token");
        let mut command = in_container(&words[0], env.path().join("other-run"));
        command.args(&words[1..]);
        run_to_exit(command).await.exits(0);
    };

    run_token_service().await;
    let mut command = in_container("chinwag", env.runtime().to_owned());
    command.args(on_this_machine("chinwag")).args(["--listen", "127.0.0.1:0", "--stop-on-stdin-close"]);
    let mut ada = Daemon::spawn(env, "ada", command, &[]);
    ada.expect_ready().await;
    let words = on_this_machine("visits");
    let _application = machine.spawn(&words.iter().map(String::as_str).collect::<Vec<_>>(), "visits.log");
    eventually("the application listens", async || {
        tokio::net::TcpStream::connect(page.address()).await.map_err(|why| why.to_string())
    })
    .await;

    assert_eq!(page.get("/").await.body, "This is visit 1.\n");
    assert_eq!(page.status("/favicon.ico").await, 404);
    ada.kill_9();
    assert_eq!(page.status("/").await, 503);
    ada.restart().await;
    assert_eq!(page.get("/").await.body, "This is visit 2.\n");

    token(env, &ada, "--renew").await;
    assert_eq!(page.status("/").await, 503);
    run_token_service().await;
    assert_eq!(page.get("/").await.body, "This is visit 3.\n");
    assert_eq!(env.run("-n ada get visits").await.exits(0).out, "3\n");
}
