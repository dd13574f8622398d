//! Reports of damage on this member's disk, from any part that finds some.

use tokio::sync::mpsc;

/// Reports damage. `repair/step_down.rs` acts on the first report.
#[derive(Clone)]
pub(crate) struct DamageReporter(mpsc::UnboundedSender<String>);

/// A reporter, and where its reports arrive.
pub(crate) fn reports() -> (DamageReporter, mpsc::UnboundedReceiver<String>) {
    let (reporter, reports) = mpsc::unbounded_channel();
    (DamageReporter(reporter), reports)
}

impl DamageReporter {
    pub(crate) fn report(&self, what: String) {
        tracing::error!("this member's disk is damaged: {what}");
        // Sending fails if an earlier report is being handled, or the member is stopping.
        let _ = self.0.send(what);
    }
}
