//! Checks a data directory: its disk, keys, credentials and settings.

use super::databases;
use crate::config::{Config, DaemonArgs};
use crate::data_dir::{HttpTokens, UNREADABLE_HINT, check_not_superseded, check_writers, store_failure};
use crate::engine::services::Services;
use crate::events::log::stored_events;
use chinwag_api::english;
use chinwag_api::event::EventKind;
use chinwag_api::{Failure, Finding, NodeEvent, Unsent, UnsentOrigin, human};
use chinwag_base::{NodeId, OverlayId, WallTime};
use chinwag_os::clock;
use chinwag_os::fs::{Access, free_bytes, private_options};
use chinwag_os::hints::quote;
use chinwag_store::{Credentials, DataDir, DataFile, FileGroup, unsent};
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

/// Below this free space the store will soon refuse writes, because its file grows by doubling.
const FREE_BYTES_BAD: u64 = 16 * 1024 * 1024;
/// Less free space than this is a warning, because a busy daemon can fill it within weeks.
const FREE_BYTES_WARNING: u64 = 256 * 1024 * 1024;
/// A slower fsync is a warning, because every write waits for one or two fsyncs.
const FSYNC_SLOW: Duration = Duration::from_millis(100);
const FREE_SPACE_HINT: &str = "free space on the disk, or move the data directory to another one";
/// Number of fsyncs that are timed. The finding reports their median.
const FSYNC_SAMPLES: usize = 5;
/// Bytes written before each fsync: one page of the store.
const FSYNC_BYTES: usize = 4_096;
/// Older damage is no longer reported.
const DAMAGE_AGE_MAX: Duration = Duration::from_hours(30 * 24);

/// Reports a data directory that this build can't read. It opens the databases, so no daemon should use them.
pub fn examine_formats(dir: &Path) -> Option<Finding> {
    chinwag_store::format::check(dir)
        .map_err(store_failure)
        .err()
        .map(|failure| failure_finding("data", &failure))
}

/// Checks the data directory `dir`, with or without a running daemon.
/// It writes only a temporary file, to time the disk.
pub fn examine_data_dir(dir: &Path) -> Vec<Finding> {
    let refusal = check_writers(dir).err().map(|failure| failure_finding("data", &failure));
    if let Some(refusal) = &refusal
        && dir.read_dir().is_err()
    {
        return vec![refusal.clone()];
    }

    let access = match fs::metadata(dir).and_then(|meta| Ok((Access::of(dir, &meta)?, meta))) {
        Ok((access, meta)) if meta.is_dir() => access,
        Ok(_) => {
            let message = format!("{} is not a directory", dir.display());
            return vec![Finding::bad("data", message, "use another directory: --data DIR")];
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            // This is no fault: the first start creates the directory.
            let message = format!("{} does not exist yet: no daemon has run on it", dir.display());
            return vec![Finding::unknown("data", message)];
        }
        Err(error) => {
            let message = format!("{} cannot be examined: {error}", dir.display());
            return vec![Finding::bad("data", message, "run chinwag doctor as the user of the daemon")];
        }
    };

    // A running daemon has the lock of the directory, so the checks must work without it.
    let data_dir = DataDir::unlocked(dir);
    let is_refused = refusal.is_some();
    let passed =
        format!("{} is yours or root's, and not all users may write to it ({access})", dir.display());
    let mut findings = vec![refusal.unwrap_or_else(|| Finding::good("data", passed))];
    findings.extend(disk_findings(dir));
    findings.extend(databases::examine(dir));
    // Reading the settings would repeat the refusal.
    if !is_refused {
        findings.extend(settings_finding(dir));
    }

    let id = examine_identity(&data_dir, &mut findings);
    if let Err(failure) = data_dir.read_key(DataFile::GatewayKey).map_err(store_failure) {
        findings.push(failure_finding("gateway", &failure));
    }
    if let Err(failure) = HttpTokens::read(dir) {
        findings.push(failure_finding("tokens", &failure));
    }
    if let Err(failure) = Services::open(dir) {
        findings.push(failure_finding("services", &failure));
    }

    findings.extend(overlay_findings(&data_dir, id));
    findings.extend(unsent::list(dir).iter().map(unsent_finding));
    findings.extend(data_dir.list(FileGroup::Damaged).iter().map(|path| damaged_file_finding(path)));
    findings.extend(past_damage_findings(&stored_events(dir).unwrap_or_default(), clock::wall()));
    findings
}

