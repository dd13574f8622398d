//! Builds of the binary under test: the current one, and the previous one for rolling upgrades.

use std::path::PathBuf;

use crate::cluster::binary;

/// Makes the current build work at the previous feature level.
const PREVIOUS_LEVEL: [(&str, &str); 1] = [("TRIREME_LEVEL", "1")];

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

    /// The same binary at the previous feature level: with one such member, a cluster writes no
    /// newer formats.
    pub fn at_previous_level() -> Self {
        Self::current().lowered()
    }

    /// The previous build, which `TRIREME_PREVIOUS` names; without it,
    /// [`Build::at_previous_level`].
    pub fn previous() -> Self {
        let current = Self::at_previous_level();
        let binary = std::env::var_os("TRIREME_PREVIOUS").map_or(current.binary, PathBuf::from);
        Self { binary, variables: current.variables }
    }

    /// The earlier releases, each at its own feature level: the binaries in the list
    /// `TRIREME_RELEASES`, and `TRIREME_PREVIOUS`. An empty result is reported as a skip.
    ///
    /// # Panics
    /// When one is missing, or is the binary under test.
    pub fn releases() -> Vec<Self> {
        let lists =
            ["TRIREME_RELEASES", "TRIREME_PREVIOUS"].into_iter().filter_map(std::env::var_os);
        let paths = lists.flat_map(|list| std::env::split_paths(&list).collect::<Vec<_>>());
        let resolve = |path: PathBuf| {
            path.canonicalize().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
        };
        let paths: Vec<_> =
            paths.filter(|path| !path.as_os_str().is_empty()).map(resolve).collect();
        assert!(!paths.contains(&resolve(binary())), "the binary under test is no earlier release");
        if paths.is_empty() {
            tests_skip::skip("no earlier release in TRIREME_RELEASES or TRIREME_PREVIOUS");
        }
        paths.into_iter().map(|binary| Self { binary, variables: Vec::new() }).collect()
    }

    /// This binary at the previous feature level.
    pub fn lowered(&self) -> Self {
        Self { binary: self.binary.clone(), variables: PREVIOUS_LEVEL.to_vec() }
    }
}
