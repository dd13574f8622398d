//! Feature unification between `./x test` and `./x test --all`, so that they share one build.
//!
//! `./x test` leaves out the crates of the second tier, and with them the features that they enable
//! in libraries. Cargo resolves the features of this crate's dev-dependencies, but does not compile
//! them, because it has no tests.
