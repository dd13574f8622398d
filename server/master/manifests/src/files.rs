//! The files of a directory of manifests, and the objects in them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use anyhow::{Error, Result, anyhow, ensure};
use api_json::Value;
use api_schema::yaml::{self, FileDocument, PlainScalars, YamlError};
use trireme_process::config_file::whitespace_hint;

/// The size and modification time of each file, by its path within the directory. `None` stands for
/// an unreadable file or subdirectory.
pub type Listing = BTreeMap<PathBuf, Option<(u64, SystemTime)>>;

/// The manifests of a directory and its subdirectories, without hidden ones.
pub fn list(directory: &Path) -> io::Result<Listing> {
    let mut listing = Listing::new();
    add_files(directory, Path::new(""), &mut BTreeSet::new(), &mut listing)?;
    Ok(listing)
}

fn add_files(
    root: &Path,
    within: &Path,
    visited: &mut BTreeSet<PathBuf>,
    listing: &mut Listing,
) -> io::Result<()> {
    // Links can form a cycle.
    if !visited.insert(root.join(within).canonicalize()?) {
        return Ok(());
    }

    for entry in fs::read_dir(root.join(within))? {
        let entry = entry?;
        let path = within.join(entry.file_name());
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if name.starts_with('.') || name == "lost+found" {
            continue;
        }

        let found = fs::metadata(entry.path());
        if found.as_ref().is_ok_and(fs::Metadata::is_dir) {
            // An unreadable directory counts as an unreadable file: it is reported, and nothing is
            // deleted.
            if add_files(root, &path, visited, listing).is_err() {
                listing.insert(path, None);
            }
        } else if found.is_err()
            || [".yaml", ".yml", ".json"].iter().any(|ending| name.ends_with(ending))
        {
            // A dangling link may stand for a whole directory, whatever its name.
            listing.insert(path, found.and_then(|file| Ok((file.len(), file.modified()?))).ok());
        }
    }
    Ok(())
}

/// Reads the objects of a file.
pub fn read(path: &Path) -> Result<Vec<Value>> {
    let text = fs::read(path)?;
    objects(&text).map_err(|error| anyhow!("{error:#}{}", whitespace_hint(&text)))
}

/// The objects of a file: of all its documents, and the items of lists.
fn objects(file: &[u8]) -> Result<Vec<Value>> {
    // An editor that has truncated the file and not written it yet must not delete its objects.
    let is_empty = yaml::decode(file).is_ok_and(|text| text.trim().is_empty());
    ensure!(!is_empty, "the file is empty, so nothing is deleted");

    let documents = yaml::read_documents(file, PlainScalars::Typed).map_err(explain)?;
    let mut objects = Vec::new();
    for FileDocument { line, value } in documents {
        let is_list = value["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
        let items = match value["items"].as_array() {
            Some(items) if is_list => items.to_vec(),
            _ => vec![value],
        };

        for object in items {
            let required = [&object["apiVersion"], &object["kind"], &object["metadata"]["name"]];
            let is_named =
                required.iter().all(|field| field.as_str().is_some_and(|text| !text.is_empty()));
            ensure!(
                is_named,
                "the document at line {line} lacks apiVersion, kind or metadata.name"
            );
            objects.push(object);
        }
    }
    Ok(objects)
}

fn explain(error: YamlError) -> Error {
    match &error {
        YamlError::RepeatedKey { key, .. } if key == "apiVersion" || key == "kind" => {
            anyhow!("{error}; two objects need a line `---` between them")
        }
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<String> {
        let objects = objects(text.as_bytes())?;
        Ok(objects
            .iter()
            .filter_map(|object| object["metadata"]["name"].as_str())
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn documents_and_lists_give_their_objects() {
        let [a, b] = ["a", "b"]
            .map(|name| format!("{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}}}"));
        for (text, expected) in [
            (format!("---\n{a}\n--- # next\n{b}\n---\n"), "a b"),
            (format!("\u{feff}{a}\r\n---\r\n{b}"), "a b"),
            (format!("{a}\r---\r{b}\r"), "a b"),
            (format!("{a}\n...\n{b}\n"), "a b"),
            (format!("{a}\n---\n\u{feff}{b}\n"), "a b"),
            (format!("kind: List\nitems: [{a}, {b}]"), "a b"),
            ("# none for now".to_owned(), ""),
        ] {
            assert_eq!(names(&text).unwrap(), expected, "{text}");
        }
        for (text, expected) in [
            (format!("{a}\n---\nkind: Secret"), "the document at line 3 lacks"),
            (format!("{a}\n---\n[a"), "yaml: line 3: "),
            (
                "kind: Secret\nmetadata: {name: a}\n".repeat(2),
                "yaml: line 3: key \"kind\" is already set at line 1; two objects need a line `---`",
            ),
            (" \n".to_owned(), "the file is empty"),
        ] {
            let error = format!("{:#}", names(&text).unwrap_err());
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
