//! The builds of a rolling upgrade: the binary under test, and the previous release.

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::cluster::binary;

/// The feature level of the previous release: this build's `raft_state::OLDEST_LEVEL`.
pub const PREVIOUS_LEVEL: u64 = 12;

/// A binary and its environment variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// Its path.
    pub binary: PathBuf,
    /// Variables that it is started with.
    pub variables: Vec<(&'static str, &'static str)>,
}

impl Build {
    /// The binary under test.
    pub fn current() -> Self {
        Self { binary: binary(), variables: Vec::new() }
    }

    /// The same binary at [`PREVIOUS_LEVEL`]: with one such member, a cluster writes no newer
    /// formats.
    pub fn at_previous_level() -> Self {
        static LEVEL: LazyLock<String> = LazyLock::new(|| PREVIOUS_LEVEL.to_string());
        Self { binary: binary(), variables: vec![("TRIREME_LEVEL", &LEVEL)] }
    }

    /// The previous release; without its binary, [`Build::at_previous_level`].
    pub fn previous() -> Self {
        Self::from_variable().unwrap_or_else(Self::at_previous_level)
    }

    /// The previous release. `None` is reported as a skip.
    pub fn previous_release() -> Option<Self> {
        let release = Self::from_variable();
        if release.is_none() {
            tests_skip::skip("TRIREME_PREVIOUS does not name the previous release");
        }
        release
    }

    fn from_variable() -> Option<Self> {
        let path = std::env::var_os("TRIREME_PREVIOUS").filter(|path| !path.is_empty())?;
        let resolve = |path: PathBuf| {
            path.canonicalize().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
        };
        let release = resolve(path.into());
        assert_ne!(release, resolve(binary()), "the binary under test is not the previous release");
        Some(Self { binary: release, variables: Vec::new() })
    }
}
