//! Performance targets for chinwag's membership.

use super::experiment::Experiment;
use super::options::{Delivery, Part, Setting};
use crate::figures::Figures;
use crate::summary::{Statistic, Target};
use chinwag_membership::Profile;
use std::time::Duration;

/// Below this number of members a crash can't be confirmed quickly,
/// and the target is only that it is detected.
const CONFIRMING_NODES_MIN: usize = 6;
const TOLERATED_STALL_MAX: Duration = Duration::from_secs(12);

/// The targets of an experiment, with their results.
pub fn targets(experiment: Experiment, setting: &Setting, figures: &Figures) -> Vec<Target> {
    let at_most = |figure, of, limit| Target::at_most(figures, figure, of, limit);
    let all_complete = || Target::all_complete(figures);
    match experiment {
        Experiment::Crash { gone, kill, .. } => {
            let mut targets = vec![all_complete(), at_most("false_deaths", Statistic::Sum, 0.0)];
            if gone == Part::Count(1) && setting.nodes >= CONFIRMING_NODES_MIN {
                let times = crash_detection_targets(kill, setting);
                targets.extend(times.iter().map(|(figure, of, limit)| at_most(figure, *of, *limit)));
            }
            targets
        }
        Experiment::Join { .. } => vec![all_complete(), at_most("complete_s", Statistic::P99, 3.0)],
        Experiment::Steady { .. } => {
            let mut targets = vec![at_most("false_deaths", Statistic::Sum, 0.0)];
            if setting.profile == Profile::Lan && setting.loss == 0.0 {
                targets.push(at_most("bytes_per_node_second", Statistic::Median, 60.0));
            }
            targets
        }
        Experiment::Stalls { stall, .. } => {
            let mut targets = vec![at_most("false_deaths", Statistic::Sum, 0.0)];
            if stall.longest <= TOLERATED_STALL_MAX {
                targets.push(at_most("deaths_of_stalling_from_third_stall", Statistic::Max, 0.0));
            }
            targets
        }
        Experiment::Partition { lasts, .. } => {
            /// Longer stalls have no target.
            const TARGETED_STALL_MAX: Duration = Duration::from_secs(600);
            if lasts <= TARGETED_STALL_MAX {
                vec![all_complete(), at_most("wrong_beliefs", Statistic::Max, 0.0)]
            } else {
                Vec::new()
            }
        }
    }
}

/// Targets for the detection time of a single crash.
fn crash_detection_targets(kill: bool, setting: &Setting) -> Vec<(&'static str, Statistic, f64)> {
    match (setting.profile, setting.loss) {
        (_, loss) if loss > 0.2 => Vec::new(),
        (_, 0.0) if kill => vec![("all_suspect_s", Statistic::P99, 0.6), ("all_down_s", Statistic::P99, 1.5)],
        _ if kill => Vec::new(),
        (Profile::Lan, 0.0) => vec![
            ("first_suspect_s", Statistic::Median, 1.4),
            ("first_suspect_s", Statistic::P99, 2.0),
            ("all_down_s", Statistic::Median, 6.6),
            ("all_down_s", Statistic::P99, 7.6),
        ],
        (Profile::Fast, 0.0) => {
            vec![("first_suspect_s", Statistic::Median, 0.5), ("all_down_s", Statistic::Median, 3.1)]
        }
        (Profile::Lan, _) if setting.delivery == Delivery::Datagrams => {
            vec![("all_down_s", Statistic::Median, 8.2)]
        }
        (Profile::Fast, _) if setting.delivery == Delivery::Datagrams => {
            vec![("all_down_s", Statistic::Median, 4.0)]
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::tests::setting;
    use super::*;
    use crate::figures::Run;

    #[test]
    fn a_target_is_missed_if_its_figure_is_too_high_or_unmeasured() {
        let run = Run {
            spreads: vec![("first_suspect_s", Some(1.0)), ("all_down_s", Some(7.0))],
            sums: vec![("complete_runs", 1.0), ("false_deaths", 0.0)],
        };
        let limit = Duration::from_secs(60);
        let crash = Experiment::Crash { times: 1, gone: Part::Count(1), kill: false, limit };
        let results = targets(crash, &setting(16), &Figures::of(&[run]));
        let missed: Vec<_> =
            results.iter().filter(|target| !target.met).map(|target| (target.figure, target.of)).collect();
        assert_eq!(missed, [("all_down_s", Statistic::Median)]);
        let none = targets(crash, &setting(16), &Figures::default());
        assert!(
            none.iter().filter(|target| target.of != Statistic::Sum).all(|target| !target.met),
            "not measured is not met"
        );
    }
}
