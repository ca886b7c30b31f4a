//! Joining an overlay, and the errors for refused invites.

use crate::support::{Ground, agree, eventually, register, set, so};
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{InviteRequest, JoinRequest, Kind};
use chinwag_base::auth::invite::OverlayHint;
use chinwag_base::{Invite, Role};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[tokio::test]
async fn two_homes_that_share_no_directory_meet_by_an_invite() {
    let (here, there) = (Ground::new(), Ground::new());
    let [alpha] = here.overlay(["alpha"]).await;
    alpha.write(vec![set("greeting", "hello")]).await.unwrap();
    let told = here.type_in("invite --json").await.exits(0).json();
    assert_eq!((told["uses"].as_u64(), told["role"].as_str()), (Some(1), Some("member")), "{told}");
    let token = told["token"].as_str().unwrap();

    // No daemon runs there yet: `join` prepares a home and starts one.
    let told = there.cli(["join", token, "--data", "beta", "-n", "beta"]).await;
    let guard = Leave(&there);
    let told = told.exits(0);
    assert!(told.out.starts_with("✓ joined home through alpha (127.0.0.1) in "), "{told:?}");
    assert!(told.out.ends_with(": 2 members, 1 key\n"), "{told:?}");
    assert_eq!(there.type_in("get greeting").await.exits(0).out, "hello");
    there.type_in("set answer 42 --wait all").await.exits(0);
    assert_eq!(alpha.get("answer").await, Ok(register("42")));
    let told = there.type_in("status --json").await.exits(0).json();
    assert_eq!((told["name"].as_str(), told["role"].as_str()), (Some("beta"), Some("member")), "{told}");
    there.type_in("stop").await.exits(0);
    drop(guard);
}

/// Ends the daemon that `join` has put into the background, if the test fails before it does.
struct Leave<'a>(&'a Ground);

impl Drop for Leave<'_> {
    fn drop(&mut self) {
        for entry in Runtime::at(self.0.runtime()).list().unwrap_or_default().live {
            let pid = rustix::process::Pid::from_raw(entry.pid as i32).unwrap();
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }
}

#[tokio::test]
async fn every_bad_invite_is_told_apart() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let beta = ground.start("beta").await;
    let gamma = ground.start("gamma").await;
    let join = async |name: &str, token: &str| ground.cli(["-n", name, "join", token]).await;

    // Mistyped: one character, cut short, none at all.
    let token = alpha.invite().await;
    let last = if token.ends_with('Z') { "Y" } else { "Z" };
    let typo = format!("{}{last}", &token[..token.len() - 1]);
    let told = join("beta", &typo).await.exits(2);
    told.says("error: the invite is mistyped or cut short: its checksum does not fit")
        .says("try: copy the whole");
    join("beta", &token[..token.len() - 6]).await.exits(2).says("mistyped or cut short");
    join("beta", "hello").await.exits(2).says("not an invite: a token starts with cw2");
    join("beta", &token.replacen("cw2", "cw9", 1)).await.exits(2).says("made by another version of chinwag");

    // Expired.
    let request = InviteRequest { expires_s: Some(1), ..InviteRequest::default() };
    let short = alpha.client.invite(&request).await.unwrap();
    eventually("the invite expires", async || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        so(now > Duration::from_millis(short.expires_unix_ms + 50), || "not yet".into())
    })
    .await;
    join("beta", &short.token)
        .await
        .exits(4)
        .says("the invite has expired")
        .says("try: make a new invite on the machine that made this one: chinwag invite");

    // Unknown to the inviter: a secret that it never gave out.
    let mut unknown: Invite = token.parse().unwrap();
    unknown.secret = chinwag_base::auth::invite::Secret::from_bytes([7; 10]);
    let told = join("beta", &unknown.to_string()).await.exits(4);
    told.says("does not know this invite");

    // Used by another member. A member that joins again only updates its addresses.
    join("beta", &token).await.exits(0);
    join("gamma", &token).await.exits(4).says("the invite has been used already");
    join("beta", &alpha.invite().await).await.exits(0);
    join("alpha", &alpha.invite().await).await.exits(4).says("this daemon made the invite itself");
    let mut elsewhere: Invite = token.parse().unwrap();
    elsewhere.overlay = OverlayHint::of(chinwag_base::OverlayId::from_bytes([7; 16]));
    let told = join("beta", &elsewhere.to_string()).await.exits(4);
    told.says("this daemon already belongs to overlay home")
        .says("try: join with a second daemon and its own data directory");

    // Nobody there.
    let away = alpha.invite().await;
    drop(alpha);
    join("gamma", &away).await.exits(4).says("the inviter could not be reached at 127.0.0.1:");
    let status = gamma.status().await;
    assert_eq!((status.overlay, status.members.alive), (None, 1), "after all that gamma is as it was");
    drop(beta);
}

