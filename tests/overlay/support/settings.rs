//! Environment variables that control the tests.

/// Whether `CHINWAG_LONG=1` selects the long versions.
pub(crate) fn is_long() -> bool {
    is_one("CHINWAG_LONG", "1")
}

/// Whether this is continuous integration, where tests may install packages and must not be skipped.
pub(crate) fn is_ci() -> bool {
    is_one("CI", "true")
}

/// Whether tests that need root must run: in CI, as root.
pub(crate) fn is_strict() -> bool {
    is_ci() && rustix::process::geteuid().is_root()
}

/// Prints why a test is skipped.
///
/// # Panics
///
/// If it must not be skipped.
#[track_caller]
pub(crate) fn skip(why: &str, must_not: bool) {
    assert!(!must_not, "this may not be skipped here: {why}");
    eprintln!("SKIPPED: {why}");
}

fn is_one(variable: &str, value: &str) -> bool {
    std::env::var_os(variable).is_some_and(|v| v == value)
}
