//! A limit on single allocations. libFuzzer's `-malloc_limit_mb` needs a sanitizer, which a stable
//! compiler lacks.

use std::alloc::{GlobalAlloc, Layout, System};

/// Inputs have at most 64 kB. The largest honest allocation is the frame of a backup, 64 MiB.
const ALLOCATION_BYTES_MAX: usize = 128 << 20;

/// Fails a larger allocation: the process aborts, and libFuzzer keeps the input.
pub struct Limited;

#[expect(unsafe_code, reason = "an allocator can be written in no other way")]
// SAFETY: every block is the system's, and goes back to it.
unsafe impl GlobalAlloc for Limited {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are those that the system's allocator needs.
        if layout.size() > ALLOCATION_BYTES_MAX {
            std::ptr::null_mut()
        } else {
            unsafe { System.alloc(layout) }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        if layout.size() > ALLOCATION_BYTES_MAX {
            std::ptr::null_mut()
        } else {
            unsafe { System.alloc_zeroed(layout) }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) }
    }
}
