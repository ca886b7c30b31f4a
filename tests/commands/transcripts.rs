//! The output of the CLI, command by command.

use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, set, wait_converged};

#[tokio::test]
async fn text_output_matches_its_transcript() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    assert_transcript(
        &env,
        r#"
        $ chinwag -V
        chinwag 0.4.0 (commit [..])
        $ chinwag keys

        $ chinwag set greeting hello
        greeting = "hello" · on 1 of 1 member after [..]
        $ chinwag get greeting
        hello
        $ chinwag get greting
        ! error: no such key: greting
        !   try: chinwag get greeting
        ? 1
        $ chinwag set 'app/a name' 'two words'
        app/a name = "two words" · on 1 of 1 member after [..]
        $ chinwag get 'app/a name'
        two words

        $ chinwag incr visits
        visits = 1 · on 1 of 1 member after [..]
        $ chinwag incr visits 41
        visits = 42 · on 1 of 1 member after [..]
        $ chinwag incr visits -2
        visits = 40 · on 1 of 1 member after [..]
        $ chinwag get visits
        40

        $ chinwag sadd hosts a b c
        hosts + "a" "b" "c" · 3 added, 3 elements · on 1 of 1 member after [..]
        $ chinwag sadd hosts c d
        hosts + "c" "d" · 1 added, 4 elements · on 1 of 1 member after [..]
        $ chinwag srem hosts a
        hosts - "a" · 1 removed, 3 elements · on 1 of 1 member after [..]
        $ chinwag srem hosts zz
        hosts - "zz" · 0 removed, 3 elements · nothing changed
        $ chinwag get hosts
        b
        c
        d

        $ chinwag keys
        app/a name
        greeting
        hosts
        visits
        $ chinwag keys 'app/*'
        app/a name

        $ chinwag incr greeting
        ! error: `greeting` is a register, not a counter
        !   `chinwag set` makes a register, `chinwag incr` a counter
        !   try: another key    or: chinwag del greeting    deletes the register
        ? 4
        $ chinwag set visits 7
        ! error: `visits` is a counter, not a register
        !   `chinwag incr` makes a counter, `chinwag set` a register
        !   try: another key    or: chinwag del visits    deletes the counter
        ? 4
        $ chinwag del greetin
        greetin does not exist · nothing changed
        ! try: chinwag get greeting
        $ chinwag del greeting
        greeting deleted · on 1 of 1 member after [..]
        ! undo: chinwag data import [..]
        $ chinwag get greeting
        ! error: no such key: greeting
        !   alpha deleted its value [..]
        !   try: chinwag history greeting
        ? 1

        $ chinwag members
        NAME     STATE  LAST SEEN  BEHIND  ADDRESS  φ  RTT  ROLE
        alpha *  alive          –       0  [..]  –    –  admin
        $ chinwag status
        alpha    healthy · up [..] · overlay home · chinwag 0.4.0, protocol 19
        members  1 alive · 0 suspect · 0 down
        state    3 keys · digest [..] · no other members to sync with
        dht      1 member can own records · 0 records here · 0 B
        "#,
    )
    .await;
}

