//! The state of the model: machines with disks and processes, and what clients were promised.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use raft_membership::{MemberStage, MembershipCheck};

use crate::log::{End, Entry, Membership, Set, Vote, elements, membership, set_of};

/// A machine's number is also its address. Founder 1 runs on machine 0, and so on.
pub const MACHINES: u8 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Directory {
    pub id: u8,
    pub birth: u8,
    pub vote: Option<Vote>,
    pub log: Vec<Entry>,
    pub committed: u8,
    pub is_fenced: bool,
    /// While the state is damaged: how many entries the log has purged, and cannot replay.
    pub state_lost_at: Option<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemberList {
    pub peers: Set,
    /// The id and birth of the directory that `stored` is about.
    pub owner: (u8, u8),
    pub stored: End,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    pub check: MembershipCheck<u8>,
    pub runs_raft: bool,
    /// The first entry, until it is written.
    pub founding: Option<Membership>,
    pub leads: bool,
    /// What each id is known to have stored.
    pub stored: [End; 8],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Machine {
    pub disk: Directory,
    pub list: MemberList,
    pub process: Option<Process>,
    /// The births that it has drawn.
    pub births: u8,
}

impl Machine {
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().unwrap()
    }

    pub fn is_active(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            process.runs_raft && *process.check.stage() == MemberStage::Active
        })
    }

    pub fn leads(&self) -> bool {
        self.is_active() && self.process.as_ref().is_some_and(|process| process.leads)
    }

    /// A voter campaigns until its removal is committed: its log may be the only one that can win.
    pub fn is_eligible(&self) -> bool {
        let mut open = self.disk.log.iter().skip(self.disk.committed.saturating_sub(1).into());
        open.any(|entry| entry.membership.is_voter(self.disk.id))
    }

    pub fn vote(&self) -> Vote {
        self.disk.vote.unwrap_or_default()
    }

    pub fn membership(&self) -> Membership {
        membership(&self.disk.log)
    }

    pub fn committed(&self) -> &[Entry] {
        &self.disk.log[..self.disk.committed.into()]
    }
}

/// A copy of one machine's disk, and who could tell that it is old.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DiskCopy {
    pub machine: u8,
    /// `None` from when it is put back until its member is active or fenced.
    pub disk: Option<Directory>,
    /// The machines that have shared an election or an entry with that member since.
    pub witnesses: Set,
    /// Whether a witness has ended, or the member has committed without one.
    pub is_unwitnessed: bool,
}

/// How many more events of each kind may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub elections: u8,
    pub entries: u8,
    pub crashes: u8,
    /// Disks that are emptied, damaged, or lose their log.
    pub losses: u8,
    pub copies: u8,
    pub backups: u8,
    pub damaged_states: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    SecondFounding,
    LostWrite,
    SoundMemberFenced,
    /// The leaders of a log's entries descend, or the vote is below them. openraft relies on both.
    InconsistentLog,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct World {
    pub machines: [Arc<Machine>; MACHINES as usize],
    /// The machine of each id.
    pub homes: [u8; 8],
    pub copy: Option<DiskCopy>,
    /// The machines whose disks have lost something, and were not rebuilt yet.
    pub unsound: Set,
    /// The longest log that a leader has committed: of the first cluster, and of one that was
    /// restored from a backup.
    pub acknowledged: [Vec<Entry>; 2],
    pub budget: Budget,
    pub violation: Option<Violation>,
}

impl World {
    pub fn ids(&self, machines: Set) -> Set {
        set_of(elements(machines).map(|machine| self[machine].disk.id))
    }

    pub fn home(&self, id: u8) -> u8 {
        self.homes[usize::from(id)]
    }
}

impl Index<u8> for World {
    type Output = Machine;

    fn index(&self, machine: u8) -> &Machine {
        &self.machines[usize::from(machine)]
    }
}

impl IndexMut<u8> for World {
    fn index_mut(&mut self, machine: u8) -> &mut Machine {
        Arc::make_mut(&mut self.machines[usize::from(machine)])
    }
}
