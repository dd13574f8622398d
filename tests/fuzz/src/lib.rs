//! Fuzz targets for what reads users' input. `./x fuzz` runs one under libFuzzer; the test suite
//! runs all on seeded mutations.

mod api;
mod manifests;
mod runtime;
mod store;
mod target;
mod targets;

pub use target::Target;
pub use targets::ALL;
