//! The figures of several systems side by side.

use super::figures::Figures;
use super::targets::{Statistic, Target};
use crate::report;

/// A table: a row for each figure, with chinwag's targets beside its own values.
pub fn table(systems: &[(String, Option<Figures>)], targets: &[Target]) -> String {
    let mut names: Vec<&'static str> = Vec::new();
    for name in systems.iter().filter_map(|(_, figures)| figures.as_ref()).flat_map(Figures::names) {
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
                row.push(
                    figures
                        .as_ref()
                        .map_or_else(|| "skipped".to_owned(), |figures| format_figure(figures, name)),
                );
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
