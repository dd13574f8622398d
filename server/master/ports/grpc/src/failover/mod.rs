//! What clients need to leave a master that hangs: its sign of life, and a check of the writes that
//! they repeat at a second master.

pub(crate) mod health;
pub(crate) mod repetition;
