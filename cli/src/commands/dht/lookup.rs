//! Renders a Kademlia lookup: a row for each member that was asked, and the owners that it found.

use crate::render::text::{self, Align};
use chinwag_api::{DhtLookup, DhtLookupStep, human};
use chinwag_base::key::printable;

const COLUMNS: [(&str, Align); 4] =
    [("ASKED", Align::Left), ("DISTANCE", Align::Left), ("AFTER", Align::Right), ("NOTE", Align::Left)];

/// Renders the steps as a table with a heading, and then the result.
pub(super) fn lines(lookup: &DhtLookup) -> Vec<String> {
    let rows: Vec<Vec<String>> = lookup.steps.iter().map(row).collect();
    let mut lines = match rows.is_empty() {
        true => vec!["The lookup had no other member to ask.".to_owned()],
        false => text::table(&COLUMNS, &rows).iter().map(|line| line.trim_end().to_owned()).collect(),
    };
    let names = |names: &[String]| match names.is_empty() {
        true => "none".to_owned(),
        false => printable(&names.join(", ")).into_owned(),
    };
    let comparison = match lookup.found_owners == lookup.list_owners {
        true => "the same as by the member list".to_owned(),
        false => format!("the member list gave {}", names(&lookup.list_owners)),
    };
    lines.push(format!("owners: {} · {comparison}", names(&lookup.found_owners)));
    lines
}

fn row(step: &DhtLookupStep) -> Vec<String> {
    let note = match (step.dialled, step.answered) {
        (false, true) => "",
        (true, true) => "dialled",
        (false, false) => "no answer",
        (true, false) => "no answer",
    };
    vec![
        printable(&step.name).into_owned(),
        format!("2^{}", step.distance_log2),
        human::duration_ms(step.after_us as f64 / 1_000.0),
        note.to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::LookupCause;
    use chinwag_base::NodeId;

    #[test]
    fn a_lookup_shows_each_step_and_compares_its_owners_with_the_member_list() {
        let step = |name: &str, dialled, answered| DhtLookupStep {
            name: name.into(),
            id: NodeId::from_bytes([1; 32]),
            distance_log2: 253,
            after_us: 11_000,
            dialled,
            answered,
        };
        let mut lookup = DhtLookup {
            cause: LookupCause::Requested,
            steps: vec![step("gamma", false, true), step("n31", true, true), step("n04", true, false)],
            found_owners: vec!["n31".into(), "gamma".into()],
            list_owners: vec!["n04".into(), "n31".into()],
        };
        assert_eq!(
            lines(&lookup),
            [
                "ASKED  DISTANCE  AFTER  NOTE",
                "gamma  2^253     11 ms",
                "n31    2^253     11 ms  dialled",
                "n04    2^253     11 ms  no answer",
                "owners: n31, gamma · the member list gave n04, n31",
            ]
        );

        lookup.list_owners.clone_from(&lookup.found_owners);
        assert_eq!(lines(&lookup)[4], "owners: n31, gamma · the same as by the member list");
    }
}
