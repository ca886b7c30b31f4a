//! Statistics over several runs.

use serde::Serialize;
use serde_json::{Map, Value, json};

/// The distribution of one figure (a named measurement) over the runs. Percentiles are measured values: the
/// smallest that is not exceeded by this share of runs. With fewer than 100 runs, `p99` is the maximum.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Spread {
    /// 50 % of the runs are at most this.
    pub median: f64,
    /// 99 % of the runs are at most this.
    pub p99: f64,
    /// The maximum.
    pub max: f64,
}

impl Spread {
    /// The distribution of these values; `None` without values.
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let at =
            |percent: usize| values.get((values.len() * percent).div_ceil(100).saturating_sub(1)).copied();
        Some(Spread { median: at(50)?, p99: at(99)?, max: at(100)? })
    }
}

/// The figures (named measurements) of one run.
#[derive(Debug, Clone, Default)]
pub struct Run {
    /// Figures with a distribution. `None` if the run didn't reach the event.
    pub spreads: Vec<(&'static str, Option<f64>)>,
    /// Figures that are added up.
    pub sums: Vec<(&'static str, f64)>,
}

/// The figures of all runs of one system.
#[derive(Debug, Clone, Default)]
pub struct Figures {
    spreads: Vec<(&'static str, Option<Spread>)>,
    sums: Vec<(&'static str, f64)>,
}

impl Figures {
    /// Combines runs with the same figures in the same order.
    pub fn of(runs: &[Run]) -> Self {
        let mut figures = Figures::default();
        let spread_names = names(runs.iter().map(|run| run.spreads.iter().map(|(name, _)| *name)));
        for name in spread_names {
            let of_run =
                |run: &Run| run.spreads.iter().find(|(n, _)| *n == name).and_then(|(_, value)| *value);
            figures.spreads.push((name, Spread::of(runs.iter().filter_map(of_run).collect())));
        }
        figures.sums.push(("runs", runs.len() as f64));
        for name in names(runs.iter().map(|run| run.sums.iter().map(|(name, _)| *name))) {
            let of_run = |run: &Run| run.sums.iter().find(|(n, _)| *n == name).map(|(_, value)| *value);
            figures.sums.push((name, runs.iter().filter_map(of_run).sum()));
        }
        if let (Some(deaths), Some(seconds)) = (figures.sum("false_deaths"), figures.sum("node_seconds"))
            && seconds > 0.0
        {
            figures.sums.push(("false_deaths_per_million_node_seconds", deaths / seconds * 1e6));
        }
        figures
    }

    /// The names of all figures, first those with a distribution.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.spreads.iter().map(|(name, _)| *name).chain(self.sums.iter().map(|(name, _)| *name))
    }

    /// The distribution of a figure.
    pub fn spread(&self, name: &str) -> Option<Spread> {
        self.spreads.iter().find(|(n, _)| *n == name).and_then(|(_, spread)| *spread)
    }

    /// The sum of a figure.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.sums.iter().find(|(n, _)| *n == name).map(|(_, sum)| *sum)
    }

    /// The figures as a JSON object; `null` for a figure that no run has a value for.
    pub fn json(&self) -> Map<String, Value> {
        let rounded = |spread: &Spread| Spread {
            median: round(spread.median),
            p99: round(spread.p99),
            max: round(spread.max),
        };
        let spreads = self
            .spreads
            .iter()
            .map(|(name, spread)| ((*name).to_owned(), json!(spread.as_ref().map(rounded))));
        let sums = self.sums.iter().map(|(name, sum)| ((*name).to_owned(), number(round(*sum))));
        spreads.chain(sums).collect()
    }
}

/// Names in the order of their first appearance.
fn names<'a>(runs: impl Iterator<Item = impl Iterator<Item = &'a str>>) -> Vec<&'a str> {
    let mut names = Vec::new();
    for name in runs.flatten() {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Rounds to six decimals, which exceeds the measurement's accuracy.
fn round(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}

/// A JSON number; integers have no decimal point.
fn number(value: f64) -> Value {
    if value.fract() == 0.0 && value.abs() < 1e15 { json!(value as i64) } else { json!(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_measured_values_without_interpolation() {
        let of = |count: usize| Spread::of((1..=count).rev().map(|n| n as f64).collect());
        assert_eq!(of(100), Some(Spread { median: 50.0, p99: 99.0, max: 100.0 }));
        assert_eq!(of(20), Some(Spread { median: 10.0, p99: 20.0, max: 20.0 }));
        assert_eq!(of(1), Some(Spread { median: 1.0, p99: 1.0, max: 1.0 }));
        assert_eq!(of(0), None);
    }

    #[test]
    fn a_run_without_a_value_is_left_out_of_the_distribution_but_not_of_sums() {
        let run = |value, deaths| Run {
            spreads: vec![("all_down_s", value)],
            sums: vec![("false_deaths", deaths), ("node_seconds", 1_000.0)],
        };
        let figures = Figures::of(&[run(Some(2.0), 1.0), run(None, 0.0), run(Some(4.0), 0.0)]);
        assert_eq!(figures.spread("all_down_s").map(|s| (s.median, s.max)), Some((2.0, 4.0)));
        assert_eq!((figures.sum("runs"), figures.sum("false_deaths")), (Some(3.0), Some(1.0)));
        let per_million = figures.sum("false_deaths_per_million_node_seconds").unwrap();
        assert!((per_million - 333.3).abs() < 0.1);
        assert!(Figures::of(&[run(None, 0.0)]).json()["all_down_s"].is_null());
    }
}
