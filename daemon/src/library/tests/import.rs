//! Imports, restores, and deletes with an undo file.
//!
//! An export consists of the cells of the HTTP API, so these tests use its types instead of the library's.

use super::*;
use crate::ops::data::import::{ImportWriter, Record};
use chinwag_api::{
    Cell, CellsQuery, Content, ImportQuery, Imported, Operation, WriteOp, WriteReply, WriteRequest, export,
    from_json,
};
use chinwag_base::limits::{
    IMPORT_JSON_VALUES_MAX, IMPORT_NAMED_KEYS_MAX, IMPORT_STRING_BYTES_MAX, IMPORTS_MAX, MAP_FIELDS_MAX,
    VALUE_BYTES_MAX,
};
use std::path::Path;

fn register(key: impl Into<String>, value: &str) -> Cell {
    Cell::new(key, Content::Register { value: value.into(), siblings: Vec::new() })
}

fn counter(key: &str, count: i128) -> Cell {
    Cell::new(key, Content::counter(count))
}

fn set_of(key: &str, count: usize) -> Cell {
    Cell::new(key, Content::Set { elements: (0..count).map(|n| format!("{n:04}").into()).collect() })
}

fn map(key: &str, fields: impl IntoIterator<Item = Cell>) -> Cell {
    Cell::new(key, Content::Map { fields: fields.into_iter().map(|cell| (cell.key, cell.content)).collect() })
}

fn registers(count: usize) -> Vec<Cell> {
    (0..count).map(|n| register(format!("k{n}"), "v")).collect()
}

fn options(existing: Existing) -> ImportQuery {
    ImportQuery { existing, ..ImportQuery::default() }
}

async fn import(node: &Node, cells: &[Cell], existing: Existing) -> Result<Imported> {
    import_bytes(node, export::encode(cells).as_bytes(), options(existing)).await
}

async fn import_bytes(node: &Node, bytes: &[u8], query: ImportQuery) -> Result<Imported> {
    let body = futures::stream::iter([Ok(bytes.to_vec().into())]);
    crate::ops::data::import::import(node.state(), query, body).await
}

fn without_versions(cells: impl IntoIterator<Item = Cell>) -> Vec<Cell> {
    cells.into_iter().map(|cell| Cell { version: None, ..cell }).collect()
}

async fn stored(node: &Node) -> Vec<Cell> {
    let engine = node.state().engine().await.unwrap();
    let mut query = CellsQuery::default();
    let mut cells = Vec::new();
    loop {
        let page = crate::ops::keys::read::cells_of(&engine, query.clone()).await.unwrap();
        cells.extend(page.cells);
        query.cursor = page.next;
        if query.cursor.is_none() {
            return without_versions(cells);
        }
    }
}

fn read_export(path: &Path) -> Vec<Cell> {
    let text = std::fs::read_to_string(path).unwrap();
    without_versions(text.lines().map(|line| from_json(line.as_bytes()).unwrap()))
}

fn undo_files(node: &Node) -> usize {
    crate::ops::data::undo::list(node.state().data_dir().path(), "replaced-by-").len()
}

fn skipped(done: &Imported) -> Vec<(SkipReason, String)> {
    done.skipped.iter().map(|(reason, list)| (*reason, list.keys.join(" "))).collect()
}

async fn write_concurrently(node: &Node, ops: impl IntoIterator<Item = Operation>) {
    let ops = ops.into_iter().map(|op| Operation { concurrent: true, ..op }).collect();
    let body = serde_json::to_string(&WriteRequest { ops, ..WriteRequest::default() }).unwrap();
    assert_eq!(http_error(node, "POST", paths::WRITE, &body).await, None);
}

fn four_lines() -> Vec<Cell> {
    vec![register("a", "1"), counter("b", 2), set_of("c", 1), counter("d", u64::MAX.into())]
}

