//! Completion after TAB: commands, and the names and keys that the running daemon knows.
//!
//! The shell's script (`chinwag completions SHELL`) runs this program again with [`REQUEST_ENV`] set and the
//! words that have been typed; clap finds the argument, and the functions here list its values.
//! The shell blocks meanwhile, so an error or a daemon that exceeds [`REPLY_TIMEOUT`] yields no candidates.
//!
//! Keys and names come from other members, and a shell inserts a completion as it is: a key such as
//! `x;reboot` would wait there for Enter. So only words are offered that every shell reads as one plain word.

use crate::daemon;
use crate::select::{NAME_ENV, OVERLAY_ENV, Selection, Selector};
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{Client, Failure, KeysQuery};
use clap_complete::CompleteEnv;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use std::ffi::OsStr;
use std::future::Future;
use std::sync::mpsc;
use std::time::Duration;

/// The environment variable that the completion script sets to the shell's name. It is not clap's usual
/// `COMPLETE`, which other programs use too.
pub(crate) const REQUEST_ENV: &str = "CHINWAG_COMPLETE";
/// The timeout of a completion. A local daemon needs a few milliseconds.
const REPLY_TIMEOUT: Duration = Duration::from_millis(100);
/// The most keys that are fetched and offered as completions.
const KEYS_OFFERED_MAX: u32 = 200;

/// Prints the completions and exits, if a shell's script started this process.
pub(crate) fn answer(command: fn() -> clap::Command) {
    CompleteEnv::with_factory(command).var(REQUEST_ENV).complete();
}

/// Completes a key that exists.
pub(crate) fn keys() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        let asked = typed.to_str().unwrap_or_default().to_owned();
        offer(typed, fetch_key_candidates(Runtime::of_user(), typed_words(), asked))
    })
}

/// Completes the name of a member, whether it is alive or not.
pub(crate) fn members() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| {
        offer(typed, fetch_member_candidates(Runtime::of_user(), typed_words()))
    })
}

/// Completes the name of a daemon that runs on this machine.
pub(crate) fn daemons() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| offer(typed, list_daemon_candidates(Runtime::of_user())))
}

/// Completes the overlay of a daemon that runs on this machine.
pub(crate) fn overlays() -> ArgValueCompleter {
    ArgValueCompleter::new(|typed: &OsStr| offer(typed, list_overlay_candidates(Runtime::of_user())))
}

/// A completion candidate, and a description for shells that show descriptions.
type DescribedCandidate = (String, String);

async fn fetch_key_candidates(
    runtime: Runtime,
    line: Vec<String>,
    typed: String,
) -> Result<Vec<DescribedCandidate>, Failure> {
    let query = KeysQuery {
        pattern: Some(format!("{}*", chinwag_api::Pattern::escape(&typed))),
        limit: Some(KEYS_OFFERED_MAX),
        ..KeysQuery::default()
    };
    let page = client(&runtime, &line)?.keys(&query).await?;
    Ok(page.keys.into_iter().map(|row| (row.key, row.kind.to_string())).collect())
}

async fn fetch_member_candidates(
    runtime: Runtime,
    line: Vec<String>,
) -> Result<Vec<DescribedCandidate>, Failure> {
    let members = client(&runtime, &line)?.members().await?.members;
    Ok(members.into_iter().map(|member| (member.name, member.state.to_string())).collect())
}

async fn list_daemon_candidates(runtime: Runtime) -> Result<Vec<DescribedCandidate>, Failure> {
    let live = runtime.list_all().into_iter().map(|running| running.entry);
    Ok(live.map(|entry| (entry.name.to_string(), format!("pid {}", entry.pid))).collect())
}

async fn list_overlay_candidates(runtime: Runtime) -> Result<Vec<DescribedCandidate>, Failure> {
    let live = runtime.list_all().into_iter().map(|running| running.entry);
    let row = |entry: Entry| Some((entry.overlay_name?.to_string(), entry.name.to_string()));
    Ok(live.filter_map(row).collect())
}

/// Returns a client of the daemon that the partly typed command line selects.
fn client(runtime: &Runtime, line: &[String]) -> Result<Client, Failure> {
    let selection = Selection::new(selector(line), runtime.clone(), daemon::default_dir().ok().as_deref());
    Ok(selection.client()?.with_timeout(REPLY_TIMEOUT))
}

/// Reads the flags that select a daemon. The line is incomplete, so invalid values are ignored.
fn selector(line: &[String]) -> Selector {
    let mut selector = typed_selector(line);
    selector.name = selector.name.or_else(|| std::env::var(NAME_ENV).ok()?.parse().ok());
    selector.overlay = selector.overlay.or_else(|| std::env::var(OVERLAY_ENV).ok()?.parse().ok());
    selector
}

/// The flags that select a daemon, in a line that may be incomplete or invalid.
pub(crate) fn typed_selector(line: &[String]) -> Selector {
    // Some shells make three words of `--name=ada`.
    let words: Vec<&str> = line.iter().map(String::as_str).filter(|word| *word != "=").collect();
    Selector {
        name: flag_value(&words, &["-n", "--name"]).and_then(|name| name.parse().ok()),
        overlay: flag_value(&words, &["--overlay"]).and_then(|name| name.parse().ok()),
        socket: flag_value(&words, &["--socket"]).map(Into::into),
    }
}

