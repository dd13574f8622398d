//! Feature unification: the dependencies of this crate fix the features of all libraries.
//!
//! Cargo compiles a library with the features that the selected packages ask for, so each selection
//! would get its own copy. `./x` adds this crate to every selection. Its dependencies ask for all
//! that any package does, and cargo resolves them, but compiles neither this crate nor them.
//! `tests/suite/test_commands.py` fails if one is missing.
