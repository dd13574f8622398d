//! What a request asks for: its path, query, options and body, and the context in which handlers
//! serve it.

pub(crate) mod allowance;
pub(crate) mod body;
mod context;
pub(crate) mod decoded_size;
pub(crate) mod header;
pub(crate) mod info;
pub(crate) mod list_options;
mod object_type;
pub(crate) mod query;
pub mod request_id;
mod verb;
pub(crate) mod write_options;

pub(crate) use body::RequestBody;
pub(crate) use context::Context;
pub(crate) use info::Resource;
pub(crate) use object_type::ObjectType;
pub(crate) use query::Query;
pub(crate) use verb::{Verb, WriteVerb};
