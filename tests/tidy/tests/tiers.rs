//! Every test and every harness is in a tier: `./x test`, `./x test --all` or `./x nightly`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use tests_tidy::{metadata, root, tracked_files};

/// The commands of `./x` that are not harnesses.
const TOOLS: &str = "up down reset start stop add remove replace recover status renew logs \
                     build release vendor nightly verify fix image cargo help";
/// The same for `./x machines`, and its verbs that are `./x vm` and `./x bench service`.
const MACHINE_TOOLS: &str = "up in kill start images record down vm bench";

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_default()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(start);
    rest.split_once(end).expect(end).0
}

/// The names of a script's functions that have this prefix, without it.
fn functions<'a>(script: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    script
        .lines()
        .filter_map(|line| Some(line.strip_prefix(prefix)?.split_once("() {")?.0))
        .collect()
}

/// The commands of a script that test something, and that neither a step nor a nightly part runs.
fn commands_in_no_tier(script: &str) -> Vec<String> {
    let is_in = |list: &str, name: &str| list.split(' ').any(|word| word == name);
    let commands = functions(script, "cmd_").into_iter().filter(|name| !is_in(TOOLS, name));
    let harness = read("tests/machines/main.py");
    let verbs = harness.split("add_parser(\"").skip(1).filter_map(|rest| rest.split('"').next());
    let verbs = verbs.filter(|verb| !is_in(MACHINE_TOOLS, verb));

    let calls =
        script.lines().filter(|line| line.contains(" attempt ") || line.contains(" step \""));
    let calls = calls
        .collect::<Vec<_>>()
        .join(" ")
        .replace("tests/machines/main.py", "./x machines")
        .replace(';', " ");
    let is_run = |command: &str| {
        // Conformance needs the cluster of `./x machines`.
        calls.contains(&format!("./x {command} "))
            || calls.contains(&format!("./x machines {command} "))
    };
    let all = commands.map(str::to_owned).chain(verbs.map(|verb| format!("machines {verb}")));
    all.filter(|command| !is_run(command)).collect()
}

#[test]
fn every_test_command_is_in_a_tier() {
    let script = read("x");
    assert_eq!(commands_in_no_tier(&script), [""; 0], "run them in a nightly part of ./x");
    assert_eq!(commands_in_no_tier(&(script + "cmd_forgotten() {\n")), ["forgotten"]);
}

#[test]
fn every_harness_is_a_crate_or_has_a_command() {
    let script = read("x");
    for file in tracked_files() {
        let Some((name, _)) =
            file.to_str().and_then(|path| path.strip_prefix("tests/")?.split_once('/'))
        else {
            continue;
        };
        let is_crate = root().join("tests").join(name).join("Cargo.toml").exists();
        let has_command = script.contains(&format!("tests/{name}"))
            || script.contains(&format!("python3 -m {name}"));
        // The end-to-end tests replay tests/golden.
        assert!(is_crate || has_command || name == "golden", "./x does not run tests/{name}");
    }
}

#[test]
fn every_directory_has_a_row_in_the_readme() {
    let readme = read("tests/README.md");
    for file in tracked_files() {
        let below = file.to_str().and_then(|path| path.strip_prefix("tests/")?.split_once('/'));
        let Some((name, _)) = below else { continue };
        assert!(readme.contains(&format!("\n| `tests/{name}` |")), "tests/README.md lacks {name}");
    }
}

#[test]
fn the_workflow_runs_every_nightly_part() {
    let script = read("x");
    let parts = functions(&script, "nightly_");
    assert_eq!(parts, between(&script, "nightly_parts=(", ")").split(' ').collect());
    let workflow = read(".github/workflows/nightly.yml");
    assert_eq!(parts, between(&workflow, "part: [", "]").split(", ").collect());
}

/// A renamed test would fall into another tier unseen.
#[test]
fn the_groups_name_tests_that_exist() {
    let files = tracked_files()
        .into_iter()
        .filter(|path| path.extension().is_some_and(|ending| ending == "rs"));
    let sources: String = files.map(|path| format!("{} {}", path.display(), read(&path))).collect();
    let script = read("tests/suite/groups.sh");
    let words =
        between(&script, "case $1 in", "esac").split(|c: char| !c.is_alphanumeric() && c != '_');
    for name in words.filter(|word| word.contains('_')) {
        assert!(sources.contains(name), "tests/suite/groups.sh names {name}");
    }
}

#[test]
fn every_python_test_is_where_a_runner_looks() {
    let searched = ["suite", "e2e/clients", "machines", "machines/lifecycle", "machines/vm"];
    for file in tracked_files() {
        let Some((directory, name)) = file.to_str().and_then(|path| path.rsplit_once("/test_"))
        else {
            continue;
        };
        let is_searched =
            directory.strip_prefix("tests/").is_some_and(|below| searched.contains(&below));
        assert!(is_searched || !name.contains(".py"), "no tier runs {file:?}");
    }
}

fn has_tests(source: &str) -> bool {
    source.lines().map(str::trim).any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

fn has_doctests(source: &str) -> bool {
    let comments = source
        .lines()
        .map(str::trim)
        .filter(|line| line.starts_with("///") || line.starts_with("//!"));
    let mut languages = comments.filter_map(|line| line[3..].trim().strip_prefix("```")).step_by(2);
    languages
        .any(|language| ["", "rust", "no_run", "compile_fail", "should_panic"].contains(&language))
}

/// Manifests turn off empty test programs, and cargo does not look for the modules of an
/// integration program.
#[test]
fn every_rust_test_is_in_a_program() {
    let files = tracked_files()
        .into_iter()
        .filter(|path| path.extension().is_some_and(|ending| ending == "rs"));
    let sources: Vec<(PathBuf, String)> =
        files.map(|path| (root().join(&path), read(path))).collect();
    let below =
        |directory: PathBuf| sources.iter().filter(move |(path, _)| path.starts_with(&directory));
    for package in metadata()["packages"].as_array().expect("packages") {
        let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
        let targets = package["targets"].as_array().expect("targets");

        let is_on = |key: &str| {
            targets.iter().any(|target| target["kind"][0] != "test" && target[key] == true)
        };
        for (path, source) in below(manifest.with_file_name("src")) {
            assert!(
                is_on("test") || !has_tests(source),
                "{path:?} has tests: remove `test = false`"
            );
            assert!(
                is_on("doctest") || !has_doctests(source),
                "{path:?} has examples: remove `doctest = false`"
            );
        }

        let tests = below(manifest.with_file_name("tests"));
        for (path, _) in tests.clone().filter(|(_, source)| has_tests(source)) {
            let module =
                if path.ends_with("mod.rs") { path.parent().expect("a directory") } else { path };
            let declaration = format!("mod {};", module.file_stem().expect("a name").display());
            let is_program =
                targets.iter().any(|target| target["src_path"].as_str() == path.to_str());
            let is_module = tests.clone().any(|(_, source)| source.contains(&declaration));
            assert!(
                is_program || is_module,
                "{path:?} never runs: add `{declaration}` to its main.rs"
            );
        }
    }
}
