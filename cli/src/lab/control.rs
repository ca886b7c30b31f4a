//! Carries out the actions of the lab's page and socket: writes, pauses, kills, restarts and partitions.
//!
//! One task owns the lab's daemons. The handlers of requests send closures to that task, which runs them
//! between log lines.

use super::child::Child;
use super::dir::io_failure;
use super::socket::LabSocket;
use super::{Lab, POLL_INTERVAL};
use crate::render::text;
use crate::render::time::now_unix_ms;
use crate::web::{
    Daemons, LabAction, LabControl, LabCutChange, LabProcess, LabState, LabValues, MemberValues, Server,
    lab_routes,
};
use chinwag_api::runtime::Runtime;
use chinwag_api::{CellQuery, Client, Content, Failure, Kind, WriteOp, WriteRequest};
use chinwag_base::NodeId;
use chinwag_os::process::Signal;
use futures::future::join_all;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// The most jobs that are queued for the lab's task.
const JOBS_MAX: usize = 64;
/// The timeout for a daemon's reply, the same as for the web page's reads.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The timeout for all daemons to confirm a partition.
const CUT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most cuts and heals that the lab remembers for its page. They fit a reply of its socket.
const CUT_CHANGES_MAX: usize = 256;
/// The keys that the page's button *Write* changes, and that each member's row shows.
const GREETING: &str = "greeting";
const VISITS: &str = "visits";

/// Work for the lab's task.
pub(super) type Job = Box<dyn FnOnce(&mut Lab) + Send>;

/// The lab's socket and page, and the jobs that their requests cause.
pub(super) struct Controls {
    jobs: mpsc::Receiver<Job>,
    url: Option<String>,
    _socket: LabSocket,
}

impl Controls {
    pub(super) async fn serve(runtime: &Runtime, with_page: bool) -> Result<Self, Failure> {
        let (sender, jobs) = mpsc::channel(JOBS_MAX);
        let handle = LabHandle(sender);
        let mut url = None;
        if with_page {
            let server = Server::bind(0).await?;
            url = Some(server.url());
            tokio::spawn(server.serve(lab_routes(handle.clone())));
        }
        Ok(Controls { jobs, url, _socket: LabSocket::serve(runtime, handle)? })
    }

    /// The address of the page; `None` without `--web`.
    pub(super) fn url(&self) -> Option<&str> {
        self.url.as_deref()
    }

    /// This method is cancel-safe.
    pub(super) async fn next_job(&mut self) -> Option<Job> {
        self.jobs.recv().await
    }
}

/// The handle through which the handlers of requests run jobs on the lab's task.
#[derive(Clone)]
struct LabHandle(mpsc::Sender<Job>);

