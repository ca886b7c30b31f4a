//! The figures of several systems side by side, with the targets for chinwag.

use crate::figures::Figures;
use crate::report;
use serde::Serialize;

/// The statistic of a figure that a target limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Statistic {
    /// The median of all runs.
    Median,
    /// The 99th percentile of all runs.
    P99,
    /// The maximum of all runs.
    Max,
    /// The sum over all runs.
    Sum,
}

/// A figure and its limit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Target {
    /// The figure's name.
    pub figure: &'static str,
    /// The statistic that the target limits.
    pub of: Statistic,
    /// The maximum, or the minimum for the number of complete runs.
    pub limit: f64,
    /// The measured value.
    pub measured: Option<f64>,
    /// Whether the target is met.
    pub met: bool,
}

impl Target {
    /// The target that a statistic of `figure` doesn't exceed `limit`. An unmeasured figure misses it.
    pub fn at_most(figures: &Figures, figure: &'static str, of: Statistic, limit: f64) -> Self {
        let measured = match of {
            Statistic::Median => figures.spread(figure).map(|spread| spread.median),
            Statistic::P99 => figures.spread(figure).map(|spread| spread.p99),
            Statistic::Max => figures.spread(figure).map(|spread| spread.max),
            Statistic::Sum => figures.sum(figure),
        };
        Target { figure, of, limit, measured, met: measured.is_some_and(|measured| measured <= limit) }
    }

    /// The target that every run is complete.
    pub fn all_complete(figures: &Figures) -> Self {
        let measured = figures.sum("complete_runs");
        let limit = figures.sum("runs").unwrap_or_default();
        Target { figure: "complete_runs", of: Statistic::Sum, limit, measured, met: measured >= Some(limit) }
    }
}

/// A table: a row for each figure, with chinwag's targets beside its own values.
pub fn table(systems: &[(String, Figures)], targets: &[Target]) -> String {
    let mut names: Vec<&'static str> = Vec::new();
    for name in systems.iter().flat_map(|(_, figures)| figures.names()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }

    let mut head = vec!["median / p99".to_owned()];
    for (at, (system, _)) in systems.iter().enumerate() {
        head.push(system.clone());
        if at == 0 && !targets.is_empty() {
            head.push("target".to_owned());
        }
    }

    let rows: Vec<Vec<String>> = names
        .into_iter()
        .map(|name| {
            let mut row = vec![name.to_owned()];
            for (at, (_, figures)) in systems.iter().enumerate() {
                row.push(format_figure(figures, name));
                if at == 0 && !targets.is_empty() {
                    row.push(format_target_results(name, targets));
                }
            }
            row
        })
        .collect();

    let head: Vec<&str> = head.iter().map(String::as_str).collect();
    report::table(&head, &rows)
}

fn format_figure(figures: &Figures, name: &str) -> String {
    match (figures.spread(name), figures.sum(name)) {
        (Some(spread), _) => format!("{} / {}", format_number(spread.median), format_number(spread.p99)),
        (_, Some(sum)) => format_number(sum),
        _ => "-".to_owned(),
    }
}

fn format_target_results(name: &str, targets: &[Target]) -> String {
    let of_name = targets.iter().filter(|target| target.figure == name);
    let words: Vec<String> = of_name
        .map(|target| {
            let which = match target.of {
                Statistic::Median => "median ",
                Statistic::P99 => "p99 ",
                Statistic::Max | Statistic::Sum => "",
            };
            format!("{which}{} {}", format_number(target.limit), if target.met { "met" } else { "missed" })
        })
        .collect();
    words.join(", ")
}

/// Formats integers in full, other numbers with about three digits.
fn format_number(value: f64) -> String {
    if value.fract() == 0.0 { format!("{value:.0}") } else { report::number(value) }
}
