//! Errors and closed pipes.

use super::*;
use std::assert_matches;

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
