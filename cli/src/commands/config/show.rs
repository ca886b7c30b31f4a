use super::Target;
use crate::context::Context;
use crate::daemon::config;
use crate::exit::Abort;
use crate::render::text::Align;
use chinwag_api::{Exit, Setting, SettingSource, Settings};
use chinwag_base::key::printable;
use chinwag_os::autostart::Autostart;
use clap::builder::PossibleValuesParser;

/// List the settings, and where each value comes from
///
/// The source is default, file, environment or flag; each overrides those before it.
/// The values are those of the running daemon, or else those with which a daemon would start.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag config show\n  chinwag config show listen  # only the value")]
pub(super) struct ShowArgs {
    /// Print only the value of this setting
    #[arg(value_parser = PossibleValuesParser::new(config::setting_names()), hide_possible_values = true)]
    setting: Option<String>,
}

impl ShowArgs {
    pub(super) async fn run(self, context: &mut Context, target: Target<'_>) -> Result<Exit, Abort> {
        let mut listing = target.settings().await?;
        listing.settings.retain(|setting| {
            self.setting.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&setting.name))
        });
        if context.out.json(&listing)? {
            return Ok(Exit::Yes);
        }

        if let (Some(_), [setting]) = (&self.setting, &listing.settings[..]) {
            context.out.line(&printable(&setting.value))?;
        } else {
            print_table(context, &listing, target)?;
        }

        for Setting { name, after_restart, .. } in &listing.settings {
            if let Some(value) = after_restart {
                let restart = context.out.localize_hint("chinwag restart");
                context.out.note(&format!(
                    "! {} becomes {} after: {restart}",
                    printable(name),
                    shown(value)
                ))?;
            }
        }
        if let Some(why) = &listing.invalid {
            context
                .out
                .note(&format!("! The daemon would not start again: {}", crate::render::text::lines(why)))?;
        }
        Ok(Exit::Yes)
    }
}

fn print_table(context: &mut Context, listing: &Settings, target: Target<'_>) -> Result<(), Abort> {
    let has_autostart = matches!(Autostart::of(target.data).read(), Ok(Some(_)));
    let row = |s: &Setting| vec![printable(&s.name).into(), source(s, has_autostart).into(), shown(&s.value)];
    let rows: Vec<Vec<String>> = listing.settings.iter().map(row).collect();
    let columns = ["SETTING", "SOURCE", "VALUE"].map(|name| (name, Align::Left));
    context.out.table(&columns, &rows, |_| None)?;

    if let Some(file) = &listing.file {
        let state = match target.missing_socket() {
            Some(failure) => format!("; {failure}"),
            None if target.daemon.is_none() => "; the daemon is not running".to_owned(),
            None => String::new(),
        };
        context.out.note(&format!("The file is {}{state}.", printable(&file.to_string_lossy())))?;
    }
    Ok(())
}

/// The source of a setting. An autostart entry sets one variable, which its user has never typed.
fn source(setting: &Setting, has_autostart: bool) -> &'static str {
    let is_set_by_entry = has_autostart && setting.name == "leave_on_terminate" && setting.value == "off";
    match setting.source {
        SettingSource::Environment if is_set_by_entry => "autostart",
        source => source.as_str(),
    }
}

/// A value for a terminal.
pub(super) fn shown(value: &str) -> String {
    if value.is_empty() { "–".into() } else { printable(value).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_variable_of_an_autostart_entry_has_autostart_as_its_source() {
        let setting = |name: &str| Setting {
            name: name.into(),
            value: "off".into(),
            source: SettingSource::Environment,
            after_restart: None,
        };
        assert_eq!(source(&setting("leave_on_terminate"), true), "autostart");
        assert_eq!(source(&setting("leave_on_terminate"), false), "environment");
        assert_eq!(source(&setting("mdns"), true), "environment");
    }
}
