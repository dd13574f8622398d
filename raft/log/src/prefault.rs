//! Prefaulting of the heap while a large state is loaded: with a fault for each page, the kernel would take two fifths of that time.
//!
//! Huge pages are quickest, unless the host of a virtual machine must first provide them. Small pages are then quicker, because
//! the guest has used those recently. Where the kernel has no huge pages, or is older than 5.14, it ignores or refuses the advice.

use std::time::{Duration, Instant};

/// The heap is prefaulted in aligned regions of the size of a huge page.
const REGION_BYTES: usize = 2 << 20;

/// More than a reader allocates between two calls.
const AHEAD_BYTES: usize = 1536 << 10;

/// About what a region of small pages takes. A huge page takes a quarter of it, or else three times as much.
const SMALL_PAGES_TIME: Duration = Duration::from_millis(1);

/// Huge pages end when so many more of them were slow than quick: a few are slow because the thread was preempted.
const SLOW_MAX: u32 = 8;

/// Prefaults the heap of one thread.
#[derive(Default)]
pub(crate) struct Prefault {
    last_region: usize,
    slow: u32,
}

impl Prefault {
    /// Prefaults the memory that the allocator will hand out after this allocation, for it takes fresh pages in ascending order.
    pub(crate) fn after(&mut self, allocation: &[u8]) {
        let region = (allocation.as_ptr().addr() + AHEAD_BYTES) / REGION_BYTES;
        if std::mem::replace(&mut self.last_region, region) == region {
            return;
        }
        if self.slow == SLOW_MAX {
            return advise(region, libc::MADV_POPULATE_WRITE);
        }
        let begun = Instant::now();
        // The advice ends at once: the kernel would later fill up what the allocator gives back.
        for advice in [libc::MADV_HUGEPAGE, libc::MADV_POPULATE_WRITE, libc::MADV_NOHUGEPAGE] {
            advise(region, advice);
        }
        self.slow = if begun.elapsed() > SMALL_PAGES_TIME { self.slow + 1 } else { self.slow.saturating_sub(1) };
    }
}

#[expect(unsafe_code, reason = "no safe function advises the allocator's memory")]
fn advise(region: usize, advice: libc::c_int) {
    // SAFETY: none of the three changes what any memory holds, or who may use it. The kernel refuses what is not mapped or writable.
    unsafe { libc::madvise(std::ptr::without_provenance_mut(region * REGION_BYTES), REGION_BYTES, advice) };
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    use super::*;

    /// Whether the page of this memory is present, by the highest bit of its word in the kernel's map.
    fn is_present(memory: &[u8]) -> bool {
        let (mut word, page) = ([0; 8], memory.as_ptr().addr() / rustix::param::page_size());
        File::open("/proc/self/pagemap").unwrap().read_exact_at(&mut word, 8 * page as u64).unwrap();
        u64::from_ne_bytes(word) >> 63 == 1
    }

    #[test]
    fn the_next_region_is_provided_and_keeps_its_contents() {
        for slow in [0, SLOW_MAX] {
            // So much comes fresh from the kernel.
            let mut heap = vec![0_u8; 32 * REGION_BYTES];
            let start = heap.as_ptr().align_offset(REGION_BYTES) + 4 * REGION_BYTES;
            heap[start] = 7;
            Prefault { last_region: 0, slow }.after(&heap[start - AHEAD_BYTES..]);
            let present = [REGION_BYTES - 1, REGION_BYTES].map(|offset| is_present(&heap[start + offset..]));
            assert_eq!((present, heap[start]), ([true, false], 7));
        }
    }
}
