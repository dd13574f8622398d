//! Tests of the kinds against manifests and recorded responses.

mod manifests;
mod quantities;
mod recorded;
