//! The Common Expression Language as Kubernetes has it: its libraries, type checking, and cost
//! limits.
//!
//! An [`Env`] declares variables and compiles source into a [`Program`]: `syntax` parses, `check`
//! types the tree and estimates its cost. `eval` runs it over [`Val`]s, which borrow the JSON of
//! objects. Every function is one row in `library`.
//!
//! Expressions come from users. Their length and depth are limited, and so are the time and the
//! memory of a run (`meter`).

mod alphabet;
mod check;
mod device;
mod error;
mod eval;
mod library;
mod meter;
mod pattern;
mod plan;
mod program;
mod schema;
mod syntax;
#[cfg(test)]
mod tests;
mod types;
mod value;

pub use check::Env;
pub use device::DeviceSelector;
pub use error::{CompileError, EvalError};
pub use library::is_base64;
pub use meter::{Budget, CALL_COST_MAX};
pub use pattern::{Regex, check_syntax as check_regex_syntax, compile_regex};
pub use program::{Activation, Program};
pub use types::Type;
pub use value::{AccessCheck, Authorizer, Decision, Val};
