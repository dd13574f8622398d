//! Field ownership (KEP-555): server-side apply, and managedFields of every other write.
//!
//! A manager's fields are a [`FieldSet`]. A write that is not an apply gives its manager the fields
//! that it changes ([`track_update`]); an apply gives its manager exactly the fields that it names,
//! removes those that it named before and does not name again, and conflicts with other owners of
//! fields that it would change ([`apply`]).

mod diff;
mod error;
mod field_set;
mod last_applied;
mod managers;
mod merge;
mod path_element;
mod prune;
mod scale;
mod server_side;
mod shape_cache;
mod to_field_set;
mod track;
mod typing;
mod unowned;
mod versions;
mod writer;

pub use error::{ApplyError, Conflict, gvk};
pub use field_set::FieldSet;
pub use managers::{has_same_managers, has_valid_managers};
pub use scale::{REPLICAS_PATH, show_managers, take_managers};
pub use server_side::{apply, apply_across, typed};
pub use shape_cache::ShapeCache;
pub use track::{managers_of_new, track_update, track_update_across};
pub use unowned::merge_unowned;
pub use versions::{Builtin, Converter, undeclared_field};
pub use writer::{Writer, default_manager, resets};