impl LabHandle {
    /// Runs `work` in the lab's task.
    async fn run_job<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Lab) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let ended = || Failure::new(Kind::Gone, "the lab has ended");
        let (reply, answer) = oneshot::channel();
        let job = Box::new(move |lab: &mut Lab| {
            // The request may name a daemon that was renamed a moment ago.
            lab.read_entries();
            // A cancelled request drops its receiver.
            drop(reply.send(work(lab)));
        });
        self.0.send(job).await.map_err(|_| ended())?;
        answer.await.map_err(|_| ended())
    }

    /// Waits until the daemon `name` satisfies `is_met`, for at most [`ANSWER_TIMEOUT`].
    async fn wait_for(&self, name: &str, is_met: fn(&Child) -> bool) -> Result<(), Failure> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        loop {
            let name = name.to_owned();
            let is_met = self.run_job(move |lab| lab.member(&name).map(|child| is_met(child))).await??;
            if is_met || Instant::now() > deadline {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until each daemon has the current partition, except for those that the lab has paused.
    async fn wait_for_cut(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + CUT_TIMEOUT;
        loop {
            let unconfirmed = self.run_job(Lab::poll_cut).await?;
            if unconfirmed.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                let what = format!("{} did not confirm the change", text::names(&unconfirmed));
                return Err(Failure::new(Kind::Timeout, what)
                    .because("the change is stored, and the lab repeats it until it is confirmed"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Daemons for LabHandle {
    async fn find(&self, name: Option<&str>) -> Result<Client, Failure> {
        let name = name.map(str::to_owned);
        self.run_job(move |lab| match name {
            Some(name) => lab.member(&name)?.client(),
            None => lab.children[0].client(),
        })
        .await?
    }
}

impl LabControl for LabHandle {
    async fn state(&self) -> Result<LabState, Failure> {
        self.run_job(|lab| lab.state()).await
    }

    async fn values(&self) -> Result<LabValues, Failure> {
        let clients = self.run_job(|lab| lab.responsive_clients()).await?;
        let answers = join_all(clients.into_iter().map(|(name, client)| read_values(name, client))).await;
        Ok(LabValues { members: answers.into_iter().flatten().collect() })
    }

    async fn perform(&self, action: LabAction) -> Result<(), Failure> {
        match action {
            LabAction::Cut(side) => {
                self.run_job(move |lab| lab.cut(&side)).await??;
                self.wait_for_cut().await
            }
            LabAction::Heal => {
                self.run_job(|lab| lab.set_cut(Vec::new())).await??;
                self.wait_for_cut().await
            }
            LabAction::Write(name) => {
                // The daemon may have been started a moment ago.
                self.wait_for(&name, |child| child.has_runtime_entry() || !child.is_running()).await?;
                let client = self.find(Some(&name)).await?.with_timeout(ANSWER_TIMEOUT);
                client.write(&demo_write_request(&name)).await.map(drop)
            }
            LabAction::Pause(name) => self.run_job(move |lab| lab.member(&name).map(Child::pause)).await?,
            LabAction::Resume(name) => self.run_job(move |lab| lab.member(&name).map(Child::resume)).await?,
            LabAction::Kill(name) => {
                let member = name.clone();
                self.run_job(move |lab| lab.member(&member).map(|child| child.signal(Signal::Kill)))
                    .await??;
                self.wait_for(&name, |child| !child.is_running()).await
            }
            LabAction::Start(name) => {
                // The lab may not have noticed yet that the daemon has exited.
                self.wait_for(&name, |child| !child.is_running()).await?;
                self.run_job(move |lab| lab.start_again(&name)).await?
            }
        }
    }
}

/// The error for a name that isn't among a lab's `members`.
pub(crate) fn no_such_member(name: &str, members: &[String]) -> Failure {
    let what = format!("the lab has no member {}", chinwag_base::key::printable(name));
    Failure::new(Kind::NoSuchMember, what).because(format!("it has {}", text::names(members)))
}

/// Builds the demo write: a counter, whose concurrent increments add up, and a register, which keeps
/// concurrent values.
fn demo_write_request(name: &str) -> WriteRequest {
    let ops = [
        WriteOp::Incr { key: VISITS.into(), by: 1 },
        WriteOp::Set { key: GREETING.into(), value: format!("hello from {name}").as_str().into() },
    ];
    WriteRequest { ops: ops.map(Into::into).into(), ..WriteRequest::default() }
}

/// Reads the keys of the demo write from the member `name`.
async fn read_values(name: String, client: Client) -> Result<MemberValues, Failure> {
    let client = client.with_timeout(ANSWER_TIMEOUT);
    let greeting = read_key(&client, GREETING).await?;
    Ok(MemberValues { name, greeting, visits: read_key(&client, VISITS).await? })
}

/// Reads a key with its concurrent values. Returns `None` if the key is absent.
pub(super) async fn read_key(client: &Client, key: &str) -> Result<Option<Content>, Failure> {
    match client.cell(key, &CellQuery { siblings: true, ..CellQuery::default() }).await {
        Ok(cell) => Ok(Some(cell.content)),
        Err(failure) if failure.kind == Kind::NoSuchKey => Ok(None),
        Err(failure) => Err(failure),
    }
}

impl Lab {
    /// The name and a client of each running, unpaused daemon.
    fn responsive_clients(&self) -> Vec<(String, Client)> {
        let responsive = self.children.iter().filter(|child| child.is_running() && !child.is_paused());
        responsive.filter_map(|child| Some((child.name().to_owned(), child.client().ok()?))).collect()
    }

    fn member(&mut self, name: &str) -> Result<&mut Child, Failure> {
        let names = Vec::from_iter(self.children.iter().map(|child| child.name().to_owned()));
        self.children
            .iter_mut()
            .find(|child| child.name() == name)
            .ok_or_else(|| no_such_member(name, &names))
    }

    fn state(&self) -> LabState {
        let process = |child: &Child| LabProcess {
            name: child.name().to_owned(),
            data: self.lab_dir.data(child.label()),
            runs: child.is_running(),
            paused: child.is_paused(),
        };
        LabState {
            seen_by: self.children[0].name().to_owned(),
            cut: self.names_in_cut(),
            cuts: self.cuts.clone(),
            members: self.children.iter().map(process).collect(),
        }
    }

    fn names_in_cut(&self) -> Vec<String> {
        let inside = self.children.iter().filter(|child| self.is_in_cut(child.label()));
        let mut names = Vec::from_iter(inside.map(|child| child.name().to_owned()));
        names.sort();
        names
    }

    fn cut(&mut self, names: &[String]) -> Result<(), Failure> {
        let mut side = Vec::new();
        for name in names {
            side.push(self.member(name)?.label().to_owned());
        }
        side.sort();
        side.dedup();
        if side.is_empty() || side.len() == self.children.len() {
            return Err(Failure::new(Kind::BadRequest, "a cut needs members on both sides"));
        }
        self.set_cut(side)
    }

    fn set_cut(&mut self, side: Vec<String>) -> Result<(), Failure> {
        self.cut = side;
        if self.cuts.len() == CUT_CHANGES_MAX {
            self.cuts.remove(0);
        }
        self.cuts.push(LabCutChange { at_unix_ms: now_unix_ms(), side: self.names_in_cut() });

        for number in 0..self.children.len() {
            let ids = self.other_side(self.children[number].label());
            let child = &mut self.children[number];
            child.cut_from(ids).map_err(|e| io_failure("write to", &self.lab_dir.data(child.label()), &e))?;
        }
        Ok(())
    }

    /// The members from which the daemon with this label is cut off.
    pub(super) fn other_side(&self, label: &str) -> Vec<NodeId> {
        let own_side = self.is_in_cut(label);
        let others = self.children.iter().filter(|child| self.is_in_cut(child.label()) != own_side);
        others.filter_map(Child::id).collect()
    }

    /// Whether the daemon with this label is on the side that `lab cut` has named.
    fn is_in_cut(&self, label: &str) -> bool {
        self.cut.iter().any(|inside| inside == label)
    }

    /// Sends the partition to the daemons that lack it. Returns those of them that the lab hasn't paused.
    pub(super) fn poll_cut(&mut self) -> Vec<String> {
        let mut unconfirmed = Vec::new();
        for child in &mut self.children {
            if !child.poll_cut() && !child.is_paused() {
                unconfirmed.push(child.name().to_owned());
            }
        }
        unconfirmed
    }

    fn start_again(&mut self, name: &str) -> Result<(), Failure> {
        let child = self.member(name)?;
        if child.is_running() {
            return Err(Failure::new(Kind::Refused, format!("{name} runs already")));
        }
        let label = child.label().to_owned();
        let started = self.spawn(&label, None)?;
        let child = self.member(name)?;
        *child = started.with_entry_of(child);
        Ok(())
    }
}
