//! Times and bytes, read strictly and written in a canonical form, so that equal values are equal
//! text. Quantities are in `api_kinds::quantity`.

mod base64;
mod time;

pub(crate) use base64::invalid_at;
pub(crate) use time::{Precision, canonical as canonical_time};