/// Adds the findings about the member's key, and returns its id if the key is readable.
fn examine_identity(data_dir: &DataDir, findings: &mut Vec<Finding>) -> Option<NodeId> {
    let id = match data_dir.read_key(DataFile::IdentityKey).map_err(store_failure) {
        Ok(Some(key)) => key.id(),
        Ok(None) => {
            findings.push(Finding::unknown("key", "it does not exist yet; the first start creates it"));
            return None;
        }
        Err(failure) => {
            findings.push(failure_finding("key", &failure));
            return None;
        }
    };

    let message = format!("identity.key is private to you; this member's id is {}", id.short());
    findings.push(Finding::good("key", message));
    if let Err(failure) = check_not_superseded(data_dir) {
        findings.push(failure_finding("key", &failure));
    }
    Some(id)
}

/// Checks the files that make the node `id` a member. `id` is `None` if its key is missing or unreadable.
fn overlay_findings(data_dir: &DataDir, id: Option<NodeId>) -> Vec<Finding> {
    let mut findings = Vec::new();
    match data_dir.credentials().map_err(store_failure) {
        Ok(Some(credentials)) => {
            // A former member's grant still has a valid signature. Only the members file shows the removal.
            let excluded = crate::engine::authorizer::stored_exclusion(data_dir)
                .map(|why| failure_finding("grant", &why));
            findings.extend(excluded.or_else(|| id.map(|id| examine_grant(&credentials, id))));
            findings.push(root_key_finding(data_dir, credentials.overlay()));
            let members = data_dir.members(credentials.overlay()).map_err(store_failure);
            findings.extend(members.err().map(|failure| failure_finding("members", &failure)));
        }
        // Only a member has the members file.
        Ok(None) if data_dir.file(DataFile::Members).exists() => findings.push(
            Finding::bad("grant", "this machine was a member, but overlay.toml is missing", "restore it from a backup")
                .hint("chinwag join TOKEN    with an admin's invite; keys that the overlay doesn't have are saved to a file"),
        ),
        Ok(None) => findings.push(
            Finding::unknown("grant", "this daemon belongs to no overlay yet")
                .hint("chinwag init NAME    creates one")
                .hint("chinwag join TOKEN    joins one; a member's `chinwag invite` prints the TOKEN"),
        ),
        Err(failure) => findings.push(failure_finding("grant", &failure)),
    }
    findings
}

fn unsent_finding(unsent: &Unsent) -> Finding {
    let keys = english::count(unsent.keys, "key");
    let file = &unsent.file;
    let command = unsent.command();
    let (message, hint) = match unsent.origin {
        UnsentOrigin::Salvaged => (
            format!("{file} has {keys} from a damaged store, which the overlay may not have"),
            "start all members, then: chinwag data accept-loss    shows how to import it".to_owned(),
        ),
        _ => (
            format!("{file} has {keys} from before this machine's last init or join"),
            format!("review it, then: {command}"),
        ),
    };
    Finding::warning("unsent", message, hint).hint("delete the file, if you don't need these keys")
}

fn damaged_file_finding(path: &Path) -> Finding {
    let message = format!("{} is a damaged database that the daemon has set aside", path.display());
    let finding = Finding::info(
        "damaged",
        message,
        "check the disk; delete this file once `chinwag doctor` finds no problem",
    );
    // Snapshots have only the keys.
    match path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"store")) {
        true => finding.hint("if keys are missing, list their daily copies: chinwag data snapshots"),
        false => finding,
    }
}

/// Reports the recent damage in `events`. A repair in place leaves no other trace, although the disk may be
/// failing, and can't return what only this disk had.
fn past_damage_findings(events: &[NodeEvent], now: WallTime) -> Vec<Finding> {
    let finding = |(kind, subject, consequence)| {
        let last = events.iter().rfind(|event| event.is(kind))?;
        let age = Duration::from_millis(now.unix_ms().saturating_sub(last.at_unix_ms));
        let message = format!("damage was found in {subject} {} ago; {consequence}", human::duration(age));
        let hint = format!("check the disk; `chinwag logs` has the details, as {kind}");
        (age <= DAMAGE_AGE_MAX).then(|| Finding::info("damaged", message, hint))
    };
    let kinds = [
        (EventKind::StoreRowsLost, "the journal", "a write that no other member had may be lost"),
        (EventKind::StoreReplaced, "a database", "a write that no other member had may be lost"),
        (EventKind::RecordDamaged, "a chunk or record", "it is lost if no other member has a copy"),
    ];
    kinds.into_iter().filter_map(finding).collect()
}

/// Checks that the stored grant is valid for `node`.
fn examine_grant(credentials: &Credentials, node: NodeId) -> Finding {
    match crate::engine::check_grant(credentials, node) {
        Ok(()) => Finding::good("grant", format!("{} of {}", credentials.grant.role(), credentials.name)),
        Err(failure) => failure_finding("grant", &failure),
    }
}

