//! The files of a simulated disk: what was written, and what of it survives a loss of power.
//!
//! They promise what POSIX does and no more: a file's content survives once the file was synced,
//! its name once the directory was.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::ops::Range;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// Names a file or directory.
pub(super) type InodeNumber = u64;
/// The root directory.
pub(super) const ROOT: InodeNumber = 1;
/// The unit in which writes that were not synced survive, or do not.
const PAGE: usize = 4096;
/// Unlinked files are freed once in this many removals.
const SWEEP_EVERY: u32 = 64;

/// Why an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileError {
    NotFound,
    Exists,
    NotADirectory,
    IsADirectory,
    NotEmpty,
    Full,
}

/// A file's content.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    dirty: Vec<Range<usize>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    pub(super) names: BTreeMap<OsString, InodeNumber>,
    synced: BTreeMap<OsString, InodeNumber>,
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    File(Content),
    Directory(Directory),
}

#[derive(Clone, Debug)]
pub(super) struct Inode {
    pub(super) body: Body,
    pub(super) mode: u16,
    pub(super) opened: u32,
}

impl Inode {
    /// The size without the zeros that a log keeps ahead of its end.
    fn used_bytes(&self) -> usize {
        let Body::File(content) = &self.body else { return 0 };
        content.bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
    }

    pub(super) fn size(&self) -> u64 {
        match &self.body {
            Body::File(content) => content.bytes.len() as u64,
            Body::Directory(_) => 0,
        }
    }
}

/// All files of a disk.
#[derive(Debug)]
pub(super) struct Files {
    inodes: BTreeMap<InodeNumber, Inode>,
    next: InodeNumber,
    removals: u32,
    /// The disk is full: no file can grow, and none can be created.
    pub(super) full: bool,
    /// The disk reports no free space, and accepts writes all the same.
    pub(super) nearly_full: bool,
}

impl Default for Files {
    fn default() -> Self {
        let root = Inode { body: Body::Directory(Directory::default()), mode: 0o755, opened: 0 };
        Self {
            inodes: [(ROOT, root)].into(),
            next: ROOT + 1,
            removals: 0,
            full: false,
            nearly_full: false,
        }
    }
}

impl Files {
    pub(super) fn get(&self, number: InodeNumber) -> Result<&Inode, FileError> {
        self.inodes.get(&number).ok_or(FileError::NotFound)
    }

    pub(super) fn get_mut(&mut self, number: InodeNumber) -> Result<&mut Inode, FileError> {
        self.inodes.get_mut(&number).ok_or(FileError::NotFound)
    }

    pub(super) fn directory(&self, number: InodeNumber) -> Result<&Directory, FileError> {
        match &self.get(number)?.body {
            Body::Directory(directory) => Ok(directory),
            Body::File(_) => Err(FileError::NotADirectory),
        }
    }

    fn directory_mut(&mut self, number: InodeNumber) -> Result<&mut Directory, FileError> {
        match &mut self.get_mut(number)?.body {
            Body::Directory(directory) => Ok(directory),
            Body::File(_) => Err(FileError::NotADirectory),
        }
    }

    fn content_mut(&mut self, number: InodeNumber) -> Result<&mut Content, FileError> {
        match &mut self.get_mut(number)?.body {
            Body::File(content) => Ok(content),
            Body::Directory(_) => Err(FileError::IsADirectory),
        }
    }

    pub(super) fn lookup(
        &self,
        parent: InodeNumber,
        name: &OsStr,
    ) -> Result<InodeNumber, FileError> {
        self.directory(parent)?.names.get(name).copied().ok_or(FileError::NotFound)
    }

    /// Creates a file or a directory.
    pub(super) fn make(
        &mut self,
        parent: InodeNumber,
        name: &OsStr,
        mode: u16,
        body: Body,
    ) -> Result<InodeNumber, FileError> {
        if self.full {
            return Err(FileError::Full);
        }
        let number = self.next;
        let names = &mut self.directory_mut(parent)?.names;
        if names.contains_key(name) {
            return Err(FileError::Exists);
        }
        names.insert(name.to_owned(), number);
        self.next += 1;
        self.inodes.insert(number, Inode { body, mode, opened: 0 });
        Ok(number)
    }