#[tokio::test]
async fn json_output_matches_its_transcript() {
    let env = TestEnv::new();
    let _alpha = env.start("alpha").await;
    assert_transcript(
        &env,
        r#"
        $ chinwag --json invite
        ! {"schema":"chinwag.error/1","kind":"no_overlay","message":"this daemon belongs to no overlay yet","because":[],"try":["chinwag init NAME    creates one","chinwag join TOKEN    joins one; a member's `chinwag invite` prints the TOKEN"],"exit":4}
        ? 4
        $ chinwag --json init home
        {"schema":"chinwag.init/1","overlay":{"name":"home","id":"[..]"},"name":"alpha","id":"12D3KooW[..]"}

        $ chinwag --json set greeting hello
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"set","key":"greeting","value":"hello"}]}
        $ chinwag --json get greeting
        {"schema":"chinwag.cell/1","key":"greeting","kind":"register","value":"hello","version":"[..]"}
        $ chinwag --json get greeting --siblings
        {"schema":"chinwag.cell/1","key":"greeting","kind":"register","value":"hello","siblings":[{"value":"hello","origin":"alpha","at_unix_ms":[..],"dot":"12D3[..]:1"}],"version":"[..]"}
        $ chinwag --json get greting
        ! {"schema":"chinwag.error/1","kind":"no_such_key","message":"no such key: greting","because":[],"try":["chinwag get greeting"],"exit":1}
        ? 1

        $ chinwag --json incr visits 5
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"incr","key":"visits","by":5,"count":5}]}
        $ chinwag --json get visits
        {"schema":"chinwag.cell/1","key":"visits","kind":"counter","count":5,"version":"[..]"}
        $ chinwag --json sadd hosts a b
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"sadd","key":"hosts","added":2,"size":2}]}
        $ chinwag --json srem hosts a
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"srem","key":"hosts","removed":1,"size":1}]}
        $ chinwag --json get hosts
        {"schema":"chinwag.cell/1","key":"hosts","kind":"set","elements":["b"],"version":"[..]"}
        $ chinwag --json keys
        {"schema":"chinwag.keys/1","keys":[{"key":"greeting","kind":"register"},{"key":"hosts","kind":"set"},{"key":"visits","kind":"counter"}],"next":null}

        $ chinwag --json del greeting
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"del","key":"greeting","changed":true}],"undo":"chinwag data import [..]"}
        $ chinwag --json del greeting
        {"schema":"chinwag.write/1","token":"[..]","holders":1,"of":1,"met":true,"after_ms":[..],"results":[{"op":"del","key":"greeting","changed":false}]}
        $ chinwag --json incr hosts
        ! {"schema":"chinwag.error/1","kind":"wrong_kind","message":"`hosts` is a set, not a counter","because":["`chinwag sadd` makes a set, `chinwag incr` a counter"],"try":["another key","chinwag del hosts    deletes the set"],"exit":4}
        ? 4

        $ chinwag --json members
        {"schema":"chinwag.members/1","members":[{"name":"alpha","id":"12D3KooW[..]","self":true,"state":"alive","release":"0.4.0","phi":null,"incarnation":[..],"generation":"[..]","rtt_ms":null,"heard_ms":null,"behind":0,"digest":"[..]","via":null,"addresses":["/ip4/127.0.0.1/tcp/[..]"],"stall_ms":[..],"suspected_by":[],"down_in_ms":null}],"probe_loss":[..]}
        $ chinwag --json status
        {"schema":"chinwag.status/1","name":"alpha","id":"12D3KooW[..]","generation":"[..]","overlay":{"name":"home","id":"[..]"},"role":"admin","pid":[..],"release":"0.4.0","protocol":19,"uptime_ms":[..],"healthy":true,"problems":[],"members":{"connecting":0,"alive":1,"suspect":0,"down":0,"stopped":0},"phi_highest":null,"keys":2,"conflicts":0,"digest":"[..]","in_sync":{"members":1,"of":1},"only_here":0,"behind":0,"gossip":{"queue":0,"queue_max":8192,"rounds_per_s":[..],"in_bytes_per_s":[..],"out_bytes_per_s":[..]},"addresses":["/ip4/127.0.0.1/tcp/[..]"],"socket":"[..]/run/alpha.sock","data":"[..]/alpha"}
        $ chinwag --json invite --uses 3 --expires 2h --role admin
        {"schema":"chinwag.invite/1","token":"cw2home-[..]","overlay":{"name":"home","id":"[..]"},"uses":3,"role":"admin","expires_unix_ms":[..],"expires_in_s":7200,"addresses":["/ip4/127.0.0.1/tcp/[..]","/ip4/127.0.0.1/udp/[..]/quic-v1"]}
        $ chinwag --json leave --force
        {"schema":"chinwag.leave/1","name":"alpha","pid":[..],"confirmed":false,"lost_writes":6,"lost_records":0,"archive":"[..]"}
        $ chinwag --json leave
        ! {"schema":"chinwag.error/1","kind":"unreachable","message":"no daemon is running for this user","because":["looked in [..]/run: empty"],"try":["chinwag init NAME","chinwag join TOKEN","chinwag up","chinwag lab 3"],"exit":3}
        ? 3
        "#,
    )
    .await;
}

