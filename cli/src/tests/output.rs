//! Errors and closed pipes.

use super::*;
use std::assert_matches;
use std::sync::mpsc;
use std::time::Duration;

struct ClosedPipe;

impl Write for ClosedPipe {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::BrokenPipe.into())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_error_is_one_json_object_on_standard_error() {
    let env = TestEnv::with_daemon(|_| {
        FakeResponse::error(&Failure::new(Kind::Storage, "the disk is full").because("0 bytes left"))
    });
    let result = env.chinwag(&["--json", "set", "k", "v"]).await;
    let json = r#"{"schema":"chinwag.error/1","kind":"storage","message":"the disk is full","because":["0 bytes left"],"try":[],"exit":4}"#;
    assert_eq!(result, output(4, "", &format!("{json}\n")));
}

#[tokio::test]
async fn a_closed_output_pipe_is_not_an_error() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&keys(&["a", "b"])));
    let cli = parse(&["keys"]);
    let err = Sink::default();
    let mut context = context(&cli, &env.runtime(), ClosedPipe, err.clone());
    let result = dispatch(cli.command, &mut context).await;
    assert_matches!(result, Err(Abort::BrokenPipe));
    assert_eq!(
        format!("{:?}", finish(result, &mut context.out)),
        format!("{:?}", std::process::ExitCode::SUCCESS)
    );
    assert_eq!(err.text(), "");
}

/// A reader that takes nothing until it is told to.
struct PausedReader {
    resume: Option<mpsc::Receiver<()>>,
    read: Sink,
}

impl Write for PausedReader {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(resume) = self.resume.take() {
            resume.recv_timeout(Duration::from_secs(60)).map_err(io::Error::other)?;
        }
        self.read.write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs a command whose reader pauses until the daemon has got `requests` requests. Returns the lines read.
async fn read_after_pause(
    line: &[&str],
    requests: usize,
    respond: impl Fn(&FakeRequest, usize) -> FakeResponse + Send + Sync + 'static,
) -> Vec<String> {
    let (resume, resumed) = mpsc::channel();
    let count = Mutex::new(0);
    let env = TestEnv::with_daemon(move |request| {
        let mut count = count.lock().unwrap();
        *count += 1;
        if *count == requests {
            resume.send(()).unwrap();
        }
        respond(request, *count)
    });
    let cli = parse(line);
    let read = Sink::default();
    let reader = PausedReader { resume: Some(resumed), read: read.clone() };
    let mut context = context(&cli, &env.runtime(), reader, Sink::default());
    assert_matches!(dispatch(cli.command, &mut context).await, Ok(Exit::Yes), "{line:?}");
    read.text().lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn all_pages_are_fetched_while_the_reader_pauses() {
    const PAGES: usize = 5;
    let page = |request: &FakeRequest, number: usize| {
        let key = format!("key-{number}");
        let next = (number < PAGES).then(|| key.clone());
        if request.path.contains("values") {
            FakeResponse::ok(&Cells { cells: vec![Cell::new(&key, Content::Flag { on: true })], next })
        } else {
            FakeResponse::ok(&Keys { next, ..keys(&[&key]) })
        }
    };
    for line in [&["keys"][..], &["keys", "-l"], &["data", "export"]] {
        let lines = read_after_pause(line, PAGES, page).await;
        assert_eq!(lines.len(), PAGES, "{lines:?}");
        assert!((1..).zip(&lines).all(|(n, line)| line.contains(&format!("key-{n}"))), "{lines:?}");
    }
}

#[tokio::test]
async fn the_requests_for_several_files_continue_while_the_reader_pauses() {
    let names = Vec::from_iter((0..100).map(|n| format!("file-{n:03}")));
    let mut line = vec!["file", "rm"];
    line.extend(names.iter().map(String::as_str));
    let remove = |request: &FakeRequest, _| {
        FakeResponse::ok(&FileRemoved {
            name: request.path.rsplit('/').next().unwrap().to_owned(),
            restorable_until_unix_ms: None,
            delayed_by: Vec::new(),
            behind: Vec::new(),
            offline: Vec::new(),
        })
    };
    let lines = read_after_pause(&line, names.len(), remove).await;
    assert_eq!(lines, Vec::from_iter(names.iter().map(|name| format!("{name} purged"))));
}
