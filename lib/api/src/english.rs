//! Counts and lists in English, for each message of the daemon and the command line.

/// A number with thousands separators: `1,204`.
pub fn thousands(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", thousands(number / 1_000), number % 1_000),
    }
}

/// A number with its noun: `1 key`, `14 keys`.
pub fn count(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(number), by_number(number, "", "s"))
}

/// The form of a word that agrees with `number`, such as `is` or `are`.
pub fn by_number<'a, N: PartialEq + From<u8>>(number: N, singular: &'a str, plural: &'a str) -> &'a str {
    if number == N::from(1) { singular } else { plural }
}

/// `a`, `a and b`, `a, b and c`.
pub fn list(words: &[String]) -> String {
    match words {
        [rest @ .., last] if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => words.concat(),
    }
}

/// Like [`list`], with at most `listed_max` of the words: `a, b and 3 more`.
pub fn list_first(words: &[String], listed_max: usize) -> String {
    list_of_total(&words[..words.len().min(listed_max)], words.len() as u64)
}

/// Like [`list`], for the first of `total` words.
pub fn list_of_total(first: &[String], total: u64) -> String {
    let mut words = first.to_vec();
    let unlisted = total.saturating_sub(first.len() as u64);
    if unlisted > 0 {
        words.push(format!("{} more", thousands(unlisted)));
    }
    list(&words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_get_separators_and_nouns_get_plurals() {
        assert_eq!([999, 1_004, 12_345_678].map(thousands), ["999", "1,004", "12,345,678"]);
        assert_eq!([count(1, "key"), count(0, "key")], ["1 key", "0 keys"]);
    }

    #[test]
    fn a_list_names_its_first_words_and_counts_the_others() {
        let words = ["a", "b", "c", "d", "e"].map(String::from);
        let lists = [0, 1, 2, 3, 5].map(|len| list_first(&words[..len], 3));
        assert_eq!(lists, ["", "a", "a and b", "a, b and c", "a, b, c and 2 more"]);
    }
}
