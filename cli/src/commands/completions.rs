use crate::complete::REQUEST_ENV;
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;
use clap_complete::env::Shells;
use std::path::Path;

/// The name of the program for which the shell completes arguments.
const PROGRAM: &str = "chinwag";

/// Print a shell completion script
///
/// TAB then completes commands, flags, keys and the names of members.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  source <(chinwag completions bash)  # in ~/.bashrc
  source <(chinwag completions zsh)   # in ~/.zshrc, after compinit
  chinwag completions fish | source   # in ~/.config/fish/config.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell
    #[arg(value_parser = SHELLS)]
    shell: String,
}

const SHELLS: [&str; 3] = ["bash", "zsh", "fish"];

impl CompletionsArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let called = std::env::args_os().next().unwrap_or_default();
        let script = script(&self.shell.to_ascii_lowercase(), &program_to_run(&called.to_string_lossy()))?;
        context.out.raw(&script)?;
        Ok(Exit::Yes)
    }
}

/// Returns the program that the completion script runs: `chinwag` from `PATH`, unless this process was
/// invoked by a path.
fn program_to_run(called: &str) -> String {
    if !called.contains('/') {
        return PROGRAM.into();
    }
    std::path::absolute(Path::new(called)).map_or(PROGRAM.into(), |path| path.to_string_lossy().into_owned())
}

fn script(shell: &str, program: &str) -> std::io::Result<Vec<u8>> {
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let completer = shells.completer(shell).expect("a completer, because clap has one for each of SHELLS");
    completer.write_registration(REQUEST_ENV, PROGRAM, PROGRAM, program, &mut script)?;
    if shell == "zsh" {
        // zsh autoloads a packaged script at the first TAB, so the script must also complete that first TAB.
        let answer = r#"[[ "$funcstack[1]" = "_chinwag" ]] && _clap_dynamic_completer_chinwag "$@""#;
        script.extend_from_slice(format!("{answer}\nreturn 0\n").as_bytes());
    }
    Ok(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_completion_script_calls_the_program_with_the_request_variable() {
        for shell in SHELLS {
            let script = String::from_utf8(script(shell, "/opt/chinwag").unwrap()).unwrap();
            assert!(script.contains(REQUEST_ENV) && script.contains("/opt/chinwag"), "{shell}: {script}");
        }
    }

    #[test]
    fn the_completion_script_uses_an_absolute_path_only_if_invoked_by_a_path() {
        assert_eq!(program_to_run("chinwag"), "chinwag");
        let absolute = if cfg!(windows) { "C:/opt/chinwag" } else { "/opt/chinwag" };
        assert_eq!(Path::new(&program_to_run(absolute)), Path::new(absolute));
        assert!(Path::new(&program_to_run("target/release/chinwag")).is_absolute());
    }
}
