//! Carries out the actions of the lab's web page: writes, pauses, kills, restarts and simulated partitions.
//!
//! One task owns the lab's daemons. The web server's handlers send closures to that task, which runs them
//! between log lines.

use super::child::Child;
use super::{Lab, POLL_INTERVAL};
use crate::web::{Daemons, LabAction, LabControl, LabProcess, LabState, LabValues, MemberValues};
use chinwag_api::{CellQuery, Client, Content, Failure, Kind, WriteOp, WriteRequest};
use chinwag_base::NodeId;
use chinwag_os::process::Signal;
use futures::future::{join_all, try_join_all};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// The most jobs that are queued for the lab's task.
const JOBS_MAX: usize = 64;
/// The timeout for a daemon's reply, the same as for the web page's reads.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The keys that the page's button *Write* changes, and that each member's row shows.
const GREETING: &str = "greeting";
const VISITS: &str = "visits";

/// Work for the lab's task.
pub(super) type Job = Box<dyn FnOnce(&mut Lab) + Send>;

/// The handle through which the web server's handlers run jobs on the lab's task.
#[derive(Clone)]
pub(super) struct LabHandle(mpsc::Sender<Job>);

impl LabHandle {
    /// A handle, and the receiver of its jobs.
    pub(super) fn new() -> (Self, mpsc::Receiver<Job>) {
        let (jobs, received) = mpsc::channel(JOBS_MAX);
        (LabHandle(jobs), received)
    }

    /// Runs `work` in the lab's task.
    async fn run_job<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Lab) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let ended = || Failure::new(Kind::Gone, "the lab has ended");
        let (reply, answer) = oneshot::channel();
        // A cancelled request drops its receiver.
        let job = Box::new(move |lab: &mut Lab| drop(reply.send(work(lab))));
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

    /// Sends the current partition to all daemons, or to the daemon `only`.
    /// Each daemon then ignores the other side.
    async fn apply_partition(&self, only: Option<String>) -> Result<(), Failure> {
        let requests = self.run_job(move |lab| lab.partition_requests(only.as_deref())).await?;
        send_partition_requests(requests).await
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
                self.run_job(move |lab| lab.cut(side)).await??;
                self.apply_partition(None).await
            }
            LabAction::Heal => {
                self.run_job(|lab| lab.cut.clear()).await?;
                self.apply_partition(None).await
            }
            LabAction::Write(name) => {
                // The daemon may have been started a moment ago.
                self.wait_for(&name, |child| child.has_runtime_entry() || !child.is_running()).await?;
                let client = self.find(Some(&name)).await?.with_timeout(ANSWER_TIMEOUT);
                client.write(&demo_write_request(&name)).await.map(drop)
            }
            LabAction::Pause(name) => self.run_job(move |lab| lab.member(&name).map(Child::pause)).await?,
            LabAction::Resume(name) => {
                let member = name.clone();
                self.run_job(move |lab| lab.member(&member).map(Child::resume)).await??;
                // The simulated partition may have changed while the daemon was paused.
                self.apply_partition(Some(name)).await
            }
            LabAction::Kill(name) => {
                let member = name.clone();
                self.run_job(move |lab| lab.member(&member).map(|child| child.signal(Signal::Kill)))
                    .await??;
                self.wait_for(&name, |child| !child.is_running()).await
            }
            LabAction::Start(name) => self.run_job(move |lab| lab.start_again(&name)).await?,
        }
    }
}

/// A client of a daemon, and the members that the daemon must ignore to simulate a partition.
pub(super) type PartitionRequest = (Client, Vec<NodeId>);

/// Sends each daemon its list of members to ignore, concurrently.
pub(super) async fn send_partition_requests(requests: Vec<PartitionRequest>) -> Result<(), Failure> {
    let asked = requests.into_iter().map(|(client, ids)| async move {
        match client.with_timeout(ANSWER_TIMEOUT).lab_cut(ids).await {
            // The daemon was killed meanwhile, and is told about the partition when it restarts.
            Err(failure) if matches!(failure.kind, Kind::Unreachable | Kind::Gone) => Ok(()),
            answer => answer.map(drop),
        }
    });
    try_join_all(asked).await.map(drop)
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
async fn read_key(client: &Client, key: &str) -> Result<Option<Content>, Failure> {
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
        let unknown = || {
            let what = format!("the lab has no member {}", chinwag_base::key::printable(name));
            Failure::new(Kind::NoSuchMember, what)
        };
        self.children.iter_mut().find(|child| child.name() == name).ok_or_else(unknown)
    }

    fn state(&self) -> LabState {
        let process = |child: &Child| LabProcess {
            name: child.name().to_owned(),
            runs: child.is_running(),
            paused: child.is_paused(),
        };
        LabState {
            seen_by: self.children[0].name().to_owned(),
            cut: self.cut.clone(),
            members: self.children.iter().map(process).collect(),
        }
    }

    fn cut(&mut self, mut side: Vec<String>) -> Result<(), Failure> {
        side.sort();
        side.dedup();
        for name in &side {
            self.member(name)?;
        }
        if side.is_empty() || side.len() == self.children.len() {
            return Err(Failure::new(Kind::BadRequest, "a cut needs members on both sides"));
        }
        self.cut = side;
        Ok(())
    }

    /// Returns the partition request for each running, unpaused daemon, or just for the daemon `only`.
    pub(super) fn partition_requests(&self, only: Option<&str>) -> Vec<PartitionRequest> {
        let is_inside = |child: &Child| self.cut.iter().any(|name| name == child.name());
        let listens = |child: &&Child| child.is_running() && !child.is_paused();
        let request = |child: &Child| {
            let others = self.children.iter().filter(|other| is_inside(other) != is_inside(child));
            Some((child.client().ok()?, others.filter_map(Child::id).collect()))
        };
        let chosen = self.children.iter().filter(|child| only.is_none_or(|name| name == child.name()));
        chosen.filter(listens).filter_map(request).collect()
    }

    pub(super) fn start_again(&mut self, name: &str) -> Result<(), Failure> {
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
