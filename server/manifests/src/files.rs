//! The files of a directory of manifests, and the objects in them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use anyhow::{Context, Result, anyhow, ensure};
use api_json::Value;
use api_schema::yaml::{self, PlainScalars};

/// Size and time of the last change of each file, by name.
pub type Listing = BTreeMap<String, Option<(u64, SystemTime)>>;

/// The manifests of a directory. Editors' temporary files and subdirectories are left out.
pub fn list(directory: &Path) -> io::Result<Listing> {
    let mut listing = Listing::new();
    for entry in fs::read_dir(directory)? {
        let path: PathBuf = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !name.starts_with('.') && [".yaml", ".yml", ".json"].iter().any(|ending| name.ends_with(ending)) {
            listing.insert(name, fs::metadata(&path).and_then(|file| Ok((file.len(), file.modified()?))).ok());
        }
    }
    Ok(listing)
}

/// The objects of a file: of all its documents, and the items of lists.
pub fn objects(file: &[u8]) -> Result<Vec<Value>> {
    let text = yaml::decode(file).map_err(anyhow::Error::msg)?;
    // An editor that has truncated the file and not written it yet must not delete its objects.
    ensure!(!text.trim().is_empty(), "the file is empty: remove it to delete its objects");
    let mut objects = Vec::new();
    for (line, document) in documents(&text) {
        let place = || format!("the document at line {line}");
        let parsed = yaml::read(document.as_bytes(), PlainScalars::Typed).map_err(|why| anyhow!(why));
        let value = parsed.with_context(place)?.value;
        let is_list = value["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
        let items = match value["items"].as_array().filter(|_| is_list) {
            Some(items) => items.to_vec(),
            None if value.is_null() => Vec::new(),
            None => vec![value],
        };
        for object in items {
            let is_named = [&object["apiVersion"], &object["kind"], &object["metadata"]["name"]].map(Value::as_str);
            let is_named = is_named.iter().all(|text| text.is_some_and(|text| !text.is_empty()));
            ensure!(is_named, "{} lacks apiVersion, kind or metadata.name", place());
            objects.push(object);
        }
    }
    Ok(objects)
}

/// Splits at lines of `---`, as kubectl does. Each document comes with the number of its first line.
fn documents(text: &str) -> Vec<(usize, String)> {
    let mut documents = vec![(1, String::new())];
    for (index, line) in text.split_inclusive('\n').enumerate() {
        if line.strip_prefix("---").is_some_and(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace)) {
            documents.push((index + 1, String::new()));
        }
        if let Some((_, document)) = documents.last_mut() {
            document.push_str(line);
        }
    }
    documents
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<String> {
        let objects = objects(text.as_bytes())?;
        Ok(objects.iter().filter_map(|object| object["metadata"]["name"].as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn documents_and_lists_give_their_objects() {
        let [a, b] = ["a", "b"].map(|name| format!("{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}}}"));
        for (text, expected) in [
            (format!("---\n{a}\n--- # next\n{b}\n---\n"), "a b"),
            (format!("\u{feff}{a}\r\n---\r\n{b}"), "a b"),
            (format!("kind: List\nitems: [{a}, {b}]"), "a b"),
            ("# none for now".to_owned(), ""),
        ] {
            assert_eq!(names(&text).unwrap(), expected, "{text}");
        }
        for (text, expected) in [
            (format!("{a}\n---\nkind: Secret"), "the document at line 2 lacks"),
            (format!("{a}\n---\n[a"), "the document at line 2: yaml"),
            (" \n".to_owned(), "the file is empty"),
        ] {
            let error = format!("{:#}", names(&text).unwrap_err());
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
