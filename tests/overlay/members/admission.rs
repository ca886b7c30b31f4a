//! Joining an overlay, and the errors for refused invites.

use chinwag_api::runtime::Entry;
use chinwag_api::{InviteRequest, JoinRequest, Kind, Problem};
use chinwag_base::Invite;
use chinwag_base::auth::invite::OverlayHint;
use chinwag_harness::{KillOnDrop, TestEnv, ensure, eventually, register, set, wait_converged};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[tokio::test]
async fn invite_joins_daemons_without_a_shared_directory() {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let [alpha] = here.overlay(["alpha"]).await;
    alpha.write(vec![set("greeting", "hello")]).await.unwrap();
    let output = here.run("invite --json").await.exits(0).json();
    assert_eq!((output["uses"].as_u64(), output["role"].as_str()), (Some(1), Some("member")), "{output}");
    let token = output["token"].as_str().unwrap();

    // No daemon runs in that environment yet, so `join` creates a data directory and starts a daemon.
    let output = there.cli(["join", token, "--data", "beta", "-n", "beta"]).await;
    let guard = KillOnDrop(&there);
    let output = output.exits(0);
    assert!(output.out.starts_with("✓ joined home through alpha (127.0.0.1) in "), "{output:?}");
    assert!(output.out.ends_with(": 2 members, 1 key\n"), "{output:?}");
    assert_eq!(there.run("get greeting").await.exits(0).out, "hello");
    there.run("set answer 42 --wait all").await.exits(0);
    assert_eq!(alpha.get("answer").await, Ok(register("42")));
    let output = there.run("status --json").await.exits(0).json();
    assert_eq!(
        (output["name"].as_str(), output["role"].as_str()),
        (Some("beta"), Some("member")),
        "{output}"
    );
    there.run("down").await.exits(0);
    drop(guard);
}

#[tokio::test]
async fn each_kind_of_bad_invite_has_its_own_error() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let beta = env.start("beta").await;
    let gamma = env.start("gamma").await;
    let join = async |name: &str, token: &str| env.cli(["-n", name, "join", token]).await;

    // Malformed invites: one wrong character, truncated, not a token, another version.
    let token = alpha.invite().await;
    let last = if token.ends_with('Z') { "Y" } else { "Z" };
    let typo = format!("{}{last}", &token[..token.len() - 1]);
    let output = join("beta", &typo).await.exits(2);
    output
        .assert_stderr("error: the invite is mistyped or incomplete: its checksum does not match")
        .assert_stderr("try: copy the whole");
    join("beta", &token[..token.len() - 6]).await.exits(2).assert_stderr("mistyped or incomplete");
    join("beta", "hello").await.exits(2).assert_stderr("not an invite: a token starts with cw2");
    join("beta", &token.replacen("cw2", "cw9", 1))
        .await
        .exits(2)
        .assert_stderr("made by another version of chinwag");

    // An expired invite.
    let request = InviteRequest { expires_s: Some(1), ..InviteRequest::default() };
    let short = alpha.client.invite(&request).await.unwrap();
    eventually("the invite expires", async || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        ensure(now > Duration::from_millis(short.expires_unix_ms + 50), || "not yet".into())
    })
    .await;
    join("beta", &short.token)
        .await
        .exits(4)
        .assert_stderr("the invite has expired")
        .assert_stderr("try: create a new invite on the machine that created this one: `chinwag invite`");

    // An invite with a secret that the inviter never issued.
    let mut unknown: Invite = token.parse().unwrap();
    unknown.secret = chinwag_base::auth::invite::Secret::from_bytes([7; 10]);
    let output = join("beta", &unknown.to_string()).await.exits(4);
    output.assert_stderr("does not know this invite");

    // An invite that another member has used. A member that joins again only updates its addresses.
    join("beta", &token).await.exits(0);
    join("gamma", &token).await.exits(4).assert_stderr("the invite has already been used");
    join("beta", &alpha.invite().await).await.exits(0);
    join("alpha", &alpha.invite().await).await.exits(4).assert_stderr("this daemon created the invite");
    let mut elsewhere: Invite = token.parse().unwrap();
    elsewhere.overlay = OverlayHint::of(chinwag_base::OverlayId::from_bytes([7; 16]));
    let output = join("beta", &elsewhere.to_string()).await.exits(4);
    output
        .assert_stderr("this daemon already belongs to overlay home")
        .assert_stderr("try: join with a second daemon and its own data directory");

    // The inviter is unreachable.
    let invite_to_stopped = alpha.invite().await;
    drop(alpha);
    join("gamma", &invite_to_stopped)
        .await
        .exits(4)
        .assert_stderr("the inviter could not be reached at 127.0.0.1:")
        .assert_stderr("while the invite is valid: chinwag -n gamma down && chinwag -n gamma up ")
        .assert_stderr(" --join TOKEN");
    let status = gamma.status().await;
    assert_eq!((status.overlay, status.members.alive), (None, 1), "failed joins leave gamma unchanged");
    drop(beta);
}