fn failure_finding(check: &str, failure: &Failure) -> Finding {
    let mut message = failure.message.clone();
    for why in &failure.because {
        message += &format!("; {why}");
    }
    let mut finding = Finding::new(check, chinwag_api::CheckStatus::Bad, message);
    finding.tries.clone_from(&failure.tries);
    if finding.tries.is_empty() {
        finding = finding.hint(UNREADABLE_HINT);
    }
    finding
}

fn disk_findings(dir: &Path) -> Vec<Finding> {
    vec![space_finding(dir), fsync_finding(dir)]
}

fn space_finding(dir: &Path) -> Finding {
    let free = match free_bytes(dir) {
        Ok(free) => free,
        Err(error) => return Finding::unknown("space", format!("the free space is not known: {error}")),
    };

    let message = format!("{} free", human::size(free));
    if free < FREE_BYTES_BAD {
        Finding::bad("space", format!("{message}: writes may soon be refused"), FREE_SPACE_HINT)
    } else if free < FREE_BYTES_WARNING {
        Finding::warning("space", message, FREE_SPACE_HINT)
    } else {
        Finding::good("space", message)
    }
}

fn fsync_finding(dir: &Path) -> Finding {
    match fsync_median(dir) {
        Ok(median) if median > FSYNC_SLOW => {
            let message = format!(
                "syncing 4 KiB to the disk takes {}, and every write waits for that",
                human::duration(median)
            );
            Finding::warning(
                "disk",
                message,
                "stop other programs that keep the disk busy, or use a faster one: --data DIR",
            )
        }
        Ok(median) => Finding::good("disk", format!("syncs 4 KiB in about {}", human::duration(median))),
        Err(error) => {
            let message = format!("{} cannot be written: {error}", dir.display());
            let hint = match error.kind() {
                std::io::ErrorKind::ReadOnlyFilesystem => {
                    "mount the disk for writing, or use another one: --data DIR"
                }
                std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => FREE_SPACE_HINT,
                _ => "use a directory that this user can write to: --data DIR",
            };
            Finding::bad("disk", message, hint)
        }
    }
}

/// The median time to write and fsync one page in `dir`.
fn fsync_median(dir: &Path) -> std::io::Result<Duration> {
    let path = dir.join(format!("doctor-{}.tmp", std::process::id()));
    let mut file = private_options().write(true).create_new(true).open(&path)?;
    let mut measure = || -> std::io::Result<Duration> {
        let mut times = [Duration::ZERO; FSYNC_SAMPLES];
        for time in &mut times {
            let started = Instant::now();
            file.write_all(&[0x5a; FSYNC_BYTES])?;
            file.sync_data()?;
            *time = started.elapsed();
        }
        times.sort();
        Ok(times[FSYNC_SAMPLES / 2])
    };
    let measured = measure();
    drop(file);
    let _ = fs::remove_file(&path);
    measured
}

fn settings_finding(dir: &Path) -> Option<Finding> {
    let path = dir.join("config.toml");
    if !path.exists() {
        return None;
    }
    let args = DaemonArgs { data: Some(dir.to_owned()), ..DaemonArgs::default() };
    Some(match Config::from_args(&args) {
        Ok(_) => Finding::good("config", "config.toml is valid"),
        Err(failure) if failure.tries.is_empty() => {
            failure_finding("config", &failure.hint(format!("correct {}", quote(&path))))
        }
        Err(failure) => failure_finding("config", &failure),
    })
}

