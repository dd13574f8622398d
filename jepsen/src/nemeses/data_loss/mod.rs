//! Nemeses that take data from masters' disks.

pub mod damage;
mod directory;
pub(super) mod mixed;
pub(super) mod rollback;
pub(super) mod unmounted;
pub(super) mod wipe;
