//! The loss of a salvaged database: the old versions and the history that it lacks, although the
//! replicated floors still cover them. Reads of those fail, until commands raise the floors.

use raft_state::{Revision, StateDelta};
use rocksdb::DB;
use serde::{Deserialize, Serialize};

use crate::state_format::{FORMAT, LAYOUT, META, family};
use crate::{Error, codec};

/// The layout while a database has a loss. Releases that know of none refuse it, and so serve no
/// gap.
const LAYOUT_WITH_LOSS: u8 = 0x80 | LAYOUT;

/// The floors from which on a database is whole. Each is `None` once the replicated floor is there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The compaction floor. It is above the store's revision if the latest one has lost a change.
    pub versions: Option<Revision>,
    /// The floor of the objects' history, with its time in milliseconds since 1970.
    pub history: Option<(Revision, i64)>,
}

impl Loss {
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// What is left of it after a log entry.
    pub(crate) fn after(self, delta: &StateDelta) -> Self {
        let coverage = delta.history.coverage.as_ref();
        Self {
            versions: self.versions.filter(|floor| *floor > delta.scalars.compacted),
            history: self.history.filter(|(floor, _)| {
                coverage.is_none_or(|coverage| coverage.is_on && coverage.floor < *floor)
            }),
        }
    }

    /// The value of the key [`FORMAT`].
    pub(crate) fn encode(&self) -> Vec<u8> {
        if self.is_none() {
            return vec![LAYOUT];
        }
        [&[LAYOUT_WITH_LOSS][..], &codec::encode(self)].concat()
    }

    /// Checks the format of a database, and returns its loss; `None` for a new database.
    pub(crate) fn read(db: &DB, what: &'static str) -> Result<Option<Self>, Error> {
        let Some(stored) = db.get_cf(family(db, META), FORMAT)? else { return Ok(None) };
        match &stored[..] {
            [LAYOUT] => Ok(Some(Self::default())),
            [LAYOUT_WITH_LOSS, loss @ ..] => codec::decode(what, loss).map(Some),
            _ => {
                let found = stored.first().copied().unwrap_or(0);
                Err(Error::UnknownVersion { what, found, supported: LAYOUT })
            }
        }
    }
}
