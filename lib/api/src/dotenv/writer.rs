//! Writes the lines of a `.env` file.

use super::readers::Differences;
use super::{Environment, Reason, Source, Unfit, Variable, names, spelling};

/// Formats the lines of one file, and checks each against the earlier ones.
#[derive(Debug, Default)]
pub struct Writer {
    environment: Environment,
    /// A variable that selects a locale such as Big5. There a backslash can be the second byte of a character,
    /// and then escapes nothing.
    other_locale: Option<Source>,
    /// A variable with an escape that such a locale could break.
    fragile_escape: Option<Source>,
    unset: Differences,
    misread: Differences,
}

impl Writer {
    /// Returns the line of `variable`, with its line break.
    ///
    /// # Errors
    /// If no [`Environment`] can hold the variable, or if reading its line could run code or set other variables.
    pub fn line(&mut self, variable: &Variable<'_>) -> Result<String, Unfit> {
        let Variable { name, value, source } = variable;
        self.environment.add(variable)?;
        let spelled = spell(variable)?;
        self.check_locale(variable, &spelled)?;
        if names::is_other_locale(name, value) {
            self.other_locale.get_or_insert_with(|| source.clone());
        }
        if has_fragile_escape(&spelled) {
            self.fragile_escape.get_or_insert_with(|| source.clone());
        }

        let label = std::fmt::from_fn(|f| match source {
            Source::Key(..) => write!(f, "{source}"),
            Source::Line(_) => write!(f, "{name} ({source})"),
        });
        let read = spelling::read_quoted(&spelled).and_then(Result::ok);
        let (read, _) = read.expect("a value, because the reader knows each spelling of the writer");
        self.misread.add(read.differing, &label);
        self.unset.add(names::unable_to_set(name), &label);
        Ok(format!("{name}={spelled}\n"))
    }

    /// Checks only that the file could have `variable` beside its lines so far, and doesn't add it.
    ///
    /// # Errors
    /// The refusal has the [other](Unfit::other) variable.
    pub fn check_beside(&self, variable: &Variable<'_>) -> Result<(), Unfit> {
        self.environment.check_unused(variable)?;
        if self.other_locale.is_none() && self.fragile_escape.is_none() {
            return Ok(());
        }
        spell(variable).map_or(Ok(()), |spelled| self.check_locale(variable, &spelled))
    }

    fn check_locale(&self, variable: &Variable<'_>, spelled: &str) -> Result<(), Unfit> {
        let locale = self.other_locale.as_ref().filter(|_| has_fragile_escape(spelled));
        let escape =
            self.fragile_escape.as_ref().filter(|_| names::is_other_locale(&variable.name, &variable.value));
        match locale.or(escape) {
            Some(other) => Err(variable.unfit(Reason::EscapeInLocale(other.clone()))),
            None => Ok(()),
        }
    }

    /// Sentences that name each variable so far which some readers won't get exactly.
    pub fn notes(&self) -> Vec<String> {
        let misread = self.misread.notes("can't get from a .env file the exact value of");
        let with_cure = misread.map(|note| note + "; `chinwag run` needs no file");
        with_cure.chain(self.unset.notes("can't set the variable of")).collect()
    }
}

fn spell(variable: &Variable<'_>) -> Result<String, Unfit> {
    let value = str::from_utf8(&variable.value).map_err(|_| variable.unfit(Reason::Binary))?;
    spelling::write(value).map_err(|reason| variable.unfit(reason))
}

fn has_fragile_escape(spelled: &str) -> bool {
    let mut pairs = spelled.as_bytes().array_windows();
    spelled.starts_with('"') && pairs.any(|[before, byte]| !before.is_ascii() && *byte == b'\\')
}
