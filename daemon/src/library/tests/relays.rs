//! Tests the operations on relays that need keys which no client may write.

use super::start;
use crate::ops::keys::write::commit;
use crate::ops::relays;
use chinwag_base::Value;
use chinwag_crdt::Op;
use chinwag_gossip::Wait;

#[tokio::test]
async fn adding_a_relay_deletes_the_keys_that_hide_it() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();

    let stray = |n| Op::Set {
        key: format!("_chinwag/relays/!{n}").parse().unwrap(),
        value: Value::new(vec![]).unwrap(),
    };
    commit(ada.state(), (0..100).map(stray).collect(), Wait::Local, None).await.unwrap();
    assert_eq!(relays::add(ada.state(), &address, Default::default()).await.unwrap().added_by, ["ada"]);
    ada.stop().await;
}
