//! `getrandom` for this binary: the same bytes in every process. Libraries draw keys of hash maps
//! from it, and the order in which tokio wakes tasks: with the system's random bytes, two runs of a
//! seed would differ.
#![allow(
    unsafe_code,
    reason = "the symbol of the C library is taken over, and its buffer is filled"
)]

use std::ffi::c_void;

/// Replaces the C library's `getrandom`.
///
/// # Safety
/// The buffer must have this length.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: u32) -> isize {
    // SAFETY: the caller guarantees the buffer, as for the C library's function.
    unsafe { std::ptr::write_bytes(buffer.cast::<u8>(), 0x5a, length) };
    length.cast_signed()
}
