//! Containers' log files: reading and rotation. A record is a line `TIME stdout|stderr F|P TEXT`; `P` marks a part of a line.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::host::clock::now_us;
use crate::host::files;

/// Bytes of a file that one call reads.
const CHUNK_BYTES: usize = 64 << 10;
/// Rotated files kept beside the present one, as by the kubelet.
pub const ROTATED_KEPT: usize = 4;

/// The part of a log that a reader wants.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub tail_lines: Option<u64>,
    pub since_us: Option<i64>,
    pub timestamps: bool,
    /// `stdout` or `stderr`; both when `None`.
    pub stream: Option<String>,
}

/// Reads a log, and goes on in the new file after a rotation.
pub struct Reader {
    path: PathBuf,
    file: BufReader<File>,
    selection: Selection,
    /// A record whose end is not written yet.
    record: Vec<u8>,
    mid_line: bool,
}

impl Reader {
    pub fn open(path: PathBuf, selection: Selection) -> io::Result<Self> {
        let mut file = File::open(&path)?;
        if let Some(lines) = selection.tail_lines {
            file.seek(SeekFrom::Start(tail_offset(&file, lines)?))?;
        }
        Ok(Self { path, file: BufReader::new(file), selection, record: Vec::new(), mid_line: false })
    }

    /// The selected text of the next records, which may be empty; `None` at the present end of the log.
    pub fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        // Looked at first: the runtime has finished with the old file once it has written to the new one.
        let inode = self.file.get_ref().metadata()?.ino();
        let rotated = self.path.metadata().is_ok_and(|present| present.ino() != inode && present.len() > 0);
        let (mut text, mut consumed) = (Vec::new(), 0);
        while consumed < CHUNK_BYTES
            && self.file.read_until(b'\n', &mut self.record)? > 0
            && self.record.ends_with(b"\n")
        {
            self.decode(&mut text);
            consumed += self.record.len();
            self.record.clear();
        }
        if consumed == 0 && rotated {
            self.file = BufReader::new(File::open(&self.path)?);
        }
        Ok((consumed > 0 || rotated).then_some(text))
    }

    fn decode(&mut self, text: &mut Vec<u8>) -> Option<()> {
        let mut fields = self.record.splitn(4, |byte| *byte == b' ');
        let (time, stream, tag, line) =
            (str::from_utf8(fields.next()?).ok()?, fields.next()?, fields.next()?, fields.next()?);
        let Selection { since_us, stream: wanted, timestamps, .. } = &self.selection;
        if wanted.as_ref().is_some_and(|wanted| wanted.as_bytes() != stream)
            || (since_us.is_some() && api_kinds::time::parse(time) < *since_us)
        {
            return None;
        }
        if *timestamps && !self.mid_line {
            text.extend(time.bytes().chain(*b" "));
        }
        self.mid_line = tag.starts_with(b"P");
        text.extend_from_slice(if self.mid_line { line.strip_suffix(b"\n")? } else { line });
        Some(())
    }
}

/// Where the last `lines` records begin.
fn tail_offset(file: &File, mut lines: u64) -> io::Result<u64> {
    let mut end = file.metadata()?.len();
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES as u64);
        let mut chunk = vec![0; (end - start) as usize];
        file.read_exact_at(&mut chunk, start)?;
        for (at, _) in chunk.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            if lines == 0 {
                return Ok(start + at as u64 + 1);
            }
            lines -= 1;
        }
        end = start;
    }
    Ok(0)
}

/// Moves a log aside. The runtime writes to the moved file until it is told to reopen.
pub fn rotate(log: &Path) -> io::Result<()> {
    fs::rename(log, log.with_extension(format!("log.{}", now_us())))?;
    prune(log, ROTATED_KEPT)
}

/// Removes all but the newest `keep` files of a log.
pub fn prune(log: &Path, keep: usize) -> io::Result<()> {
    let all = files::list(log.parent().unwrap_or(log));
    all.iter()
        .rev()
        .filter(|file| files::name(file).starts_with(files::name(log)))
        .skip(keep)
        .try_for_each(fs::remove_file)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str =
        "1970-01-01T00:00:01Z stdout P a\n1970-01-01T00:00:02Z stdout F b c\n1970-01-01T00:00:03.5Z stderr F d\n";

    fn rest(reader: &mut Reader) -> String {
        String::from_utf8(std::iter::from_fn(|| reader.read().unwrap()).flatten().collect()).unwrap()
    }

    #[test]
    fn a_selection_gives_its_part_of_the_log() {
        let (file, all) = (tempfile::NamedTempFile::new().unwrap(), Selection::default);
        fs::write(&file, format!("{LOG}1970-01-01T00:00:04Z stdout F unfini")).unwrap();
        for (selection, expected) in [
            (all(), "ab c\nd\n"),
            (Selection { tail_lines: Some(0), ..all() }, ""),
            (Selection { tail_lines: Some(1), ..all() }, "d\n"),
            (Selection { since_us: Some(3_000_000), tail_lines: Some(9), ..all() }, "d\n"),
            (Selection { timestamps: true, stream: Some("stdout".into()), ..all() }, "1970-01-01T00:00:01Z ab c\n"),
        ] {
            assert_eq!(rest(&mut Reader::open(file.path().into(), selection).unwrap()), expected);
        }
    }

    #[test]
    fn a_reader_follows_rotations_and_old_files_go() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("0.log");
        fs::write(&log, "").unwrap();
        let mut reader = Reader::open(log.clone(), Selection::default()).unwrap();
        for _ in 0..7 {
            rotate(&log).unwrap();
            fs::write(&log, LOG).unwrap();
            assert_eq!(rest(&mut reader), "ab c\nd\n");
        }
        assert_eq!(files::list(folder.path()).len(), ROTATED_KEPT + 1);
    }
}
