//! Faults, and the fault model: which of them the guarantees cover.

use crate::log::{Entry, Membership, Set, end, has, position};
use crate::world::{Directory, DiskCopy, MACHINES, MemberList, World};

/// No directory draws this birth.
pub const BACKUP_BIRTH: u8 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Crash,
    Empty,
    DeleteLog,
    Damage,
    /// A start finds the state damaged. The log is sound, and has all its entries.
    DamageState,
    /// The same, with a log that has purged all that was applied.
    DamageStateAfterPurge,
    CopyDisk,
    PutCopyBack,
    /// The first founder becomes a cluster of its own, with the same cluster id and member id.
    RestoreBackup,
}

impl Fault {
    pub const ALL: [Self; 9] = [
        Self::Crash,
        Self::Empty,
        Self::DeleteLog,
        Self::Damage,
        Self::DamageState,
        Self::DamageStateAfterPurge,
        Self::CopyDisk,
        Self::PutCopyBack,
        Self::RestoreBackup,
    ];
}

impl World {
    pub fn allows(&self, fault: Fault, at: u8) -> bool {
        let machine = &self[at];
        // The witnesses of a restored disk keep running until it is judged.
        if self.copy.as_ref().is_some_and(|copy| copy.disk.is_none() && has(copy.witnesses, at)) {
            return false;
        }
        let has_other_trace =
            (0..MACHINES).any(|other| other != at && !self[other].disk.log.is_empty());
        let may_lose =
            self.budget.losses > 0 && (has_other_trace || self.acknowledged[0].is_empty());
        match fault {
            Fault::Crash => self.budget.crashes > 0 && machine.process.is_some(),
            Fault::Empty => may_lose && machine.disk.birth != 0 && !self.is_last_trace(at),
            Fault::DeleteLog | Fault::Damage => {
                may_lose && !has(self.unsound, at) && !machine.disk.log.is_empty()
            }
            Fault::DamageState | Fault::DamageStateAfterPurge => {
                self.budget.damaged_states > 0
                    && machine.disk.committed > 0
                    && machine.disk.state_lost_at.is_none()
            }
            Fault::CopyDisk => {
                self.budget.copies > 0 && self.copy.is_none() && machine.disk.birth != 0
            }
            Fault::PutCopyBack => self.copy.as_ref().is_some_and(|copy| {
                let is_covered =
                    |old: &Directory| !copy.is_unwitnessed || self.is_behind_list(at, old);
                copy.machine == at
                    && copy.disk.as_ref().is_some_and(|old| *old != machine.disk && is_covered(old))
            }),
            Fault::RestoreBackup => self.budget.backups > 0 && at == 0,
        }
    }

    /// Whether all other founders are empty, so that emptying this one asks for a new cluster.
    fn is_last_trace(&self, at: u8) -> bool {
        let Some(first) = self.acknowledged[0].first() else { return false };
        let founders = first.membership.last_id;
        self[at].list.peers >> founders == 0
            && (0..founders).all(|other| other == at || self[other].disk.log.is_empty())
    }

    pub fn is_behind_list(&self, at: u8, old: &Directory) -> bool {
        let list = &self[at].list;
        list.peers != 0
            && list.owner == (old.id, old.birth)
            && position(end(&old.log)).lacks(position(list.stored))
    }

    pub fn inflict(&mut self, fault: Fault, at: u8) {
        match fault {
            Fault::CopyDisk => {
                self.budget.copies -= 1;
                let disk = Some(self[at].disk.clone());
                self.copy = Some(DiskCopy {
                    machine: at,
                    disk,
                    witnesses: 0,
                    is_unwitnessed: has(self.unsound, at),
                });
                return;
            }
            Fault::DamageState | Fault::DamageStateAfterPurge => {
                self.budget.damaged_states -= 1;
                let purged = if fault == Fault::DamageState { 0 } else { self[at].disk.committed };
                self[at].disk.state_lost_at = Some(purged);
                return self.end_process(at);
            }
            Fault::Crash => self.budget.crashes -= 1,
            Fault::Empty => self[at].disk = Directory::default(),
            Fault::DeleteLog => {
                self[at].disk =
                    Directory { vote: None, log: Vec::new(), committed: 0, ..self[at].disk };
                self[at].disk.state_lost_at = self[at].disk.state_lost_at.and(Some(0));
                // As in a list of 0.3.0. A position would reveal the loss by itself.
                self[at].list.stored = Default::default();
            }
            Fault::Damage => self[at].disk.is_fenced = true,
            Fault::PutCopyBack => self[at].disk = self.copy.as_mut().unwrap().disk.take().unwrap(),
            Fault::RestoreBackup => {
                self.budget.backups -= 1;
                let log = vec![Entry {
                    leader: (0, 0),
                    serial: 0,
                    membership: Membership::founded([0, BACKUP_BIRTH, 0, 0], 1),
                }];
                self.acknowledged[1].clone_from(&log);
                self[at].disk = Directory {
                    id: 1,
                    birth: BACKUP_BIRTH,
                    log,
                    committed: 1,
                    ..Directory::default()
                };
                self[at].list = MemberList::default();
            }
        }
        self.budget.losses -=
            u8::from(matches!(fault, Fault::Empty | Fault::DeleteLog | Fault::Damage));
        self.unsound |= u8::from(!matches!(fault, Fault::Crash | Fault::RestoreBackup)) << at;
        self.end_process(at);
    }

    pub fn end_process(&mut self, at: u8) {
        self[at].process = None;
        if let Some(copy) = &mut self.copy {
            copy.is_unwitnessed |= has(copy.witnesses, at);
        }
    }

    /// These machines have shared an election or an entry.
    pub fn witness(&mut self, machines: Set) {
        if let Some(copy) = self.copy.as_mut().filter(|copy| has(machines, copy.machine)) {
            copy.witnesses |= machines & !(1 << copy.machine);
            copy.is_unwitnessed |= machines.count_ones() == 1;
        }
    }

    /// Whether this machine runs from a copy, and was not judged yet. Its witnesses answer before
    /// its timer runs out.
    pub fn awaits_witnesses(&self, at: u8) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.machine == at && copy.disk.is_none())
    }
}
