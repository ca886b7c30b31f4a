//! Plots of a run, as SVG: phi over time, the fraction of hosts that have a write,
//! and missing entries per host.

use chinwag_base::{HealthKind, MemberHealth, Moment};
use chinwag_crdt::Clock;
use chinwag_sim::metrics::PropagationRecorder;
use chinwag_sim::observation::{Fact, Host, Observation};
use chinwag_sim::plan::{Action, Plan};
use chinwag_sim::world::World;
use plotters::coord::Shift;
use plotters::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SIZE: (u32, u32) = (900, 480);
/// Number of samples per run.
const SAMPLES: u32 = 240;
/// Maximum number of writes plotted.
const WRITES_MAX: usize = 200;
/// Maximum number of lines per plot.
const LINES_MAX: usize = 8;
/// Maximum number of hosts in the plot of sync health, one row each.
const ROWS_MAX: usize = 50;
/// The height of a full bar; a row is 1 high.
const BAR_HEIGHT: f64 = 0.8;
/// Larger values of phi are clipped.
const PHI_MAX: f64 = 10.0;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// Collects samples during a run, and plots them.
pub(crate) struct Plots {
    every: Duration,
    next: Moment,
    /// For each host with a fault: the highest phi that a host without one computes for it, over time.
    phi: BTreeMap<Host, Vec<(f64, f64)>>,
    propagations: PropagationRecorder,
    /// Total number of entries written.
    written: u64,
    rows: Vec<Host>,
    /// For each sample: its time in seconds, and the number of entries that each plotted host lacks.
    lacking: Vec<(f64, Vec<Option<u64>>)>,
    hosts: u32,
    healed: Option<f64>,
}

impl Plots {
    pub(crate) fn new(plan: &Plan) -> Self {
        let faulty = plan.steps.iter().filter_map(|step| match &step.action {
            Action::Kill { host } | Action::PowerCut { host } | Action::Pause { host } => Some(*host),
            Action::Cut { to, .. } => Some(*to),
            Action::Partition { side } => side.last().copied(),
            _ => None,
        });
        let subjects = BTreeSet::from_iter(faulty).into_iter().take(LINES_MAX.min(plan.hosts as usize / 2));
        let one_row_in = (plan.hosts as usize).div_ceil(ROWS_MAX).max(1);
        Plots {
            every: (plan.heal() + Duration::from_secs(20)) / SAMPLES,
            next: Moment::ZERO,
            phi: subjects.map(|host| (host, Vec::new())).collect(),
            propagations: PropagationRecorder::default(),
            written: 0,
            rows: (0..plan.hosts).step_by(one_row_in).map(Host).collect(),
            lacking: Vec::new(),
            hosts: plan.hosts,
            healed: None,
        }
    }

    /// Handles observations, and takes a sample when one is due.
    pub(crate) fn on_step(&mut self, world: &World, seen: &[Observation]) {
        for observation in seen {
            self.observe(observation);
        }
        if world.now() >= self.next {
            self.next = world.now() + self.every;
            self.sample(world);
        }
    }

    fn observe(&mut self, observation: &Observation) {
        self.propagations.observe(observation);
        match &observation.fact {
            Fact::Healed => self.healed = Some(seconds(observation.at)),
            Fact::Applied { local: true, .. } => self.written += 1,
            _ => {}
        }
    }

    fn sample(&mut self, world: &World) {
        let at = seconds(world.now());
        let mut observers = Vec::from_iter(world.running_hosts());
        observers.retain(|host| !self.phi.contains_key(host));
        for (subject, points) in &mut self.phi {
            let belief = |host: &Host| {
                world.node(*host)?.membership().member(world.moment_of(*host), &world.id_of(*subject))
            };
            let phi = observers.iter().filter_map(belief).map(|member| member.phi).fold(0.0, f64::max);
            points.push((at, phi.min(PHI_MAX)));
        }
        let nothing = Clock::new();
        let lacks = |host: &Host| {
            let stored = world.node(*host)?.gossip().replica().clock().count_minus(&nothing);
            Some(self.written.saturating_sub(stored))
        };
        let row = self.rows.iter().map(lacks).collect();
        self.lacking.push((at, row));
    }

    /// Writes all plots to a folder, which is created. Returns the files.
    pub(crate) fn draw(&self, dir: &Path) -> Result<Vec<PathBuf>, String> {
        std::fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        let mut drawn = Vec::new();
        type Draw = fn(&Plots, &Area<'_>) -> Result<(), Box<dyn std::error::Error>>;
        let all: [(&str, Draw); 3] = [
            ("phi.svg", Self::draw_phi),
            ("spread.svg", Self::draw_spread),
            ("lacking.svg", Self::draw_lacking),
        ];
        for (name, draw) in all {
            let path = dir.join(name);
            let area = SVGBackend::new(&path, SIZE).into_drawing_area();
            let done = area.fill(&WHITE).map_err(|e| e.to_string());
            done.and_then(|()| draw(self, &area).map_err(|e| e.to_string()))
                .and_then(|()| area.present().map_err(|e| e.to_string()))
                .map_err(|e| format!("{}: {e}", path.display()))?;
            drop(area);
            drawn.push(path);
        }
        Ok(drawn)
    }

    fn draw_phi(&self, area: &Area<'_>) -> Result<(), Box<dyn std::error::Error>> {
        let end = self.lacking.last().map_or(1.0, |(at, _)| *at);
        let mut chart = ChartBuilder::on(area)
            .caption("phi of the hosts with a fault", ("sans-serif", 20))
            .margin(12)
            .x_label_area_size(40)
            .y_label_area_size(50)
            .build_cartesian_2d(0.0..end, 0.0..PHI_MAX)?;
        chart.configure_mesh().x_desc("virtual seconds").y_desc("phi").light_line_style(WHITE).draw()?;

        for (phi, name) in [(1.0, "suspect"), (8.0, "down")] {
            chart.draw_series(LineSeries::new([(0.0, phi), (end, phi)], BLACK.mix(0.4)))?;
            chart.draw_series([Text::new(name, (end * 0.005, phi + 0.5), ("sans-serif", 13))])?;
        }

        for (n, (host, points)) in self.phi.iter().enumerate() {
            let colour = Palette99::pick(n).mix(0.9);
            let legend = move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2));
            chart
                .draw_series(LineSeries::new(points.iter().copied(), colour.stroke_width(2)))?
                .label(host.to_string())
                .legend(legend);
        }

