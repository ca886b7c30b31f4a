//! Formats keys as one flat JSON object, with a line for each key.

use super::Place;
use chinwag_api::{Cell, Content, Failure, escape_unprintable};

pub(super) fn render(cells: &[Cell], prefix: &str) -> Result<String, Failure> {
    let mut lines = Vec::new();
    for cell in cells {
        let place = Place { target: "--format json", key: &cell.key, field: Vec::new() };
        let value = value(&cell.content, &place)?;
        lines.push(format!("  {}: {value}", string(cell.key.trim_prefix(prefix))));
    }
    Ok(if lines.is_empty() { "{}\n".to_owned() } else { format!("{{\n{}\n}}\n", lines.join(",\n")) })
}

#[warn(clippy::wildcard_enum_match_arm)]
fn value(content: &Content, place: &Place<'_>) -> Result<String, Failure> {
    Ok(match content {
        Content::Register { value, .. } => string(place.text(value)?),
        // The API quotes a sum beyond 64 bits, but here the type of a value must not depend on its size.
        Content::Counter { count, .. } => count.to_string(),
        Content::Flag { on } => on.to_string(),
        Content::Set { elements } => {
            let mut items = Vec::new();
            for element in elements {
                items.push(string(place.text(element)?));
            }
            format!("[{}]", items.join(", "))
        }
        Content::Map { fields } => {
            let mut members = Vec::new();
            for (name, content) in fields {
                members.push(format!("{}: {}", string(name), value(content, &place.below(name))?));
            }
            format!("{{{}}}", members.join(", "))
        }
        Content::Conflict { .. } => return Err(place.type_conflict()),
        other => return Err(place.refusal(format!("it is a {}", other.kind()))),
    })
}

fn string(text: &str) -> String {
    escape_unprintable(serde_json::to_string(text).expect("JSON, because any string has that form"))
}
