use super::*;
use ImportFormat::{Env, Json};

const VALUES_MAX: usize = 100;

/// Each record as `LINE KEY=VALUE`.
fn read(format: ImportFormat, text: impl AsRef<[u8]>) -> Result<Vec<String>, String> {
    let mut records = Vec::new();
    let mut take = |Record { line, cell, .. }| {
        records.push(format!("{line} {}={}", cell.key, cell.content.text().unwrap()));
        true
    };
    let document = Document { format, prefix: String::new() };
    document.read(text.as_ref(), VALUES_MAX, &mut take).map_err(|failure| failure.to_string())?;
    Ok(records)
}

#[track_caller]
fn assert_refused(format: ImportFormat, text: impl AsRef<[u8]>, reason: &str) {
    let error = read(format, text).unwrap_err();
    assert!(error.contains(reason) && error.contains("nothing was written"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn a_file_from_windows_is_read_like_the_clean_one() {
    let env = "# note\nA='x\ny'\n\nB=é\n";
    let json = "{\n\"a\": [1,\n2],\n\n\"b\": \"é\"}\n";
    for (format, clean, expected) in
        [(Env, env, ["2 A=x\ny", "5 B=é"]), (Json, json, ["2 a=[1,\n2]", "5 b=é"])]
    {
        let crlf = clean.replace('\n', "\r\n");
        for text in [clean, clean.trim_end(), &crlf, crlf.trim_end(), &format!("\u{feff}{crlf}")] {
            assert_eq!(read(format, text).unwrap(), expected, "{text:?}");
        }
    }
    assert_eq!(read(Env, "A=1\n\u{feff}B='2'\r\n\r\nC=3\r\n").unwrap(), ["1 A=1", "2 B=2", "4 C=3"]);
}

#[test]
fn a_mistake_in_an_env_file_is_named_without_the_value() {
    for (text, reason) in [
        ("A=1\nhunter2\nB=2", "line 2: NAME=VALUE is expected"),
        ("A=1\nPS4=hunter2", "line 2: PS4 does not fit a .env file"),
        ("A='`\\hunter2'", "a backtick beside"),
        ("A\0=\0", "NUL byte"),
    ] {
        assert_refused(Env, text, reason);
    }
    assert_refused(Env, b"A=1\nB=caf\xe9", "line 2 is not UTF-8 text");
}

#[test]
fn nesting_becomes_slashes_and_other_values_keep_their_spelling() {
    let text = r#"{"db": {"host": "a\u00e9\n", "port": 1.10, "tls": {"on": true}},
        "id": 123456789012345678901234567890, "list": [1, {"a": "b"}], "none": null, "empty": { }}"#;
    let expected = [
        "1 db/host=aé\n",
        "1 db/port=1.10",
        "1 db/tls/on=true",
        "2 id=123456789012345678901234567890",
        r#"2 list=[1, {"a": "b"}]"#,
        "2 none=null",
        "2 empty={ }",
    ];
    assert_eq!(read(Json, text).unwrap(), expected);
}

#[test]
fn only_an_object_with_nesting_or_types_has_a_note() {
    for (text, notes) in [(r#"{"a/b": "1"}"#, 0), (r#"{"a": {"b": "1"}}"#, 1), (r#"{"a": false, "b": 1}"#, 1)]
    {
        assert_eq!(json::parse(text, VALUES_MAX, &mut |_| Ok(())).unwrap().len(), notes, "{text}");
    }
}

#[test]
fn a_mistake_in_a_json_object_is_named_without_the_value() {
    for (text, reason) in [
        ("", "it is empty"),
        (r#""hunter2""#, "it is a single value"),
        ("[]", "it is a list"),
        (r#"{"schema":"chinwag.cell/1","key":"a"}"#, "it is an export of chinwag"),
        (r#"{"a": "hunter2""#, "ends too early"),
        ("{}\n{}", "trailing characters (line 2"),
        ("{\n  // note\n}", "JSON has no comments"),
        ("{\"a\": 1,\n}", "no comma after the last value"),
        ("{'a': 1}", "only double quotes"),
        ("```json\n{}\n```", "code fence"),
        (r#"{"a": NaN}"#, "no NaN"),
        (r#"{"a": 1, "a": 2}"#, "a is set twice"),
        ("{\"a/b\": 1,\n\"a\": {\"b\": 2}}", "line 2: a/b is set twice, first in line 1"),
        (r#"{"a": "hunter2\ud800"}"#, "surrogate"),
        (r#"{"": 1}"#, "a key needs at least one character"),
        (r#"{"a\tb": 1}"#, "no control characters"),
        (r#"{"_files": {"a": 1}}"#, "reserved"),
    ] {
        assert_refused(Json, text, reason);
    }
}

#[test]
fn each_limit_of_a_document_is_enforced() {
    let nested = |depth: usize| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
    assert!(read(Json, nested(32)).is_ok());
    assert_refused(Json, nested(33), "nested 32 deep at most");
    assert_refused(Json, format!(r#"{{"a":[{}1]}}"#, "1,".repeat(VALUES_MAX)), "at most 100 values");
    assert_refused(Json, format!(r#"{{"{}":1}}"#, "a".repeat(513)), "at most 512 bytes");

    let variables = |count: usize| (0..count).map(|number| format!("A{number}=\n")).collect::<String>();
    assert!(read(Env, variables(VALUES_MAX)).is_ok());
    assert_refused(Env, variables(VALUES_MAX + 1), "at most 100 values");
    assert_refused(Env, format!("{}=1", "A".repeat(513)), "at most 512 bytes");
    assert!(read(Env, format!("A={}", "v".repeat(VALUE_BYTES_MAX))).is_ok());
    assert_refused(Env, format!("A={}", "v".repeat(VALUE_BYTES_MAX + 1)), "that of A has 65537");
}
