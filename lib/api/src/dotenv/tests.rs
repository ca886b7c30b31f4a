use super::*;
use crate::{Cell, Content};
use proptest::prelude::*;

/// Each variable as `LINE NAME=VALUE`, and the notes.
fn read(text: &str) -> Result<(Vec<String>, Vec<String>), String> {
    let mut variables = Vec::new();
    let notes = parse(text, 100, &mut |line, name, value| {
        variables.push(format!("{line} {name}={value}"));
        Ok(())
    });
    Ok((variables, notes.map_err(|failure| failure.report())?))
}

fn register(key: &str, value: &str) -> Cell {
    Cell::new(key, Content::Register { value: value.into(), siblings: Vec::new() })
}

/// The file for these keys below `cfg/`, and the notes.
fn write(case: Case, keys: &[(&str, &str)]) -> Result<(String, Vec<String>), Reason> {
    let mut writer = Writer::default();
    let mut text = String::new();
    for (name, value) in keys {
        let cell = register(&format!("cfg/{name}"), value);
        for variable in variables(&cell, "cfg/", case).unwrap() {
            text += &writer.line(&variable).map_err(|unfit| unfit.reason)?;
        }
    }
    Ok((text, writer.notes()))
}

#[test]
fn each_spelling_has_its_value_and_names_the_readers_that_differ() {
    for (text, value, differing) in [
        ("A=b", "b", ""),
        ("  export A=b # note\n", "b", ""),
        ("A=", "", ""),
        ("A=^a+$", "^a+$", ""),
        (r#"A=' $B \n " # `' # note"#, r#" $B \n " # `"#, ""),
        ("A=\"é\n\n# it's\"\n", "é\n\n# it's", ""),
        ("A = b", "b", "sh and bash"),
        ("A=b c", "b c", "sh and bash"),
        ("A=~/b", "~/b", "sh and bash"),
        (r"A=C:\new\it's", r"C:\new\it's", "sh and bash"),
        ("A=\"costs $5\"", "costs $5", "sh and bash"),
        (r#"A="a\nb""#, "a\nb", "sh and bash"),
        ("A= ''", "", "sh and bash"),
        ("export A={b,c}", "{b,c}", "bash"),
        ("A= \n", "", "Node"),
        ("export A=\n", "", "Node"),
        ("export\tA=b", "b", "Node"),
        ("A= # none", "", "Compose"),
        ("A=#fff # white", "#fff", "Node and npm's dotenv"),
        (r#"A="\"\\""#, "\"\\", "Node and npm's dotenv"),
        (r#"A="\$B \d""#, r"$B \d", "Node, npm's dotenv and python-dotenv"),
        ("A=\"a\r\nb\"\n", "a\r\nb", "Node, npm's dotenv and python-dotenv"),
        ("A='${B}'", "${B}", "python-dotenv"),
        ("A=b\u{a0}", "b\u{a0}", "Compose, npm's dotenv and python-dotenv"),
    ] {
        let note = format!("{differing} may read this file differently from chinwag at A (line 1)");
        let notes = Vec::from_iter((!differing.is_empty()).then_some(note));
        assert_eq!(read(text), Ok((vec![format!("1 A={value}")], notes)), "{text}");
    }
    assert_eq!(read("export=1\nexports=2").unwrap().0, ["1 export=1", "2 exports=2"]);
}

#[test]
fn a_repeated_name_takes_its_last_value() {
    let (variables, notes) = read("A=#1\nB=2\n\nA=3\n").unwrap();
    assert_eq!(variables, ["2 B=2", "4 A=3"]);
    assert_eq!(notes, ["a repeated name takes its last value: A (line 4)"]);
}

#[test]
fn a_reference_is_refused_with_its_line_and_both_cures() {
    for value in ["${B}", "\"${B}\"", "x$B", "\"x$_\"", "pa$$", "$(b)", r"\$B", "`b`", "\"a`b\""] {
        let error = read(&format!("B=1\nA={value}hunter2")).unwrap_err();
        for expected in
            ["line 2: the value of A has a ", "A='…'", "chinwag set KEY - <FILE", "watch KEY --to FILE"]
        {
            assert!(error.contains(expected), "{value}: {error}");
        }
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_mistake_is_named_without_the_value() {
    for (text, reason) in [
        ("A=1\nhunter2\nB=2", "line 2: NAME=VALUE is expected"),
        ("A: hunter2", "has no `=`"),
        ("set A=hunter2", "is no variable"),
        ("=hunter2", "is no variable"),
        ("a.hunter2=1", "is no variable"),
        ("A=\"hunter2", "line 1: the value of A has no closing quote"),
        ("A='hunter2\nB='b'", "line 1: text follows the closing quote of A"),
        ("A=hunter2\rB=2\r", "CR alone"),
        ("# note\rB=2\r", "CR alone"),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn a_value_gets_the_quotes_that_suit_the_most_readers() {
    for (value, spelled, differing) in [
        ("", r#""""#, ""),
        ("it's\n#1", "\"it's\n#1\"", ""),
        ("pa$word", "'pa$word'", ""),
        (r#"{"retries":3}"#, r#"'{"retries":3}'"#, ""),
        (r"C:\new", r"'C:\new'", ""),
        ("`a`", "'`a`'", ""),
        (r"C:\Users\O'Brien", r#""C:\Users\O'Brien""#, ""),
        ("${X}", "'${X}'", "python-dotenv"),
        (r"\\host", r"'\\host'", "python-dotenv"),
        ("it's $5", r#""it's \$5""#, "Node, npm's dotenv and python-dotenv"),
        (r"C:\", r#""C:\\" # ""#, "Node and npm's dotenv"),
    ] {
        let note = format!(
            "{differing} can't get from a .env file the exact value of cfg/A; `chinwag run` needs no file"
        );
        let notes = Vec::from_iter((!differing.is_empty()).then_some(note));
        assert_eq!(write(Case::Kept, &[("A", value)]), Ok((format!("A={spelled}\n"), notes)));
    }
}

#[test]
fn a_value_that_could_run_or_set_other_variables_is_refused() {
    for (value, reason) in [
        ("`'", Reason::Backtick),
        ("`\\a", Reason::Backtick),
        ("\0", Reason::Nul),
        ("'\"\nB=1", Reason::FurtherVariables),
    ] {
        assert_eq!(write(Case::Kept, &[("A", value)]), Err(reason));
    }
}

#[test]
fn only_a_name_that_is_no_variable_is_converted_unless_all_get_capitals() {
    let keys =
        [("", ""), ("TF_VAR_region", "1"), ("db/", ""), ("db.main/max-size", "2"), ("http_proxy", "3")];
    let kept = "TF_VAR_region=\"1\"\nDB_MAIN_MAX_SIZE=\"2\"\nhttp_proxy=\"3\"\n";
    assert_eq!(write(Case::Kept, &keys).unwrap().0, kept);
    assert_eq!(write(Case::Upper, &keys).unwrap().0, kept.to_uppercase());

    let proxies = [("HTTP_PROXY", ""), ("http_proxy", "")];
    assert!(write(Case::Kept, &proxies).is_ok());
    let first = Source::Key("cfg/HTTP_PROXY".into(), Vec::new());
    assert_eq!(write(Case::Upper, &proxies), Err(Reason::Collision("HTTP_PROXY".into(), first)));
}

#[test]
fn a_name_of_the_shell_is_refused_only_where_its_value_could_run() {
    let ordinary = [
        ("ENV", "development"),
        ("HOME", "/home/app"),
        ("LANG", "zh_TW.Big5"),
        ("MAIL", "ada@example.com"),
        ("NODE_OPTIONS", "--import tsx --inspect=127.0.0.1:9229"),
        ("UID", "1000"),
    ];
    assert_eq!(write(Case::Kept, &ordinary).unwrap().1, ["bash can't set the variable of cfg/UID"]);

    for (name, value) in [
        ("OPTIND", "1"),
        ("PS4", "+"),
        ("BASH_ENV", "a"),
        ("LD_PRELOAD", "a"),
        ("PATH", "a"),
        ("ENV", "$(a)"),
        ("ENV", "/tmp/a"),
        ("NODE_OPTIONS", r#"--test-reporter="D\ata":text/javascript,1"#),
    ] {
        assert_eq!(write(Case::Kept, &[(name, value)]), Err(Reason::Reserved(name.into())));
    }
}

#[test]
fn another_locale_is_refused_only_beside_an_escape_that_it_could_break() {
    let fragile = ("A", "'中$(a)");
    let source = |name| Source::Key(format!("cfg/{name}"), Vec::new());
    assert_eq!(write(Case::Kept, &[("LANG", "zh_TW"), fragile]), Err(Reason::EscapeInLocale(source("LANG"))));
    assert_eq!(
        write(Case::Kept, &[fragile, ("LC_ALL", "zh_TW.Big5")]),
        Err(Reason::EscapeInLocale(source("A")))
    );
    assert!(write(Case::Kept, &[("LANG", "zh_TW.utf8"), fragile]).is_ok());
    assert!(write(Case::Kept, &[("LANG", "zh_TW"), ("A", "中 $5's"), ("B", "中\\a")]).is_ok());
}

proptest! {
    #[test]
    fn the_parser_reads_what_the_writer_writes(values in prop::collection::vec("[a$`'\"\\\\\n\r #={}é]{0,8}", 2)) {
        if let Ok((text, _)) = write(Case::Kept, &[("A", &values[0]), ("B", &values[1])]) {
            let second_line = 2 + values[0].matches('\n').count();
            let expected = [format!("1 A={}", values[0]), format!("{second_line} B={}", values[1])];
            prop_assert_eq!(read(&text).unwrap().0, expected);
        }
    }

    #[test]
    fn no_text_makes_the_parser_panic(text in "(A=|export )?[A$`'\"\\\\\n\r\t #={é\u{feff}]{0,12}") {
        if let Err(error) = read(&text) {
            prop_assert!(error.contains("line "), "{}", error);
        }
    }
}
