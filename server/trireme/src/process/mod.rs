//! The process: its clock, its shutdown signals, and what systemd hears of it.

pub mod allocators;
pub mod audit_file;
pub mod clock;
pub mod shutdown;
pub mod systemd;
pub mod units;