#[tokio::test]
async fn three_member_output_matches_its_transcript() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    alpha.write_everywhere(vec![set("k", "v")]).await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    beta.wait_connected().await;

    assert_transcript(
        &env,
        r#"
        $ chinwag status
        ! error: 3 daemons are running (alpha, beta, gamma); pick one with -n
        !   try: chinwag -n alpha …    or: export CHINWAG_NAME=alpha
        ? 2
        $ chinwag -n beta get k
        v
        $ chinwag -n beta set k w --wait all
        k = "w" · on 3 of 3 members after [..]
        $ chinwag -n beta status --verbose
        beta     healthy · up [..] · overlay home · chinwag 0.4.0, protocol 19
        members  3 alive · 0 suspect · 0 down[..]
        state    1 key · digest [..] · [..] of 3 members in sync
        dht      3 members can own records · 0 records here · 0 B[..]
        gossip   [..]queue 0/8192
        address  /ip4/127.0.0.1/tcp/[..]  /ip4/127.0.0.1/udp/[..]/quic-v1
        $ chinwag -n beta members
        NAME    STATE  LAST SEEN  BEHIND  ADDRESS  φ  RTT  ROLE
        beta *  alive          –       0  127.0.0.1:[..] member
        alpha   alive [..] 127.0.0.1:[..] admin
        gamma   alive [..] 127.0.0.1:[..] member
        $ chinwag -n beta --json members
        {"schema":"chinwag.members/1","members":[{"name":"beta",[..]},{"name":"alpha",[..],"self":false,"state":"alive","release":"0.4.0","phi":[..],"incarnation":[..],"generation":"[..]","rtt_ms":[..],"heard_ms":[..],"behind":[..],"digest":"[..]","via":"direct","addresses":["/ip4/127.0.0.1/tcp/[..]","/ip4/127.0.0.1/udp/[..]/quic-v1"],"rto_ms":[..],"stall_ms":[..],"suspected_by":[],"down_in_ms":null},{"name":"gamma",[..]}],"probe_loss":[..],"grants":[{"name":"alpha",[..],"role":"admin",[..]}]}
        $ chinwag -n alpha invite
        chinwag join cw2home-[..]
        ! Good for one use within 10m00s, as member. Type this on the other machine:
        ! This daemon listens on loopback only, so only this machine can use the invite.
        $ chinwag -n gamma invite
        ! error: this member's role in home is member
        !   only an admin can invite
        !   the only admin is alpha (alive)
        !   try: `chinwag invite`    on alpha
        ? 4
        $ chinwag -n gamma leave
        ✓ gamma has left and stopped after [..]
        ! Its identity and its copy of the data are erased.
        "#,
    )
    .await;
}

#[tokio::test]
async fn watch_output_matches_its_transcript() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;

    let writes = async {
        // The text output doesn't signal when the watch is ready, so keep writing until it exits.
        for n in 0..=u64::MAX {
            alpha.write(vec![set(format!("w/{n}"), "v"), set("other", "v")]).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };

    let session = assert_transcript(
        &env,
        r#"
        $ chinwag watch 'w/*' --count 2
        [..]:[..]:[..].[..]  set    w/[..]  "v"  alpha  +[..] ms
        [..]:[..]:[..].[..]  set    w/[..]  "v"  alpha  +[..] ms
        $ chinwag watch 'w/*' --count 1 --json
        {"schema":"chinwag.ready/1","name":"alpha","position":"[..]"}
        {"schema":"chinwag.change/1","at_unix_ms":[..],"key":"w/[..]","what":"set","value":"v","origin":"alpha","age_ms":[..],"was":[],"concurrent":false,"position":"[..]"}
        "#,
    );

    tokio::select! {
        () = session => {}
        () = writes => unreachable!("it writes forever"),
    }
}

#[tokio::test]
async fn mismatched_transcript_panics() {
    let env = TestEnv::new();
    assert_transcript(&env, "$ chinwag -V\nchinwag 0.[..]").await;
    for wrong in [
        "$ chinwag -V\nother 0.[..]",
        "$ chinwag -V",
        "$ chinwag -V\nchinwag 0.[..]\n? 1",
        "$ chinwag -V\nchinwag 0.[..]\nand more",
        "$ chinwag -V --json\n{[..]}",
    ] {
        let env = TestEnv::new();
        let tasks = tokio::task::LocalSet::new();
        let played = tasks.spawn_local(async move { assert_transcript(&env, wrong).await });
        assert!(tasks.run_until(played).await.is_err(), "{wrong}");
    }
}
