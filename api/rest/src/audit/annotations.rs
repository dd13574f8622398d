//! Annotations of a request's audit events. They are local to its task, so that admission adds one
//! without carrying a record.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub(crate) type Annotations = Arc<Mutex<BTreeMap<String, String>>>;

tokio::task_local! {
    /// Set while an audited request is served.
    pub(crate) static CURRENT: Annotations;
}

/// Annotates the request that is being served, if it is audited. The first value of a key stays.
pub fn annotate(key: &str, value: &str) {
    // An error says that the request is not audited.
    let _ = CURRENT.try_with(|annotations| {
        annotations.lock().entry(key.to_owned()).or_insert_with(|| value.to_owned());
    });
}
