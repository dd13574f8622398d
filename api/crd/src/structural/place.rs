//! The place of a value in an object, for findings.

use std::fmt;

use api_json::Value;
use api_kinds::findings::Shown;
use api_kinds::path::shown_key;
use api_kinds::{Cause, Reason};

/// A field path that may be empty. A chain on the stack: it costs nothing until a finding is made.
#[derive(Clone, Copy)]
pub(crate) enum Place<'a> {
    Root,
    Field(&'a Place<'a>, &'a str),
    Index(&'a Place<'a>, usize),
    Key(&'a Place<'a>, &'a str),
}

impl Place<'_> {
    /// A finding here. Kubernetes calls the root `<nil>`.
    pub(crate) fn cause(&self, reason: Reason, message: String) -> Cause {
        let field = if matches!(self, Self::Root) { "<nil>".to_owned() } else { self.to_string() };
        Cause { reason, field, message }
    }

    /// `Invalid value: <value>: <why>`
    pub(crate) fn invalid(&self, value: &Value, why: impl fmt::Display) -> Cause {
        self.cause(Reason::Invalid, format!("Invalid value: {}: {why}", Shown::from(value)))
    }

    /// A value that breaks a keyword of JSON Schema.
    pub(crate) fn breaks(&self, value: &Value, demand: impl fmt::Display) -> Cause {
        self.invalid(value, format_args!("{self} in body {demand}"))
    }

    /// A value of another type or format.
    pub(crate) fn mistyped(&self, found: &str, wanted: &str) -> Cause {
        let cause = self.breaks(
            &found.into(),
            format_args!("must be of type {wanted}: {}", Shown::from(found)),
        );
        Cause { reason: Reason::TypeInvalid, ..cause }
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Place::Root, name) => f.write_str(shown_key(name)),
            Self::Field(parent, name) => write!(f, "{parent}.{}", shown_key(name)),
            Self::Index(parent, index) => write!(f, "{parent}[{index}]"),
            Self::Key(parent, key) => write!(f, "{parent}[{}]", shown_key(key)),
        }
    }
}