#[tokio::test]
async fn an_invite_is_valid_for_at_most_30_days() {
    const MONTH_S: u64 = 30 * 24 * 3_600;
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let valid_for = |seconds| InviteRequest { expires_s: Some(seconds), ..InviteRequest::default() };

    alpha.client.invite(&valid_for(MONTH_S)).await.unwrap();
    let refused = alpha.client.invite(&valid_for(MONTH_S + 1)).await.unwrap_err();
    assert_eq!(refused.kind, Kind::BadRequest);
}

#[tokio::test]
async fn invite_for_another_overlay_is_refused() {
    let x = TestEnv::new();
    let y = TestEnv::new();
    let [alpha] = x.overlay(["alpha"]).await;
    y.init("yankee", "other").await;
    let yankee = y.start("yankee").await;
    let solo = y.start("solo").await;

    // An invite for one overlay with the addresses of another overlay's daemon,
    // which doesn't know the invite.
    let mut token: Invite = alpha.invite().await.parse().unwrap();
    token.addresses = yankee.status().await.addresses;
    let output = y.cli(["-n", "solo", "join", &token.to_string()]).await.exits(4);
    output.assert_stderr("the daemon at 127.0.0.1:").assert_stderr("does not know this invite");
    let request = JoinRequest { token: token.to_string(), timeout_ms: None };
    assert_eq!(solo.client.join(&request).await.unwrap_err().kind, Kind::InviteUnknown);
    assert_eq!(solo.status().await.overlay, None);
    assert_eq!(yankee.status().await.members.alive, 1);
}

#[tokio::test]
async fn only_admins_invite() {
    let env = TestEnv::new();
    let _daemons = env.overlay(["alpha", "beta"]).await;
    let output = env.run("-n beta invite").await.exits(4);
    output
        .assert_stderr("error: this member's role in home is member")
        .assert_stderr("only an admin")
        .assert_stderr("try: `chinwag invite`    on alpha");

    let solo = env.start("solo").await;
    env.run("-n solo invite")
        .await
        .exits(4)
        .assert_stderr("no overlay yet")
        .assert_stderr("chinwag -n solo init NAME");
    env.run("-n alpha init again").await.exits(4).assert_stderr("already belongs to overlay home");
    drop(solo);
}