        chart
            .configure_series_labels()
            .background_style(WHITE.mix(0.8))
            .border_style(BLACK.mix(0.2))
            .draw()?;
        Ok(())
    }

    /// Plots the fraction of hosts that have a write, over time.
    fn draw_spread(&self, area: &Area<'_>) -> Result<(), Box<dyn std::error::Error>> {
        let one_write_in = self.propagations.delays().len().div_ceil(WRITES_MAX).max(1);
        let mut curves = Vec::new();
        for delays in self.propagations.delays().step_by(one_write_in) {
            let mut delays_ms: Vec<f64> = delays.values().map(|delay| delay.as_secs_f64() * 1e3).collect();
            delays_ms.sort_by(f64::total_cmp);
            curves.push(delays_ms);
        }

        let longest = curves.iter().flatten().copied().fold(10.0, f64::max) * 1.2;
        let mut chart = ChartBuilder::on(area)
            .caption(format!("hosts that hold a write, of {}", self.hosts), ("sans-serif", 20))
            .margin(12)
            .x_label_area_size(40)
            .y_label_area_size(50)
            .build_cartesian_2d((1.0..longest).log_scale(), 0.0..100.0)?;
        chart
            .configure_mesh()
            .x_desc("milliseconds after the write, logarithmic")
            .y_desc("per cent")
            .light_line_style(WHITE)
            .x_label_formatter(&|ms| format!("{ms:.0}"))
            .draw()?;

        let share = |hosts: usize| hosts as f64 * 100.0 / f64::from(self.hosts.max(1));
        for delays_ms in curves {
            let line = delays_ms.iter().zip(1..).map(|(ms, hosts)| (ms.max(1.0), share(hosts)));
            chart.draw_series(LineSeries::new(line, BLUE.mix(0.18)))?;
        }
        Ok(())
    }

    /// Plots each host's sync health over time, with the bar heights and colours of `chinwag top`.
    fn draw_lacking(&self, area: &Area<'_>) -> Result<(), Box<dyn std::error::Error>> {
        let end = self.lacking.last().map_or(1.0, |(at, _)| *at);
        let rows = self.rows.len() as f64;
        let caption = "hosts: full bar in sync, lower blue bar behind, flat red bar off";
        let mut chart = ChartBuilder::on(area)
            .caption(caption, ("sans-serif", 20))
            .margin(12)
            .x_label_area_size(40)
            .y_label_area_size(50)
            .build_cartesian_2d(0.0..end, 0.0..rows)?;
        chart
            .configure_mesh()
            .disable_mesh()
            .x_desc("virtual seconds")
            .y_label_formatter(&|row| self.rows.get(*row as usize).map_or_else(String::new, Host::to_string))
            .draw()?;

        for row in 0..self.rows.len() {
            let marks: Vec<(f64, HealthKind)> = self
                .lacking
                .iter()
                .map(|(at, all)| (*at, all[row].map_or(MemberHealth::DOWN, MemberHealth::behind).kind()))
                .collect();
            let mut at = 0;
            // Draw one bar for each run of samples with the same health.
            for part in marks.chunk_by(|a, b| a.1 == b.1) {
                let (from, kind) = part[0];
                let next = at + part.len();
                let until = marks.get(next).map_or(end, |(until, _)| *until);
                let (height, fill) = bar_height_and_colour(kind);
                let bottom = row as f64;
                let top = row as f64 + BAR_HEIGHT * height;
                chart.draw_series([Rectangle::new([(from, bottom), (until, top)], fill.filled())])?;
                if kind == HealthKind::InSync {
                    chart.draw_series([PathElement::new([(from, top), (until, top)], IN_SYNC_EDGE)])?;
                }
                at = next;
            }
        }

        if let Some(healed) = self.healed {
            chart.draw_series(LineSeries::new([(healed, 0.0), (healed, rows)], BLACK.stroke_width(2)))?;
            chart.draw_series([Text::new(
                "healed",
                (healed - end * 0.1, rows * 0.97),
                ("sans-serif", 13),
            )])?;
        }
        Ok(())
    }
}

const IN_SYNC_EDGE: RGBColor = RGBColor(0x3f, 0x9d, 0x84);

/// The relative height and the colour of a host's bar.
fn bar_height_and_colour(kind: HealthKind) -> (f64, RGBColor) {
    match kind {
        HealthKind::InSync => (1.0, RGBColor(0xcf, 0xea, 0xe1)),
        HealthKind::Behind => (0.78, RGBColor(0x3a, 0x78, 0xd4)),
        _ => (0.12, RGBColor(0xc2, 0x34, 0x1a)),
    }
}

fn seconds(at: Moment) -> f64 {
    at.as_nanos() as f64 / 1e9
}
