//! What every process of the binary has: the wall clock, shutdown signals, systemd's notifications,
//! errors of its configuration.

pub mod backup_socket;
pub mod clock;
pub mod config_errors;
pub mod config_file;
pub mod confirmation;
pub mod heap;
pub mod log_filter;
pub mod log_output;
pub mod memory_limit;
pub mod open_files;
pub mod private_output;
pub mod shutdown;
pub mod size_flag;
pub mod systemd;
pub mod units;

/// Prints a line for people. A closed pipe (`./x logs m1 | head`) is no error.
#[macro_export]
macro_rules! say {
    ($($part:tt)*) => {{
        use std::io::Write;
        let _ = writeln!(std::io::stdout().lock(), $($part)*);
    }};
}
