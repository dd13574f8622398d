//! `/logs/`: the files and directories of the machine's `/var/log`.

use std::fmt::Write;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustix::fs::{Mode, OFlags, ResolveFlags};

use super::request::Refusal;
use crate::host::files;

pub const DIRECTORY: &str = "/var/log";
/// Read at a time: a log may have gigabytes.
const CHUNK_BYTES: u64 = 64 << 10;
/// What a link escapes of a file's name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Answers a request for `path`, which is `/logs` or below it.
pub fn serve(root: &Path, path: &str) -> Result<Response, Refusal> {
    let relative =
        percent_decode_str(path.trim_matches('/').trim_start_matches("logs")).decode_utf8_lossy();
    let (_held, opened) = open_below(root, &relative).ok_or_else(Refusal::not_found)?;
    if opened.is_file() {
        let read = |file: File| {
            let mut chunk = Vec::new();
            (&file).take(CHUNK_BYTES).read_to_end(&mut chunk)?;
            io::Result::Ok((!chunk.is_empty()).then_some((chunk, file)))
        };
        let chunks = futures::stream::try_unfold(File::open(opened)?, move |file| async move {
            tokio::task::spawn_blocking(move || read(file)).await?
        });
        let headers = [
            (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        Ok((headers, Body::from_stream(chunks)).into_response())
    } else if !opened.is_dir() {
        Err(Refusal::not_found())
    } else if path.ends_with('/') {
        Ok(([(header::CONTENT_TYPE, "text/html; charset=utf-8")], listing(&opened)).into_response())
    } else {
        // As bytes, because a header from text must be ASCII.
        let location = format!("{}/", path.rsplit('/').next().unwrap_or_default()).into_bytes();
        Ok((StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, location)]).into_response())
    }
}

/// Holds a file, and gives a path that leads to it for as long. Pods may write links into the
/// directory, so it is the open file that must lie below the root.
fn open_below(root: &Path, relative: &str) -> Option<(rustix::fd::OwnedFd, PathBuf)> {
    let root = root.canonicalize().ok()?;
    // Behind a link of /proc are the files of containers, whose own /var/log would pass for ours.
    let resolve = ResolveFlags::NO_MAGICLINKS;
    let path = root.join(relative.trim_start_matches('/'));
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let held = rustix::fs::openat2(rustix::fs::CWD, path, flags, Mode::empty(), resolve).ok()?;

    let opened = PathBuf::from(format!("/proc/self/fd/{}", held.as_raw_fd()));
    opened.read_link().ok()?.starts_with(root).then_some((held, opened))
}

/// In the form of Go's file server, which clients parse.
fn listing(directory: &Path) -> String {
    let mut page =
        "<!doctype html>\n<meta name=\"viewport\" content=\"width=device-width\">\n<pre>\n"
            .to_owned();
    for entry in files::list(directory) {
        let name = files::name(&entry);
        let slash = if entry.is_dir() { "/" } else { "" };
        let text = name.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let _ = writeln!(
            page,
            "<a href=\"{}{slash}\">{text}{slash}</a>",
            utf8_percent_encode(name, ESCAPED)
        );
    }
    page + "</pre>\n"
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn only_files_below_the_directory_are_served() {
        let machine = tempfile::tempdir().unwrap();
        let (root, outside) = (machine.path().join("log"), machine.path().join("outside"));
        fs::create_dir_all(root.join("pods")).unwrap();
        fs::write(root.join("pods/<a>.log"), "line").unwrap();
        fs::create_dir(root.join("é")).unwrap();
        fs::write(&outside, "private").unwrap();
        symlink(root.join("pods/<a>.log"), root.join("in")).unwrap();
        symlink(outside, root.join("out")).unwrap();
        symlink(format!("/proc/self/root{}", root.display()), root.join("magic")).unwrap();
        for (path, status, text) in [
            ("/logs/pods/%3Ca%3E.log", 200, "line"),
            ("/logs/in", 200, "line"),
            ("/logs/", 200, r#"<a href="pods/">pods/</a>"#),
            ("/logs/pods/", 200, r#"<a href="%3Ca%3E.log">&lt;a&gt;.log</a>"#),
            ("/logs", 301, ""),
            ("/logs/é", 301, ""),
            ("/logs/missing", 404, "not found"),
            ("/logs/magic/in", 404, "not found"),
            ("/logs/out", 404, "not found"),
            ("/logs/../outside", 404, "not found"),
            ("/logs/%2e%2e%2foutside", 404, "not found"),
        ] {
            let answer = serve(&root, path).into_response();
            assert_eq!(answer.status(), status, "{path}");
            let body = answer.into_body().collect().await.unwrap().to_bytes();
            assert!(String::from_utf8_lossy(&body).contains(text), "{path}: {body:?}");
        }
    }
}
