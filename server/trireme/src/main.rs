//! The binary `trireme`: the command line over the crates of `server/`.
//!
//! Every command's future comes boxed from the crate that has the command. So this crate, which is compiled again after any change,
//! has next to no code of its own.

mod allocators;
mod cli;
mod dev;
mod front_door;
mod help;
mod k3s_hints;
mod settings;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
mod static_glibc;

use std::process::ExitCode;

fn main() -> ExitCode {
    allocators::disable_huge_pages();
    if let Some(code) = server_network::run_cni_plugin().or_else(trireme_agent::run_watchdog) {
        return code;
    }
    #[cfg(all(target_env = "gnu", not(feature = "one-allocator")))]
    allocators::configure_glibc();
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    static_glibc::use_builtin_name_services();
    trireme_process::heap::PURGE.get_or_init(|| allocators::purge);
    trireme_pki::tls::install_provider();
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
            match error.is::<trireme_master::Removed>() {
                true => ExitCode::from(trireme_master::Removed::EXIT_STATUS),
                false => ExitCode::FAILURE,
            }
        }
    }
}
