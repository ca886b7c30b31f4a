//! Applies a [`Change`] to the text of `config.toml`, and keeps all comments, also those of a removed key.

use super::change::{Action, Change, TAGS};
use super::file::{FORMER_KEYS, setting_of};
use super::setting_names;
use toml_edit::{Decor, DocumentMut, InlineTable, Item, Key, RawString, Table, TableLike, TomlError, Value};

/// Returns `text` with the change applied.
///
/// # Errors
/// If `text` is not TOML.
pub(super) fn apply(text: &str, change: &Change) -> Result<String, TomlError> {
    let mut document: DocumentMut = text.parse()?;
    let before = document.to_string();

    // toml_edit writes the comments of a file without keys after a new key.
    let header = if document.is_empty() { raw(Some(document.trailing())).to_owned() } else { String::new() };

    // A file with both keys of a setting would be invalid.
    let former_keys = FORMER_KEYS.iter().filter(|(_, setting)| *setting == change.name());
    let mut orphans: String = former_keys.map(|(former, _)| remove(&mut document, former)).collect();

    orphans += &match change.action() {
        Action::Set(value) => {
            set(document.as_table_mut(), change.name(), value.clone());
            String::new()
        }
        Action::Unset => remove(&mut document, change.name()),
        Action::UnsetTag(name) => remove_tag(&mut document, name),
        Action::SetTag(tag) => {
            set_tag(&mut document, &tag.name, &tag.value);
            String::new()
        }
        Action::ReplaceTags(tags) => {
            let old = document.get(TAGS).and_then(Item::as_table_like).into_iter().flat_map(TableLike::iter);
            let old: Vec<String> = old.map(|(name, _)| name.to_owned()).collect();
            tags.iter().for_each(|(name, value)| set_tag(&mut document, name, value));
            let removed = old.iter().filter(|name| !tags.contains_key(*name));
            removed.map(|name| remove_tag(&mut document, name)).collect()
        }
    };

    if document.to_string() == before {
        return Ok(text.to_owned());
    }

    let trailing = if header.is_empty() { orphans + raw(Some(document.trailing())) } else { String::new() };
    document.set_trailing(trailing);
    let separator = if header.is_empty() || header.ends_with('\n') { "" } else { "\n" };
    let changed = format!("{header}{separator}{document}");
    Ok(if text.contains("\r\n") { changed.replace("\r\n", "\n").replace('\n', "\r\n") } else { changed })
}

fn set(table: &mut dyn TableLike, key: &str, mut value: Value) {
    match table.get_mut(key).and_then(Item::as_value_mut) {
        Some(old) => {
            *value.decor_mut() = old.decor().clone();
            *old = value;
        }
        None => _ = table.insert(key, value.into()),
    }
}

fn set_tag(document: &mut DocumentMut, name: &str, value: &str) {
    if !document.get(TAGS).is_some_and(Item::is_table_like) {
        set(document.as_table_mut(), TAGS, InlineTable::new().into());
    }
    let tags = &mut document[TAGS];
    // Below `[tags]`, the name of a setting means a tag only in quotes.
    if let Some(table) = tags.as_table_mut().filter(|table| !table.contains_key(name))
        && setting_names().iter().any(|setting| setting == setting_of(name))
        && let Ok(quoted) = format!("\"{name}\"").parse::<Key>()
    {
        table.insert_formatted(&quoted, toml_edit::value(value));
    }
    set(tags.as_table_like_mut().expect("a table, because it was just made one"), name, value.into());
    tidy(tags);
}

/// Removes one tag. Returns the comments that no later key has taken over.
fn remove_tag(document: &mut DocumentMut, name: &str) -> String {
    match document.get_mut(TAGS) {
        Some(Item::Table(tags)) => remove(tags, name),
        Some(tags) => {
            if let Some(table) = tags.as_inline_table_mut()
                && table.remove(name).is_some()
            {
                tidy(tags);
            }
            String::new()
        }
        None => String::new(),
    }
}

/// Restores the spacing of an inline table, unless it has several lines, which may have comments.
fn tidy(item: &mut Item) {
    if let Some(table) = item.as_inline_table_mut().filter(|table| !table.to_string().contains('\n')) {
        table.fmt();
    }
}

/// Removes `key`, and moves its comments before the next key of `table`.
/// Returns them if there is no next key.
fn remove(table: &mut Table, key: &str) -> String {
    let Some(index) = table.iter().position(|(name, _)| name == key) else { return String::new() };
    let comments = comments_of(table, key);
    table.remove(key);
    if comments.contains('#') && !prepend(table, index, &comments) { comments } else { String::new() }
}