#[tokio::test]
async fn new_keys_are_imported_whatever_existing_says() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let user = map(
        "user",
        [map("address", [register("city", "rome")]), Cell::new("on", Content::Flag { on: true })],
    );
    let lines = [four_lines(), vec![user]].concat();
    for existing in [Existing::Fail, Existing::Skip, Existing::Overwrite, Existing::AddType] {
        let done = import(&ada, &lines, existing).await.unwrap();
        assert_eq!((done.imported, done.overwritten, done.is_complete()), (5, 0, true));
        assert_eq!(stored(&ada).await, lines);
        ada.batch(lines.iter().map(|line| ada.del(&line.key))).await.unwrap();
    }
    ada.stop().await;
}

#[tokio::test]
async fn an_existing_key_fails_its_whole_batch_or_is_kept_or_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let set = |key: &str| WriteOp::Set { key: key.into(), value: "in the way".into() }.into();
    write_concurrently(&ada, [set("b"), set("c"), WriteOp::Incr { key: "c".into(), by: 1 }.into()]).await;

    let error = import(&ada, &four_lines(), Existing::Fail).await.unwrap_err();
    assert_eq!(
        (error.kind, error.message.as_str()),
        (ErrorKind::ConditionFailed, "line 2: b already exists")
    );
    assert_eq!(error.because, ["it is a register with one value", "lines 1 to 4 were not written"]);
    let foreseen = ada.import(export::encode(&four_lines()).as_bytes()).dry_run().await.unwrap_err();
    assert_eq!(foreseen.message, error.message);
    assert_eq!(ada.keys("*").await.unwrap(), ["b", "c"]);

    let done = import(&ada, &four_lines(), Existing::Skip).await.unwrap();
    assert_eq!((done.imported, done.kept.keys), (2, vec!["b".into(), "c".into()]));
    assert_eq!(text(&ada, "b").await.as_deref(), Some("in the way"));

    let done = import(&ada, &four_lines(), Existing::Overwrite).await.unwrap();
    assert_eq!((done.imported, done.overwritten, done.unchanged), (2, 2, 2));
    assert_eq!((stored(&ada).await, undo_files(&ada)), (four_lines(), 0));
    ada.stop().await;
}

#[tokio::test]
async fn a_large_set_or_a_map_exists_even_if_it_shares_no_value_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.batch([ada.sadd("s", "x"), ada.set("m", "v").field("old")]).await.unwrap();
    let before = stored(&ada).await;
    let lines = [register("a", "1"), map("m", [counter("new", 1)]), set_of("s", 600), register("t", "2")];
    let error = import(&ada, &lines, Existing::Fail).await.unwrap_err();
    assert_eq!(error.message, "line 2: m already exists");
    let done = import(&ada, &lines, Existing::Skip).await.unwrap();
    assert_eq!((done.imported, done.kept.count), (2, 2));
    assert_eq!(stored(&ada).await[1..3], before);
    assert_eq!(import(&ada, &lines, Existing::Overwrite).await.unwrap().overwritten, 2);
    assert_eq!(stored(&ada).await, lines);
    ada.stop().await;
}

#[tokio::test]
async fn a_conflict_of_all_types_is_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let flag = Cell::new("k", Content::Flag { on: true });
    let types = [register("k", "v"), counter("k", 1), set_of("k", 1), flag, map("k", [counter("f", 1)])];
    assert_eq!(import(&ada, &types, Existing::AddType).await.unwrap().imported, 5);
    assert_eq!(stored(&ada).await[0].content.types().len(), 5);
    assert!(import(&ada, &[set_of("k", 2)], Existing::Overwrite).await.unwrap().is_complete());
    assert_eq!(stored(&ada).await, [set_of("k", 2)]);
    ada.stop().await;
}

