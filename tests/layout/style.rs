//! Rules of style that rustfmt doesn't enforce.

use crate::{repo_relative_path, repo_root, tree};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// The numbers of the comment lines that are wider than `width`. A row of a table can't be wrapped.
fn wide_comments(text: &str, width: usize) -> Vec<usize> {
    let is_wide_comment = |line: &str| {
        let Some(comment) = line.trim_start().strip_prefix("//") else { return false };
        let is_table_row = comment.trim_start_matches(['/', '!']).starts_with(" |");
        !is_table_row && line.chars().count() > width
    };
    (1..).zip(text.lines()).filter(|(_, line)| is_wide_comment(line)).map(|(number, _)| number).collect()
}

#[test]
fn comments_keep_the_width_of_the_code() {
    let width = tree::manifest(&repo_root().join("rustfmt.toml"))["max_width"].as_integer().unwrap();
    let mut found = Vec::new();
    for (path, text) in tree::sources(&repo_root()) {
        let lines = wide_comments(&text, width.try_into().unwrap());
        found.extend(lines.iter().map(|line| format!("{}:{line}", repo_relative_path(&path))));
    }
    assert!(found.is_empty(), "wrap these comments at {width} columns: {found:#?}");
}

#[test]
fn wide_comments_are_detected() {
    let text = "// 4567…90\n  // 678901\n/// 5678901\n//! 5678901\n//! | a | table |\nlet long = code;";
    assert_eq!(wide_comments(text, 10), [2, 3, 4]);
}

/// The lines of statements such as `let (a, b) = (x, y);`, which build a tuple only to take it apart.
/// A tuple that `if let` or `let … else` matches is one condition, and is allowed.
fn folded_bindings(code: TokenStream) -> Vec<usize> {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let mut lines = Vec::new();
    for statement in tokens.split_inclusive(|token| is_mark(token, ';')) {
        let last_let =
            statement.iter().rposition(|token| matches!(token, TokenTree::Ident(word) if word == "let"));
        if let Some(start) = last_let
            && let [TokenTree::Group(names), .., equals, TokenTree::Group(values), end] =
                &statement[start + 1..]
            && is_tuple(names)
            && is_mark(equals, '=')
            && is_tuple(values)
            && is_mark(end, ';')
        {
            lines.push(names.span().start().line);
        }
    }
    for token in tokens {
        if let TokenTree::Group(group) = token {
            lines.extend(folded_bindings(group.stream()));
        }
    }
    lines
}

fn is_mark(token: &TokenTree, mark: char) -> bool {
    matches!(token, TokenTree::Punct(found) if found.as_char() == mark)
}

fn is_tuple(group: &Group) -> bool {
    group.delimiter() == Delimiter::Parenthesis
        && group.stream().into_iter().any(|token| is_mark(&token, ','))
}

#[test]
fn each_let_binds_one_value() {
    let mut found = Vec::new();
    for (path, text) in tree::sources(&repo_root()) {
        let lines = folded_bindings(text.parse().unwrap());
        found.extend(lines.iter().map(|line| format!("{}:{line}", repo_relative_path(&path))));
    }
    assert!(found.is_empty(), "write one `let` for each name: {found:#?}");
}

#[test]
fn folded_bindings_are_detected() {
    let count = |code: &str| folded_bindings(code.parse().unwrap()).len();
    for folded in [
        "let (a, b) = (x, y);",
        "let (mut a, b): (u8, u8) = (f(1), 2);",
        "fn f() { m! { if x {} let (a, b) = (x, y); } }",
    ] {
        assert_eq!(count(folded), 1, "{folded}");
    }
    for plain in [
        "let (a, b) = f(x, y);",
        "let (a, b) = (x, y).into();",
        "let pair = (x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (Some(a), b) = (x, y) { f(); }",
    ] {
        assert_eq!(count(plain), 0, "{plain}");
    }
}
