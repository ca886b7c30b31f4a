//! Makes a suggested command work with a key or a file whose name begins with a dash.
//!
//! A hint has such a name in quotes, which the shell removes. So `get '-x' --field '-y'` must become
//! `get --field='-y' -- '-x'`.

/// The options that hints follow with a user's text. After any other, a quoted name is positional.
const OPTIONS_WITH_TEXT: [&str; 7] = ["--as", "--data", "--exclude", "--field", "--key", "--socket", "-o"];
/// The words that end a command. The empty one stands between the spaces before an explanation.
const ENDS: [&str; 6] = ["", "<", ">", "|", "&&", "--"];

/// Rewrites the command at the beginning of `words`. Returns its new words, and the number that they replace.
pub(super) fn protect(words: &[&str]) -> (Vec<String>, usize) {
    let len = words.iter().position(|word| ENDS.contains(word)).unwrap_or(words.len());
    let mut rest = words[..len].iter().copied().peekable();
    let mut command = Vec::new();
    // The first name with a dash, and the positional arguments after it.
    let mut operands = Vec::new();

    while let Some(word) = rest.next() {
        let is_option = word.len() > 1 && word.starts_with('-');
        if OPTIONS_WITH_TEXT.contains(&word)
            && let Some(value) = rest.next_if(|next| is_dashed_name(next))
        {
            command.push(format!("{word}={value}"));
        } else if is_option {
            command.push(word.to_owned());
            let value = rest.next_if(|next| !next.starts_with('-') && !is_dashed_name(next));
            command.extend(value.map(str::to_owned));
        } else if is_dashed_name(word) || !operands.is_empty() {
            operands.push(word.to_owned());
        } else {
            command.push(word.to_owned());
        }
    }

    if !operands.is_empty() {
        command.push("--".to_owned());
        command.append(&mut operands);
    }
    (command, len)
}

fn is_dashed_name(word: &str) -> bool {
    word.starts_with("'-") || word.starts_with("\"-")
}