/// The first value in `words` of a flag that has these `spellings`.
fn flag_value<'a>(words: &[&'a str], spellings: &[&str]) -> Option<&'a str> {
    for (index, &word) in words.iter().enumerate() {
        for &flag in spellings {
            let Some(attached) = word.strip_prefix(flag) else { continue };
            let value = if attached.is_empty() {
                words.get(index + 1).copied()
            } else if flag.starts_with("--") {
                attached.strip_prefix('=')
            } else {
                // A short flag with an attached value, such as `-nada` for `-n ada`.
                Some(attached.trim_start_matches('='))
            };
            if value.is_some() {
                return value;
            }
        }
    }
    None
}

/// Returns the words typed so far, which the shell's script passes after `--`.
fn typed_words() -> Vec<String> {
    std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .skip_while(|word| word != "--")
        .skip(1)
        .collect()
}

/// Fetches candidates, and keeps the plain words that begin with `typed`.
fn offer(
    typed: &OsStr,
    request: impl Future<Output = Result<Vec<DescribedCandidate>, Failure>> + Send + 'static,
) -> Vec<CompletionCandidate> {
    let Some(typed) = typed.to_str() else { return Vec::new() };
    let mut words = with_timeout(request).unwrap_or_default();
    words.retain(|(word, _)| word.starts_with(typed) && is_literal_shell_word(word));
    words.sort();
    words.into_iter().map(|(word, help)| CompletionCandidate::new(word).help(Some(help.into()))).collect()
}

/// Runs a request with [`REPLY_TIMEOUT`] as its timeout. It uses a thread, because reading the runtime
/// directory can block.
fn with_timeout<T: Send + 'static>(
    request: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        sender.send(runtime.block_on(request).ok()?).ok()
    });
    receiver.recv_timeout(REPLY_TIMEOUT).ok()
}

/// Whether every shell reads `word` as a single literal word, without expansion.
fn is_literal_shell_word(word: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:@%+,~".contains(c);
    // A shell expands a tilde only at the beginning of a word, and after `:` in some assignments.
    !word.is_empty() && !word.starts_with(['-', '~']) && !word.contains(":~") && word.chars().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn offered_words(typed: &str, words: &[&str]) -> Vec<String> {
        let words = words.iter().map(|w| ((*w).to_owned(), "register".to_owned())).collect();
        let offered = offer(OsStr::new(typed), async { Ok(words) });
        offered.iter().map(|c| c.get_value().to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn words_with_shell_metacharacters_are_not_offered() {
        assert_eq!(offered_words("a", &["app/b", "app/a", "zoo"]), ["app/a", "app/b"]);
        let hostile =
            ["a;reboot", "a b", "a$(id)", "a`id`", "a\u{1b}[2J", "a|b", "a*", "a'b", "a\\", "a\nb", "ä"];
        assert_eq!(offered_words("", &hostile), [""; 0]);
        assert_eq!(offered_words("", &["--help", "-n"]), [""; 0], "a word is no flag");
        assert_eq!(
            offered_words("", &["~root", "a:~", "pi~q7Vf"]),
            ["pi~q7Vf"],
            "a tilde within a word is plain"
        );
    }

    #[test]
    fn completion_selects_the_daemon_from_an_incomplete_command_line() {
        let name = |text: &str| typed_selector(&line(text)).name.map(|name| name.to_string());
        for text in [
            "chinwag -n ada get",
            "chinwag -nada get",
            "chinwag get --name ada",
            "chinwag --name=ada get",
            "x --name = ada",
        ] {
            assert_eq!(name(text).as_deref(), Some("ada"), "{text}");
        }
        assert_eq!(name("chinwag -n"), None);
        assert_eq!(name("chinwag -n bad/name get"), None);
        let overlay = |text: &str| typed_selector(&line(text)).overlay.map(|overlay| overlay.to_string());
        assert_eq!(overlay("chinwag --overlay home get").as_deref(), Some("home"));
        assert_eq!(overlay("chinwag get --overlay=home").as_deref(), Some("home"));
        let socket = |text: &str| typed_selector(&line(text)).socket;
        assert_eq!(socket("chinwag --socket /x get"), Some("/x".into()));
        assert_eq!(socket("chinwag --socket=/x get"), Some("/x".into()));
    }

    #[test]
    #[cfg(unix)]
    fn an_unresponsive_daemon_yields_no_completions() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("mute.sock");
        let _mute = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        let line = line(&format!("chinwag --socket {} get", socket.display()));
        let asked = fetch_key_candidates(Runtime::at(dir.path()), line, String::new());
        assert!(offer(OsStr::new(""), asked).is_empty());

        let nowhere = Runtime::at(dir.path().join("none"));
        assert!(offer(OsStr::new(""), list_daemon_candidates(nowhere.clone())).is_empty());
        assert!(offer(OsStr::new(""), fetch_member_candidates(nowhere, Vec::new())).is_empty());
    }
}
