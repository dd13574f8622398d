//! libFuzzer's entry. It runs in a folder that is named after the target, and adds the seeds to
//! `corpus` there.
#![no_main]

mod allocator;

use std::sync::LazyLock;

use tests_fuzz::{ALL, Target};

#[global_allocator]
static ALLOCATOR: allocator::Limited = allocator::Limited;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let folder = std::env::current_dir().expect("a folder");
    ALL.iter()
        .find(|target| folder.ends_with(target.name))
        .expect("the folder has the name of a target")
});

libfuzzer_sys::fuzz_target!(
    init: for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(format!("corpus/seed-{number}"), seed).expect("a corpus");
    },
    |input: &[u8]| {
        (TARGET.check)(input);
    }
);