    pub(super) fn link(
        &mut self,
        number: InodeNumber,
        parent: InodeNumber,
        name: &OsStr,
    ) -> Result<(), FileError> {
        self.get(number)?;
        let names = &mut self.directory_mut(parent)?.names;
        if names.contains_key(name) {
            return Err(FileError::Exists);
        }
        names.insert(name.to_owned(), number);
        Ok(())
    }

    pub(super) fn unlink(&mut self, parent: InodeNumber, name: &OsStr) -> Result<(), FileError> {
        self.directory_mut(parent)?.names.remove(name).ok_or(FileError::NotFound)?;
        self.removals += 1;
        if self.removals.is_multiple_of(SWEEP_EVERY) {
            self.sweep();
        }
        Ok(())
    }

    pub(super) fn remove_directory(
        &mut self,
        parent: InodeNumber,
        name: &OsStr,
    ) -> Result<(), FileError> {
        let number = self.lookup(parent, name)?;
        if !self.directory(number)?.names.is_empty() {
            return Err(FileError::NotEmpty);
        }
        self.unlink(parent, name)
    }

    pub(super) fn rename(
        &mut self,
        from: (InodeNumber, &OsStr),
        to: (InodeNumber, &OsStr),
        replaces: bool,
    ) -> Result<(), FileError> {
        let number = self.lookup(from.0, from.1)?;
        if let Ok(other) = self.lookup(to.0, to.1) {
            if !replaces {
                return Err(FileError::Exists);
            }
            if matches!(&self.get(other)?.body, Body::Directory(directory) if !directory.names.is_empty())
            {
                return Err(FileError::NotEmpty);
            }
        }
        self.directory_mut(from.0)?.names.remove(from.1);
        self.directory_mut(to.0)?.names.insert(to.1.to_owned(), number);
        Ok(())
    }

    pub(super) fn read(
        &self,
        number: InodeNumber,
        offset: u64,
        size: u32,
    ) -> Result<&[u8], FileError> {
        let Body::File(content) = &self.get(number)?.body else {
            return Err(FileError::IsADirectory);
        };
        let length = content.bytes.len();
        let begin = usize::try_from(offset).unwrap_or(length).min(length);
        Ok(&content.bytes[begin..(begin + size as usize).min(length)])
    }

    pub(super) fn write(
        &mut self,
        number: InodeNumber,
        offset: u64,
        data: &[u8],
    ) -> Result<(), FileError> {
        let full = self.full;
        let content = self.content_mut(number)?;
        let begin = usize::try_from(offset).map_err(|_| FileError::Full)?;
        let end = begin + data.len();
        if full && end > content.bytes.len() {
            return Err(FileError::Full);
        }
        if end > content.bytes.len() {
            content.bytes.resize(end, 0);
        }
        content.bytes[begin..end].copy_from_slice(data);
        match content.dirty.last_mut() {
            Some(last) if last.end == begin => last.end = end,
            _ => content.dirty.push(begin..end),
        }
        Ok(())
    }

    pub(super) fn resize(&mut self, number: InodeNumber, size: u64) -> Result<(), FileError> {
        let full = self.full;
        let content = self.content_mut(number)?;
        let size = usize::try_from(size).map_err(|_| FileError::Full)?;
        let old = content.bytes.len();
        if full && size > old {
            return Err(FileError::Full);
        }
        content.bytes.resize(size, 0);
        if size > old {
            content.dirty.push(old..size);
        }
        Ok(())
    }

