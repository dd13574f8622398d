//! Sizes of files, and stubs.

use std::fs;

/// From here on a file hides a second concept.
const LINES_MAX: usize = 800;

#[test]
fn no_source_file_is_longer_than_a_reader_can_hold() {
    let findings: Vec<String> = tests_tidy::tracked_files()
        .into_iter()
        .filter(|path| path.extension().is_some_and(|e| e == "rs"))
        .filter_map(|path| {
            let text = fs::read_to_string(tests_tidy::root().join(&path)).ok()?;
            let lines = text.lines().count();
            (lines > LINES_MAX)
                .then(|| format!("{}: {lines} lines, at most {LINES_MAX}", path.display()))
        })
        .collect();
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn nothing_promises_to_be_done_later() {
    // Spelled in two parts, so that this file does not find itself.
    let promises = [
        concat!("to", "do!("),
        concat!("unimple", "mented!("),
        concat!("// TO", "DO"),
        concat!("// FIX", "ME"),
    ];
    let mut findings = Vec::new();
    for path in tests_tidy::tracked_files() {
        if path.extension().is_none_or(|e| e != "rs") {
            continue;
        }
        let Ok(text) = fs::read_to_string(tests_tidy::root().join(&path)) else { continue };
        for (number, line) in text.lines().enumerate() {
            if promises.iter().any(|p| line.contains(p)) {
                findings.push(format!("{}:{}: {}", path.display(), number + 1, line.trim()));
            }
        }
    }
    assert!(findings.is_empty(), "{findings:#?}");
}