/// The comments before `key`, after its value, and in its table, each on a line of its own.
fn comments_of(table: &Table, key: &str) -> String {
    let around = |before: &Decor, after: &Decor| match raw(after.suffix()).trim() {
        "" => raw(before.prefix()).to_owned(),
        comment => format!("{}{comment}\n", raw(before.prefix())),
    };
    match table.get_key_value(key) {
        Some((key, Item::Value(value))) => around(key.leaf_decor(), value.decor()),
        Some((_, Item::Table(inner))) => {
            let nested: String = inner.iter().map(|(key, _)| comments_of(inner, key)).collect();
            around(inner.decor(), inner.decor()) + &nested
        }
        _ => String::new(),
    }
}

/// Inserts `comments` before the key at `index`. Returns whether there is such a key.
fn prepend(table: &mut Table, index: usize, comments: &str) -> bool {
    let Some((mut key, item)) = table.iter_mut().nth(index) else { return false };
    let decor = match item {
        Item::Table(inner) if inner.is_dotted() => return prepend(inner, 0, comments),
        Item::Table(inner) => inner.decor_mut(),
        _ => key.leaf_decor_mut(),
    };
    decor.set_prefix(format!("{comments}{}", raw(decor.prefix())));
    true
}

fn raw(text: Option<&RawString>) -> &str {
    text.and_then(RawString::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str, key: &str, value: &str) -> String {
        apply(text, &Change::set(key, value).unwrap()).unwrap()
    }

    fn unset(text: &str, key: &str) -> String {
        apply(text, &Change::unset(key)).unwrap()
    }

    #[test]
    fn each_value_gets_the_toml_type_of_its_setting() {
        assert_eq!(set("", "port-mapping", "off"), "port_mapping = false\n");
        assert_eq!(set("", "listen", "7171,::1"), "listen = [\"7171\", \"::1\"]\n");
        assert_eq!(set("", "checkpoint_every", "64"), "checkpoint_every = 64\n");
        assert_eq!(set("", "catch_up_max", "1M"), "catch_up_max = \"1M\"\n");
        assert_eq!(set("", "name", "42"), "name = \"42\"\n");
        assert_eq!(set("", "tags", "a=1,b=2"), "tags = { a = \"1\", b = \"2\" }\n");
    }

    #[test]
    fn set_keeps_comments_and_line_endings() {
        assert_eq!(set("# a\nmdns = true # b\n# c\n", "mdns", "off"), "# a\nmdns = false # b\n# c\n");
        assert_eq!(set("# only\n# comments", "mdns", "off"), "# only\n# comments\nmdns = false\n");
        assert_eq!(set("# a\r\nrelay = true\r\n", "mdns", "on"), "# a\r\nrelay = true\r\nmdns = true\r\n");
        assert_eq!(set("[tags]\na = 'b'\n", "mdns", "on"), "mdns = true\n[tags]\na = 'b'\n");
    }

    #[test]
    fn unset_keeps_the_comments_of_the_removed_key() {
        assert_eq!(
            unset("# a\nmdns = true # b\n# c\nrelay = true\n", "mdns"),
            "# a\n# b\n# c\nrelay = true\n"
        );
        assert_eq!(unset("# a\nmdns = true\n# c\n", "mdns"), "# a\n# c\n");
        assert_eq!(unset("# a\nmdns = true\n[tags]\n", "mdns"), "# a\n[tags]\n");
        assert_eq!(unset("# a\nmdns = true\ntags.x = 'y'\n", "mdns"), "# a\ntags.x = 'y'\n");
        assert_eq!(unset("# a\n[tags] # b\n# c\nx = 'y'\n", "tags"), "# a\n# b\n# c\n");
        assert_eq!(unset("# no key", "mdns"), "# no key");
    }

    #[test]
    fn a_change_removes_the_former_key_of_its_setting() {
        let old = "# why\nhistory_max = '1M'\nmdns = true\n";
        assert_eq!(set(old, "catch_up_max", "2M"), "# why\nmdns = true\ncatch_up_max = \"2M\"\n");
        assert_eq!(unset(old, "catch_up_max"), "# why\nmdns = true\n");
        assert_eq!(set(old, "mdns", "on"), old);
    }

    #[test]
    fn tags_change_in_the_form_that_the_file_has() {
        assert_eq!(set("[tags]\n# why\na = '1'\n", "tags.b", "2"), "[tags]\n# why\na = '1'\nb = \"2\"\n");
        assert_eq!(set("[tags]\n# why\na = '1'\n", "tags", "b=2"), "[tags]\n# why\nb = \"2\"\n");
        assert_eq!(set("tags = { a = '1' }\n", "tags.b.c", "2"), "tags = { a = '1', \"b.c\" = \"2\" }\n");
        assert_eq!(set("[tags]\n", "tags.profile", "web"), "[tags]\n\"profile\" = \"web\"\n");
        assert_eq!(unset("tags = { a = '1', b = '2' } # c\n", "tags.b"), "tags = { a = '1' } # c\n");
    }
}
