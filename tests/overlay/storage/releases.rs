//! The data directories of all releases, from `tests/releases/`,
//! and a restart into a program that would not start.

use chinwag_harness::{TestEnv, eventually, repository};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The oldest format that each release opens.
const FIRST_FORMAT: u64 = 11;

/// The format in which the program writes a new data directory.
async fn present_format() -> u64 {
    let env = TestEnv::new();
    let _daemon = env.start_founder("new").await;
    let credentials = fs::read_to_string(env.data_dir("new").join("overlay.toml")).unwrap();
    credentials.lines().find_map(|line| line.strip_prefix("format = ")).unwrap().parse().unwrap()
}

/// An environment with the contents of a version's archive.
fn unpack(version: &str) -> TestEnv {
    let env = TestEnv::new();
    let archive = repository().join(format!("tests/releases/{version}.tar.gz"));
    assert!(env.command("tar").arg("-xzf").arg(archive).status().unwrap().success());
    env
}

/// Each path below `dir`, with its bytes if it is a file.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        }
        all.insert(path.clone(), fs::read(path).ok());
    }
    all
}

/// The lines of an export without what depends on the time, on the other lines, or on the release.
fn cells(export: &str) -> Vec<Value> {
    let cell = |line| {
        let mut cell: Value = serde_json::from_str(line).unwrap();
        cell.as_object_mut()
            .unwrap()
            .retain(|name, _| !["checksum", "lines", "includes"].contains(&name.as_str()));
        cell
    };
    let is_lasting = |cell: &Value| !["ephemeral", "leased"].contains(&cell["key"].as_str().unwrap());
    export.lines().map(cell).filter(is_lasting).collect()
}

#[tokio::test]
async fn the_data_directory_of_each_release_opens_with_all_that_it_had() {
    let files = fs::read_dir(repository().join("tests/releases")).unwrap();
    let names: Vec<_> = files.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let releases: Vec<_> = names.iter().filter_map(|name| name.strip_suffix(".tar.gz")).collect();
    assert!(releases.contains(&"0.3.0"), "a sample is never deleted");
    for format in FIRST_FORMAT..=present_format().await {
        assert!(releases.contains(&&*format!("format-{format}")), "tests/releases/make makes its sample");
    }
    for release in releases {
        let env = unpack(release);
        fs::rename(env.path().join("data"), env.data_dir("a")).unwrap();
        let read = |path: &str| fs::read(env.path().join(path)).unwrap();
        let data = env.data_dir("a");
        let doctor = env.cli(["doctor", "--data", data.to_str().unwrap()]).await.exits(1);
        assert!(doctor.out.starts_with("✗ daemon") && doctor.err.starts_with("1 problem"), "{doctor:?}");
        let a = env.start("a").await;

        let expected = cells(str::from_utf8(&read("keys.jsonl")).unwrap());
        assert_eq!(cells(&env.run("data export").await.exits(0).out), expected, "{release}");
        assert_eq!(env.run("get journal").await.out, "not in the database");
        assert_eq!(env.run("dht get record").await.out, "value");
        env.run("file get film -o film.copy").await.exits(0);
        env.run("file get notes -o notes.copy").await.exits(0);
        assert_eq!(
            [read("film.copy"), read("notes.copy/inner/todo")],
            [read("film"), read("notes/inner/todo")]
        );
        eventually("the service", async || {
            let services = env.run("services web").await;
            services.out.contains(":8080").ok_or(services.out)
        })
        .await;
        let members = env.run("members --all --json").await.exits(0).json();
        assert_eq!([&members["members"][1]["name"], &members["members"][0]["tags"]["role"]], ["b", "db"]);
        assert_eq!([&members["former"][0]["name"], &members["former"][0]["removal"]], ["c", "evicted"]);
        assert_eq!(env.run("config token").await.out.as_bytes(), read("http-token"));
        assert!(str::from_utf8(&read("invite")).unwrap().trim().parse::<chinwag_base::Invite>().is_ok());
        assert_eq!(env.run("get register --back 1").await.out, "earlier");
        env.run("config root-code").await.exits(0);
        env.run("data import keys.jsonl --existing overwrite").await.exits(0);
        env.run("data restore latest * --counters").await.exits(0);
        env.run("doctor --store --blobs").await.exits(0);
        env.run("set new value").await.exits(0);
        for event in ["store.rows_lost", "store.missing", "members.missing"] {
            assert!(a.events(event).is_empty(), "{}", a.log());
        }
    }
}

