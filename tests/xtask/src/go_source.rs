//! The Go source of Kubernetes' types in a directory of modules.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The packages of k8s.io/api and the machinery's `meta/v1`: abbreviated names, and directories.
pub(crate) fn api_packages(modules: &Path, version: &str) -> Result<Vec<(String, PathBuf)>> {
    let mut packages = Vec::new();
    for group in
        entries(&modules.join(format!("api@{version}")))?.iter().filter(|path| path.is_dir())
    {
        for release in entries(group)?.into_iter().filter(|path| path.is_dir()) {
            packages.push((format!("a/{}.{}", last(group), last(&release)), release));
        }
    }
    packages.push((
        "m/apis.meta.v1".to_owned(),
        modules.join(format!("apimachinery@{version}/pkg/apis/meta/v1")),
    ));
    Ok(packages)
}

/// The texts of the files that declare a package's types.
pub(crate) fn type_files(package: &Path) -> Result<Vec<String>> {
    let declares_types = |path: &&PathBuf| {
        let name = last(path);
        (name.starts_with("types") || name == "group_version.go")
            && name.ends_with(".go")
            && !name.contains("swagger")
    };
    let read = |file: &PathBuf| {
        fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))
    };
    entries(package)?.iter().filter(declares_types).map(read).collect()
}

/// The value of a struct tag.
pub(crate) fn tag<'a>(tags: &'a str, name: &str) -> Option<&'a str> {
    let from = tags.find(&format!("{name}:\""))? + name.len() + 2;
    tags[from..].split('"').next()
}

fn last(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries =
        fs::read_dir(directory).with_context(|| format!("reading {}", directory.display()))?;
    let mut found: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    found.sort();
    Ok(found)
}