/// Daemons that share a runtime directory discover each other, but connect only within one overlay.
#[tokio::test]
async fn local_daemons_of_different_overlays_do_not_connect() {
    let env = TestEnv::new();
    env.init("alpha", "home").await;
    env.init("yankee", "other").await;
    let alpha = env.start("alpha").await;
    let overlay = read_overlay_id(&env, "yankee");

    // A forged entry in the runtime directory, where local daemons list themselves: alpha's addresses with
    // the id of yankee's overlay.
    let socket = env.runtime().join("liar.sock");
    let _listener = UnixListener::bind(&socket).unwrap();
    let forged = Entry {
        name: "liar".parse().unwrap(),
        pid: std::process::id(),
        socket,
        data: env.data_dir("liar"),
        overlay: Some(serde_json::from_value(overlay.into()).unwrap()),
        overlay_name: None,
        id: alpha.status().await.id,
        addresses: alpha.status().await.addresses,
    };
    let json = chinwag_api::schema::to_json(&forged);
    std::fs::write(env.runtime().join("liar.json"), json).unwrap();
    let yankee = env.start("yankee").await;

    // Yankee dials the forged entry and is refused. Yankee ignores alpha's real entry.
    eventually("alpha refuses an unauthenticated peer", async || {
        let refused = alpha.events("peers.refused");
        ensure(!refused.is_empty(), || "no refusal is logged".into())
    })
    .await;
    for daemon in [&alpha, &yankee] {
        let members = daemon.client.members().await.unwrap().members;
        assert_eq!(members.len(), 1, "{members:?}");
    }
    alpha.write(vec![set("k", "v")]).await.unwrap();
    assert_eq!(yankee.status().await.keys, 0);
}

fn read_overlay_id(env: &TestEnv, name: &str) -> String {
    let credentials = std::fs::read_to_string(env.data_dir(name).join("overlay.toml")).unwrap();
    let credentials: toml::Table = credentials.parse().unwrap();
    credentials["id"].as_str().unwrap().to_owned()
}

/// With `--join @FILE` the daemon waits for the file, as in a deployment that delivers the invite later.
#[tokio::test]
async fn daemon_waits_for_its_invite_file() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let file = env.path().join("invite");
    let by_file = format!("@{}", file.display());
    let token = alpha.invite().await;
    let write = async {
        // An incomplete line is ignored.
        std::fs::write(&file, &token[..20]).unwrap();
        tokio::time::sleep(Duration::from_millis(400)).await;
        std::fs::write(&file, format!("{token}\n")).unwrap();
    };
    let flags = ["--listen", "127.0.0.1:0", "--join", &by_file];
    let start = env.start_with("beta", &flags, &[]);
    let (mut beta, ()) = tokio::join!(start, write);
    wait_converged(&[&alpha, &beta]).await;
    beta.wait_for_problem(None).await;

    // A daemon that is already a member ignores `--join`, even if the file is missing.
    std::fs::remove_file(&file).unwrap();
    beta.kill_9();
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
}

#[tokio::test]
async fn a_pending_join_is_repeated_until_the_inviter_admits_or_refuses_it() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let valid: Invite = alpha.invite().await.parse().unwrap();
    let unreachable = Invite { addresses: vec!["/ip4/127.0.0.1/tcp/1".parse().unwrap()], ..valid.clone() };
    let file = env.path().join("invite");
    let write = |invite: &Invite| std::fs::write(&file, format!("{invite}\n")).unwrap();
    write(&unreachable);
    let flags = ["--listen", "127.0.0.1:0", "--join", &format!("@{}", file.display())];

    let beta = env.start_with("beta", &flags, &[]).await;
    let status = beta.status().await;
    let says_why =
        |problem: &Problem| problem.kind == "join" && problem.message.contains("reached at 127.0.0.1:1");
    assert!(status.overlay.is_none() && status.problems.iter().any(says_why), "{status:?}");
    assert_eq!(beta.write(vec![set("early", "1")]).await.unwrap_err().kind, Kind::NoOverlay);
    assert_eq!(beta.client.services().await.unwrap_err().kind, Kind::NoOverlay, "no empty catalog");
    write(&valid);
    eventually("beta joins", async || {
        let status = beta.client.status().await.map_err(|failure| failure.to_string())?;
        ensure(status.members.alive == 2 && !status.problems.iter().any(says_why), || format!("{status:?}"))
    })
    .await;
    beta.write_everywhere(vec![set("late", "1")]).await;
    assert_eq!(beta.wait_for_events("join.retrying", 1).await.len(), 1);

    // The invite's only use is taken now.
    write(&unreachable);
    let mut gamma = env.start_with("gamma", &flags, &[]).await;
    write(&valid);
    assert_eq!(gamma.wait_exit().await.code(), Some(4));
    assert!(gamma.log().contains("the invite has already been used"), "{}", gamma.log());
}

