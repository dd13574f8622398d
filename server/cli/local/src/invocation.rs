//! How the user calls these commands, for messages: by `./x` in a checkout, and by the binary's own
//! name elsewhere.

use std::fmt;
use std::path::Path;

/// Shows as `./x` or as `trireme local`.
pub struct Invocation;

impl fmt::Display for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if is_in_checkout() { "./x" } else { "trireme local" })
    }
}

/// Whether the current directory is the top of Trireme's sources, as it is under `./x`.
pub fn is_in_checkout() -> bool {
    Path::new("x").is_file() && Path::new("docs/examples/web.yaml").is_file()
}
