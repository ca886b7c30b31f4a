//! Errors and closed pipes.

use super::*;

/// A closed pipe.
struct Gone;

impl Write for Gone {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::BrokenPipe.into())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_error_is_one_json_object_on_standard_error() {
    let world =
        World::of(|_| Says::no(&Failure::new(Kind::Storage, "the disk is full").because("0 bytes left")));
    let told = world.chinwag(&["--json", "set", "k", "v"]).await;
    let json = r#"{"schema":"chinwag.error/1","kind":"storage","message":"the disk is full","because":["0 bytes left"],"try":[],"exit":4}"#;
    assert_eq!(told, ran(4, "", &format!("{json}\n")));
}

#[tokio::test]
async fn a_reader_that_has_gone_is_no_error() {
    let world = World::of(|_| Says::yes(&keys(&["a", "b"])));
    let cli = parse(&["keys"]);
    let err = Sink::default();
    let mut context = context(&cli, &world.runtime(), Gone, err.clone());
    let result = dispatch(cli.command, &mut context).await;
    assert!(matches!(result, Err(End::ReaderGone)), "{result:?}");
    assert_eq!(
        format!("{:?}", finish(result, &mut context.out)),
        format!("{:?}", std::process::ExitCode::SUCCESS)
    );
    assert_eq!(err.text(), "");
}
