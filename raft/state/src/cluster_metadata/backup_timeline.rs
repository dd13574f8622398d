//! The timeline of the continuous backup. No backup contains it, so a restored cluster begins its
//! own.

use std::fmt;

use super::record::{MetadataRecord, RecordValue};

/// The random part of the timeline's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupTimeline(pub u32);

impl fmt::Display for BackupTimeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl MetadataRecord for BackupTimeline {
    const PREFIX: &'static str = "setting/backup-timeline";

    fn encode(&self) -> RecordValue {
        RecordValue::of_text(self.to_string())
    }

    fn decode(_: &str, value: RecordValue) -> Option<Self> {
        u32::from_str_radix(&value.text?, 16).ok().map(Self)
    }
}
