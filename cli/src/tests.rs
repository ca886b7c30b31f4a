//! Commands against a fake daemon: their output and their exit codes.

use crate::args::Cli;
use crate::context::{Context, Global};
use crate::exit::Abort;
use crate::fixtures::{change, dht_trace_entry, id, without_variables};
use crate::render::output::Output;
use crate::run::{dispatch, finish};
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::*;
use chinwag_base::NodeId;
use chinwag_fake::{Fake, FakeRequest, FakeResponse};
use clap::FromArgMatches as _;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;

mod batch;
mod dht;
mod examples;
mod file;
mod help;
mod import;
mod members;
mod output;
mod overlay;
mod read;
mod select;
mod watch;
mod write;

#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Vec<u8>>>);

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

#[derive(Debug, PartialEq)]
struct CmdOutput {
    exit: String,
    out: String,
    err: String,
}

fn context(cli: &Cli, runtime: &Path, data: impl Write + Send + 'static, prose: Sink) -> Context {
    let Global { json, .. } = cli.global;
    let out = Output::from_writers(data, prose, json);
    Context::new(cli.global.clone(), Runtime::at(runtime), None, out, Instant::now())
}

fn parse(line: &[&str]) -> Cli {
    let words = std::iter::once("chinwag").chain(line.iter().copied());
    Cli::from_arg_matches(
        &without_variables(Cli::command_with_grouped_help()).try_get_matches_from(words).unwrap(),
    )
    .unwrap()
}

async fn chinwag(runtime: &Path, line: &[&str]) -> CmdOutput {
    let cli = parse(line);
    let out = Sink::default();
    let err = Sink::default();
    let mut context = context(&cli, runtime, out.clone(), err.clone());
    let result = dispatch(cli.command, &mut context).await;
    let exit = finish(result, &mut context.out);
    CmdOutput {
        exit: (0..=u8::MAX).find(|code| exit == (*code).into()).unwrap().to_string(),
        out: out.text(),
        err: err.text(),
    }
}

struct TestEnv {
    dir: tempfile::TempDir,
    fakes: Vec<Fake>,
}

impl TestEnv {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Runtime::at(dir.path().join("r")).create().unwrap();
        TestEnv { dir, fakes: Vec::new() }
    }

    /// Creates an environment with one fake daemon, `alpha`, whose replies come from `respond`.
    fn with_daemon(respond: impl Fn(&FakeRequest) -> FakeResponse + Send + Sync + 'static) -> Self {
        let mut env = TestEnv::new();
        env.daemon("alpha", respond);
        env
    }

    fn runtime(&self) -> std::path::PathBuf {
        self.dir.path().join("r")
    }

    fn daemon(&mut self, name: &str, respond: impl Fn(&FakeRequest) -> FakeResponse + Send + Sync + 'static) {
        self.daemon_in(name, None, respond);
    }

    fn daemon_in(
        &mut self,
        name: &str,
        overlay: Option<&str>,
        respond: impl Fn(&FakeRequest) -> FakeResponse + Send + Sync + 'static,
    ) {
        let socket = self.runtime().join(format!("{name}.sock"));
        self.fakes.push(Fake::listen(&socket, respond));
        let entry = Entry {
            name: name.parse().unwrap(),
            pid: std::process::id(),
            socket,
            data: self.dir.path().join(name),
            overlay: None,
            overlay_name: overlay.map(|overlay| overlay.parse().unwrap()),
            id: id(),
            addresses: vec![],
        };
        std::fs::write(self.runtime().join(format!("{name}.json")), to_json(&entry)).unwrap();
    }

    async fn chinwag(&self, line: &[&str]) -> CmdOutput {
        chinwag(&self.runtime(), line).await
    }
}

fn output(exit: u8, out: &str, err: &str) -> CmdOutput {
    CmdOutput { exit: exit.to_string(), out: out.into(), err: err.into() }
}

fn keys(names: &[&str]) -> Keys {
    let keys = names.iter().map(|k| KeyRow { key: (*k).into(), kind: CellKind::Register }).collect();
    Keys { keys, next: None }
}

fn write_reply(met: bool, result: Outcome) -> WriteReply {
    let down = ReachMember { name: "cy".into(), id: id(), state: MemberState::Down };
    let lacking = if met { Vec::new() } else { vec![down] };
    WriteReply {
        sent: Vec::new(),
        token: Token::from("t"),
        holders: 2,
        of: 3,
        met,
        lacking,
        after_ms: 94.0,
        inconclusive: false,
        behind: Vec::new(),
        results: vec![result],
        undo_file: None,
    }
}
