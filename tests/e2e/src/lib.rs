//! Clusters of real processes and a small client, for the end-to-end tests and the benchmarks.

pub mod browser;
pub mod build;
pub mod client;
pub mod cluster;
pub mod docker;
pub mod etcd;
pub mod go;
pub mod golden;
pub mod pages;
pub mod ports;

pub use client::{Client, Reply};
pub use cluster::Cluster;

#[cfg(test)]
mod tests {
    use std::path::Path;

    /// Cargo finds no tests in subfolders by itself: one without a row in Cargo.toml would never run.
    #[test]
    fn every_test_file_has_a_row_in_the_manifest() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).expect("the manifest");
        let mut count = 0;
        let entries = std::fs::read_dir(folder.join("tests")).expect("tests").flatten().map(|entry| entry.path());
        for group in entries.filter(|path| path.is_dir()) {
            for file in std::fs::read_dir(group).expect("a folder of tests").flatten() {
                let path = file.path();
                // A folder is a module of a test beside it.
                if path.is_dir() {
                    continue;
                }
                let row = format!("path = \"{}\"", path.strip_prefix(folder).expect("below it").display());
                assert!(manifest.contains(&row), "Cargo.toml has no [[test]] with {row}");
                count += 1;
            }
        }
        assert!(count > 20, "the tests are found: {count}");
    }
}
