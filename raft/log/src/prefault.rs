//! Prefaulting of the heap while a large state is loaded: with a fault for each page, the kernel would take two fifths of that time.
//!
//! Huge pages are quickest, unless the host of a virtual machine must first provide them. Small pages are then quicker, because
//! the guest has used those recently. Where the kernel has no huge pages, or is older than 5.14, it ignores or refuses the advice.

use std::time::{Duration, Instant};

/// The heap is prefaulted in aligned steps, whose zeros are still in the processor's cache when they are overwritten.
const STEP_BYTES: usize = 256 << 10;

const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A reader shows an allocation after so many bytes.
pub(crate) const INTERVAL_BYTES: usize = 32 << 10;

/// More than it allocates meanwhile.
const AHEAD_BYTES: usize = 3 * INTERVAL_BYTES;

/// About what as many small pages take. A huge page takes a quarter of it, or else three times as much and more.
const SMALL_PAGES_TIME: Duration = Duration::from_millis(1);

/// Each slow huge page makes the next ones so many times rarer. They do not end: a few are slow because the thread was preempted.
const BACKOFF: usize = 8;

/// Prefaults the heap of one thread.
#[derive(Default)]
pub(crate) struct Prefault {
    last_step: usize,
    /// By how many the slow huge pages outnumber the quick ones since.
    slow: u32,
    /// So many huge pages are left out before the next one.
    pause: usize,
}

impl Prefault {
    /// Prefaults the memory that the allocator will hand out after this allocation, for it takes fresh pages in ascending order.
    pub(crate) fn after(&mut self, allocation: &[u8]) {
        let step = (allocation.as_ptr().addr() + AHEAD_BYTES) / STEP_BYTES * STEP_BYTES;
        if std::mem::replace(&mut self.last_step, step) == step {
            return;
        }
        if !step.is_multiple_of(HUGE_PAGE_BYTES) || !self.is_huge_page_due() {
            return advise(step, STEP_BYTES, libc::MADV_POPULATE_WRITE);
        }
        let begun = Instant::now();
        // The advice ends at once: the kernel would later fill up what the allocator gives back.
        for advice in [libc::MADV_HUGEPAGE, libc::MADV_POPULATE_WRITE, libc::MADV_NOHUGEPAGE] {
            advise(step, HUGE_PAGE_BYTES, advice);
        }
        self.note_huge_page(begun.elapsed());
    }

    fn is_huge_page_due(&mut self) -> bool {
        let is_due = self.pause == 0;
        self.pause = self.pause.saturating_sub(1);
        is_due
    }

    fn note_huge_page(&mut self, time: Duration) {
        self.slow = if time > SMALL_PAGES_TIME { self.slow + 1 } else { self.slow.saturating_sub(1) };
        self.pause = BACKOFF.saturating_pow(self.slow) - 1;
    }
}

#[expect(unsafe_code, reason = "no safe function advises the allocator's memory")]
fn advise(address: usize, bytes: usize, advice: libc::c_int) {
    // SAFETY: none of the three changes what any memory holds, or who may use it. The kernel refuses what is not mapped or writable.
    unsafe { libc::madvise(std::ptr::without_provenance_mut(address), bytes, advice) };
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
    fn the_next_memory_is_provided_and_keeps_its_contents() {
        for (offset, pause, bytes) in [(0, 0, HUGE_PAGE_BYTES), (0, 1, STEP_BYTES), (STEP_BYTES, 0, STEP_BYTES)] {
            // So much comes fresh from the kernel. Where huge pages are the rule, one touch would provide all of one.
            let mut heap = vec![0_u8; 32 * HUGE_PAGE_BYTES];
            let region = heap.as_ptr().align_offset(HUGE_PAGE_BYTES) + 4 * HUGE_PAGE_BYTES;
            advise(heap[region..].as_ptr().addr(), HUGE_PAGE_BYTES, libc::MADV_NOHUGEPAGE);
            let start = region + offset;
            heap[start] = 7;
            Prefault { pause, ..Prefault::default() }.after(&heap[start - AHEAD_BYTES..]);
            let present = [bytes - 1, bytes].map(|offset| is_present(&heap[start + offset..]));
            assert_eq!((present, heap[start]), ([true, false], 7), "at {offset}, in a pause of {pause}");
        }
    }

    #[test]
    fn huge_pages_are_rare_while_they_are_slow() {
        for (what, slow, expected) in [("none", 0, 500), ("one", 1, 493), ("two", 2, 423), ("all", usize::MAX, 3)] {
            let (mut prefault, mut pages) = (Prefault::default(), 0);
            for _ in 0..500 {
                if prefault.is_huge_page_due() {
                    prefault.note_huge_page(if pages < slow { 3 * SMALL_PAGES_TIME } else { SMALL_PAGES_TIME / 4 });
                    pages += 1;
                }
            }
            assert_eq!(pages, expected, "{what} slow");
        }
    }
}
