//! Golden JSON of each reply and request. Changing these samples changes the API, so those of the routes in
//! `docs/src/reference/formats.md` may only gain fields.

use crate::*;

/// At least one sample of each reply.
const REPLIES: &str = r#"{"schema":"chinwag.index/1","endpoints":[{"method":"GET","path":"/v1/status","what":"the daemon's state and its problems"}]}
{"schema":"chinwag.version/1","release":"0.1.0","protocol":1,"protocol_min":1}
{"schema":"chinwag.status/1","name":"alpha","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","generation":"abc","overlay":{"name":"home","id":"0123456789abcdef0123456789abcdef"},"role":"admin","pid":7,"release":"0.1.0","protocol":1,"uptime_ms":252000,"healthy":false,"problems":[{"kind":"storage","message":"the disk is full"}],"members":{"connecting":0,"alive":2,"suspect":1,"down":0,"stopped":0},"phi_highest":{"name":"gamma","phi":5.1,"down_at":8.0},"keys":1204,"conflicts":2,"digest":"9c1fa07e000000000000000000000000","in_sync":{"members":2,"of":3},"only_here":4,"behind":270,"transfer":{"from":"beta","cells":7,"of":9},"receiving":[{"member":"beta","file":"photos","bytes":1,"of_bytes":2}],"gossip":{"queue":0,"queue_max":256,"rounds_per_s":5.0,"in_bytes_per_s":null,"out_bytes_per_s":null},"dht":{"records":3,"bytes":12288,"owners":3,"pending_handoffs":0},"addresses":["/ip4/127.0.0.1/tcp/41731"],"gateway":{"peer":"12D3KooW","addresses":["/ip4/127.0.0.1/tcp/7172/p2p/12D3KooW"],"connections":1,"refused":{"read_only":2}},"http":"127.0.0.1:8500","dns":"[::1]:8600","socket":"/run/alpha.sock","data":"/data"}
{"schema":"chinwag.config/1","file":"/d/config.toml","settings":[{"name":"mdns","value":"on","source":"default","after_restart":"off"}]}
{"schema":"chinwag.doctor/1","name":null,"data":"/d","healthy":false,"findings":[{"check":"key","status":"bad","message":"is open","try":["chmod 600 k"]}]}
{"schema":"chinwag.convergence/1","met":false,"members":1,"of":3,"differing":["beta"],"missing":["gamma"],"behind":270,"handing_off":["beta"],"handed_off":9,"full":["beta"],"unavailable":["film"],"unchecked":0,"keys":7,"digest":"9c1fa07e000000000000000000000000","began":5,"after_ms":60000}
{"schema":"chinwag.diff/1","name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"alive","in_sync":false,"clock_known":true,"digest":"9c1fa07e000000000000000000000000","their_digest":null,"they_lack":3,"keys":[{"key":"k","writes":2}],"more_keys":0,"beyond_log":1,"we_lack":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","writes":4}],"we_may_lack_more":false}
{"schema":"chinwag.evicted/1","name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","renewed":[{"name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","evicted":false}],"informed":4,"connected":4,"after_ms":38}
{"schema":"chinwag.grant/1","name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","role":"admin","rank":2,"by":"alpha","evicted_unix_ms":null}
{"schema":"chinwag.grants/1","grants":[{"name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","role":null,"rank":null,"by":"root","evicted_unix_ms":1800000000000}]}
{"schema":"chinwag.trace/1","key":"k","dot":"12D3…q7Vf.19a0:7","writer":"gamma","writer_id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","written_unix_ms":5,"members":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","path":"pushed","from":"gamma","from_id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","arrived_unix_ms":6,"durable_unix_ms":null}]}
{"schema":"chinwag.check/1","name":null,"data":"/d","healthy":false,"store":null,"records":null,"findings":[{"check":"rows","status":"bad","message":"one is damaged","try":["chinwag leave"]}]}
{"schema":"chinwag.check/1","name":"ada","data":"/d","healthy":true,"store":{"log_rows":1,"cell_rows":2,"checkpoint_rows":3,"invite_rows":5,"damaged_rows":7,"cells":8,"keys":9,"notes":10,"position":12,"digest":"9c1fa07e000000000000000000000000","clock_digest":"00000000000000000000000000000000"},"records":{"rows":1,"blobs":2,"blobs_read":true,"damaged":4},"findings":[]}
{"schema":"chinwag.key_changes/1","changes":[{"key":"k","field":["f"],"what":"del","origin":"bob","at_unix_ms":7,"current":false,"concurrent":false,"was":"v"}],"more":0,"recording":true,"cut":false}
{"schema":"chinwag.past/1","key":"k","field":["f"],"writes":[{"what":"del","origin":null,"at_unix_ms":7,"current":false,"concurrent":false},{"back":1,"what":"set","value":"v","origin":"ada","at_unix_ms":5,"current":false,"concurrent":true}],"recording":true}
{"schema":"chinwag.past_cleared/1","values":2}
{"schema":"chinwag.loss_accepted/1","accepted":true,"keys_damaged":true,"records_damaged":false,"exports":[{"keys":2,"file":"/data/unsent-0a1b2c3d.pending.jsonl","origin":"salvaged"}],"alone":true,"files":[],"snapshot":"2026-12-23-023713"}
{"schema":"chinwag.compacted/1","before_bytes":9,"after_bytes":5,"log_entries":2,"log_for":["gamma"]}
{"schema":"chinwag.snapshot/1","name":"2026-12-23-023713","keys":2,"bytes":104,"unchanged":false}
{"schema":"chinwag.health/1","ok":true,"problems":[]}
{"schema":"chinwag.members/1","members":[{"name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","self":false,"state":"suspect","health":"disk_full","phi":5.1,"incarnation":3,"generation":"10","rtt_ms":0.5,"heard_ms":2900,"behind":12,"digest":null,"address":"/ip4/192.168.1.5/tcp/7171","via":null,"addresses":[],"tags":{"role":"db"},"rto_ms":21.5,"suspected_by":["beta"],"down_in_ms":1800}],"probe_loss":0.01}
{"schema":"chinwag.members/1","members":[],"problems":[{"kind":"offline","message":"no answer"}]}
{"schema":"chinwag.explain/1","member":{"name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","self":false,"state":"suspect","health":"disk_full","phi":5.1,"incarnation":3,"generation":"10","rtt_ms":0.5,"heard_ms":2900,"behind":12,"digest":null,"address":"/ip4/192.168.1.5/tcp/7171","via":null,"addresses":[],"tags":{"role":"db"},"rto_ms":21.5,"suspected_by":["beta"],"down_in_ms":1800},"phi_down":8.0,"phi_suspect":1.0,"phi_samples":[{"age_ms":20,"state":"suspect","phi":5.0}],"evidence":[{"first_ms":900,"last_ms":20,"times":9,"what":"probe_result","by":"beta","found":"silent"},{"first_ms":900,"last_ms":20,"times":1,"what":"accused","state":"suspect","by":"beta","phi":1.5},{"first_ms":900,"last_ms":20,"times":1,"what":"local_stall"},{"first_ms":900,"last_ms":20,"times":1,"what":"offline"}]}
{"schema":"chinwag.reach/1","after_ms":4000.5,"answers":[{"name":"alpha","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","after_ms":0.5,"reachable":3,"unreachable":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","why":"silent"},{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","why":"unconnected"}],"more":0}],"missing":[{"name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"suspect"}],"down":[{"name":"gamma","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"suspect"}]}
{"schema":"chinwag.timeline/1","name":"ada","generation":"1a28","rows_rev":7,"members":[{"name":"nas","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt"}],"seconds":{"from_unix_s":1797561454,"rows":["MDAwUFA="],"writes":"AQACAAA=","others":"AAAAAAA="},"minutes":{"from_unix_s":1797475200,"rows":["MDAwUFA="],"writes":"AQACAAA=","others":"AAAAAAA="}}
{"schema":"chinwag.timeline/1","rows_rev":7,"seconds":{"from_unix_s":1797562370,"columns":["MDAwUDAw"],"writes":"Ag==","others":"AA=="}}
{"schema":"chinwag.writes/1","writes":[{"at_unix_ms":1797562370118,"key":"visits","what":"incr","by":4,"count":9,"origin":"pi","on":4,"of":6,"after_ms":null,"lacked_by":["nas"]}]}
{"schema":"chinwag.cell/1","key":"k","kind":"register","value":"hi"}
{"schema":"chinwag.cell/1","key":"k","kind":"register","value_base64":"/w==","siblings":[{"value":"b","origin":"beta","at_unix_ms":5,"dot":"12D3…q7Vf.19a0:7"}]}
{"schema":"chinwag.cell/1","key":"k","kind":"counter","count":-3}
{"schema":"chinwag.cell/1","key":"k","kind":"counter","count":"170141183460469231731687303715884105727"}
{"schema":"chinwag.cell/1","key":"k","kind":"set","elements":["a",{"base64":"/w=="}]}
{"schema":"chinwag.cell/1","key":"k","kind":"conflict","contents":[{"kind":"register","value":"hi"},{"kind":"set","elements":["a",{"base64":"/w=="}]}]}
{"schema":"chinwag.cell/1","key":"k","kind":"counter","count":"-9223372036854775809"}
{"schema":"chinwag.cells/1","cells":[{"key":"k","kind":"counter","count":1}],"next":"k"}
{"schema":"chinwag.cell/1","key":"k","kind":"counter","count":8,"siblings":[{"value":"8","origin":"beta","at_unix_ms":5,"dot":"12D3…q7Vf.19a0:7"}],"includes":"00"}
{"schema":"chinwag.barrier/1","behind":["beta"]}
{"schema":"chinwag.keys/1","keys":[{"key":"k","kind":"set"}],"next":null}
{"schema":"chinwag.write/1","token":"t","holders":2,"of":3,"met":false,"after_ms":1.5,"results":[{"op":"set","key":"a","value":"1"},{"op":"del","key":"a","changed":true},{"op":"incr","key":"n","by":2,"count":9},{"op":"sadd","key":"s","added":1,"size":4},{"op":"srem","key":"s","removed":0,"size":4},{"op":"enable","key":"f"},{"op":"disable","key":"f","changed":false}]}
{"schema":"chinwag.write/1","token":"t","holders":1,"of":1,"met":true,"after_ms":1.5,"results":[{"op":"set","key":"a","value":"1","replaced":[{"preview":"\"2\"","origin":"ada","at_unix_ms":9,"in_history":true}]}]}
{"schema":"chinwag.write/1","token":"t","holders":1,"of":1,"met":true,"after_ms":1.5,"results":[{"op":"del","key":"a","changed":true}],"undo_file":"/d/u.jsonl"}
{"schema":"chinwag.import/1","imported":2,"overwritten":1,"replaced":[{"key":"r","written":{"origin":"ada","at_unix_ms":5}}],"unchanged":3,"kept":{"count":1,"keys":["k"]},"not_in_file":{"count":1,"keys":["n"]},"notes":["a note"],"expired":4,"incomplete":1,"skipped":{"too_large":{"count":1,"keys":["m[f]"]}},"undo_file":"/d/u.jsonl","replication":{"token":"00","holders":2,"of":3,"met":true,"after_ms":1.5,"results":[]}}
{"schema":"chinwag.import/1","snapshot":"2026-12-23-023713","imported":1,"overwritten":0,"unchanged":0,"kept":{"count":0,"keys":[]},"expired":0,"incomplete":0,"skipped":{},"changes":[{"key":"k","present":null,"wanted":{"kind":"flag","on":true}}]}
{"schema":"chinwag.ready/1","name":"alpha","position":"00000000000000a7.9"}
{"schema":"chinwag.ready/1","name":"alpha"}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"merge","value":"hi","origin":"gamma","age_ms":63,"was":["hello"],"concurrent":true}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"del","origin":"gamma","age_ms":63,"was":[],"concurrent":false}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"incr","by":2,"count":3,"origin":"gamma","age_ms":63,"was":[],"concurrent":false}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"del","origin":"gamma","age_ms":63,"was":[],"concurrent":false,"position":"00000000000000a7.9"}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"set","value":"x","origin":"gamma","age_ms":63,"was":[],"concurrent":false}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"sadd","value_base64":"/w==","origin":"gamma","age_ms":63,"was":[],"concurrent":false}
{"schema":"chinwag.change/1","at_unix_ms":9,"key":"k","what":"srem","value":"x","origin":"gamma","age_ms":63,"was":[],"concurrent":false}
{"schema":"chinwag.reset/1","message":"too slow"}
{"schema":"chinwag.event/1","at_unix_ms":9,"level":"info","event":"member.suspect","fields":{"phi":1.5}}
{"schema":"chinwag.log/1","events":[{"at_unix_ms":9,"level":"info","event":"daemon.stopped","fields":{}}],"cursor":"9.0","more":false,"gap":true,"ahead_ms":-3}
{"schema":"chinwag.init/1","overlay":{"name":"home","id":"0123456789abcdef0123456789abcdef"},"name":"ada","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","root":"cwroot-7QX4"}
{"schema":"chinwag.invite/1","token":"cw2home-X","overlay":{"name":"home","id":"0123456789abcdef0123456789abcdef"},"uses":1,"role":"member","expires_unix_ms":600000,"expires_in_s":600,"addresses":[]}
{"schema":"chinwag.connect/1","name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","address":"/ip4/100.64.0.7/tcp/7171","announced":true}
{"schema":"chinwag.join/1","overlay":{"name":"home","id":"0123456789abcdef0123456789abcdef"},"inviter":{"name":"ada","address":"/ip4/192.168.1.20/tcp/7171"},"after_ms":400,"members":2,"keys":14}
{"schema":"chinwag.relays/1","relays":[{"address":"relay.example.org","code":"cwrelay-7QX4","added_by":["ada"],"mail":true,"state":"connected","connected_at":"/ip4/203.0.113.10/udp/7171/quic-v1","rtt_ms":31,"carries":["bob"]}]}
{"schema":"chinwag.relay/1","address":"203.0.113.10:443","code":"cwrelay-7QX4","added_by":[],"mail":true,"state":"unreachable","why":"nothing listens on its port"}
{"schema":"chinwag.lab_cut/1","ids":["12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt"]}
{"schema":"chinwag.leave/1","name":"ada","pid":7,"confirmed":true,"lost_writes":0,"lost_records":0,"archive":"/d/left-q7Vf"}
{"schema":"chinwag.handoff/1","writes":2,"records":0,"is_last_admin":false}
{"schema":"chinwag.stop/1","name":"ada","pid":7}
{"schema":"chinwag.dht_write/1","key":"k","changed":true,"holders":2,"owners":3,"met":true,"offline":["cy"],"after_ms":1.5,"expires_unix_ms":9,"trace":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","rank":1,"owner":true,"after_us":12,"took_us":null,"response":"refused","why":"its disk is busy"}]}
{"schema":"chinwag.dht_cell/1","key":"k","kind":"register","value":"v","expires_unix_ms":null,"after_ms":1.5}
{"schema":"chinwag.dht_positions/1","members":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"alive","position":"4379227c8206dfb9a069d64b5aa8f98261ca7de8c1bfb344dff38998c0f37186"}]}
{"schema":"chinwag.dht_buckets/1","buckets":[{"index":255,"members":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","connected":false}]}]}
{"schema":"chinwag.dht_find/1","record":"/chinwag/cell/k","position":"be42f34eea2d7dacb2e3c443e218060fae6222629ac535f88d251987d347e83e","owners":1,"holders":0,"after_ms":1.5,"asked":[],"lookup":{"cause":"incomplete_list","steps":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","distance_log2":253,"after_us":12,"dialled":true,"answered":true}],"found_owners":["beta"],"list_owners":["ada"]}}
{"schema":"chinwag.dht_find/1","record":"/chinwag/cell/k","position":"be42f34eea2d7dacb2e3c443e218060fae6222629ac535f88d251987d347e83e","owners":3,"holders":1,"after_ms":1.5,"asked":[{"name":"beta","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","rank":1,"owner":true,"after_us":12,"took_us":null,"response":"refused","why":"its disk is busy"}]}
{"schema":"chinwag.dht_blob/1","hash":"abababababababababababababababababababababababababababababababab","holders":3,"owners":5,"after_ms":1.5}
{"schema":"chinwag.files/1","files":[{"name":"f","hash":"abababababababababababababababababababababababababababababababab","bytes":7,"folder":false,"mode":384,"modified_unix_s":4,"copies":2,"held_by":["ada","bob"],"by":"ada","added_unix_ms":5,"expires_unix_ms":null}],"offline":["cy"]}
{"schema":"chinwag.file_put/1","name":"f","hash":"abababababababababababababababababababababababababababababababab","bytes":7,"copies":1,"owners":3,"offline":["cy"],"full":["bob"],"replaced":false,"after_ms":1.5,"expires_unix_ms":9}
{"schema":"chinwag.file_get/1","hash":"abababababababababababababababababababababababababababababababab","bytes":7,"resumed_bytes":0,"concurrent":["abababababababababababababababababababababababababababababababab"],"after_ms":1.5}
{"schema":"chinwag.file_rm/1","name":"f","restorable_until_unix_ms":9,"offline":["cy"]}
{"schema":"chinwag.dht_records/1","records":[{"key":"k","kind":"register","bytes":7,"rank":0,"expires_unix_ms":null,"publisher":"ada"},{"hash":"abababababababababababababababababababababababababababababababab","kind":"blob","bytes":7,"rank":null,"expires_unix_ms":null,"publisher":"ada"}],"next":"c"}
{"schema":"chinwag.services/1","overlay_name":"home","members":[{"name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","self":true,"state":"alive","address":"192.168.1.14","direct":true,"port":7171,"tags":{},"health":{"id":"serfHealth","name":"Serf Health Status","kind":"member","status":"passing","notes":"","output":"pi is online"}}],"instances":[{"member":"pi","member_id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","address":"192.168.1.14","status":"critical","id":"web","name":"web","port":8080,"registered_address":null,"tags":["v2"],"meta":{"rack":"1"},"weights":{"passing":1,"warning":1},"checks":[{"id":"service:web","name":"ping","kind":"tcp","status":"critical","notes":"","output":"connection refused"}]}]}
{"schema":"chinwag.ip/1","name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","self":true,"state":"alive","address":"192.168.1.14","direct":true,"port":7171,"tags":{},"health":{"id":"serfHealth","name":"Serf Health Status","kind":"member","status":"passing","notes":"","output":"pi is online"}}
{"schema":"chinwag.service/1","member":"pi","member_id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","address":"192.168.1.14","status":"critical","id":"web","name":"web","port":8080,"registered_address":null,"tags":["v2"],"meta":{"rack":"1"},"weights":{"passing":1,"warning":1},"checks":[{"id":"service:web","name":"ping","kind":"tcp","status":"critical","notes":"","output":"connection refused"}]}
{"schema":"chinwag.answers/1","key":"k","result":"inconclusive","members":[{"name":"ada","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"alive","answer":"value","digest":"9c1fa07e6d0caaa21f034776ddd8c7d1","preview":"5"},{"name":"pi","id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","state":"down","answer":"offline","last_seen_unix_ms":9}]}
{"schema":"chinwag.deregistered/1","id":"web"}
{"schema":"chinwag.error/1","kind":"no_such_key","message":"no such key: greting","because":["14 keys are known"],"try":["chinwag get greeting"],"exit":1}
{"schema":"chinwag.runtime/1","name":"alpha","pid":7,"socket":"/r/alpha.sock","data":"/r/data","overlay":null,"id":"12D3KooWAHoEkEqnKzM5PXFygh2movVBCSX3k8tDsT2cneU68Gyt","addresses":["/ip4/127.0.0.1/tcp/7171"]}"#;

#[test]
fn each_reply_round_trips_its_golden_json() {
    let mut schemas = schema::SCHEMAS.to_vec();
    for text in REPLIES.lines() {
        let schema = text.split('"').nth(3).unwrap();
        schemas.retain(|other| *other != schema);
        assert_eq!(schema::rewritten(schema, text), text);
        let newer = text.replacen('{', r#"{"of_a_later_version":[1],"#, 1);
        assert_eq!(schema::rewritten(schema, &newer), text, "new fields are passed over");
    }
    assert!(schemas.is_empty(), "without a text: {schemas:?}");
}

#[test]
fn a_cell_parses_without_its_schema_field() {
    let line = br#"{"key":"k","kind":"counter","count":"-9223372036854775809"}"#;
    let count = i128::from(i64::MIN) - 1;
    assert_eq!(from_json::<Cell>(line), Ok(Cell::new("k", Content::counter(count))));
    let foreign = from_json::<Cell>(br#"{"schema":"chinwag.keys/1","keys":[]}"#).unwrap_err();
    assert_eq!(foreign, "it is chinwag.keys/1, and chinwag.cell/1 was expected");
}

#[test]
fn an_applied_op_is_displayed_as_its_json_tag() {
    for text in REPLIES.lines().filter(|text| text.contains("chinwag.change/1")) {
        let what = from_json::<Change>(text.as_bytes()).unwrap().what;
        assert!(text.contains(&format!(r#""what":"{what}""#)), "{text}");
    }
}

#[test]
fn requests_round_trip_and_reject_unknown_fields() {
    let text = r#"{"ops":[{"op":"set","key":"a","value":"1"},{"op":"set","key":"a","value_base64":"/w=="},{"op":"del","key":"a"},{"op":"del","key":"a","kind":"counter"},{"op":"incr","key":"n","by":-2},{"op":"sadd","key":"s","elements":["x"]},{"op":"srem","key":"s","elements":[{"base64":"/w=="}]},{"op":"enable","key":"f"},{"op":"disable","key":"f"}],"wait":2,"timeout_ms":500}"#;
    assert_eq!(serde_json::to_string(&WriteRequest::from_json(text.as_bytes()).unwrap()).unwrap(), text);

    let refused = |text: &str| serde_json::from_str::<WriteRequest>(text).unwrap_err().to_string();
    assert!(refused(r#"{"ops":[],"wiat":"all"}"#).contains("wiat"), "a typo in a request is not passed over");
    assert!(refused(r#"{"ops":[{"op":"set","key":"a"}]}"#).contains("missing field `value`"));
    assert!(refused(r#"{"ops":[{"op":"jump","key":"a"}]}"#).contains("jump"));
    assert!(refused(r#"{"ops":[],"wait":"some"}"#).contains("majority"));
    assert!(refused(r#"{"ops":[],"wait":-1}"#).contains("majority"));
    for (text, wait) in [("null", None), ("\"all\"", Some(Wait::All)), ("\"majority\"", Some(Wait::Majority))]
    {
        let parsed: WriteRequest = serde_json::from_str(&format!(r#"{{"ops":[],"wait":{text}}}"#)).unwrap();
        assert_eq!(parsed.wait, wait);
    }

    let empty: InviteRequest = serde_json::from_str("{}").unwrap();
    assert_eq!(empty, InviteRequest::default());
    let join: JoinRequest = serde_json::from_str(r#"{"token":"t"}"#).unwrap();
    assert_eq!(join, JoinRequest { token: "t".into(), timeout_ms: None });
    assert!(serde_json::from_str::<InitRequest>(r#"{"name":"Not a name"}"#).is_err());
}

#[test]
fn dht_writes_round_trip() {
    for op in [r#""op":"set","value":"v""#, r#""op":"set","value_base64":"/w==""#, r#""op":"del""#] {
        let text = format!(r#"{{"key":"k",{op},"ttl_ms":5,"wait":2,"trace":true}}"#);
        assert_eq!(serde_json::to_string(&DhtWrite::from_json(text.as_bytes()).unwrap()).unwrap(), text);
    }
}

proptest::proptest! {
    /// Arbitrary input is parsed or rejected without a panic, and parsed requests round-trip.
    #[test]
    fn parsers_never_panic_and_requests_round_trip(
        noise in ".{0,60}",
        op in "(set|del|incr|sadd|srem|x)",
        field in "(value|value_base64|by|kind|elements|k)",
        value in "(1|-7|null|\"\"|\"/w==\"|\"?\"|\\[\"a\",\\{\"base64\":\"/w==\"\\}\\]|\\[\\[\\]\\]|1e999|18446744073709551616)",
    ) {
        let request = format!(r#"{{"ops":[{{"op":"{op}","key":"k","{field}":{value}}}],"wait":{value}}}"#);
        let write = format!(r#"{{"op":"{op}","key":"k","{field}":{value},"wait":{value}}}"#);
        for text in [&noise, &request, &write] {
            if let Ok(request) = WriteRequest::from_json(text.as_bytes()) {
                let again = serde_json::to_vec(&request).unwrap();
                assert_eq!(WriteRequest::from_json(&again), Ok(request));
            }
            if let Ok(request) = crate::DhtWrite::from_json(text.as_bytes()) {
                let again = serde_json::to_vec(&request).unwrap();
                assert_eq!(crate::DhtWrite::from_json(&again), Ok(request));
            }
            let _ = serde_json::from_str::<crate::runtime::Entry>(text);
            let _ = (text.parse::<Digest>(), text.parse::<BlobHash>(), text.parse::<Wait>());
        }
    }
}
