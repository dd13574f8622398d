//! Custom resources: finding their definitions, and bringing their objects from and to the store.
//!
//! There is no registry to keep up to date. The path of a request names the key of a definition,
//! and what is compiled from a definition is cached beside its stored bytes. So every master serves
//! the same kinds at the same revision, and a definition costs nothing until it is used.

mod conversion;
mod cursor;
mod definitions;
mod reading;
mod versions;
mod writing;

pub(crate) use conversion::convert;
pub(crate) use cursor::cursor;
pub(crate) use definitions::{all, by_plural, by_resource, resolve};
pub(crate) use reading::{cut_to_batch, is_served_as_stored, serve_all, served};
pub(crate) use versions::Versions;
pub(crate) use writing::{check_creation, confirm_creation, encode};
