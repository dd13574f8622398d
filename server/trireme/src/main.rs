//! The binary `trireme`: a master, a front door, nodes and the command line.
//!
//! All clocks, sockets and processes are in this crate, and the certificates; the crates below it get them as arguments or behind
//! traits.

/// Prints a line for people. A closed pipe (`./x logs m1 | head`) is no error.
macro_rules! say {
    ($($part:tt)*) => {{
        use std::io::Write;
        let _ = writeln!(std::io::stdout().lock(), $($part)*);
    }};
}

mod agent;
mod backups;
mod cli;
mod client;
mod commands;
mod config;
mod endpoints;
mod front_door;
mod join;
mod master;
mod net;
mod outbound;
mod pki;
mod process;
mod traces;

use std::process::ExitCode;

fn main() -> ExitCode {
    if let Some(code) = server_network::run_cni_plugin() {
        return code;
    }
    #[cfg(target_env = "gnu")]
    process::allocators::configure_glibc();
    pki::tls::install_provider();
    panic_boundary::install_hook();
    let ready = if planted_bugs::ACTIVE && std::env::var_os(planted_bugs::VARIABLE).is_none() {
        Err(anyhow::anyhow!("this build has bugs planted in it: {} must name one, or none", planted_bugs::VARIABLE))
    } else {
        Ok(())
    };
    match ready.and_then(|()| cli::run()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            use std::io::Write;
            let _ = writeln!(std::io::stderr().lock(), "trireme: {error:#}");
            match error.is::<master::Removed>() {
                true => ExitCode::from(master::Removed::EXIT_STATUS),
                false => ExitCode::FAILURE,
            }
        }
    }
}