#[tokio::test]
async fn a_key_that_another_client_writes_during_an_import_keeps_that_value() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    for (existing, key) in [(Existing::Skip, "a"), (Existing::Overwrite, "a"), (Existing::Overwrite, "b")] {
        let query = options(existing);
        let other = format!("{existing:?}/{key}");
        let mut import = ImportWriter::without_file(ada.state(), &query);
        let lines = [map(key, [counter("imported", 1)]), register(&other, "v")];
        import.plan(lines.map(|cell| Record { line: 1, cell, skipped: None }).into()).await.unwrap();
        ada.incr(key, 1).field("newer").await.unwrap();
        let newer = ada.get(key).await;
        import.flush().await.unwrap();
        let done = import.finish();
        assert_eq!((ada.get(key).await, text(&ada, &other).await.as_deref()), (newer, Some("v")));
        match existing {
            Existing::Skip => assert_eq!(done.kept.keys, [key]),
            _ => assert_eq!(skipped(&done), [(SkipReason::Changed, key.into())]),
        }
        assert_eq!((done.imported, done.is_complete()), (1, existing == Existing::Skip));
    }
    ada.stop().await;
}

#[tokio::test]
async fn an_unmet_wait_is_reported_also_when_the_import_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    let file = export::encode(&registers(300));
    let waiting = |wait| ada.import(file.as_bytes()).existing(Existing::Skip).wait(wait);
    assert_eq!(waiting(Wait::Members(3)).await.unwrap_err().kind, ErrorKind::BadRequest);
    assert_eq!(stored(&ada).await, []);
    bob.stop().await;
    assert_eq!(waiting(Wait::All).await.unwrap_err().kind, ErrorKind::WaitNotMet);
    assert_eq!(stored(&ada).await.len(), 300);
    let (status, body) = http(&ada, "POST", "/v1/import?existing=skip&wait=all", &file).await;
    assert!(
        status == 202 && body.contains(r#""unchanged":300"#) && body.contains(r#""met":false"#),
        "{body}"
    );
    ada.stop().await;
}

#[tokio::test]
async fn the_library_and_the_api_skip_a_counter_while_a_member_is_off() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    assert!(import(&ada, &[counter("kept", 1)], Existing::Fail).await.unwrap().is_complete());
    bob.stop().await;

    let types = vec![register("", "v").content, counter("", 1).content];
    let lines = [
        Cell::new("conflict", Content::Conflict { contents: types }),
        counter("kept", 2),
        map("map", [map("inner", [counter("n", 1)]), register("name", "v")]),
        register("plain", "v"),
    ];
    let file = export::encode(&lines);
    let overwrite = || ada.import(file.as_bytes()).existing(Existing::Overwrite);
    for import in [overwrite().dry_run(), overwrite().force()] {
        let done = import.await.unwrap();
        assert_eq!(done.imported, 1);
        assert_eq!(done.skipped[&SkipReason::Counter], ["conflict", "kept", "map"]);
    }
    assert_eq!(stored(&ada).await, [counter("kept", 1), register("plain", "v")]);
    assert_eq!(ada.import(file.as_bytes()).await.unwrap_err().message, "line 2: kept already exists");

    let (status, body) = http(&ada, "POST", "/v1/import?existing=skip", &file).await;
    assert!(status == 202 && body.contains(r#""counter":{"count":2,"keys":["conflict","map"]}"#), "{body}");
    assert_eq!(http(&ada, "POST", "/v1/import?existing=skip&counters", &file).await.0, 200);
    assert_eq!(overwrite().counters().await.unwrap().overwritten, 1);
    assert_eq!(stored(&ada).await, lines);
    ada.stop().await;
}

#[tokio::test]
async fn a_counter_in_this_members_unsent_keys_is_imported_once_while_a_member_is_off() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    bob.stop().await;
    let file = export::encode(&[counter("n", 7)]);
    std::fs::write(ada.state().data_dir().path().join("unsent-0a1b2c3d.jsonl"), &file).unwrap();
    assert_eq!(ada.import(file.as_bytes()).await.unwrap().imported, 1);
    ada.del("n").await.unwrap();
    assert_eq!(ada.import(file.as_bytes()).await.unwrap().skipped[&SkipReason::Counter], ["n"]);
    ada.stop().await;
}

