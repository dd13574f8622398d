//! Patterns of a linker script that match the functions which ran, and few others.
//!
//! Each is the shortest prefix that will do, so that the script is small and outlasts most changes of the code.

use std::collections::{BTreeMap, HashSet};

use super::symbols::{Function, stem};

/// What one pattern may match of code that did not run.
const UNUSED_BYTES_MAX: u64 = 256;

/// All functions with one stem: no pattern tells them apart.
#[derive(Clone, Copy, Default)]
struct Stem {
    is_wanted: bool,
    bytes: u64,
}

/// The lines of a script for the functions that ran, one for each crate. Removes all that they match.
///
/// By a profile, the compiler puts sections into `groups` such as `hot.`; what runs only at the start is `unlikely.`.
pub(super) fn take(functions: &mut Vec<Function<'_>>, run: &HashSet<String>, groups: &[&str]) -> String {
    let mut units: Vec<_> = functions.iter().map(|function| function.unit).collect();
    units.sort_unstable_by_key(|unit| (unit.is_none(), *unit));
    units.dedup();
    let mut lines = String::new();
    for unit in units {
        // A global symbol may be in any file.
        let may_match = |function: &Function<'_>| unit.is_none() || function.unit.is_none() || function.unit == unit;
        let mut stems: BTreeMap<&str, Stem> = BTreeMap::new();
        for function in functions.iter().filter(|function| may_match(function)) {
            let has_run = function.symbols.iter().any(|symbol| run.contains(*symbol));
            let is_own = |symbol: &&&str| function.unit.is_some() || unit.is_none_or(|name| symbol.contains(name));
            for symbol in function.symbols.iter().filter(is_own) {
                let stem = stems.entry(stem(symbol)).or_default();
                stem.is_wanted |= has_run && function.unit == unit;
                stem.bytes += if has_run { 0 } else { function.bytes };
            }
        }
        let prefixes = cover(&Vec::from_iter(stems), 0);
        if prefixes.is_empty() {
            continue;
        }
        let is_matched = |symbol: &&str| prefixes.iter().any(|prefix| symbol.starts_with(prefix));
        functions
            .retain(|function| !((unit.is_none() || function.unit == unit) && function.symbols.iter().all(is_matched)));
        let files = unit.map_or_else(|| "*".to_owned(), |name| format!("*.{name}.*"));
        let sections =
            prefixes.iter().flat_map(|prefix| groups.iter().map(move |group| format!(".text.{group}{prefix}*")));
        lines += &format!("{files}({})\n", Vec::from_iter(sections).join(" "));
    }
    lines
}

/// Prefixes of the wanted ones among sorted stems whose first `length` bytes are equal.
fn cover<'a>(stems: &[(&'a str, Stem)], length: usize) -> Vec<&'a str> {
    let Some((first, _)) = stems.iter().find(|(_, stem)| stem.is_wanted) else { return Vec::new() };
    let unused: u64 = stems.iter().filter(|(_, stem)| !stem.is_wanted).map(|(_, stem)| stem.bytes).sum();
    if unused <= UNUSED_BYTES_MAX || first.len() == length {
        return vec![&first[..length]];
    }
    let branches = stems.chunk_by(|a, b| a.0.as_bytes().get(length) == b.0.as_bytes().get(length));
    branches.flat_map(|branch| cover(branch, length + 1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_just_long_enough_to_leave_out_what_is_large_and_unused() {
        let all = [("h2", "poll", 900), ("h2", "pop", 9), ("h2", "push", 900), ("url", "poll_never", 900)];
        let mut functions =
            all.map(|(unit, symbol, bytes)| Function { unit: Some(unit), symbols: vec![symbol], bytes }).into();
        assert_eq!(
            take(&mut functions, &["poll".to_owned()].into(), &["", "unlikely."]),
            "*.h2.*(.text.po* .text.unlikely.po*)\n"
        );
        assert_eq!(functions.iter().map(|function| function.symbols[0]).collect::<Vec<_>>(), ["push", "poll_never"]);
    }
}
