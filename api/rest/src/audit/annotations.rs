//! Annotations of a request's audit events. They are task-local, so that admission can add one
//! without access to the record.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub(crate) type Annotations = Arc<Mutex<BTreeMap<String, String>>>;

tokio::task_local! {
    /// Set while an audited request is served.
    pub(crate) static CURRENT: Annotations;
}

/// Annotates the current request, if it is audited. The first value for a key wins.
pub fn annotate(key: &str, value: &str) {
    annotate_with(key, || value.to_owned());
}

/// As [`annotate`], for a value that is costly to make.
pub fn annotate_with(key: &str, value: impl FnOnce() -> String) {
    // An error means that the request is not audited.
    let _ = CURRENT.try_with(|annotations| {
        annotations.lock().entry(key.to_owned()).or_insert_with(value);
    });
}
