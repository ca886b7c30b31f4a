//! A laptop on bad Wi-Fi. chinwag and serf run on the same four hosts, during the same dropouts.

use crate::chinwag::{Chinwag, name};
use crate::cluster::{Cluster, until};
use crate::{Figures, Setup};
use anyhow::{Result, ensure};
use chinwag_bench::lan::Lan;
use chinwag_bench::report::note;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const HOSTS: usize = 4;
const OBSERVER: usize = 0;
const STEADY: usize = 2;
const LAPTOP: usize = 3;
const DROPOUTS_PER_HALF: usize = 6;
/// The time before each dropout.
const PAUSE: Duration = Duration::from_secs(12);

/// Count the false verdicts during twelve dropouts of a laptop's link, compared with serf
#[derive(Debug, clap::Args)]
pub struct DropoutArgs {
    /// The length of the shortest dropout
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    shortest: u8,
    /// The length of the longest dropout
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    longest: u8,
    /// The seed for the lengths
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Connect chinwag's members by QUIC instead of TCP
    #[arg(long)]
    quic: bool,
}

impl DropoutArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        ensure!(self.shortest <= self.longest, "--shortest is above --longest");
        let lan = Lan::start(HOSTS)?;
        let serf = start_serf(setup, &lan).await?;
        let place = |host, mut daemon: Command| {
            daemon.args(self.quic.then_some("--listen=/ip4/0.0.0.0/udp/7171/quic-v1"));
            lan.on_host(host, &daemon)
        };
        let chinwag = Chinwag::start_with(setup, HOSTS, place).await?;
        let systems = [System::Chinwag(&chinwag), System::Serf(&serf)];
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        sleep(PAUSE).await;

        self.drop_out(&lan, &mut rng).await?;
        let half = [systems[0].counts()?, systems[1].counts()?];
        self.drop_out(&lan, &mut rng).await?;
        let all = [systems[0].counts()?, systems[1].counts()?];
        // serf looks for a failed agent only every 30 s, and gives no second verdict meanwhile.
        until("serf lists the laptop again", async || {
            let joins =
                serf.read_log(OBSERVER)?.matches(&format!("EventMemberJoin: {}", name(LAPTOP))).count();
            Ok(joins > systems[1].verdicts(OBSERVER, LAPTOP)?)
        })
        .await?;
        let steady = seconds_until_down(&lan, &systems, STEADY).await?;
        let laptop = seconds_until_down(&lan, &systems, LAPTOP).await?;

        let row = |n: usize| {
            let late = |count: usize| all[n][count] - half[n][count];
            [all[n][0], all[n][1], late(0), late(1), late(2), late(3), steady[n], laptop[n]]
        };
        let columns = [
            "down",
            "down_by_laptop",
            "late_down",
            "late_down_by_laptop",
            "late_warnings",
            "late_warnings_on_laptop",
            "steady_down_s",
            "laptop_down_s",
        ];
        let title = format!(
            "twelve dropouts of {} to {} s (late: the second six); then two hosts vanish",
            self.shortest, self.longest
        );
        Ok(Figures::table("dropouts", &title, columns, &[0, 1].map(|n| (systems[n].name(), row(n)))))
    }

    async fn drop_out(&self, lan: &Lan, rng: &mut ChaCha8Rng) -> Result<()> {
        for _ in 0..DROPOUTS_PER_HALF {
            let seconds = rng.random_range(f64::from(self.shortest)..=f64::from(self.longest));
            note(&format!("a dropout of {seconds:.1} s ..."));
            lan.set_forwarding(LAPTOP, false)?;
            sleep(Duration::from_secs_f64(seconds)).await;
            lan.set_forwarding(LAPTOP, true)?;
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

enum System<'a> {
    Chinwag(&'a Chinwag),
    Serf(&'a Cluster),
}

impl System<'_> {
    fn name(&self) -> &'static str {
        match self {
            System::Chinwag(_) => "chinwag",
            System::Serf(_) => "serf",
        }
    }

    /// The verdicts about the laptop and on it, and then the warnings of the observer and of the laptop.
    fn counts(&self) -> Result<[f64; 4]> {
        let by_laptop = (0..LAPTOP).map(|about| self.verdicts(LAPTOP, about)).sum::<Result<usize>>()?;
        let about_laptop = self.verdicts(OBSERVER, LAPTOP)?;
        Ok([about_laptop as f64, by_laptop as f64, self.warnings(OBSERVER)?, self.warnings(LAPTOP)?])
    }

    fn verdicts(&self, host: usize, about: usize) -> Result<usize> {
        let name = name(about);
        Ok(match self {
            System::Chinwag(overlay) => overlay
                .events(host)?
                .iter()
                .filter(|it| it["event"] == "member.down" && it["fields"]["name"] == name)
                .count(),
            System::Serf(agents) => {
                agents.read_log(host)?.matches(&format!("EventMemberFailed: {name}")).count()
            }
        })
    }

    /// No number for serf, which logs only the suspicions of its own probes.
    fn warnings(&self, host: usize) -> Result<f64> {
        let System::Chinwag(overlay) = self else { return Ok(f64::NAN) };
        let events = overlay.events(host)?;
        // A suspicion has the level `info`, unless the link is known to be unstable.
        let alarms = events.iter().filter(|event| {
            event["level"] == "warn" || (event["event"] == "member.suspect" && event["level"] == "info")
        });
        Ok(alarms.count() as f64)
    }
}

async fn start_serf(setup: &Setup, lan: &Lan) -> Result<Cluster> {
    let mut agents = setup.cluster()?;
    for host in 0..HOSTS {
        let mut agent = Command::new("serf");
        agent.args(["agent", "-node", &name(host), "-bind", &Lan::address(host).to_string()]);
        agent.args(["-retry-join", &Lan::address(0).to_string(), "-retry-interval=1s"]);
        agents.spawn(lan.on_host(host, &agent))?;
    }
    until("all agents have joined", async || {
        agents.check_running()?;
        Ok(agents.read_log(OBSERVER)?.matches("EventMemberJoin").count() >= HOSTS)
    })
    .await?;
    Ok(agents)
}

/// Cuts a host off for good, and times the observer's verdict in each system.
async fn seconds_until_down(lan: &Lan, systems: &[System<'_>; 2], host: usize) -> Result<[f64; 2]> {
    lan.set_forwarding(host, false)?;
    let begun = Instant::now();
    let time = async |system: &System<'_>| {
        let before = system.verdicts(OBSERVER, host)?;
        let what = format!("{} declares {} down", system.name(), name(host));
        until(&what, async || Ok(system.verdicts(OBSERVER, host)? > before)).await?;
        anyhow::Ok(begun.elapsed().as_secs_f64())
    };
    Ok(tokio::try_join!(time(&systems[0]), time(&systems[1]))?.into())
}