#[tokio::test]
async fn reformatted_lines_count_as_unverified_and_an_invalid_last_line_is_no_cut() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let file = export::encode(&registers(3));
    let import = async |text: &str| ada.import(text.as_bytes()).existing(Existing::Skip).partial().await;
    assert_eq!(import(&file).await.unwrap().unverified, 0);
    assert_eq!(import(&file.replace("\":", "\": ")).await.unwrap().unverified, 3);
    let added = format!(r#"{file}{{"key":"k","kind":"flag","on":true,"ttl_ms":1}}"#);
    assert_eq!(import(&added).await.unwrap_err().message, "line 4: this is not a line of an export");
    ada.stop().await;
}

#[tokio::test]
async fn expired_and_ephemeral_values_are_not_imported() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let expiring = |key, unix_ms| Cell { expires_unix_ms: unix_ms, ..register(key, "v") };
    let here = Cell { ephemeral: true, ..register("here", "v") };
    let year_10000 = 253_402_300_800_000;
    let lines =
        [expiring("gone", Some(1_000)), here, expiring("stays", None), expiring("lent", Some(year_10000))];
    let (status, body) = http(&ada, "POST", paths::IMPORT, &export::encode(&lines)).await;
    let done: Imported = from_json(body.as_bytes()).unwrap();
    assert_eq!((status, done.imported, done.expired, done.incomplete), (202, 2, 1, 1));
    assert_eq!(skipped(&done), [(SkipReason::Ephemeral, "here".into())]);
    let terms: Vec<_> =
        stored(&ada).await.into_iter().map(|cell| (cell.key, cell.expires_unix_ms.is_some())).collect();
    assert_eq!(terms, [("lent".into(), true), ("stays".into(), false)]);

    let many = vec![lines[1].clone(); IMPORT_NAMED_KEYS_MAX + 1];
    let list = &import(&ada, &many, Existing::Fail).await.unwrap().skipped[&SkipReason::Ephemeral];
    assert_eq!((list.count as usize, list.keys.len()), (many.len(), IMPORT_NAMED_KEYS_MAX));
    ada.stop().await;
}

#[tokio::test]
async fn a_damaged_truncated_or_empty_export_is_refused_before_any_write() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let whole = export::encode(&registers(600));
    let lines = whole.split_inclusive('\n').take(599).collect::<String>();
    let within_line = &whole[..whole.len() - 9];
    let partial = ImportQuery { partial: true, ..options(Existing::Skip) };
    for (file, options, expected) in [
        ("", ImportQuery::default(), "the input has no keys"),
        (&lines, ImportQuery::default(), "the file is incomplete"),
        (within_line, ImportQuery::default(), "the file is incomplete"),
        (&whole.replace("k577\"", "k578\""), partial.clone(), "line 578: the file is damaged"),
    ] {
        let error = import_bytes(&ada, file.as_bytes(), options).await.unwrap_err();
        assert_eq!((error.message.as_str(), error.exit().code()), (expected, 1));
    }
    let broken_off = futures::stream::iter([Ok(whole.clone().into()), Err(Error::new(ErrorKind::Gone, ""))]);
    assert!(crate::ops::data::import::import(ada.state(), partial.clone(), broken_off).await.is_err());
    assert_eq!(stored(&ada).await, []);

    assert_eq!(ada.import(lines.as_bytes()).partial().await.unwrap().imported, 599);
    assert_eq!(import_bytes(&ada, within_line.as_bytes(), partial).await.unwrap().unchanged, 599);
    ada.stop().await;
}

