//! Sizes, durations and switches as text, for the CLI and the daemon.

use std::time::Duration;

/// Formats a duration as [`duration_ms`] does, but whole milliseconds without a decimal.
pub fn duration(duration: Duration) -> String {
    match duration.as_millis() {
        ms @ ..10 if duration.subsec_nanos().is_multiple_of(1_000_000) => format!("{ms} ms"),
        _ => duration_ms(duration.as_secs_f64() * 1_000.0),
    }
}

/// Formats milliseconds: `0.4 ms`, `210 ms`, `2.9 s`, `4m12s`, `3h05m`, `2d04h`.
/// The CLI's flags accept all these forms.
pub fn duration_ms(ms: f64) -> String {
    let s = (ms / 1_000.0).round() as u64;
    match ms {
        _ if ms < 9.95 => format!("{ms:.1} ms"),
        _ if ms < 999.5 => format!("{ms:.0} ms"),
        _ if ms < 59_950.0 => format!("{:.1} s", ms / 1_000.0),
        _ if s < 3_600 => format!("{}m{:02}s", s / 60, s % 60),
        _ if s < 86_400 => format!("{}h{:02}m", s / 3_600, s / 60 % 60),
        _ => format!("{}d{:02}h", s / 86_400, s / 3_600 % 24),
    }
}

/// Formats a size in binary units: `512 B`, `1.2 KiB`, `51.0 GiB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let power = (bytes.ilog(1024) as usize).min(UNITS.len());
    format!("{:.1} {}", bytes as f64 / 1024_f64.powi(power as i32), UNITS[power - 1])
}

/// Whether `text` has a comma between two digits. Parsers of durations refuse that, because jiff takes it for
/// a decimal point, and would read `86,400s` as 86.4 seconds.
pub fn has_comma_in_number(text: &str) -> bool {
    text.as_bytes().array_windows().any(|it| matches!(it, [b'0'..=b'9', b',', b'0'..=b'9']))
}

/// Parses a switch in a flag, a variable, `config.toml` or a query. Letter case doesn't matter.
///
/// # Errors
/// A description of the valid values.
pub fn parse_switch(text: &str) -> Result<bool, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err("expected on or off"),
    }
}

/// Joins the hints that follow `try: ` in a line that is indented by `indent` columns, and escapes them.
/// If that line would be too long, each hint gets its own.
pub fn alternatives(hints: &[String], indent: usize) -> String {
    const COLUMNS_MAX: usize = 100;
    let hints: Vec<_> = hints.iter().map(|hint| chinwag_base::key::printable(hint)).collect();
    let line = hints.join("    or: ");
    if indent + "try: ".len() + line.chars().count() <= COLUMNS_MAX {
        return line;
    }
    hints.join(format!("\n{} or: ", " ".repeat(indent)).as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_has_its_usual_spellings_in_any_case() {
        assert_eq!(["on", "ON", "True", "yes", "1", "on\r"].map(parse_switch), [Ok(true); 6]);
        assert_eq!(["off", "Off", "FALSE", "no", "0"].map(parse_switch), [Ok(false); 5]);
        assert_eq!(["", "maybe", "2"].map(parse_switch), [Err("expected on or off"); 3]);
    }

    #[test]
    fn long_hints_get_a_line_each() {
        assert_eq!(alternatives(&["a".into(), "b".into()], 2), "a    or: b");
        let long = "a".repeat(90);
        assert_eq!(alternatives(&[long.clone(), "b".into()], 2), format!("{long}\n   or: b"));
    }

    #[test]
    fn durations_round_to_the_next_unit() {
        for (ms, text) in [
            (0.42, "0.4 ms"),
            (9.96, "10 ms"),
            (210.0, "210 ms"),
            (999.6, "1.0 s"),
            (2_900.0, "2.9 s"),
            (59_949.0, "59.9 s"),
            (59_951.0, "1m00s"),
            (252_000.0, "4m12s"),
            (11_100_000.0, "3h05m"),
            (187_200_000.0, "2d04h"),
        ] {
            assert_eq!(duration_ms(ms), text);
        }
        let durations = [300, 2_000, 38_400].map(Duration::from_micros).map(duration);
        assert_eq!(durations, ["0.3 ms", "2 ms", "38 ms"]);
    }

    #[test]
    fn sizes_use_binary_units() {
        let sizes = [0, 1_023, 1_229, 3_355_443, 2_000_000_000, 1 << 50].map(size);
        assert_eq!(sizes, ["0 B", "1023 B", "1.2 KiB", "3.2 MiB", "1.9 GiB", "1024.0 TiB"]);
    }
}