/// A member that is started with another overlay's invite keeps running and logs a warning.
#[tokio::test]
async fn unusable_invite_file_is_reported_once_per_change() {
    let env = TestEnv::new();
    // Two different overlays with the same name.
    env.init("alpha", "home").await;
    env.init("yankee", "home").await;
    let alpha = env.start("alpha").await;

    let file = env.path().join("invite");
    let write = |token: &str| std::fs::write(&file, format!("{token}\n")).unwrap();
    write(&alpha.invite().await);
    let by_file = format!("@{}", file.display());
    let yankee = env.start_with("yankee", &["--listen", "127.0.0.1:0", "--join", &by_file], &[]).await;

    let warned = async |count: usize, about: &str| {
        eventually("the daemon warns", async || {
            let rows = yankee.events("invite.ignored");
            let last = rows.last().map(|event| event.field("why").to_owned()).unwrap_or_default();
            ensure(rows.len() == count && last.contains(about), || format!("{} rows: {last}", rows.len()))
        })
        .await;
    };
    warned(1, "the invite is to a different overlay with the same name").await;

    write("cw2home-OOPS");
    warned(2, "mistyped or incomplete").await;
    let status = eventually("the invite is a problem", async || {
        let status = yankee.status().await;
        ensure(!status.healthy, || format!("{status:?}")).map(|()| status)
    })
    .await;
    assert_eq!(status.members.alive, 1, "{status:?}");
    assert!(status.problems[0].message.contains("the invite in /"), "{status:?}");

    write(&yankee.invite().await);
    eventually("a valid invite clears the problem", async || {
        let status = yankee.status().await;
        ensure(status.healthy, || format!("{:?}", status.problems))
    })
    .await;
}

/// The files of a data directory in the obsolete format 1.
const OLD_DATA_DIR: [(&str, &str); 2] = [
    ("identity.key", "947c125f5a89e573f5fa480d957a98b556a633fb5f00312b5a05e1ab4f154060"),
    (
        "overlay.toml",
        "format = 2\nname = \"t\"\nid = \"e923c95dc3a05c850b3aec189c4700ca\"\nrole = \"admin\"\ngrant = \"e923c95dc3a05c850b3aec189c4700ca4faad21d398fac3757e32dd2cc3a295798ead70ee114856956c452147ba2e96702fd\
        d4922ec79901000046190c37a07b86958bc707d1caf395dc1f2d6ab825279a74d126f5e01934931ea6188844b769e7eb0b13\
        fb3d260fc6fe4d78e727315775d4bcdd717d0e32ba09005d930bb97549a7bad5ed328c96564a37f58e58091ce66eca147433\
        2a8d304659\"",
    ),
];

#[tokio::test]
async fn data_dir_of_an_older_format_is_refused_and_unchanged() {
    let env = TestEnv::new();
    let data = env.data_dir("alpha");
    std::fs::create_dir(&data).unwrap();
    for (file, text) in OLD_DATA_DIR {
        std::fs::write(data.join(file), text).unwrap();
        std::fs::set_permissions(data.join(file), std::fs::Permissions::from_mode(0o600)).unwrap();
    }
    let output = env.run_daemon("alpha", &[]).await.exits(4);
    output
        .assert_stderr("overlay.toml was written by an older chinwag")
        .assert_stderr("chinwag data export")
        .assert_stderr("chinwag data import");
    for (file, text) in OLD_DATA_DIR {
        assert_eq!(std::fs::read_to_string(data.join(file)).unwrap(), text);
    }
    assert!(!data.join("store.redb").exists());
}
