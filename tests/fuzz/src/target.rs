//! What a fuzz target is.

/// A fuzz target.
pub struct Target {
    /// As `./x fuzz` names it.
    pub name: &'static str,
    /// Good inputs, from which mutations start.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Panics when a property does not hold; `None` for input that was refused.
    pub check: fn(&[u8]) -> Option<()>,
}

/// Each line as a seed.
pub(crate) fn lines(text: &str) -> Vec<Vec<u8>> {
    text.trim().lines().map(Vec::from).collect()
}
