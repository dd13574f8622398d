//! The options of the memory search, and the choices that follow from its seed.

use std::path::PathBuf;

use clap::ValueEnum;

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
    /// Sends only the verbs whose name has this text, and prints the responses and the peak of
    /// each.
    #[arg(long)]
    pub(super) verb: Option<String>,
    /// Runs only these phases after filling the store.
    #[arg(long, value_delimiter = ',')]
    pub(super) phases: Vec<Phase>,
    /// Runs only these accidents, or all of them if none is named. Phases then run only with
    /// --phases.
    #[arg(long, value_delimiter = ',', num_args = 0..)]
    pub(super) accidents: Option<Vec<Accident>>,
    /// Fails if a bystander waits this long for a paused or hung neighbor. Needs a quiet machine.
    #[arg(long)]
    pub(super) wait_limit_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Shape {
    /// The seed as it is, or a short key and value.
    Plain,
    /// A long annotation, or a long value.
    Padded,
    /// Many items in a list or map, or a long key.
    Grown,
}

/// The phases of a round, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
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

impl Phase {
    pub(super) fn stops_masters(self) -> bool {
        matches!(self, Self::Lag | Self::Restart | Self::Replay)
    }
}

/// The accidents of a round, in order. The audit sink is last, because its events stay in memory.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Accident {
    /// Many healthy clients each have one idle watch.
    Fleet,
    /// A healthy client uses etcd's API as kube-apiserver does.
    LargeClient,
    /// An admission webhook reads the API while large writes wait for it.
    ReadingWebhook,
    /// Large writes wait for an admission webhook that never responds.
    HungAdmission,
    /// Lists wait for a conversion webhook that never responds.
    HungConversion,
    /// A watcher of Kubernetes' API stops reading.
    PausedRest,
    /// A watcher of `trireme.v1` stops reading.
    PausedGrpc,
    /// A watcher of etcd's API stops reading.
    PausedEtcd,
    /// Watches leak on one stream of etcd's API.
    LeakedEtcdWatches,
    /// Watch streams of Kubernetes' API leak.
    LeakedRestStreams,
    /// Watch streams of `trireme.v1` leak.
    LeakedGrpcStreams,
    /// Watch streams of etcd's API leak.
    LeakedEtcdStreams,
    /// Connections with one watch of Kubernetes' API leak.
    LeakedRestConnections,
    /// Connections with one watch of `trireme.v1` leak.
    LeakedGrpcConnections,
    /// Connections with one watch of etcd's API leak.
    LeakedEtcdConnections,
    /// Connections without a request leak.
    LeakedIdleConnections,
    /// A tenant leaks watches over HTTP/1.1.
    LeakedTenantWatches,
    /// Large writes are audited to a sink that never responds.
    HungAudit,
}

impl Accident {
    /// Whether the neighbor is paused or hung. The other accidents compete with bystanders for
    /// processor time.
    pub(super) fn has_wait_limit(self) -> bool {
        let is_paused = matches!(self, Self::PausedRest | Self::PausedGrpc | Self::PausedEtcd);
        is_paused || matches!(self, Self::HungAdmission | Self::HungConversion | Self::HungAudit)
    }
}

impl std::fmt::Display for Accident {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.to_possible_value().ok_or(std::fmt::Error)?.get_name())
    }
}

impl Options {
    /// A round that is narrowed to a kind, a verb or phases has only the accidents that are asked
    /// for.
    pub(super) fn accidents(&self) -> &[Accident] {
        let is_narrowed = self.kind.is_some() || self.verb.is_some() || !self.phases.is_empty();
        match &self.accidents {
            Some(named) if !named.is_empty() => named,
            None if is_narrowed => &[],
            _ => Accident::value_variants(),
        }
    }

    pub(super) fn has_phases(&self) -> bool {
        self.accidents.is_none() || !self.phases.is_empty()
    }

    /// A number below `bound`. It depends only on the seed and `purpose`, so pinning one choice
    /// leaves the others.
    pub(super) fn draw(&self, purpose: &str, bound: usize) -> usize {
        (xxhash_rust::xxh3::xxh3_64_with_seed(purpose.as_bytes(), self.seed) % bound as u64)
            as usize
    }

    pub(super) fn choose<'a, T>(&self, purpose: &str, alternatives: &'a [T]) -> &'a T {
        &alternatives[self.draw(purpose, alternatives.len())]
    }

    pub(super) fn shape(&self) -> Shape {
        // Grown objects differ most from each other.
        self.shape.unwrap_or(
            *self.choose("shape", &[Shape::Plain, Shape::Padded, Shape::Grown, Shape::Grown]),
        )
    }

    pub(super) fn added_bytes(&self) -> usize {
        self.bytes.unwrap_or(*self.choose("bytes", &[2_000, 8_000, 30_000, 120_000, 500_000]))
    }
}
