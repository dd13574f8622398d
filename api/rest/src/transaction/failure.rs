//! The failure of a transaction, with the write or the condition that has caused it.

use api_json::Value;

use crate::Status;

/// The failure of a transaction.
#[derive(Debug)]
pub struct Failure {
    /// The index of the write that has failed.
    pub write: Option<usize>,
    /// The index of the condition on an object that is refused.
    pub condition: Option<usize>,
    /// A `metav1.Status`.
    pub status: Value,
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Refused::from(status).into()
    }
}

/// The refusal of a transaction, while it is served.
pub(super) struct Refused {
    pub(super) write: Option<usize>,
    pub(super) condition: Option<usize>,
    pub(super) status: Status,
}

impl Refused {
    pub(super) fn of_write(index: usize, status: Status) -> Self {
        Self { write: Some(index), ..status.into() }
    }

    pub(super) fn of_condition(index: usize, status: Status) -> Self {
        Self { condition: Some(index), ..status.into() }
    }
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        Self { write: None, condition: None, status }
    }
}

impl From<Refused> for Failure {
    fn from(Refused { write, condition, status }: Refused) -> Self {
        Self { write, condition, status: status.to_json() }
    }
}
