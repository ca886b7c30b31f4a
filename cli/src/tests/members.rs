//! Tests of `chinwag members`, `explain` and `doctor --reach`.

use super::*;
use chinwag_base::Role;

fn member(name: &str, state: MemberState) -> Member {
    let member = serde_json::json!({
        "name": name, "id": id(), "self": name == "beta", "state": state, "incarnation": 1, "generation": "1",
        "digest": "9c1fa07e000000000000000000000000", "addresses": ["/ip4/127.0.0.1/tcp/7171"],
    });
    serde_json::from_value(member).unwrap()
}

/// A daemon that lists `members`. Without `grants` it belongs to no overlay.
fn daemon_with(members: Members, grants: Vec<GrantRow>) -> TestEnv {
    TestEnv::with_daemon(move |request| match request.path.as_str() {
        "/v1/grants" if grants.is_empty() => {
            FakeResponse::error(&Failure::new(Kind::NoOverlay, "no overlay"))
        }
        "/v1/grants" => FakeResponse::ok(&Grants { grants: grants.clone() }),
        _ => FakeResponse::ok(&members),
    })
}

#[tokio::test]
async fn members_show_roles_and_who_evicted_a_former_member() {
    let id = |n: u8| NodeId::from_bytes([n; 32]);
    let grant = |name: &str, n, role, by: &str| GrantRow {
        name: name.into(),
        id: id(n),
        role,
        rank: (role == Some(Role::Admin)).then_some(1),
        by: by.into(),
        evicted_unix_ms: None,
    };
    let alive = |name, n| Member { id: id(n), ..member(name, MemberState::Alive) };
    let eve = FormerMember { name: "eve".into(), id: id(3), removal: RemovalReason::Evicted, at_unix_ms: 0 };
    let members = vec![alive("alpha", 1), alive("beta", 2)];
    let env = daemon_with(
        Members { former: vec![eve], members, problems: vec![], probe_loss: None },
        vec![
            grant("alpha", 1, Some(Role::Admin), "root"),
            grant("beta", 2, Some(Role::Member), "alpha"),
            grant("eve", 3, None, "alpha"),
        ],
    );

    let all = env.chinwag(&["members", "--all"]).await;
    let table = "\
NAME    STATE  LAST SEEN  BEHIND  ADDRESS         φ  RTT  ROLE
beta *  alive          –       –  127.0.0.1:7171  –    –  member
alpha   alive          –       –  127.0.0.1:7171  –    –  admin
";
    assert!(
        all.out.starts_with(table) && all.out.contains("\neve            evicted  alpha  "),
        "{}",
        all.out
    );
    assert!(all.err.starts_with("alpha is the only admin."), "{}", all.err);
}