#[tokio::test]
async fn a_data_directory_that_is_too_old_to_convert_is_refused_and_unchanged() {
    let env = unpack("0.3.0");
    let data = env.path().join("data");
    let credentials = fs::read_to_string(data.join("overlay.toml")).unwrap();
    fs::write(data.join("overlay.toml"), credentials.replace("format = 11", "format = 10")).unwrap();
    let before = contents(&data);

    let invite = fs::read_to_string(env.path().join("invite")).unwrap();
    let join = format!("join {} --tags a=b", invite.trim());
    let starts = ["daemon", "daemon --init home", "up --tags a=b", "init home --tags a=b", &join];
    let others = ["doctor --store", "config set tags.a b", "config token", "config root-code"];
    for command in starts.into_iter().chain(others) {
        let output = env.run(&format!("{command} --data data")).await.exits(4);
        assert!(!output.err.contains("damaged"), "{output:?}");
        for text in
            ["written by an older chinwag", "data export", "file get", "the old program", "data import"]
        {
            assert!(output.err.contains(text), "{command} doesn't say {text}: {output:?}");
        }
    }

    let doctor = env.run("doctor --data data").await.exits(1);
    assert!(
        doctor.out.contains("written by an older chinwag") && !doctor.out.contains("damaged"),
        "{doctor:?}"
    );

    assert!(contents(&data) == before, "a file has changed");
}

#[tokio::test]
async fn the_oldest_export_is_imported() {
    let env = TestEnv::new();
    fs::copy(repository().join("tests/releases/oldest-export.jsonl"), env.path().join("keys.jsonl")).unwrap();
    let _a = env.start_founder("a").await;
    env.run("data import keys.jsonl").await.exits(0);
    // The import writes the values anew, so their authors, times and versions differ.
    let values = |export: &str| {
        let mut cells = cells(export);
        for cell in &mut cells {
            let fields = cell.as_object_mut().unwrap();
            fields.retain(|name, _| !["version", "siblings"].contains(&name.as_str()));
        }
        cells
    };
    let expected = values(&fs::read_to_string(env.path().join("keys.jsonl")).unwrap());
    assert_eq!(values(&env.run("data export").await.exits(0).out), expected);
    assert_eq!(env.run("get leased").await.exits(0).out, "for ten years");
}

#[tokio::test]
async fn restart_keeps_the_daemon_if_the_installed_program_would_not_start() {
    let env = TestEnv::new();
    let program = env.path().join("installed");
    std::os::unix::fs::symlink(chinwag_harness::program(), &program).unwrap();
    let mut command = env.command(program.to_str().unwrap());
    command.args(
        "daemon --name alpha --init home --listen 127.0.0.1:0 --mdns off --port-mapping off".split(' '),
    );
    command.args(["--open", "127.0.0.1:0", "--stop-on-stdin-close", "--data"]).arg(env.data_dir("alpha"));
    let mut alpha = chinwag_harness::Daemon::spawn(&env, "alpha", command, &[]);
    alpha.expect_ready().await;
    let generation = alpha.status().await.generation;
    let assert_kept = async |why: &str| {
        let output = env.run("restart").await;
        output.assert_stderr("alpha was not restarted").assert_stderr(why);
        assert_eq!(alpha.status().await.generation, generation);
    };

    let credentials = alpha.data.join("overlay.toml");
    let text = fs::read_to_string(&credentials).unwrap();
    for (format, why) in [("1000", "written by a newer chinwag"), ("1", "written by an older chinwag")] {
        fs::write(&credentials, format!("format = {format}\n{}", text.split_once('\n').unwrap().1)).unwrap();
        assert_kept(why).await;
    }
    fs::write(&credentials, text.replace("\"home\"", "\"work\"")).unwrap();
    assert_kept("already belongs to overlay work").await;
    fs::write(&credentials, text).unwrap();
    env.run("services add web --port 80").await.exits(0);
    for name in ["identity.key", "gateway.key", "overlay.toml", "members", "services.json"] {
        let file = alpha.data.join(name);
        let intact = fs::read(&file).unwrap();
        fs::write(&file, &intact[..intact.len() / 2]).unwrap();
        assert_kept(name).await;
        fs::write(&file, intact).unwrap();
    }
    let [key, moved] = ["identity.key", "moved"].map(|name| alpha.data.join(name));
    fs::rename(&key, &moved).unwrap();
    assert_kept("identity.key is missing").await;
    fs::copy(alpha.data.join("gateway.key"), &key).unwrap();
    assert_kept("identity.key or overlay.toml is damaged").await;
    fs::rename(moved, key).unwrap();
    fs::write(alpha.data.join("config.toml"), "setting_of_a_later_release = 1\n").unwrap();
    assert_kept("setting_of_a_later_release").await;
    fs::write(alpha.data.join("config.toml"), "invite_to = \"gone/invite\"\n").unwrap();
    assert_kept("there is no directory").await;
    fs::remove_file(alpha.data.join("config.toml")).unwrap();

    fs::remove_file(&program).unwrap();
    assert_kept("No such file").await;
    fs::write(env.path().join("broken"), "#!/bin/sh\necho wrong architecture >&2\nexit 1\n").unwrap();
    fs::set_permissions(env.path().join("broken"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::rename(env.path().join("broken"), &program).unwrap();
    assert_kept("wrong architecture").await;

    fs::remove_file(&program).unwrap();
    std::os::unix::fs::symlink(chinwag_harness::program(), &program).unwrap();
    env.run("restart").await.exits(0);
}
