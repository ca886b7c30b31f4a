use crate::context::Context;
use crate::exit::Abort;
use crate::process::StopSignals;
use crate::select::{self, Selector};
use crate::web::{Daemons, Server, proxy};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Client, Exit, Failure, Kind, Schema};
use serde::Serialize;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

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
        let daemon = SelectedDaemon::new(context);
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
        tokio::select! {
            () = server.serve(proxy(daemon)) => {}
            () = stop.wait() => {}
        }
        Ok(Exit::Yes)
    }
}

/// The daemon that the flags select. The first match is cached, so that the page never switches to another
/// daemon when the selected daemon stops.
#[derive(Clone)]
struct SelectedDaemon {
    selector: Selector,
    runtime: Runtime,
    /// The daemon, and its data directory.
    found: Arc<OnceLock<(Client, Option<PathBuf>)>>,
}

impl SelectedDaemon {
    fn new(context: &Context) -> Self {
        let found = Arc::new(OnceLock::new());
        SelectedDaemon { selector: context.selector(), runtime: context.runtime.clone(), found }
    }
}

impl Daemons for SelectedDaemon {
    async fn find(&self, name: Option<&str>) -> Result<Client, Failure> {
        if name.is_some() {
            return Err(Failure::new(Kind::BadRequest, "only the page of a lab can ask several daemons"));
        }
        let Some((client, data)) = self.found.get() else {
            let client = select::daemon(&self.selector, &self.runtime)?;
            let data = select::data_of(&client, &self.runtime);
            return Ok(self.found.get_or_init(|| (client, data)).0.clone());
        };
        // A daemon binds a new socket when its runtime directory is deleted, as at logout, so look it up by
        // its data directory.
        let moved = match data {
            Some(data) if !client.socket().exists() => select::find_at(data, &self.runtime)?,
            _ => None,
        };
        Ok(moved.unwrap_or_else(|| client.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::runtime::Entry;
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
        let selector = Selector::default();
        let found = Arc::default();
        let page = SelectedDaemon { selector, runtime: runtime.clone(), found };
        assert_eq!(page.find(None).await.unwrap_err().kind, Kind::Unreachable);

        let (_ada, first) = listen("ada", "1.sock");
        assert_eq!(page.find(None).await.unwrap().socket(), first);
        let (_bob, _) = listen("bob", "2.sock");
        std::fs::remove_file(&first).unwrap();
        assert_eq!(
            page.find(None).await.unwrap().socket(),
            first,
            "it has stopped, and bob is another daemon"
        );
        let (_ada, moved) = listen("ada", "3.sock");
        assert_eq!(page.find(None).await.unwrap().socket(), moved);
    }
}
