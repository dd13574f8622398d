//! What a member keeps on its disk: the log, the state with its state machine, and the data
//! directory that holds both.

pub(crate) mod data_directory;
pub(crate) mod log;
pub(crate) mod state;
