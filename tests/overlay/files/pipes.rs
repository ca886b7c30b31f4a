//! Content from standard input, which has no length and no mode.

use super::repeated_puts::{shell, write};
use chinwag_harness::TestEnv;

#[tokio::test]
async fn an_empty_pipe_replaces_nothing_and_an_empty_file_is_stored() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write(&env, "empty", "");
    for (store, read) in [
        ("file put - --as dump", "file get dump -o -"),
        ("file put /dev/stdin --as dump", "file get dump -o -"),
        ("set dump -", "get dump"),
        ("dht put dump -", "dht get dump"),
    ] {
        shell(&env, &format!("printf good | chinwag {store}")).await.exits(0);
        for failed in [format!("false | chinwag {store}"), format!("chinwag {store} </dev/null")] {
            shell(&env, &failed).await.exits(2).assert_stderr("is empty, so nothing was stored");
            assert_eq!(env.run(read).await.exits(0).out, "good", "{failed}");
        }
        shell(&env, &format!("chinwag {store} <empty")).await.exits(0);
        assert_eq!(env.run(read).await.exits(0).out, "", "{store}");
    }
    shell(&env, "chinwag set blank ''; chinwag dht put blank ''").await.exits(0);
}
