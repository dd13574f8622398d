//! The options of the memory search, and the choices that follow from its seed.

use std::path::PathBuf;

/// What to search.
#[derive(Clone, clap::Args)]
pub struct Options {
    /// The binary under test. [default: TRIREME_BIN, or the release build]
    #[arg(long)]
    pub(super) binary: Option<PathBuf>,
    /// The seed of the first round.
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Each master's memory limit.
    #[arg(long, default_value_t = 256)]
    pub(super) memory_mib: u64,
    /// Starts further rounds for this long.
    #[arg(long, default_value_t = 0)]
    pub(super) minutes: u64,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 16, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub(super) clients: usize,
    /// Fills the store with this kind, such as Deployment, or with `keys` of etcd's API.
    #[arg(long)]
    pub(super) kind: Option<String>,
    /// Fills the store with this shape.
    #[arg(long)]
    pub(super) shape: Option<Shape>,
    /// Grows only lists and maps whose path has this text, such as /env.
    #[arg(long, default_value = "")]
    pub(super) field: String,
    /// The bytes that the shape adds to each object or key.
    #[arg(long)]
    pub(super) bytes: Option<usize>,
    /// Sends only the verbs whose name has this text, and prints the responses and the peak of each.
    #[arg(long)]
    pub(super) verb: Option<String>,
    /// Runs only these phases after filling the store.
    #[arg(long, value_delimiter = ',')]
    pub(super) phases: Vec<Phase>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Shape {
    /// The seed as it is, or a short key and value.
    Plain,
    /// A long annotation, or a long value.
    Padded,
    /// Many items in a list or map, or a long key.
    Grown,
}

/// The phases of a round, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Phase {
    Fill,
    Lag,
    Verbs,
    Readers,
    Restart,
    Join,
    Backup,
    Delete,
    Replay,
}

impl Options {
    /// A number below `bound`. It depends only on the seed and `purpose`, so pinning one choice leaves the others.
    pub(super) fn draw(&self, purpose: &str, bound: usize) -> usize {
        (xxhash_rust::xxh3::xxh3_64_with_seed(purpose.as_bytes(), self.seed) % bound as u64) as usize
    }

    pub(super) fn choose<'a, T>(&self, purpose: &str, alternatives: &'a [T]) -> &'a T {
        &alternatives[self.draw(purpose, alternatives.len())]
    }

    pub(super) fn shape(&self) -> Shape {
        // Grown objects differ most from each other.
        self.shape.unwrap_or(*self.choose("shape", &[Shape::Plain, Shape::Padded, Shape::Grown, Shape::Grown]))
    }

    pub(super) fn added_bytes(&self) -> usize {
        self.bytes.unwrap_or(*self.choose("bytes", &[2_000, 8_000, 30_000, 120_000, 500_000]))
    }
}
