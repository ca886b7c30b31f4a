//! Settings whose value is a word. `config.toml` takes the spellings of the flag.

use super::amount::number_or_string;
use chinwag_api::human::parse_switch;
use clap::ValueEnum;
use serde::de::{Deserializer, Error};

pub(super) fn switch<'de, D: Deserializer<'de>>(d: D) -> Result<bool, D::Error> {
    // In TOML, only these two need no quotes.
    parse_switch(&number_or_string(d)?).map_err(|_| D::Error::custom("expected true or false"))
}

pub(super) fn one_of<'de, D: Deserializer<'de>, T: ValueEnum>(d: D) -> Result<T, D::Error> {
    let ignores_case = true;
    T::from_str(&number_or_string(d)?, ignores_case).map_err(|_| {
        let values = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        D::Error::custom(format!("expected one of {}", names.join(", ")))
    })
}