    /// Syncs a file or a directory, as fsync does.
    pub(super) fn sync(&mut self, number: InodeNumber) -> Result<(), FileError> {
        // A directory has one name: after a loss of power it must not be both where it was moved
        // from and where it was moved to.
        let inside =
            self.directory(number).into_iter().flat_map(|directory| directory.names.values());
        let directories: BTreeSet<InodeNumber> =
            inside.copied().filter(|inner| self.directory(*inner).is_ok()).collect();
        if !directories.is_empty() {
            for (other, inode) in &mut self.inodes {
                if let Body::Directory(directory) = &mut inode.body
                    && *other != number
                {
                    directory.synced.retain(|_, inner| !directories.contains(inner));
                }
            }
        }

        match &mut self.get_mut(number)?.body {
            Body::Directory(directory) => directory.synced.clone_from(&directory.names),
            Body::File(content) => {
                let length = content.bytes.len();
                content.synced.resize(length, 0);
                for range in std::mem::take(&mut content.dirty) {
                    let range = range.start.min(length)..range.end.min(length);
                    content.synced[range.clone()].copy_from_slice(&content.bytes[range]);
                }
            }
        }
        Ok(())
    }

    /// The power fails: what was not synced is lost, except for `kept_percent` of the pages, which
    /// had reached the disk by chance.
    pub(super) fn lose_power(&mut self, random: &mut StdRng, kept_percent: u32) {
        for inode in self.inodes.values_mut() {
            inode.opened = 0;
            match &mut inode.body {
                Body::Directory(directory) => directory.names.clone_from(&directory.synced),
                Body::File(content) => content.forget(random, kept_percent),
            }
        }
        self.sweep();
    }

    /// Flips one bit in a file below this path whose name has one of these endings, if there is one.
    pub(super) fn flip(&mut self, random: &mut StdRng, path: &[&str], endings: &[&str]) {
        let top = path.iter().try_fold(ROOT, |parent, name| {
            self.directory(parent).ok()?.names.get(OsStr::new(name)).copied()
        });
        let mut open = Vec::from_iter(top);
        let mut candidates = Vec::new();
        while let Some(parent) = open.pop() {
            let Ok(directory) = self.directory(parent) else { continue };
            for (name, number) in &directory.names {
                open.push(*number);
                let used_bytes = self.get(*number).map_or(0, Inode::used_bytes);
                let name = name.to_string_lossy();
                if used_bytes > 0 && endings.iter().any(|ending| name.ends_with(ending)) {
                    candidates.push((*number, used_bytes));
                }
            }
        }
        if let Some((number, used_bytes)) = candidates.choose(random)
            && let Ok(content) = self.content_mut(*number)
        {
            content.flip(random.random_range(0..used_bytes * 8));
        }
    }

    /// Frees files that are not open and that no directory holds, neither now nor after a loss of
    /// power.
    fn sweep(&mut self) {
        let mut held: BTreeSet<InodeNumber> = [ROOT].into();
        let mut open: Vec<InodeNumber> = vec![ROOT];
        open.extend(
            self.inodes.iter().filter(|(_, inode)| inode.opened > 0).map(|(number, _)| *number),
        );
        held.extend(&open);
        while let Some(number) = open.pop() {
            if let Some(Inode { body: Body::Directory(directory), .. }) = self.inodes.get(&number) {
                let inside = directory.names.values().chain(directory.synced.values());
                open.extend(inside.copied().filter(|number| held.insert(*number)));
            }
        }
        self.inodes.retain(|number, _| held.contains(number));
    }
}

