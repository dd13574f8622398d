//! Huge pages for the heap while a large state is loaded.
//!
//! With small pages, page faults take two fifths of that time. At other times huge pages would only take memory, so the advice ends
//! with the load. Where the kernel has none, or they are turned off, nothing changes.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The heap is advised in aligned regions of this size: some huge pages, and far more than a reader allocates between two calls.
const REGION_BYTES: usize = 16 << 20;

/// The regions that have the advice, by number.
#[derive(Default)]
pub(crate) struct HugePages(Mutex<BTreeSet<usize>>);

impl HugePages {
    /// Advises the memory that the allocator will hand out after this allocation, for it takes fresh pages in ascending order.
    pub(crate) fn advise_after(&self, allocation: &[u8]) {
        let own = allocation.as_ptr().addr() / REGION_BYTES;
        let mut advised = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Also when they had it: the allocator may have mapped more of them.
        advised.extend([own, own + 1]);
        advise(own, 2, true);
    }
}

impl Drop for HugePages {
    fn drop(&mut self) {
        let advised = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        advised.iter().for_each(|region| advise(*region, 1, false));
    }
}

#[expect(unsafe_code, reason = "no safe function advises the allocator's memory")]
fn advise(first_region: usize, regions: usize, is_wanted: bool) {
    let advice = if is_wanted { libc::MADV_HUGEPAGE } else { libc::MADV_NOHUGEPAGE };
    // SAFETY: neither advice changes what any memory holds, or who may use it. The kernel skips what is not mapped.
    unsafe {
        libc::madvise(std::ptr::without_provenance_mut(first_region * REGION_BYTES), regions * REGION_BYTES, advice)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the mapping with this memory is advised to have huge pages.
    fn is_advised(memory: &[u8]) -> bool {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let end = |line: &str| usize::from_str_radix(line.split_once(' ')?.0.split_once('-')?.1, 16).ok();
        let mut mapping = maps.lines().skip_while(|line| end(line).is_none_or(|end| end <= memory.as_ptr().addr()));
        mapping.find(|line| line.starts_with("VmFlags:")).unwrap().contains(" hg")
    }

    #[test]
    fn the_advice_reaches_ahead_and_ends_with_the_load() {
        let heap = vec![0; 3 * REGION_BYTES];
        let pages = HugePages::default();
        pages.advise_after(&heap);
        let has_huge_pages = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        assert_eq!(is_advised(&heap[REGION_BYTES..]), has_huge_pages);
        drop(pages);
        assert!(!is_advised(&heap[REGION_BYTES..]));
    }
}