#[tokio::test]
async fn a_line_with_too_many_values_is_refused_before_it_is_parsed() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let zeros = "0,".repeat(IMPORT_JSON_VALUES_MAX);
    let valid = export::encode(&registers(1));
    for (file, expected) in [
        (format!(r#"{valid}{{"key":"k","kind":"set","elements":[{zeros}0]}}"#), "line 2: a line has at most"),
        (format!("[\n{zeros}\n0]"), "an export of Consul has at most"),
    ] {
        let error = import_bytes(&ada, file.as_bytes(), ImportQuery::default()).await.unwrap_err();
        assert!(error.kind == ErrorKind::TooLarge && error.message.starts_with(expected), "{error}");
    }
    assert_eq!(stored(&ada).await, []);
    ada.stop().await;
}

#[tokio::test]
async fn a_huge_string_is_refused_before_it_is_parsed() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let huge = "v".repeat(IMPORT_STRING_BYTES_MAX + 1);
    for file in [format!(r#"{{"key":"k","kind":"register","value":"{huge}"}}"#), format!(r#"["{huge}"]"#)] {
        let error = ada.import(file.as_bytes()).await.unwrap_err();
        assert!(error.message.contains("a JSON string has more than"), "{error}");
    }
    ada.stop().await;
}

#[tokio::test]
async fn a_document_is_read_only_up_to_its_limit() {
    const PIECE_BYTES: usize = 1 << 20;
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let mut read = 0;
    let endless = futures::stream::repeat_with(|| {
        read += PIECE_BYTES;
        Ok(vec![b' '; PIECE_BYTES].into())
    });
    let format = Some(chinwag_api::ImportFormat::Json);
    let query = ImportQuery { format, prefix: Some("cfg/".into()), ..ImportQuery::default() };
    let refusal = crate::ops::data::import::import(ada.state(), query, endless).await.unwrap_err();
    assert_eq!(
        (refusal.kind, read),
        (ErrorKind::TooLarge, chinwag_base::limits::IMPORT_LINE_BYTES_MAX + PIECE_BYTES)
    );
    ada.stop().await;
}

#[tokio::test]
async fn a_line_with_too_many_values_is_imported_by_force() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    // The values are in a field that the import doesn't write, so that the test is quick.
    let zeros = "0,".repeat(IMPORT_JSON_VALUES_MAX);
    let file = format!(r#"{{"key":"k","kind":"register","value":"v","lines":[{zeros}0]}}"#);

    let refusal = import_bytes(&ada, file.as_bytes(), ImportQuery::default()).await.unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::TooLarge);
    let forced = ImportQuery { force: true, ..ImportQuery::default() };
    assert!(import_bytes(&ada, file.as_bytes(), forced).await.unwrap().is_complete());
    ada.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_map_with_the_most_fields_of_the_largest_size_is_imported() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    // Within a string, a comma begins no JSON value.
    let value = ",".repeat(VALUE_BYTES_MAX);
    let line = [map("large", (0..MAP_FIELDS_MAX).map(|n| register(n.to_string(), &value)))];
    assert!(import(&ada, &line, Existing::Fail).await.unwrap().is_complete());
    assert!(stored(&ada).await == line);
    ada.stop().await;
}