impl Content {
    fn flip(&mut self, bit: usize) {
        for bytes in [&mut self.bytes, &mut self.synced] {
            if let Some(byte) = bytes.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
            }
        }
    }

    fn forget(&mut self, random: &mut StdRng, kept_percent: u32) {
        let written = std::mem::replace(&mut self.bytes, self.synced.clone());
        for range in std::mem::take(&mut self.dirty) {
            for page in range.start / PAGE..range.end.div_ceil(PAGE) {
                let begin = (page * PAGE).max(range.start);
                let end = ((page + 1) * PAGE).min(range.end).min(written.len());
                if begin < end && random.random_ratio(kept_percent.min(100), 100) {
                    if self.bytes.len() < end {
                        self.bytes.resize(end, 0);
                    }
                    self.bytes[begin..end].copy_from_slice(&written[begin..end]);
                }
            }
        }
        self.synced.clone_from(&self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::random::seeded;

    fn file(files: &mut Files, name: &str) -> InodeNumber {
        files.make(ROOT, OsStr::new(name), 0o644, Body::File(Content::default())).unwrap()
    }

    fn content(files: &Files, name: &str) -> Option<Vec<u8>> {
        let number = files.lookup(ROOT, OsStr::new(name)).ok()?;
        Some(files.read(number, 0, 1000).unwrap().to_vec())
    }

    #[test]
    fn writes_that_were_not_synced_are_lost() {
        let mut files = Files::default();
        let number = file(&mut files, "log");
        files.write(number, 0, b"one").unwrap();
        files.sync(number).unwrap();
        files.sync(ROOT).unwrap();
        files.write(number, 3, b"two").unwrap();
        file(&mut files, "nameless");
        assert_eq!(content(&files, "log").unwrap(), b"onetwo");
        files.lose_power(&mut seeded(1, ""), 0);
        assert_eq!(content(&files, "log").unwrap(), b"one");
        assert_eq!(content(&files, "nameless"), None, "its directory was not synced");
    }

    #[test]
    fn some_pages_survive_without_a_sync() {
        let mut files = Files::default();
        let number = file(&mut files, "log");
        files.sync(ROOT).unwrap();
        files.write(number, 0, b"one").unwrap();
        files.lose_power(&mut seeded(1, ""), 100);
        assert_eq!(content(&files, "log").unwrap(), b"one");
    }

    #[test]
    fn a_rename_survives_once_its_directory_is_synced() {
        let mut files = Files::default();
        let number = file(&mut files, "new");
        files.write(number, 0, b"2").unwrap();
        files.sync(number).unwrap();
        file(&mut files, "current");
        files.sync(ROOT).unwrap();
        files.rename((ROOT, OsStr::new("new")), (ROOT, OsStr::new("current")), true).unwrap();
        let before = content(&files, "current");
        files.lose_power(&mut seeded(1, ""), 0);
        assert_eq!((before, content(&files, "current")), (Some(b"2".to_vec()), Some(Vec::new())));
    }

    #[test]
    fn a_full_disk_allows_overwriting() {
        let mut files = Files::default();
        let number = file(&mut files, "log");
        files.write(number, 0, b"one").unwrap();
        files.full = true;
        assert_eq!(files.write(number, 0, b"two"), Ok(()));
        assert_eq!(files.write(number, 1, b"two"), Err(FileError::Full));
        assert_eq!(
            files.make(ROOT, OsStr::new("b"), 0, Body::File(Content::default())),
            Err(FileError::Full)
        );
    }

    #[test]
    fn an_open_file_outlives_its_name() {
        let mut files = Files::default();
        let number = file(&mut files, "a");
        files.get_mut(number).unwrap().opened = 1;
        files.unlink(ROOT, OsStr::new("a")).unwrap();
        files.sweep();
        assert!(files.get(number).is_ok());
        files.get_mut(number).unwrap().opened = 0;
        files.sweep();
        assert!(files.get(number).is_err());
    }

    #[test]
    fn a_moved_directory_has_one_name_after_a_power_loss() {
        let mut files = Files::default();
        let make = |files: &mut Files, parent: InodeNumber, name: &str| {
            files
                .make(parent, OsStr::new(name), 0o755, Body::Directory(Directory::default()))
                .unwrap()
        };
        let (from, to) = (make(&mut files, ROOT, "from"), make(&mut files, ROOT, "to"));
        let moved = make(&mut files, from, "received");
        for number in [ROOT, from, to] {
            files.sync(number).unwrap();
        }
        files.rename((from, OsStr::new("received")), (to, OsStr::new("state-1")), true).unwrap();
        files.sync(to).unwrap();
        files.lose_power(&mut seeded(1, ""), 0);
        assert_eq!(files.lookup(to, OsStr::new("state-1")), Ok(moved));
        assert_eq!(files.lookup(from, OsStr::new("received")), Err(FileError::NotFound));
    }
}
