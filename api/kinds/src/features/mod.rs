//! Feature gates and the runtime configuration: which fields and kinds an API server has.

pub(crate) mod fields;
mod gates;
mod retired;
mod runtime_config;
mod table;
#[cfg(test)]
mod tests;

pub use gates::{FeatureGates, GateError};
pub use runtime_config::{RuntimeConfig, RuntimeConfigError};
pub use table::Gate;

/// A boolean as Go's `strconv.ParseBool` reads it.
fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// The keys and values of `a=b,c`, without the spaces around them.
fn pairs(list: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    list.split(',').filter(|pair| !pair.is_empty()).map(|pair| match pair.split_once('=') {
        Some((key, value)) => (key.trim(), Some(value.trim())),
        None => (pair.trim(), None),
    })
}