#[tokio::test]
async fn a_consul_export_is_imported_and_its_skipped_parts_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let pair = |key: &str, flags: u64, value: &str| {
        format!("\t{{\n\t\t\"key\": \"{key}\",\n\t\t\"flags\": {flags},\n\t\t\"value\": \"{value}\"\n\t}}")
    };
    let import = async |pairs: &[String]| {
        import_bytes(&ada, format!("[\n{}\n]\n", pairs.join(",\n")).as_bytes(), ImportQuery::default()).await
    };

    let done =
        import(&[pair("app/", 0, ""), pair("app/colour", 0, "Ymx1ZQ=="), pair("bin", 0, "/wA=")]).await;
    assert!(done.unwrap().is_complete());
    let bin = Cell::new("bin", Content::Register { value: vec![0xff, 0].into(), siblings: Vec::new() });
    assert_eq!(stored(&ada).await, [register("app/", ""), register("app/colour", "blue"), bin]);

    let done =
        import(&[pair("a\\tb", 0, ""), pair("large", 0, &"AAAA".repeat(22_000)), pair("lock", 42, "")])
            .await
            .unwrap();
    assert_eq!((done.imported, done.incomplete), (1, 3));
    let reasons = [
        (SkipReason::TooLarge, "large"),
        (SkipReason::InvalidKey, "a\tb"),
        (SkipReason::ConsulFlags, "lock"),
    ];
    assert_eq!(skipped(&done), reasons.map(|(reason, key)| (reason, key.into())));

    let error = import(&[pair("good", 0, ""), pair("bad", 0, "?")]).await.unwrap_err();
    assert!(
        error.kind == ErrorKind::BadRequest && error.message.contains("not the output of `consul kv export`")
    );
    let own_lines = import(&[r#"{"key":"a","kind":"register","value":"blue"}"#.into()]).await;
    assert_eq!(own_lines.unwrap_err().kind, ErrorKind::BadRequest);
    assert_eq!(import(&[]).await.unwrap_err().message, "the input has no keys");
    assert_eq!(stored(&ada).await.len(), 4);
    ada.stop().await;
}

#[tokio::test]
async fn a_consul_pair_needs_no_value_and_may_come_from_the_http_api() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let exported = r#"[{"key":"app/","flags":0}]"#;
    let listed = r#"[
        {"LockIndex":1,"Key":"app/a","Flags":0,"Value":"Ymx1ZQ==","Session":"s","CreateIndex":5,"ModifyIndex":6},
        {"LockIndex":0,"Key":"app/b","Flags":0,"Value":null,"CreateIndex":7,"ModifyIndex":7}
    ]"#;
    for text in [exported, listed] {
        let with_bom = format!("\u{feff}{text}");
        assert!(ada.import(with_bom.as_bytes()).await.unwrap().skipped.is_empty());
    }
    assert_eq!(stored(&ada).await, [register("app/", ""), register("app/a", "blue"), register("app/b", "")]);
    ada.stop().await;
}

#[tokio::test]
async fn a_document_is_imported_whole_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    // The mistake is behind the first batch.
    let mut text: String = (0..300).map(|number| format!("K{number}=v\n")).collect();
    text += "BAD=\"open";
    let error =
        ada.import(text.as_bytes()).document(chinwag_api::ImportFormat::Env, "cfg/").await.unwrap_err();
    assert!(error.message.starts_with("line 301: "), "{error}");
    assert_eq!(stored(&ada).await, []);

    assert_eq!(http(&ada, "POST", "/v1/import?format=json&prefix=cfg", r#"{"db":{"port":1}}"#).await.0, 200);
    assert_eq!(http(&ada, "POST", "/v1/import?prefix=cfg", "{}").await.0, 400);
    assert_eq!(http(&ada, "POST", "/v1/import?format=env&snapshot=latest", "").await.0, 400);
    assert_eq!(stored(&ada).await, [register("cfg/db/port", "1")]);
    ada.stop().await;
}

#[tokio::test]
async fn a_restore_saves_all_overwritten_values_in_one_file() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    assert!(import(&ada, &registers(300), Existing::Fail).await.unwrap().is_complete());
    let old = stored(&ada).await;
    let name = crate::ops::data::snapshots::take(ada.state()).await.unwrap().name;
    ada.batch(old.iter().map(|cell| ada.set(&cell.key, "new"))).await.unwrap();
    let new = stored(&ada).await;
    let restore = |snapshot| ada.restore(snapshot).only("k*").existing(Existing::Overwrite).with_undo();
    assert_eq!(restore("latest").only("other").await.unwrap_err().kind, ErrorKind::NoSuchKey);
    assert_eq!(stored(&ada).await, new);
    let done = restore("latest").only(&old[0].key).await.unwrap();
    assert_eq!((done.snapshot, stored(&ada).await), (Some(name), old));
    assert_eq!(read_export(&done.undo_file.unwrap()), new);

    assert_eq!(restore("../identity.key").await.unwrap_err().kind, ErrorKind::NotFound);
    assert_eq!(http(&ada, "POST", "/v1/import?snapshot=latest", "{}").await.0, 400);
    ada.stop().await;
}

