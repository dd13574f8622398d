//! Controllers at rest: no reconciliation would do anything before the next timer.

use crate::checkers::checker::{Checker, CommittedLog};
use crate::common::client_history::ClientHistory;

/// Reports what the managers of a model world have found.
#[derive(Default)]
pub struct AtRest;

impl Checker for AtRest {
    fn end(&mut self, _log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        violations.extend(history.missed_work.clone());
    }
}