#[tokio::test]
async fn members_are_sorted_and_their_names_escaped() {
    let suspect = Member {
        phi: Some(5.1),
        incarnation: 3,
        rtt_ms: Some(0.5),
        heard_ms: Some(2900),
        behind: Some(12),
        suspected_by: vec!["beta".into(), "al\u{1b}[2Jpha".into()],
        down_in_ms: Some(1800),
        ..member("gamma", MemberState::Suspect)
    };
    let members = Members {
        former: vec![],
        members: vec![
            suspect,
            member("zoe\u{1b}[31m", MemberState::Alive),
            member("beta", MemberState::Alive),
        ],
        problems: vec![],
        probe_loss: None,
    };
    let env = daemon_with(members, Vec::new());

    let out = "\
NAME           STATE    LAST SEEN  BEHIND  ADDRESS           φ     RTT
beta *         alive            –       –  127.0.0.1:7171    –       –
gamma          suspect      2.9 s      12  127.0.0.1:7171  5.1  0.5 ms
zoe\\u{1b}[31m  alive            –       –  127.0.0.1:7171    –       –
";
    let err = "gamma is suspected by beta and al\\u{1b}[2Jpha; down in 1.8 s unless it answers.\n";
    assert_eq!(env.chinwag(&["members"]).await, output(0, out, err));

    let json = env.chinwag(&["members", "--json"]).await;
    assert!(
        json.out.starts_with(r#"{"schema":"chinwag.members/1","members":[{"name":"beta""#),
        "{}",
        json.out
    );
    assert_eq!((json.out.lines().count(), json.err.as_str()), (1, ""));
}

#[tokio::test]
async fn members_show_the_connected_address_and_remote_problems() {
    let in_use = Some("/ip4/192.168.1.5/tcp/7171".parse().unwrap());
    let offline = "this machine has no route to any member";
    let members = Members {
        former: vec![],
        members: vec![
            member("beta", MemberState::Alive),
            Member { address: in_use, health: Some("disk_full".into()), ..member("cy", MemberState::Alive) },
        ],
        problems: vec![Problem { kind: "offline".into(), message: offline.into(), hint: None }],
        probe_loss: None,
    };
    let env = daemon_with(members, Vec::new());
    let out = "\
NAME    STATE  LAST SEEN  BEHIND  ADDRESS           φ  RTT  HEALTH
beta *  alive          –       –  127.0.0.1:7171    –    –
cy      alive          –       –  192.168.1.5:7171  –    –  disk full
";
    assert_eq!(env.chinwag(&["members"]).await, output(0, out, &format!("! {offline}\n")));
}

#[tokio::test]
async fn members_are_filtered_by_state_and_tag() {
    let tags = |tags: &[(&str, &str)]| tags.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
    let members = Members {
        former: vec![],
        members: vec![
            Member { tags: tags(&[("role", "db"), ("zone", "a")]), ..member("beta", MemberState::Alive) },
            Member {
                tags: tags(&[("role", "db"), ("x", "\u{1b}[2J")]),
                rto_ms: Some(21.0),
                stall_ms: Some(300),
                incompatible: false,
                release: Some("0.1.0".into()),
                ..member("gamma", MemberState::Down)
            },
            member("delta", MemberState::Alive),
        ],
        problems: vec![],
        probe_loss: Some(0.02),
    };
    let env = daemon_with(members, Vec::new());

    let out = "\
NAME   STATE  LAST SEEN  BEHIND  ADDRESS         φ  RTT  TAGS
gamma  down           –       –  127.0.0.1:7171  –    –  role=db x=\\u{1b}[2J
";
    assert_eq!(env.chinwag(&["members", "--tag", "role=db", "--state", "down"]).await, output(0, out, ""));
    let both = env.chinwag(&["members", "--tag", "role=db", "--tag", "zone=a", "--json"]).await;
    assert!(both.out.contains("beta") && !both.out.contains("gamma"), "{}", both.out);

    let none = env.chinwag(&["members", "--state", "suspect"]).await;
    assert_eq!(none, output(1, "", "no member matches\n"));
    let none = env.chinwag(&["members", "--state", "suspect", "--json"]).await;
    assert_eq!(
        (none.exit.as_str(), none.out.as_str()),
        ("1", "{\"schema\":\"chinwag.members/1\",\"members\":[],\"probe_loss\":0.02}\n")
    );

    let more = env.chinwag(&["members", "-l", "--state", "down"]).await;
    assert!(more.out.lines().nth(1).unwrap().contains("1  9c1fa07e  21 ms  300 ms"), "{}", more.out);
    assert_eq!(
        more.err,
        "φ assumes that 2.0 % of this daemon's pings fail: the measured share, from 1 % to 50 %.\n"
    );
}

const FIRST: [&str; 4] = ["members", "--first", "--tag", "job=backup"];

fn candidate(name: &str, state: MemberState) -> Member {
    Member { tags: [("job".into(), "backup".into())].into(), ..member(name, state) }
}

/// Runs `members --first` on beta, whose daemon has these members and a problem of this kind.
async fn assert_first(members: Vec<Member>, problem: Option<&str>, code: u8, out: &str, err: &str) {
    let problem = problem.map(|kind| Problem { kind: kind.into(), message: kind.into(), hint: None });
    let members = Members { former: vec![], members, problems: Vec::from_iter(problem), probe_loss: None };
    let role = Some(Role::Member);
    let own = GrantRow {
        name: "beta".into(),
        id: id(),
        role,
        rank: None,
        by: "alpha".into(),
        evicted_unix_ms: None,
    };
    assert_eq!(daemon_with(members, vec![own]).chinwag(&FIRST).await, output(code, out, err));
}

#[tokio::test]
async fn members_with_the_first_flag_exits_with_0_only_on_the_live_candidate_whose_name_sorts_first() {
    let beta = || candidate("beta", MemberState::Alive);
    let gamma = || candidate("gamma", MemberState::Alive);
    assert_first(vec![gamma(), beta(), candidate("alpha", MemberState::Suspect)], None, 1, "alpha\n", "")
        .await;
    assert_first(vec![gamma(), beta(), member("alpha", MemberState::Alive)], None, 0, "beta\n", "").await;
    let down = candidate("alpha", MemberState::Down);
    assert_first(vec![beta(), down], Some("silent"), 0, "beta\n", "! silent\n").await;
}

#[tokio::test]
async fn a_machine_without_a_route_is_first_only_if_no_other_member_has_the_tag() {
    let beta = || candidate("beta", MemberState::Alive);
    let error = "error: offline\n  gamma may run the job, so this machine doesn't\n";
    assert_first(vec![beta(), candidate("gamma", MemberState::Down)], Some("offline"), 7, "", error).await;
    let untagged = member("gamma", MemberState::Down);
    assert_first(vec![beta(), untagged], Some("offline"), 0, "beta\n", "! offline\n").await;
}

#[tokio::test]
async fn members_with_the_first_flag_trusts_an_unverified_verdict_only_after_half_a_minute() {
    for (state, unverified, offline_ms, code) in [
        (MemberState::Down, true, 29_000, 1),
        (MemberState::Down, true, 30_000, 0),
        (MemberState::Down, false, 1_000, 0),
    ] {
        let alpha = Member { unverified, offline_ms: Some(offline_ms), ..candidate("alpha", state) };
        let members = vec![candidate("beta", MemberState::Alive), alpha];
        let first = ["beta\n", "alpha\n"][code as usize];
        assert_first(members, None, code, first, "").await;
    }
}

#[tokio::test]
async fn evict_names_all_invitees_and_all_members_that_are_offline_or_have_not_confirmed() {
    let names = |prefix: &str| Vec::from_iter((10..30).map(|n| format!("{prefix}{n}")));
    let invited =
        names("invited").into_iter().map(|name| chinwag_api::Renewed { name, id: id(), evicted: false });
    let evicted = chinwag_api::Evicted {
        unread: Vec::new(),
        name: "gamma".into(),
        id: id(),
        was_admin: true,
        renewed: invited.collect(),
        unknown: Vec::new(),
        offline: names("offline"),
        unconfirmed: names("silent"),
        relays: Vec::new(),
        informed: 0,
        connected: 20,
        after_ms: 1_000,
    };
    let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&evicted));

    let plan = env.chinwag(&["evict", "gamma", "--dry-run"]).await.out;
    let result = env.chinwag(&["evict", "gamma", "--yes"]).await.err;
    for name in ["invited", "offline", "silent"].into_iter().flat_map(names) {
        assert!(plan.contains(&name) && result.contains(&name), "{name}: {plan}\n{result}");
    }
}

#[tokio::test]
async fn explain_prints_the_evidence_as_a_table() {
    let entry = |first_ms, last_ms, times, what| EvidenceEntry { first_ms, last_ms, times, what };
    let found = |by: &str, found: &str| EvidenceKind::ProbeResult { by: by.into(), found: found.into() };
    let accused = |state, phi| EvidenceKind::Accused { state, by: "beta".into(), phi };
    let explained = Explanation {
        member: Member {
            phi: Some(5.1),
            suspected_by: vec!["beta".into()],
            heard_ms: Some(20),
            down_in_ms: Some(1800),
            ..member("gamma", MemberState::Suspect)
        },
        phi_down: 8.0,
        phi_suspect: 1.0,
        phi_samples: vec![],
        down_after_ms: None,
        silences: None,
        own_silences: None,
        failed_dial: None,
        dialling: false,
        problems: vec![],
        evidence: vec![
            entry(6_300, 2_100, 4, EvidenceKind::Unanswered { rto_ms: 120.0 }),
            entry(
                6_200,
                6_200,
                1,
                EvidenceKind::ProbeRequested { members: vec!["beta".into(), "de\u{1b}lta".into()] },
            ),
            entry(6_100, 1_200, 3, found("beta", "silent")),
            entry(6_000, 6_000, 1, found("delta", "refused")),
            entry(5_000, 5_000, 1, accused(MemberState::Suspect, 1.2)),
            entry(900, 900, 1, accused(MemberState::Down, 8.0)),
            entry(20, 20, 1, EvidenceKind::Alive { incarnation: 4 }),
        ],
    };
    let env = TestEnv::with_daemon(move |request| {
        assert_eq!(request.path, "/v1/explain/gam%20ma?dial=true");
        FakeResponse::ok(&explained)
    });

    let out = "\
gamma is suspected by beta; down in 1.8 s unless it answers. φ is 5.1; at 8 it is down.
           AGO  WHAT
6.3 s to 2.1 s  did not answer a ping within 120 ms, 4 times
         6.2 s  beta and de\\u{1b}lta were asked to ping it
6.1 s to 1.2 s  beta got no answer from it, 3 times
         6.0 s  delta found that its address refuses connections
         5.0 s  suspected by beta (φ 1.2)
        900 ms  declared down by beta (φ 8.0)
         20 ms  confirmed that it is alive (incarnation 4)
";
    assert_eq!(env.chinwag(&["explain", "gam ma", "--verbose"]).await.out, out);
    assert_eq!(env.chinwag(&["explain", "gam ma"]).await.out.lines().count(), 1);
}

#[tokio::test]
async fn an_explanation_begins_with_its_conclusion() {
    let entry = |last_ms, what| EvidenceEntry { first_ms: last_ms, last_ms, times: 1, what };
    let not_reached = |why: &str| entry(900, EvidenceKind::NotReached { why: why.into() });
    let earlier = [entry(9_000, EvidenceKind::Broken), entry(8_000, EvidenceKind::Answered)];
    let gone = entry(800, EvidenceKind::Accused { state: MemberState::Down, by: "beta".into(), phi: 8.0 });
    let offline = Problem { kind: "offline".into(), message: "no answer".into(), hint: None };
    let down = Member { heard_ms: Some(2_100), ..member("cy", MemberState::Down) };
    let silent = Member { phi: Some(20.6), heard_ms: Some(15_100), ..member("cy", MemberState::Alive) };

    for (member, problems, why, conclusion) in [
        (
            down.clone(),
            vec![],
            "refused",
            "cy is down, last seen 2.1 s ago: its address refuses connections.",
        ),
        (
            down.clone(),
            vec![],
            "rejected",
            "cy is down, last seen 2.1 s ago: its address refuses connections.",
        ),
        (
            down.clone(),
            vec![offline.clone()],
            "rejected",
            "This machine has no route to any member, so it is not known whether cy runs; it was last seen 2.1 s ago.",
        ),
        (down, vec![], "timed_out", "cy is down, last seen 2.1 s ago: it does not answer."),
        (
            silent,
            vec![offline],
            "timed_out",
            "This machine has no route to any member, so it is not known whether cy runs; it was last seen 15.1 s ago.",
        ),
        (
            member("cy", MemberState::Stopped),
            vec![],
            "refused",
            "cy has stopped, according to other members: its daemon was ended with `chinwag down`, Ctrl-C or SIGTERM.",
        ),
    ] {
        let evidence = [&earlier[..], &[not_reached(why), gone.clone()]].concat();
        let explained = Explanation {
            member,
            phi_down: 8.0,
            phi_suspect: 1.0,
            phi_samples: vec![],
            down_after_ms: None,
            silences: None,
            own_silences: None,
            failed_dial: None,
            dialling: false,
            problems,
            evidence,
        };

        let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&explained));
        let result = env.chinwag(&["explain", "cy", "--verbose"]).await;
        assert_eq!(result.out.lines().next(), Some(conclusion));
        assert_eq!(result.out.lines().count(), 4, "{}", result.out);
        assert_eq!(result.err, "--all includes earlier incidents.\n");
        assert_eq!(env.chinwag(&["explain", "cy", "--all"]).await.out.lines().count(), 6);
    }
}

