use crate::context::Context;
use crate::exit::Abort;
use crate::process::StopSignals;
use crate::select::Selection;
use crate::web::{Daemons, Server, proxy};
use chinwag_api::{Client, Exit, Failure, Kind, Schema};
use serde::Serialize;

/// Show the overlay in a browser
///
/// Prints the address of a page that shows the members, the keys and the latest writes, live and for the last
/// 15 minutes. Runs until Ctrl-C. The page opens only on this machine, and only with the whole address.
/// To open it from another machine, use --port 7180 here and `ssh -L 7180:127.0.0.1:7180 HOST` there.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag web\n  chinwag web --port 7180")]
pub(crate) struct WebArgs {
    /// The port on 127.0.0.1 [default: a free one]
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    port: u16,
}

/// The output of `web --json`, printed once the server listens.
#[derive(Debug, Serialize)]
struct WebReply {
    url: String,
}

impl Schema for WebReply {
    const SCHEMA: &'static str = "chinwag.web/1";
}

impl WebArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let daemon = SelectedDaemon(context.selection.clone());
        match daemon.find(None).await {
            // The daemon may start later; until then the page shows it as unreachable.
            Err(failure) if failure.kind == Kind::Unreachable => {
                context.out.note(&format!("{}; the page waits for it", failure.message))?;
            }
            found => drop(found?),
        }
        let mut stop = StopSignals::new()?;
        let server = Server::bind(self.port).await?;
        let reply = WebReply { url: server.url() };
        if !context.out.json(&reply)? {
            context.out.line(&reply.url)?;
            context.out.note("Open this address in a browser on this machine. Ctrl-C ends it.")?;
        }
        let serve = async {
            tokio::select! {
                () = server.serve(proxy(daemon)) => {}
                () = stop.wait() => {}
            }
            Ok(Exit::Yes)
        };
        context.selection.in_same_overlay(serve).await
    }
}

/// The daemon that the command means. The page never switches to another daemon when that one stops.
#[derive(Clone)]
struct SelectedDaemon(Selection);

impl Daemons for SelectedDaemon {
    async fn find(&self, name: Option<&str>) -> Result<Client, Failure> {
        if name.is_some() {
            return Err(Failure::new(Kind::BadRequest, "only the page of a lab can ask several daemons"));
        }
        self.0.client()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::Selector;
    use chinwag_api::runtime::{Entry, Runtime};
    use chinwag_api::to_json;
    use chinwag_base::NodeId;
    use chinwag_os::socket::LocalListener;

    #[tokio::test]
    async fn the_web_page_follows_its_daemon_to_a_new_socket_and_ignores_other_daemons() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        runtime.create().unwrap();
        let listen = |name: &str, socket: &str| {
            let data = dir.path().join(name);
            std::fs::create_dir_all(&data).unwrap();
            let entry = Entry {
                name: name.parse().unwrap(),
                pid: std::process::id(),
                socket: runtime.path().join(socket),
                data: chinwag_os::fs::real_path(data).unwrap(),
                overlay: None,
                overlay_name: None,
                id: NodeId::from_bytes([7; 32]),
                addresses: Vec::new(),
            };
            std::fs::write(runtime.path().join(format!("{name}.json")), to_json(&entry)).unwrap();
            (LocalListener::bind(&entry.socket).unwrap(), entry.socket)
        };
        let page = SelectedDaemon(Selection::new(Selector::default(), runtime.clone(), None));
        assert_eq!(page.find(None).await.unwrap_err().kind, Kind::Unreachable);

        let (ada, first) = listen("ada", "1.sock");
        assert_eq!(page.find(None).await.unwrap().socket(), first);
        drop(ada);
        std::fs::remove_file(&first).unwrap();
        let (_bob, _) = listen("bob", "1.sock");
        std::fs::remove_file(runtime.path().join("ada.json")).unwrap();
        let failure = page.find(None).await.unwrap_err();
        assert_eq!(failure.message, "ada is no longer running", "bob has only taken over its socket");
        let (_ada, moved) = listen("ada", "3.sock");
        assert_eq!(page.find(None).await.unwrap().socket(), moved);
    }
}
