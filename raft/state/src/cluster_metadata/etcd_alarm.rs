//! The alarms of etcd's API that stay until a client disarms them.

use super::record::{MetadataRecord, RecordValue};

/// A raised alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdAlarm {
    /// The member that it was raised for.
    pub member_id: u64,
    /// etcd's name for its type, such as `NOSPACE`.
    pub name: String,
}

impl MetadataRecord for EtcdAlarm {
    const PREFIX: &'static str = "etcd-alarm/";

    fn key(&self) -> String {
        format!("{}/{}", self.member_id, self.name)
    }

    fn encode(&self) -> RecordValue {
        RecordValue::default()
    }

    fn decode(key: &str, _: RecordValue) -> Option<Self> {
        let (member_id, name) = key.split_once('/')?;
        Some(Self { member_id: member_id.parse().ok()?, name: name.to_owned() })
    }
}