#[tokio::test]
async fn reach_lists_the_pairs_that_cannot_connect() {
    let id = |n: u8| NodeId::from_bytes([n; 32]);
    let unreachable = |name: &str, n, why| UnreachableMember { name: name.into(), id: id(n), why };
    let answer = |name: &str, n, unreachable: Vec<UnreachableMember>| ReachAnswer {
        name: name.into(),
        id: id(n),
        after_ms: 1.0,
        reachable: 3 - unreachable.len() as u32,
        unreachable,
        more: 0,
    };

    let well = Reach {
        after_ms: 12.0,
        answers: vec![answer("alpha", 1, vec![]), answer("beta", 2, vec![])],
        missing: vec![],
        down: vec![],
        slow: vec![],
    };
    let gone = |name: &str| ReachMember { name: name.into(), id: id(9), state: MemberState::Down };
    let alone = Reach { answers: vec![answer("alpha", 1, vec![])], down: vec![gone("eta")], ..well.clone() };

    let delta = |why| unreachable("delta", 4, why);
    let mut deaf = answer(
        "be\u{1b}ta",
        2,
        vec![delta(ReachFailure::Silent), unreachable("gamma", 3, ReachFailure::Down)],
    );
    deaf.more = 1_200;
    let ill = Reach {
        after_ms: 4_000.0,
        answers: vec![
            answer("alpha", 1, vec![delta(ReachFailure::Silent)]),
            deaf,
            answer(
                "gamma",
                3,
                vec![
                    unreachable("alpha", 1, ReachFailure::Silent),
                    unreachable("beta", 2, ReachFailure::Unconnected),
                ],
            ),
        ],
        missing: vec![ReachMember { name: "delta".into(), id: id(4), state: MemberState::Suspect }],
        down: (0..9).map(|n| gone(&format!("eta-{n}"))).collect(),
        slow: vec![],
    };

    let far = ReachMember { name: "gamma".into(), id: id(3), state: MemberState::Alive };
    let slow = Reach { slow: vec![far], ..well.clone() };
    let mut partial = well.clone();
    partial.answers[0].reachable = 0;
    let replies = Mutex::new(vec![ill.clone(), ill, alone, partial, slow, well]);
    let env = TestEnv::with_daemon(move |request| {
        assert_eq!(request.path, "/v1/reach");
        FakeResponse::ok(&replies.lock().unwrap().pop().unwrap())
    });

    for out in [
        "2 of 2 members answered within 12 ms, and all reach each other.\n",
        "2 of 3 members answered within 12 ms. A round trip to gamma takes too long for this test.\n",
        "2 of 2 members answered within 12 ms, and each reaches those that it is connected to.\n",
    ] {
        assert_eq!(env.chinwag(&["doctor", "--reach"]).await, output(0, out, ""));
    }
    assert_eq!(
        env.chinwag(&["doctor", "--reach"]).await,
        output(0, "There is no other member to ask. eta is offline and was not asked.\n", "")
    );

    let out = "\
3 of 13 members answered within 4.0 s. 9 members are offline and were not asked: eta-0 to eta-8.
MEMBER  WHAT
delta   no answer, suspect; 2 members do not reach it
FROM   TO          WHAT
gamma  be\\u{1b}ta  be\\u{1b}ta has declared gamma down
…      be\\u{1b}ta  1,200 more members that it does not reach
alpha  gamma       connected, but gamma received nothing during the test
gamma  beta        no connection opened during the test
";
    assert_eq!(env.chinwag(&["doctor", "--reach"]).await, output(1, out, ""));
    let json = env.chinwag(&["doctor", "--reach", "--json"]).await;
    assert_eq!(json.exit, "1");
    assert!(json.out.starts_with("{\"schema\":\"chinwag.reach/1\",\"after_ms\":4000"), "{}", json.out);
}
