//! The real programs that read `.env` files.

use chinwag_harness::process::build_tool;
use chinwag_harness::settings::can_run;
use std::collections::BTreeMap;
use std::path::Path;
use tokio::process::Command;

pub(super) type Values = BTreeMap<String, String>;

const NPM_DOTENV: &str = "dotenv@18.0.10";
const PYTHON_DOTENV: &str = "python-dotenv==1.2.5";
const PACKAGES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/dotenv-readers");
const FILE: &str = "read.env";

pub(super) struct Reader {
    /// As chinwag's notes have it.
    pub(super) name: &'static str,
    /// It reads [`FILE`], and prints what it has got.
    command: Vec<String>,
    parse: fn(&str) -> Values,
}

impl Reader {
    fn new(name: &'static str, command: &[&str], parse: fn(&str) -> Values) -> Self {
        Reader { name, command: command.iter().map(ToString::to_string).collect(), parse }
    }

    /// The variables that this reader gets from a file with `text`, which is saved in `dir`.
    pub(super) async fn read(&self, dir: &Path, text: &str) -> Values {
        std::fs::write(dir.join(FILE), text).unwrap();
        std::fs::write(
            dir.join("compose.yaml"),
            format!("services: {{app: {{image: app, env_file: {FILE}}}}}"),
        )
        .unwrap();
        let mut command = Command::from(build_tool(&self.command[0]));
        command.args(&self.command[1..]).current_dir(dir).kill_on_drop(true);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        let output = command.output().await.unwrap();
        assert!(
            output.status.success(),
            "{}: {}\n{text}",
            self.name,
            String::from_utf8_lossy(&output.stderr)
        );
        let mut values = (self.parse)(&String::from_utf8(output.stdout).unwrap());
        values.remove("PATH");
        values
    }
}

/// sh, bash and Node; `None` if one is missing.
pub(super) fn installed() -> Option<[Reader; 3]> {
    let script = format!("set -a; . ./{FILE}; exec env -0");
    let readers = [
        Reader::new("sh", &["sh", "-c", &script], from_environment),
        Reader::new("bash", &["bash", "-c", &script], from_environment),
        Reader::new(
            "Node",
            &["node", &format!("--env-file={FILE}"), "-p", "JSON.stringify(process.env)"],
            from_json,
        ),
    ];
    can_run("bash --version && node --version").then_some(readers)
}

/// All six readers. It installs two of them from npm and PyPI.
pub(super) async fn all() -> Option<Vec<Reader>> {
    let mut readers = Vec::from(installed()?);
    if !can_run("npm --version && python3 -m pip --version && docker-compose version") {
        return None;
    }
    let python_packages = format!("{PACKAGES}/python");
    install(&[
        "npm",
        "install",
        "--no-audit",
        "--no-fund",
        "--ignore-scripts",
        "--prefix",
        PACKAGES,
        NPM_DOTENV,
    ])
    .await;
    install(&["python3", "-m", "pip", "install", "--upgrade", "--target", &python_packages, PYTHON_DOTENV])
        .await;

    let npm = format!("JSON.stringify(require(process.argv[1]).parse(fs.readFileSync('{FILE}')))");
    let python = format!(
        "import json, sys; sys.path.insert(0, sys.argv[1]); import dotenv; print(json.dumps(dotenv.dotenv_values('{FILE}')))"
    );
    readers.extend([
        Reader::new(
            "npm's dotenv",
            &["node", "-p", &npm, &format!("{PACKAGES}/node_modules/dotenv/dist/index.cjs")],
            from_json,
        ),
        Reader::new("python-dotenv", &["python3", "-c", &python, &python_packages], from_json),
        Reader::new("Compose", &["docker-compose", "-p", "app", "config", "--format", "json"], from_compose),
    ]);
    Some(readers)
}

async fn install(command: &[&str]) {
    let output =
        Command::from(build_tool(command[0])).args(&command[1..]).kill_on_drop(true).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn from_environment(output: &str) -> Values {
    let pairs = output.split('\0').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn from_json(output: &str) -> Values {
    serde_json::from_str(output).unwrap()
}

/// Compose prints a configuration that it could read again, so it doubles each `$`.
fn from_compose(output: &str) -> Values {
    let config: serde_json::Value = serde_json::from_str(output).unwrap();
    let values: Values = serde_json::from_value(config["services"]["app"]["environment"].clone()).unwrap();
    values.into_iter().map(|(name, value)| (name, value.replace("$$", "$"))).collect()
}
