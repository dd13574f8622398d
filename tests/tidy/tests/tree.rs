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

/// rcgen's default curve changes between its versions.
#[test]
fn the_product_names_the_curve_of_new_keys() {
    for path in tests_tidy::tracked_files() {
        let is_product = ["api", "raft", "server"].iter().any(|top| path.starts_with(top));
        if !is_product || path.extension().is_none_or(|ending| ending != "rs") {
            continue;
        }
        let text = fs::read_to_string(tests_tidy::root().join(&path)).unwrap_or_default();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let is_test = path.components().any(|part| part.as_os_str() == "tests");
        let has_default =
            code.contains("KeyPair::generate()") || code.contains("simple_self_signed");
        assert!(is_test || !has_default, "{path:?}: call trireme_pki::generate_key");
    }
}

/// rustls' default groups cost clients without ML-KEM a round trip.
#[test]
fn the_product_makes_its_tls_provider_in_one_place() {
    let makes_provider = |path: &std::path::PathBuf| {
        let is_product = ["api", "raft", "server"].iter().any(|top| path.starts_with(top));
        let text = || fs::read_to_string(tests_tidy::root().join(path)).unwrap_or_default();
        is_product && text().contains("default_provider")
    };
    let makers: Vec<_> = tests_tidy::tracked_files().into_iter().filter(makes_provider).collect();
    assert_eq!(makers, [std::path::Path::new("raft/tls/src/lib.rs")]);
}

/// The image is built from what `.dockerignore` lets through.
#[test]
fn docker_builds_with_the_settings_of_aws_lc() {
    let read = |path| fs::read_to_string(tests_tidy::root().join(path)).expect(path);
    assert!(read(".cargo/config.toml").contains("AWS_LC_SYS_NO_JITTER_ENTROPY = \"1\""));
    assert!(read(".dockerignore").lines().any(|line| line == "!.cargo/config.toml"));
}

/// A plain `cargo update` would bring back what the page rejects.
#[test]
fn the_lock_file_has_the_versions_that_are_held() {
    let read = |path| fs::read_to_string(tests_tidy::root().join(path)).expect(path);
    let page = read("docs/decisions/project/libraries.md");
    let lock = read("Cargo.lock");
    let (_, table) = page.split_once("| Crate | Held at |").expect("the table");
    let rows: Vec<_> = table.lines().skip(2).take_while(|row| row.starts_with('|')).collect();
    assert!(!rows.is_empty(), "the rows are found");
    for row in rows {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let entry = format!("name = \"{}\"\nversion = \"{}\"\n", cells[1], cells[2]);
        assert!(lock.contains(&entry), "Cargo.lock does not have this version: {row}");
    }
}
