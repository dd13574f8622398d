//! The allocator: jemalloc, for Rust and for RocksDB. It keeps the blocks of a flushed memtable for the next one, and gives them back
//! when writes pause.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The options of jemalloc, which reads them before `main`: one arena a processor instead of four, and free memory goes back to the
/// system after two seconds, by a thread of jemalloc's.
#[expect(unsafe_code, reason = "the name under which jemalloc looks for its options")]
#[unsafe(export_name = "malloc_conf")]
static MALLOC_CONF: &[u8] = b"background_thread:true,percpu_arena:percpu,dirty_decay_ms:2000,muzzy_decay_ms:0\0";
