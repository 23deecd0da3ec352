//! Tells the full run, `make test MATRIX=1`, from the quick one.

/// Whether this is the full run.
#[expect(clippy::disallowed_methods, reason = "not a setting of the service")]
pub fn is_enabled() -> bool {
    std::env::var_os("MATRIX").is_some_and(|value| value == "1")
}

/// How many of its random cases or rounds a test plays: all in the full run, otherwise a quarter.
pub fn cases(all: u32) -> u32 {
    if is_enabled() { all } else { all.div_ceil(4) }
}
