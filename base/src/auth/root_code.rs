//! The text form of an overlay's root key, to be kept on paper.
//!
//! `cwroot`, then 14 groups of four characters: the secret in Crockford's base32 and a checksum.

use super::code::{self, CodeError};
use crate::identity::Keypair;
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "cwroot";

/// An overlay's root key as text. Its `Debug` shows the public half only.
#[derive(Debug, Clone)]
pub struct RootCode(pub Keypair);

/// The text is not a root code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RootCodeError {
    /// The text does not look like a root code.
    #[error("not a root code: it starts with {PREFIX} and has 14 groups of four characters")]
    NotACode,
    /// The checksum is wrong.
    #[error("the root code is mistyped or incomplete: its checksum does not match")]
    Mistyped,
}

impl fmt::Display for RootCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        code::write(f, PREFIX, &self.0.secret())
    }
}

impl FromStr for RootCode {
    type Err = RootCodeError;
    fn from_str(s: &str) -> Result<Self, RootCodeError> {
        let bytes = code::parse(PREFIX, s).map_err(|error| match error {
            CodeError::NotACode => RootCodeError::NotACode,
            CodeError::Mistyped => RootCodeError::Mistyped,
        })?;
        let secret = <[u8; 32]>::try_from(bytes).map_err(|_| RootCodeError::Mistyped)?;
        Ok(RootCode(Keypair::from_secret(secret)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_code_is_that_of_the_first_release() {
        assert_eq!(
            RootCode(Keypair::from_secret([7; 32])).to_string(),
            "cwroot-0W3G-E1R7-0W3G-E1R7-0W3G-E1R7-0W3G-E1R7-0W3G-E1R7-0W3G-E1R7-0W3G-HKA7"
        );
    }

    #[test]
    fn a_retyped_root_code_parses_and_a_mistyped_one_is_refused() {
        let root = Keypair::from_secret([7; 32]);
        let code = RootCode(root.clone()).to_string();
        assert_eq!(code.len(), PREFIX.len() + 14 * 5);
        let typed = code.to_lowercase().replace('-', " ").replace('0', "o");
        for text in [&code, &typed] {
            assert_eq!(text.parse::<RootCode>().unwrap().0.id(), root.id());
        }
        let mut mistyped = code.clone();
        mistyped.replace_range(20..21, if &code[20..21] == "A" { "B" } else { "A" });
        assert_eq!(mistyped.parse::<RootCode>().unwrap_err(), RootCodeError::Mistyped);
        for text in ["", "cwroot", "ährenfeld", "cw2home-7QX4", "cwroot-ä"] {
            assert_eq!(text.parse::<RootCode>().unwrap_err(), RootCodeError::NotACode, "{text}");
        }
    }
}
