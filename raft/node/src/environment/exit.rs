//! The immediate end of a process that must not go on.

use std::sync::Arc;

/// Ends the process at once and without cleaning up, because a broken member must not write another
/// byte. Tests replace it.
#[derive(Clone)]
pub struct Exit(Arc<dyn Fn(&str) + Send + Sync>);

impl Default for Exit {
    fn default() -> Self {
        Self(Arc::new(|_| std::process::abort()))
    }
}

impl Exit {
    /// Calls `action` instead of ending the process.
    pub fn with(action: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(action))
    }

    /// Ends the process, with the reason in the log.
    pub(crate) fn now(&self, why: &str) {
        tracing::error!("this member cannot continue: {why}");
        (self.0)(why);
    }
}
