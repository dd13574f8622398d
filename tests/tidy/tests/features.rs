//! What only tests need stays out of releases, images and the builds of plain cargo.

use std::process::Command;

#[test]
fn the_product_is_built_without_features_of_tests() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix", "none", "--format", "{p}|{f}"])
        // The default members, which plain `cargo build` builds.
        .args(["--edges", "normal"])
        .current_dir(tests_tidy::root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    for (package, feature) in [("tokio v", "test-util"), ("planted-bugs v", "active")] {
        let line = tree
            .lines()
            .find(|line| line.starts_with(package))
            .expect("a dependency of the product");
        assert!(!line.split(['|', ',', ' ']).any(|word| word == feature), "{line}");
    }
}
