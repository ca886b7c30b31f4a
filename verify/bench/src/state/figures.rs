//! The figures of one experiment: one column per system, with the targets for chinwag.

use crate::membership::figures::Spread;
use crate::report;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// A measured quantity, named with its unit: a single value, or a distribution.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Figure {
    /// A value measured once, or a sum.
    One(f64),
    /// A distribution over several runs.
    Spread(Spread),
}

/// The figures (named measurements) of one system: a column of the printed table.
#[derive(Debug, Clone, Default)]
pub struct SystemFigures {
    figures: Vec<(String, Figure)>,
    skipped: Option<String>,
}

impl SystemFigures {
    /// A system that wasn't measured, with the reason.
    pub fn skipped(why: impl Into<String>) -> Self {
        SystemFigures { skipped: Some(why.into()), ..SystemFigures::default() }
    }

    /// Adds a single figure.
    pub fn one(&mut self, name: impl Into<String>, value: f64) {
        self.figures.push((name.into(), Figure::One(value)));
    }

    /// Adds the distribution of a figure over several runs. Does nothing without runs.
    pub fn spread(&mut self, name: impl Into<String>, values: Vec<f64>) {
        if let Some(spread) = Spread::of(values) {
            self.figures.push((name.into(), Figure::Spread(spread)));
        }
    }

    fn get(&self, name: &str) -> Option<Figure> {
        self.figures.iter().find(|(n, _)| n == name).map(|(_, figure)| *figure)
    }

    fn json(&self) -> Value {
        if let Some(why) = &self.skipped {
            return json!({ "skipped": why });
        }
        let mut object = Map::new();
        for (name, figure) in &self.figures {
            let value = match figure {
                Figure::One(value) => number(*value),
                Figure::Spread(spread) => json!({
                    "median": number(spread.median), "p99": number(spread.p99), "max": number(spread.max),
                }),
            };
            object.insert(name.clone(), value);
        }
        Value::Object(object)
    }
}

/// Rounds to six decimals; integers have no decimal point.
fn number(value: f64) -> Value {
    let rounded = (value * 1e6).round() / 1e6;
    if rounded.fract() == 0.0 && rounded.abs() < 1e15 { json!(rounded as i64) } else { json!(rounded) }
}

/// Whether a target's limit is a maximum or a minimum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Bound {
    /// A maximum.
    AtMost,
    /// A minimum.
    AtLeast,
}

/// The statistic of a figure that a target limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Statistic {
    /// The median, or the single value.
    Median,
    /// The 99th percentile.
    P99,
}

/// A target for a figure of chinwag.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Target {
    /// The figure's name.
    pub figure: String,
    /// The statistic that the target limits.
    pub of: Statistic,
    /// Whether the limit is a maximum or a minimum.
    pub bound: Bound,
    /// The limit.
    pub limit: f64,
    /// The measured value; `None` if the event wasn't reached.
    pub measured: Option<f64>,
    /// Whether the target is met.
    pub met: bool,
}