#[tokio::test]
async fn an_evicted_node_cannot_import_and_keeps_no_undo_file() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    bob.wait_for_write(&ada.set("k", "v").await.unwrap().token, MINUTE).await.unwrap();
    assert_eq!(http_error(&ada, "POST", paths::EVICT, r#"{"member":"bob"}"#).await, None);
    wait_until(async || bob.members().await.is_err()).await;
    let same = [register("k", "v")];
    let refused = import(&bob, &same, Existing::Skip).await;
    assert_same_error(&bob, refused, ErrorKind::NotMember, paths::IMPORT, &export::encode(&same)).await;
    assert_eq!(bob.del("k").with_undo().await.unwrap_err().kind, ErrorKind::NotMember);
    assert_eq!(undo_files(&bob), 0);
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn imports_beyond_the_limit_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let (_open, pipes): (Vec<_>, Vec<_>) = (0..=IMPORTS_MAX).map(|_| tokio::io::duplex(1)).unzip();
    let imports = pipes.into_iter().map(|pipe| ada.import(pipe).into_future());
    assert_eq!(futures::future::select_all(imports).await.0.unwrap_err().kind, ErrorKind::Busy);
    assert!(import(&ada, &registers(1), Existing::Fail).await.is_ok());
    ada.stop().await;
}

#[tokio::test]
async fn an_undo_file_has_exactly_the_deleted_values() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let lines = [register("a", "1"), register("b", "2"), register("c", "3"), counter("c", 4)];
    assert!(import(&ada, &lines, Existing::AddType).await.unwrap().is_complete());
    let before = stored(&ada).await;

    let value = |value: &str| Condition::Value(value.into());
    let refused = ada.del("a").only_if(value("other")).with_undo().await;
    assert_eq!(refused.unwrap_err().kind, ErrorKind::ConditionFailed);
    for nothing in [ada.del("absent"), ada.del("a").only_kind(CellKind::Set)] {
        assert_eq!(nothing.with_undo().await.unwrap().undo_file, None);
    }
    let deletes_nothing = ada.batch([ada.set("m", "v").field("f"), ada.del("m").field("f"), ada.del("m")]);
    assert_eq!(deletes_nothing.with_undo().await.unwrap().undo_file, None);
    assert_eq!(undo_files(&ada), 0);

    let deletes = [ada.del("a").only_if(value("1")).with_undo(), ada.del("c").only_kind(CellKind::Counter)];
    let first = ada.batch(deletes).await.unwrap().undo_file.unwrap();
    let without_increments = Cell { includes: Some("00".into()), ..counter("c", 4) };
    assert_eq!(read_export(&first), [register("a", "1"), without_increments]);
    let reply: WriteReply =
        from_json(http(&ada, "DELETE", "/v1/keys/b?undo", "").await.1.as_bytes()).unwrap();
    for file in [first, reply.undo_file.unwrap()] {
        let file = tokio::fs::File::open(file).await.unwrap();
        assert!(ada.import(file).existing(Existing::AddType).await.unwrap().skipped.is_empty());
    }
    assert_eq!(stored(&ada).await, before);
    ada.stop().await;
}

#[tokio::test]
async fn a_delete_continues_only_an_undo_file_of_this_daemon() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.batch([ada.set("a", "1"), ada.set("b", "2")]).await.unwrap();
    let file = ada.del("a").with_undo().await.unwrap().undo_file.unwrap();
    let delete_b = async |path: &Path, condition: Option<&str>| {
        let body =
            serde_json::json!({"ops": [{"op": "del", "key": "b", "if": condition}], "undo_file": path});
        http(&ada, "POST", paths::WRITE, &body.to_string()).await.0
    };
    let outside = dir.path().join(file.file_name().unwrap());
    for path in
        [&outside, &file.with_file_name("identity.key"), &file.with_file_name("replaced-by-del-0.jsonl")]
    {
        assert_eq!(delete_b(path, None).await, 400, "{path:?}");
    }
    assert!(!outside.exists());
    assert_eq!((delete_b(&file, Some("absent")).await, delete_b(&file, None).await), (412, 200));
    assert_eq!(read_export(&file), [register("a", "1"), register("b", "2")]);
    ada.stop().await;
}
