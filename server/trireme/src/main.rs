//! The binary `trireme`: the command line over the crates of `server/`.
//!
//! Every command's future comes boxed from the crate that has the command. So this crate, which is
//! compiled again after any change, has next to no code of its own.

mod allocators;
mod cli;
mod dev;
mod front_door;
mod help;
mod k3s_hints;
mod log_fields;
mod retired_settings;
mod settings;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
mod static_glibc;

use std::io::Write;
use std::process::ExitCode;

use trireme_process::log_output;

fn main() -> ExitCode {
    allocators::disable_huge_pages();
    if let Some(code) = trireme_node_network::run_cni_plugin().or_else(trireme_agent::run_watchdog)
    {
        return code;
    }

    #[cfg(all(target_env = "gnu", not(feature = "one-allocator")))]
    allocators::configure_glibc();
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    static_glibc::use_builtin_name_services();
    trireme_process::heap::PURGE.get_or_init(|| allocators::purge);
    trireme_pki::tls::install_provider();
    std::panic::set_hook(Box::new(log_output::report_panic));
    panic_boundary::install_hook();

    let Err(error) = cli::run() else { exit(0) };
    log_output::write_line(&format!("trireme: {error:#}"));
    let is_removed = error.is::<trireme_master::Removed>();
    exit(if is_removed { trireme_master::Removed::EXIT_STATUS } else { 1 })
}

/// Ends the process without C's exit handlers. They destroy RocksDB's static objects, and a thread
/// that is still opening or closing a database would then abort the process.
#[expect(unsafe_code, reason = "the standard library has no `_exit`")]
fn exit(status: u8) -> ! {
    let _ = std::io::stdout().flush();
    // A build with counters, for profile-guided optimization, writes them in such a handler.
    if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
        std::process::exit(status.into());
    }
    // SAFETY: it has no preconditions.
    unsafe { nix::libc::_exit(status.into()) }
}