/// Reports whether the overlay's root key is on this disk.
fn root_key_finding(data_dir: &DataDir, overlay: OverlayId) -> Finding {
    match data_dir.read_key(DataFile::RootKey).map_err(store_failure) {
        Ok(Some(root)) if OverlayId::of_root(&root.id()) == overlay => Finding::good(
            "root",
            "the overlay's root key is on this disk, and a thief would have it too; keep its code elsewhere: chinwag config root-code",
        ),
        Ok(Some(_)) => Finding::warning(
            "root",
            "root.key belongs to a different overlay than this daemon",
            "restore the right one from a backup, or rename this one",
        ),
        Ok(None) => Finding::good(
            "root",
            "the overlay's root key is not on this disk; its code is needed if the only admin is lost or stolen",
        ),
        Err(failure) => failure_finding("root", &failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use chinwag_base::{Grant, Keypair, Role};
    use chinwag_os::clock;
    #[cfg(unix)]
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    fn data_dir_with_overlay() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().join("home");
        let data_dir = DataDir::open(&at).unwrap();
        data_dir
            .init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, clock::entropy)
            .unwrap();
        (dir, at)
    }

    fn find(findings: &[Finding], check: &str) -> Finding {
        findings
            .iter()
            .find(|f| f.check == check)
            .unwrap_or_else(|| panic!("no {check}: {findings:#?}"))
            .clone()
    }

    #[test]
    fn a_new_data_dir_passes_the_doctor_checks_and_is_not_modified() {
        let (_dir, at) = data_dir_with_overlay();
        let names = || {
            let mut names: Vec<_> = fs::read_dir(&at).unwrap().map(|f| f.unwrap().file_name()).collect();
            names.sort();
            names
        };
        let before = names();
        let findings = examine_data_dir(&at);
        assert_eq!(names(), before);
        for check in ["data", "key", "grant", "root", "disk"] {
            assert_eq!(find(&findings, check).status, CheckStatus::Good, "{findings:#?}");
        }
        assert!(find(&findings, "grant").message.contains("admin of home"), "{findings:#?}");
        assert!(findings.iter().all(|f| !f.status.needs_action() || !f.tries.is_empty()));
    }

    #[test]
    fn a_locked_data_dir_can_be_examined() {
        let (_dir, at) = data_dir_with_overlay();
        let _in_use = DataDir::open(&at).unwrap();
        assert_eq!(find(&examine_data_dir(&at), "key").status, CheckStatus::Good);
    }

    #[test]
    fn unusable_tokens_are_reported() {
        let (_dir, at) = data_dir_with_overlay();
        HttpTokens::read_or_create(&at, false).unwrap();
        assert!(examine_data_dir(&at).iter().all(|finding| finding.check != "tokens"));

        fs::write(at.join("http.key"), "damaged").unwrap();
        assert_eq!(find(&examine_data_dir(&at), "tokens").tries, ["chinwag config token --renew"]);
    }

    #[test]
    #[cfg(unix)]
    fn key_files_that_other_users_can_read_are_reported_with_a_chmod_hint() {
        let (_dir, at) = data_dir_with_overlay();
        let chmod = |file: &str, mode| {
            fs::set_permissions(at.join(file), fs::Permissions::from_mode(mode)).unwrap();
        };
        fs::copy(at.join("identity.key"), at.join("gateway.key")).unwrap();
        for (file, check) in [("identity.key", "key"), ("root.key", "root"), ("gateway.key", "gateway")] {
            chmod(file, 0o644);
            let finding = find(&examine_data_dir(&at), check);
            assert_eq!(finding.status, CheckStatus::Bad, "{finding:?}");
            assert!(finding.message.contains("mode 644"), "{finding:?}");
            assert_eq!(finding.tries, [format!("chmod 600 {}", at.join(file).display())]);
            chmod(file, 0o600);
            let after = examine_data_dir(&at);
            assert!(after.iter().all(|f| f.check != check || f.status == CheckStatus::Good), "{after:?}");
        }
        chmod("", 0o777);
        let advice = format!("chmod o-w {}", at.canonicalize().unwrap().display());
        assert_eq!(find(&examine_data_dir(&at), "data").tries[0], advice);
    }

    #[test]
    fn a_damaged_key_config_or_grant_is_reported() {
        let (_dir, at) = data_dir_with_overlay();
        fs::write(at.join("identity.key"), "not a key").unwrap();
        fs::write(at.join("config.toml"), "nmae = 'ada'").unwrap();
        let findings = examine_data_dir(&at);
        assert!(find(&findings, "key").message.contains("is not a key"), "{findings:#?}");
        assert!(find(&findings, "config").message.contains("there is no setting `nmae`"), "{findings:#?}");
        fs::write(at.join("overlay.toml"), "").unwrap();
        assert!(find(&examine_data_dir(&at), "grant").message.contains("is damaged"));
    }

    #[test]
    fn damaged_registrations_of_services_are_reported() {
        let (_dir, at) = data_dir_with_overlay();
        fs::write(at.join("services.json"), "x").unwrap();
        assert!(find(&examine_data_dir(&at), "services").message.contains("cannot read"));
    }

    #[test]
    fn a_missing_data_dir_is_reported_as_unknown_and_a_file_in_its_place_as_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let missing = examine_data_dir(&dir.path().join("missing"));
        assert_eq!((missing.len(), missing[0].status), (1, CheckStatus::Unknown));
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        assert_eq!(examine_data_dir(&file)[0].status, CheckStatus::Bad);
        assert!(fsync_median(&file).is_err(), "the measurement can fail");
    }

    #[test]
    fn a_grant_for_another_key_is_a_problem() {
        let root = Keypair::from_secret([1; 32]);
        let node = Keypair::from_secret([2; 32]).id();
        let credentials =
            Credentials { name: "home".parse().unwrap(), grant: Grant::by_root(&root, node, Role::Member) };
        let good = examine_grant(&credentials, node);
        assert_eq!((good.status, good.message.as_str()), (CheckStatus::Good, "member of home"));
        let foreign = examine_grant(&credentials, root.id());
        assert!(foreign.status == CheckStatus::Bad && !foreign.tries.is_empty(), "{foreign:?}");
    }
}