#[tokio::test]
async fn an_invite_of_another_overlay_opens_no_door() {
    let (x, y) = (Ground::new(), Ground::new());
    let [alpha] = x.overlay(["alpha"]).await;
    y.found("yankee", "other").await;
    let yankee = y.start("yankee").await;
    let solo = y.start("solo").await;

    // X's token with Y's addresses: the node there does not know it.
    let mut token: Invite = alpha.invite().await.parse().unwrap();
    token.addresses = yankee.status().await.addresses;
    let told = y.cli(["-n", "solo", "join", &token.to_string()]).await.exits(4);
    told.says("the daemon at 127.0.0.1:").says("does not know this invite");
    let request = JoinRequest { token: token.to_string(), merge: false, leave_keys: false, timeout_ms: None };
    assert_eq!(solo.client.join(&request).await.unwrap_err().kind, Kind::InviteUnknown);
    assert_eq!(solo.status().await.overlay, None);
    assert_eq!(yankee.status().await.members.alive, 1);
}

#[tokio::test]
async fn only_an_admin_invites_and_a_reader_does_not_write() {
    let ground = Ground::new();
    let [alpha, beta] = ground.overlay(["alpha", "beta"]).await;
    let told = ground.type_in("-n beta invite").await.exits(4);
    told.says("error: this node's role in home is member")
        .says("only an admin")
        .says("try: run `chinwag invite` on");

    let request = InviteRequest { role: Some(Role::Reader), ..InviteRequest::default() };
    let token = alpha.client.invite(&request).await.unwrap().token;
    let reader = ground.start_with("reader", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    agree(&[&alpha, &beta, &reader]).await;
    alpha.write_everywhere(vec![set("k", "v")]).await;
    assert_eq!(reader.get("k").await, Ok(register("v")));
    let told = ground.type_in("-n reader set k w").await.exits(4);
    told.says("this node is a reader: its grant does not let it write");

    let solo = ground.start("solo").await;
    ground.type_in("-n solo invite").await.exits(4).says("no overlay yet").says("chinwag -n solo init NAME");
    ground.type_in("-n alpha init again").await.exits(4).says("already belongs to overlay home");
    drop(solo);
}

/// One user's daemons of two overlays share a runtime directory, where they find each other, and still do not meet.
#[tokio::test]
async fn daemons_of_two_overlays_on_one_machine_do_not_meet() {
    let ground = Ground::new();
    ground.found("alpha", "home").await;
    ground.found("yankee", "other").await;
    let alpha = ground.start("alpha").await;
    let overlay = read_overlay_id(&ground, "yankee");

    // Somebody lies in the directory: alpha's addresses, under the name of yankee's overlay.
    let socket = ground.runtime().join("liar.sock");
    let _listener = UnixListener::bind(&socket).unwrap();
    let lie = Entry {
        name: "liar".parse().unwrap(),
        pid: std::process::id(),
        socket,
        data: ground.data("liar"),
        overlay: Some(serde_json::from_value(overlay.into()).unwrap()),
        overlay_name: None,
        id: alpha.status().await.id,
        addresses: alpha.status().await.addresses,
    };
    let json = chinwag_api::schema::to_json(&lie);
    std::fs::write(ground.runtime().join("liar.json"), json).unwrap();
    let yankee = ground.start("yankee").await;

    // It dials, and is refused; the honest entry beside the lie it has passed over.
    eventually("alpha refuses a stranger", async || {
        let refused = alpha.told("grant.refused");
        so(!refused.is_empty(), || "it has refused nobody".into())
    })
    .await;
    for daemon in [&alpha, &yankee] {
        let members = daemon.client.members().await.unwrap().members;
        assert_eq!(members.len(), 1, "{members:?}");
    }
    alpha.write(vec![set("k", "v")]).await.unwrap();
    assert_eq!(yankee.status().await.keys, 0);
}

fn read_overlay_id(ground: &Ground, name: &str) -> String {
    let papers = std::fs::read_to_string(ground.data(name).join("overlay.toml")).unwrap();
    let papers: toml::Table = papers.parse().unwrap();
    papers["id"].as_str().unwrap().to_owned()
}

/// A daemon that is to join by a file waits for it, as in a deployment where the invite comes later.
#[tokio::test]
async fn a_daemon_waits_for_the_file_that_holds_its_invite() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let file = ground.path().join("invite");
    let by_file = format!("@{}", file.display());
    let token = alpha.invite().await;
    let write = async {
        // Half a line is no invite yet.
        std::fs::write(&file, &token[..20]).unwrap();
        tokio::time::sleep(Duration::from_millis(400)).await;
        std::fs::write(&file, format!("{token}\n")).unwrap();
    };
    let flags = ["--listen", "127.0.0.1:0", "--join", &by_file];
    let start = ground.start_with("beta", &flags, &[]);
    let (mut beta, ()) = tokio::join!(start, write);
    agree(&[&alpha, &beta]).await;

    // The same flag does no harm when it has joined already, file or none.
    std::fs::remove_file(&file).unwrap();
    beta.kill_9();
    beta.start_again().await;
    agree(&[&alpha, &beta]).await;
}

