//! The text of a systemd user unit. See systemd.service(5), "Command lines", and systemd.syntax(7),
//! "Quoting".

use super::{ENVIRONMENT, Job, text};
use std::io;
use std::path::PathBuf;

/// Precedes a program whose path systemd refuses (quotes, backslashes),
/// or would expand in `argv[0]` alone (`$`).
const BY_SHELL: &str = r#"/bin/sh -c 'exec "$$0" "$$@"' "#;

/// The unit that runs `job`.
///
/// # Errors
/// If a path has a control character, or is not UTF-8.
pub fn render(job: &Job) -> io::Result<String> {
    let program = text(&job.program)?;
    let shell = if program.contains(['"', '\'', '\\', '$']) { BY_SHELL } else { "" };
    let words: Vec<String> = [program].into_iter().chain(job.args("daemon")?).map(quote).collect();
    let command = words.join(" ");
    let environment = ENVIRONMENT.map(|(name, value)| format!("{name}={value}")).join(" ");
    // Outside a command line only `%` is special. A final `/` protects a space or a backslash at the end of
    // the line.
    let data = text(&job.data)?.replace('%', "%%");
    let log = text(&job.log)?.replace('%', "%%");

    // Exit code 2 is a wrong setting or a key that a copy has taken over, so another start would fail too.
    // Other failures may pass, such as a listen address that the machine doesn't have yet.
    // After a leave the exit code is 0.
    Ok(format!(
        "\
[Unit]
Description=chinwag daemon ({data})
ConditionPathIsDirectory={data}/

[Service]
Type=notify
ExecStart={shell}{command}
WorkingDirectory={data}/
Environment={environment}
StandardError=append:{log}
Restart=on-failure
RestartSec=10
RestartPreventExitStatus=2
WatchdogSec=60
TimeoutStopSec=10

[Install]
WantedBy=default.target
"
    ))
}

/// The program of a unit from [`render`].
pub fn program(unit: &str) -> Option<PathBuf> {
    let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart="))?;
    let command = command.trim_prefix(BY_SHELL);
    let (end, rest) = command.strip_prefix('"').map_or((' ', command), |rest| ('"', rest));
    let mut program = String::new();
    let mut chars = rest.chars();
    while let Some(c) = chars.next().filter(|c| *c != end) {
        program.push(if matches!(c, '\\' | '%' | '$') { chars.next()? } else { c });
    }
    Some(program.into())
}

fn quote(word: &str) -> String {
    if word.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.".contains(c)) {
        return word.to_owned();
    }
    format!("\"{}\"", word.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%").replace('$', "$$"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::job;
    use super::*;

    #[test]
    fn a_plain_command_has_no_quotes() {
        let unit = render(&job("/usr/bin/chinwag", "/home/ada/d")).unwrap();
        assert!(unit.contains("\nExecStart=/usr/bin/chinwag daemon --data /home/ada/d\n"), "{unit}");
    }

    #[test]
    fn specifiers_variables_and_quotes_are_escaped() {
        let job = Job { runtime_dir: Some("/r r".into()), ..job("/my bin/chinwag", r#"/é "%h" $HOME\"#) };
        let unit = render(&job).unwrap();
        for line in [
            r#"ExecStart="/my bin/chinwag" daemon --data "/é \"%%h\" $$HOME\\" --runtime-dir "/r r""#,
            r#"WorkingDirectory=/é "%%h" $HOME\/"#,
            r#"StandardError=append:/é "%%h" $HOME\/chinwag.log"#,
        ] {
            assert!(unit.lines().any(|found| found == line), "{line} is missing from {unit}");
        }
    }

    #[test]
    fn the_program_is_read_back() {
        for path in ["/bin/chinwag", "/é 100%/chinwag", "/o'brien/chinwag", r#"/"$x"\/chinwag"#] {
            assert_eq!(program(&render(&job(path, "/d")).unwrap()), Some(path.into()));
        }
        assert_eq!(program("[Service]\n"), None);
    }
}
