//! The first process of a pod: it holds the namespaces until the runtime kills it.
//!
//! It uses no C library, so its image is this one small file and a node needs no registry to start
//! a pod.

#![no_std]
#![no_main]

use core::arch::asm;

const SIGCHLD: usize = 17;
/// The kernel's `struct sigaction` with the handler `SIG_IGN`.
static IGNORE: [usize; 4] = [1, 0, 0, 0];
/// The size of the kernel's signal set.
const SIGSET_BYTES: usize = 8;
const RT_SIGACTION: usize = if cfg!(target_arch = "x86_64") { 13 } else { 134 };
const PPOLL: usize = if cfg!(target_arch = "x86_64") { 271 } else { 73 };

#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    // SAFETY: the first call reads a static, the second touches no memory.
    unsafe {
        // With SIGCHLD ignored, the kernel reaps the orphans of a shared process namespace.
        syscall(RT_SIGACTION, [SIGCHLD, IGNORE.as_ptr() as usize, 0, SIGSET_BYTES]);
        loop {
            syscall(PPOLL, [0; 4]);
        }
    }
}

unsafe fn syscall(number: usize, [a, b, c, d]: [usize; 4]) {
    #[cfg(target_arch = "x86_64")]
    unsafe {
        asm!("syscall", inout("rax") number => _, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d, out("rcx") _, out("r11") _);
    }
    #[cfg(not(target_arch = "x86_64"))]
    unsafe {
        asm!("svc 0", in("x8") number, inout("x0") a => _, in("x1") b, in("x2") c, in("x3") d);
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    loop {}
}