/// A member that is started with another overlay's invite goes on as it is, and says so.
#[tokio::test]
async fn an_invite_that_a_member_cannot_use_is_reported_once_for_each_change_of_its_file() {
    let ground = Ground::new();
    // Two overlays of one name.
    ground.found("alpha", "home").await;
    ground.found("yankee", "home").await;
    let alpha = ground.start("alpha").await;
    let file = ground.path().join("invite");
    let write = |token: &str| std::fs::write(&file, format!("{token}\n")).unwrap();
    write(&alpha.invite().await);
    let by_file = format!("@{}", file.display());
    let yankee = ground.start_with("yankee", &["--listen", "127.0.0.1:0", "--join", &by_file], &[]).await;
    let warned = async |count: usize, about: &str| {
        eventually("the daemon warns", async || {
            let rows = yankee.told("invite.ignored");
            let last = rows.last().map(|row| row.field("why").to_owned()).unwrap_or_default();
            so(rows.len() == count && last.contains(about), || format!("{} rows: {last}", rows.len()))
        })
        .await;
    };
    warned(1, "the invite is to another overlay of that name").await;
    write("cw2home-OOPS");
    warned(2, "mistyped or cut short").await;
    let status = yankee.status().await;
    assert_eq!((status.members.alive, status.healthy), (1, false), "{status:?}");
    assert!(status.problems[0].message.contains("the invite in /"), "{status:?}");
    write(&yankee.invite().await);
    eventually("a good invite ends it", async || {
        let status = yankee.status().await;
        so(status.healthy, || format!("{:?}", status.problems))
    })
    .await;
}