/// The result of an experiment.
#[derive(Debug, Clone, Default)]
pub struct ExperimentResults {
    /// Parameters of the run, for people and for repeating it.
    pub details: Vec<(&'static str, Value)>,
    /// Each system's name and figures, chinwag first.
    pub columns: Vec<(&'static str, SystemFigures)>,
    /// The targets for chinwag.
    pub targets: Vec<Target>,
}

impl ExperimentResults {
    /// Adds a target for a figure of the first column.
    pub fn target(&mut self, figure: impl Into<String>, of: Statistic, bound: Bound, limit: f64) {
        let figure = figure.into();
        let measured = self.columns.first().and_then(|(_, ours)| ours.get(&figure)).map(|f| match (f, of) {
            (Figure::One(value), _) => value,
            (Figure::Spread(spread), Statistic::Median) => spread.median,
            (Figure::Spread(spread), Statistic::P99) => spread.p99,
        });
        let met = measured.is_some_and(|measured| match bound {
            Bound::AtMost => measured <= limit,
            Bound::AtLeast => measured >= limit,
        });
        self.targets.push(Target { figure, of, bound, limit, measured, met });
    }

    /// The figures of all systems as one JSON object.
    pub fn systems(&self) -> Value {
        let columns = self.columns.iter().map(|(name, column)| ((*name).to_owned(), column.json()));
        Value::Object(columns.collect())
    }

    /// A table with a row per figure, and the targets next to chinwag's values.
    pub fn table(&self) -> String {
        let mut names: Vec<&str> = Vec::new();
        for (name, _) in self.columns.iter().flat_map(|(_, column)| &column.figures) {
            if !names.contains(&name.as_str()) {
                names.push(name);
            }
        }
        let mut verdicts: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for target in &self.targets {
            let of = if target.of == Statistic::P99 { "p99 " } else { "" };
            let bound = if target.bound == Bound::AtMost { "<=" } else { ">=" };
            let met = if target.met { "met" } else { "MISSED" };
            let words = format!("{of}{bound} {}: {met}", format_number(target.limit));
            verdicts.entry(&target.figure).or_default().push(words);
        }
        let mut head = vec!["median / p99"];
        for (at, (system, _)) in self.columns.iter().enumerate() {
            head.push(system);
            if at == 0 {
                head.push("target");
            }
        }
        let rows: Vec<Vec<String>> = names
            .into_iter()
            .map(|name| {
                let mut row = vec![name.to_owned()];
                for (at, (_, column)) in self.columns.iter().enumerate() {
                    row.push(match (&column.skipped, column.get(name)) {
                        (Some(_), _) => "skipped".to_owned(),
                        (None, None) => "-".to_owned(),
                        (None, Some(Figure::One(value))) => format_number(value),
                        (None, Some(Figure::Spread(spread))) => {
                            format!("{} / {}", format_number(spread.median), format_number(spread.p99))
                        }
                    });
                    if at == 0 {
                        row.push(verdicts.get(name).map(|words| words.join(", ")).unwrap_or_default());
                    }
                }
                row
            })
            .collect();
        let mut text = report::table(&head, &rows);
        for (system, column) in &self.columns {
            if let Some(why) = &column.skipped {
                text.push_str(&format!("{system}: skipped, {why}\n"));
            }
        }
        text
    }
}

/// Formats integers in full, other numbers with about three digits.
fn format_number(value: f64) -> String {
    if value.fract() == 0.0 { format!("{value:.0}") } else { report::number(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_checked_against_chinwags_figures_and_shown_in_the_table() {
        let mut ours = SystemFigures::default();
        ours.spread("compute_us", vec![10.0, 20.0, 30.0]);
        ours.one("joins_per_s", 5.0);
        let mut theirs = SystemFigures::default();
        theirs.one("compute_us", 900.5);
        let mut sheet = ExperimentResults {
            columns: vec![("chinwag", ours), ("peer", theirs)],
            ..ExperimentResults::default()
        };
        sheet.target("compute_us", Statistic::Median, Bound::AtMost, 20.0);
        sheet.target("compute_us", Statistic::P99, Bound::AtMost, 20.0);
        sheet.target("joins_per_s", Statistic::Median, Bound::AtLeast, 6.0);
        sheet.target("absent", Statistic::Median, Bound::AtMost, 6.0);
        assert_eq!(
            sheet.targets.iter().map(|target| target.met).collect::<Vec<_>>(),
            [true, false, false, false]
        );
        let table = sheet.table();
        assert!(table.contains("<= 20: met, p99 <= 20: MISSED") && table.contains("900"), "{table}");
        assert_eq!(sheet.systems()["peer"]["compute_us"], 900.5);
        sheet.columns.push(("other", SystemFigures::skipped("it is not installed")));
        assert!(sheet.table().contains("other: skipped, it is not installed"));
    }
}
