//! The text of a LaunchAgent. See launchd.plist(5).

use super::{ENVIRONMENT, Job, text};
use std::io;
use std::path::PathBuf;

const LABEL_PREFIX: &str = "chinwag.daemon.";
/// XML's special characters, in the order in which they are escaped.
const ENTITIES: [(&str, &str); 3] = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;")];

/// The name by which launchd knows the entry `id`.
pub fn label(id: &str) -> String {
    format!("{LABEL_PREFIX}{id}")
}

/// Whether launchd runs this process for an autostart entry.
/// It restarts such a process after every exit code but 0.
pub fn runs_this_process() -> bool {
    std::env::var("XPC_SERVICE_NAME").is_ok_and(|label| label.starts_with(LABEL_PREFIX))
}

/// The property list of the entry `id`, which runs `job`.
///
/// # Errors
/// If a path has a control character, or is not UTF-8.
pub fn render(id: &str, job: &Job) -> io::Result<String> {
    let words = [text(&job.program)?].into_iter().chain(job.args("daemon")?);
    let words: Vec<String> = words.map(|word| format!("    <string>{}</string>", escape(word))).collect();
    let label = label(id);
    let words = words.join("\n");
    let data = escape(text(&job.data)?);
    let log = escape(text(&job.log)?);
    let environment =
        ENVIRONMENT.map(|(name, value)| format!("    <key>{name}</key><string>{value}</string>")).join("\n");

    // Without `Interactive`, macOS throttles the daemon's disk and timers,
    // and other members would suspect it.
    Ok(format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>Label</key><string>{label}</string>
  <key>ProgramArguments</key>
  <array>
{words}
  </array>
  <key>WorkingDirectory</key><string>{data}</string>
  <key>EnvironmentVariables</key>
  <dict>
{environment}
  </dict>
  <key>StandardErrorPath</key><string>{log}</string>
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>ProcessType</key><string>Interactive</string>
</dict>
</plist>
"#
    ))
}

/// The program of a property list from [`render`].
pub fn program(plist: &str) -> Option<PathBuf> {
    let arguments = plist.split_once("<key>ProgramArguments</key>")?.1;
    let first = arguments.split_once("<string>")?.1.split_once("</string>")?.0;
    Some(ENTITIES.iter().rfold(first.to_owned(), |text, (c, entity)| text.replace(entity, c)).into())
}

fn escape(text: &str) -> String {
    ENTITIES.iter().fold(text.to_owned(), |text, (c, entity)| text.replace(c, entity))
}

#[cfg(test)]
mod tests {
    use super::super::tests::job;
    use super::*;

    #[test]
    fn paths_are_escaped_and_the_program_is_read_back() {
        let path = "/Users/Zoë/R&D &lt; <b>/chinwag";
        let plist = render("1a2b", &job(path, "/d <&>")).unwrap();
        assert!(plist.contains("<string>--data</string>\n    <string>/d &lt;&amp;&gt;</string>"), "{plist}");
        assert_eq!(program(&plist), Some(path.into()));
    }
}