#[tokio::test]
async fn a_joiner_decides_about_the_keys_that_it_has() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    alpha.write(vec![set("lunch", "pizza"), set("same", "x")]).await.unwrap();
    let beta = ground.start("beta").await;
    beta.write(vec![set("lunch", "salad"), set("same", "x"), set("notes/1", "mine")]).await.unwrap();
    let token = alpha.invite().await;
    let join = async |flag: &str| ground.type_in(&format!("-n beta join {token} {flag}")).await;
    join("")
        .await
        .exits(4)
        .says("this daemon holds 3 keys of its own: lunch, notes/1 and same")
        .says("--leave-keys");
    assert_eq!(beta.status().await.overlay, None);

    // The overlay's value of a key stays, and the other one is not lost.
    let told = join("--merge").await.exits(0);
    let told =
        told.says("Left behind, because home has other values: lunch").says("import --existing overwrite");
    agree(&[&alpha, &beta]).await;
    assert_eq!(alpha.get("lunch").await, Ok(register("pizza")));
    assert_eq!(alpha.get("notes/1").await, Ok(register("mine")));
    let (_, command) = told.err.split_once("chinwag import").unwrap();
    ground.type_in(&format!("-n beta import {command}")).await.exits(0);
    agree(&[&alpha, &beta]).await;
    assert_eq!(alpha.get("lunch").await, Ok(register("salad")));

    let gamma = ground.start("gamma").await;
    gamma.write(vec![set("secret", "gamma's")]).await.unwrap();
    let token = alpha.invite().await;
    let told = ground.type_in(&format!("-n gamma join {token} --leave-keys --json")).await.exits(0).json();
    assert_eq!(told["left_behind"], serde_json::json!(["secret"]), "{told}");
    assert!(std::fs::read_to_string(told["saved_to"].as_str().unwrap()).unwrap().contains("gamma's"));
    agree(&[&alpha, &beta, &gamma]).await;
    assert!(alpha.get("secret").await.is_err());
}

/// The port of a daemon without an overlay is first needed when it joins one.
#[tokio::test]
async fn a_join_that_fails_after_its_admission_loses_no_keys() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap().to_string();
    let mut beta = ground.start_with("beta", &["--listen", &listen], &[]).await;
    beta.write(vec![set("notes/1", "mine")]).await.unwrap();
    let told = ground.type_in(&format!("-n beta join {} --merge", alpha.invite().await)).await.exits(4);
    let told = told.says("a copy of this daemon's own keys is in ");
    let (_, file) = told.err.split_once("own keys is in ").unwrap();
    let file = file.lines().next().unwrap();
    assert!(std::fs::read_to_string(file).unwrap().contains("mine"), "{file}");

    beta.kill_9();
    beta.start_again().await;
    assert_eq!((beta.status().await.overlay, beta.get("notes/1").await), (None, Ok(register("mine"))));
    drop(taken);
    ground.type_in(&format!("-n beta join {} --merge", alpha.invite().await)).await.exits(0);
    agree(&[&alpha, &beta]).await;
    assert_eq!(alpha.get("notes/1").await, Ok(register("mine")));
}

/// A data directory of format 1.
const OLD_HOME: [(&str, &str); 2] = [
    ("identity.key", "947c125f5a89e573f5fa480d957a98b556a633fb5f00312b5a05e1ab4f154060"),
    (
        "overlay.toml",
        "name = \"t\"\nid = \"e923c95dc3a05c850b3aec189c4700ca\"\nrole = \"admin\"\ngrant = \"e923c95dc3a05c850b3aec189c4700ca4faad21d398fac3757e32dd2cc3a295798ead70ee114856956c452147ba2e96702fd\
        d4922ec79901000046190c37a07b86958bc707d1caf395dc1f2d6ab825279a74d126f5e01934931ea6188844b769e7eb0b13\
        fb3d260fc6fe4d78e727315775d4bcdd717d0e32ba09005d930bb97549a7bad5ed328c96564a37f58e58091ce66eca147433\
        2a8d304659\"",
    ),
];

#[tokio::test]
async fn a_home_of_an_older_format_is_refused_and_left_as_it_is() {
    let ground = Ground::new();
    let data = ground.data("alpha");
    std::fs::create_dir(&data).unwrap();
    for (file, text) in OLD_HOME {
        std::fs::write(data.join(file), text).unwrap();
        std::fs::set_permissions(data.join(file), std::fs::Permissions::from_mode(0o600)).unwrap();
    }
    let told = ground.chinwagd_ends("alpha", &[]).await.exits(4);
    told.says("overlay.toml was written by an older chinwagd").says("chinwag export").says("chinwag import");
    for (file, text) in OLD_HOME {
        assert_eq!(std::fs::read_to_string(data.join(file)).unwrap(), text);
    }
    assert!(!data.join("store.redb").exists());
}
