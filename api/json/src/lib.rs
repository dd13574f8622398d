//! JSON values for API objects: serde_json's interface over a representation that is cheap to
//! build, copy and drop.
//!
//! - A [`Map`] is one allocation, searched without hashing while it is small, and copied on write.
//!   Cloning an object increments a reference count; a change to the clone copies the maps on the
//!   way to the field.
//! - A [`Text`] of up to 23 bytes, as nearly every field name is, is stored inline. Longer ones are
//!   shared by their clones.
//! - Fields keep their order. Equality does not depend on it.
//!
//! serde_json parses the text. Its functions are exported here, so a crate that handles objects
//! needs only one JSON crate.

mod compare;
mod convert;
mod deserialize;
mod deserializer;
mod entry;
mod fields;
mod index;
mod macros;
mod map;
mod raw;
mod serialize;
mod settings;
#[cfg(test)]
mod tests;
mod value;

pub use convert::ToValue;
pub use deserialize::{from_slice, to_value};
pub use deserializer::from_value;
pub use entry::Entry;
pub use fields::Fields;
pub use index::Index;
pub use map::Map;
pub use raw::RawJson;
pub use serde_json::{
    Deserializer, Error, Number, Result, from_reader, from_str, to_string, to_string_pretty,
    to_vec, to_vec_pretty, to_writer,
};
pub use serialize::write_string;
pub use settings::{SettingsError, from_settings};
pub use value::{Text, Value};
