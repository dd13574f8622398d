//! Each guarantee in the manual has its assumptions, its limit, and one or two checks that exist.
//! `tests/planted/README.md` records what has made each check fail.

use std::collections::BTreeSet;
use std::fs;

use tests_tidy::root;

/// The checks that no bug is recorded for. This number must not rise: see a new check fail first.
const UNRECORDED: usize = 36;

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect(path)
}

/// The parts of a text that are in backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The text of a guarantee's item with this label.
fn item<'a>(section: &'a str, label: &str) -> Option<&'a str> {
    section.split("\n- ").find_map(|item| item.strip_prefix(&format!("**{label}:**")))
}

/// Whether a file exists and, after `::`, defines that function. A checker of `./x chaos` must also
/// be in its registry.
fn exists(check: &str) -> bool {
    let (path, function) = check.split_once("::").unwrap_or((check, ""));
    let Ok(source) = fs::read_to_string(root().join(path)) else { return false };
    if !function.is_empty() {
        return ["fn", "def"]
            .iter()
            .any(|keyword| source.contains(&format!("{keyword} {function}(")));
    }

    let Some(checker) = path.strip_prefix("jepsen/src/checkers/") else { return true };
    let module = checker.split(['.', '/']).next().unwrap_or_default();
    read("jepsen/src/checkers/mod.rs").contains(&format!("{module}::"))
}

/// What is wrong with the section of one guarantee.
fn findings(section: &str) -> Vec<String> {
    let missing = ["Assumes", "Limit"].into_iter().filter(|label| item(section, label).is_none());
    let mut findings: Vec<String> = missing.map(|label| format!("no {label}")).collect();

    let checks: Vec<&str> = quoted(item(section, "Checks").unwrap_or_default()).collect();
    if checks.is_empty() {
        findings.push("no Checks".to_owned());
    } else if checks.len() > 2 {
        findings.push("more than two Checks".to_owned());
    }
    findings.extend(
        checks.into_iter().filter(|check| !exists(check)).map(|check| format!("no {check}")),
    );
    findings
}

#[test]
fn every_guarantee_has_a_check_that_exists() {
    let page = read("docs/guarantees.md");
    let sections: Vec<&str> = page.split("\n### ").skip(1).collect();
    assert!(sections.len() > 10, "the guarantees are found");
    for section in sections {
        assert_eq!(
            findings(section),
            [""; 0],
            "docs/guarantees.md: {}",
            section.lines().next().unwrap_or_default()
        );
    }
}

#[test]
fn a_new_check_has_been_seen_to_fail() {
    let page = read("docs/guarantees.md");
    let mut unrecorded: BTreeSet<&str> =
        page.split("\n### ").filter_map(|it| item(it, "Checks")).flat_map(quoted).collect();
    let readme = read("tests/planted/README.md");
    let (_, record) = readme.split_once("\n## The checks of the guarantees\n").expect("the record");
    let bugs = read("tests/planted/src/list.rs");

    for row in record.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        assert!(
            unrecorded.remove(cells[1].trim_matches('`')),
            "no guarantee names this check: {row}"
        );
        for cause in cells[2].split(", ") {
            let is_planted = bugs.contains(&format!("\n    {cause}, "));
            assert!(
                is_planted || cause.starts_with("release ") || cause == "removed rules",
                "unknown cause in {row}"
            );
        }
    }
    assert_eq!(unrecorded.len(), UNRECORDED, "checks without a recorded failure: {unrecorded:#?}");
}

#[test]
fn a_missing_check_is_reported() {
    assert_eq!(findings("Title\n"), ["no Assumes", "no Limit", "no Checks"]);
    let section = "Title\n- **Assumes:** a\n- **Limit:** b\n- **Checks:** `gone.rs`, \
                   `tests/tidy/src/lib.rs::root`, `tests/tidy/src/lib.rs::gone`";
    assert_eq!(
        findings(section),
        ["more than two Checks", "no gone.rs", "no tests/tidy/src/lib.rs::gone"]
    );
}
