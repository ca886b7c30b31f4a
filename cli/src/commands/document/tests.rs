use super::*;
use chinwag_api::Content;

fn register(value: impl Into<Bytes>) -> Content {
    Content::Register { value: value.into(), siblings: Vec::new() }
}

fn map(name: &str, content: Content) -> Content {
    Content::Map { fields: [(name.to_owned(), content)].into() }
}

fn render(format: Format, keys: &[(&str, Content)]) -> Result<String, String> {
    let cell = |(name, content): &(&str, Content)| Cell::new(format!("cfg/{name}"), content.clone());
    let layout = Layout::of(Some(format), CaseArg { upper: false }).unwrap().unwrap();
    let document = layout.render(&Vec::from_iter(keys.iter().map(cell)), "cfg/");
    document.map(|document| document.text).map_err(|failure| failure.to_string())
}

#[test]
fn the_prefix_ends_at_the_last_slash_before_a_wildcard() {
    for (pattern, prefix) in [
        ("cfg/", "cfg/"),
        ("cfg/db*", "cfg/"),
        ("a/*/b/", "a/"),
        ("a/b/c", "a/b/"),
        ("cfg*", ""),
        (r"\*/", "*/"),
    ] {
        assert_eq!(prefix_of(Some(pattern)), prefix, "{pattern}");
    }
    assert_eq!(prefix_of(None), "");
}

#[test]
fn json_keeps_a_large_counter_a_number_and_escapes_control_characters() {
    let keys = [("n", Content::counter(1 << 70)), ("t", map("f", register("\u{9b}\0")))];
    let expected = "{\n  \"n\": 1180591620717411303424,\n  \"t\": {\"f\": \"\\u009b\\u0000\"}\n}\n";
    assert_eq!(render(Format::Json, &keys).unwrap(), expected);
    assert_eq!(render(Format::Json, &[]).unwrap(), "{}\n");
}

#[test]
fn a_refusal_names_the_key_and_the_reason() {
    let conflict = Content::Conflict { contents: vec![register("a"), Content::Flag { on: true }] };
    let binary_set = Content::Set { elements: vec![vec![0xff].into()] };
    for (format, name, content, place, reason) in [
        (Format::Json, "a", register(vec![0xff]), "cfg/a", "binary"),
        (Format::Json, "a", map("f", binary_set.clone()), "cfg/a[f]", "binary"),
        (Format::Json, "a", conflict.clone(), "cfg/a", "several types in conflict"),
        (Format::Env, "a", map("f", conflict), "cfg/a[f]", "several types in conflict"),
        (Format::Env, "a", register(vec![0xff]), "cfg/a", "binary"),
        (Format::Env, "a", binary_set, "cfg/a", "it is a set"),
        (Format::Env, "a", register("\0"), "cfg/a", "NUL"),
        (Format::Env, "a", register("`'"), "cfg/a", "backtick"),
        (Format::Env, "a", register("`\\"), "cfg/a", "backtick"),
        (Format::Env, "", register("a"), "cfg/", "no name"),
        (Format::Env, "1st", register(""), "cfg/1st", "1ST is no variable"),
        (Format::Env, "a;b", register(""), "cfg/a;b", "is no variable"),
        (Format::Env, "ß", register(""), "cfg/ß", "is no variable"),
        (Format::Env, "PATH", register(""), "cfg/PATH", "PATH belongs to a shell"),
        (Format::Env, "bash-env", register(""), "cfg/bash-env", "BASH_ENV belongs to"),
        (Format::Env, "ld", map("preload", register("")), "cfg/ld[preload]", "LD_PRELOAD belongs to"),
        (
            Format::Env,
            "DB_HOST",
            register(""),
            "cfg/DB_HOST",
            "it would be DB_HOST, and so would cfg/db/host",
        ),
    ] {
        let error = render(format, &[("db/host", register("")), (name, content)]).unwrap_err();
        assert!(error.starts_with(&format!("{place} does not fit --format {format}: ")), "{error}");
        assert!(error.contains(reason), "{error}");
    }
}
