//! The units in which `/proc` counts. They come from libc: rustix's own way to find them crashes
//! under valgrind.

use nix::unistd::{SysconfVar, sysconf};

/// The size of a page of memory.
pub fn page_bytes() -> u64 {
    constant(SysconfVar::PAGE_SIZE)
}

/// Ticks of processor time in a second.
pub fn ticks_per_second() -> u64 {
    constant(SysconfVar::CLK_TCK)
}

fn constant(name: SysconfVar) -> u64 {
    sysconf(name).ok().flatten().and_then(|value| value.try_into().ok()).expect("POSIX defines it")
}
