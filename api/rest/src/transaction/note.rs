//! The note in the record of a transaction's request id: what a retry needs to get the same answer.
//! Notes are stored, as JSON.

use serde::{Deserialize, Serialize};

use crate::Status;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Note {
    /// The transaction was proposed, and the record's outcome says whether its conditions held. It
    /// has an effect for each write of an object.
    Proposed(Vec<Effect>),
    /// The master has found that a condition does not hold.
    Unmet,
    /// The index of the write that has failed, and the JSON of the status.
    Refused(Option<usize>, String),
}

/// What a write does to its object. It is stored as an array, because notes take the room of ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(String, u64, String)", into = "(String, u64, String)")]
pub(super) struct Effect {
    /// As in the notes of REST.
    pub(super) letter: String,
    /// Its revision, counted from the one before the transaction; 0 if it changes nothing.
    pub(super) offset: u64,
    /// The name of a new object; empty if the request's path has it.
    pub(super) name: String,
}

impl From<(String, u64, String)> for Effect {
    fn from((letter, offset, name): (String, u64, String)) -> Self {
        Self { letter, offset, name }
    }
}

impl From<Effect> for (String, u64, String) {
    fn from(effect: Effect) -> Self {
        (effect.letter, effect.offset, effect.name)
    }
}

impl Note {
    pub(super) fn encode(&self) -> Result<String, Status> {
        api_json::to_string(self).map_err(Status::internal)
    }

    pub(super) fn decode(text: &str) -> Result<Self, Status> {
        api_json::from_slice(text.as_bytes()).map_err(Status::internal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_keep_their_stored_form() {
        let created = Effect { letter: "C".to_owned(), offset: 1, name: "a".to_owned() };
        for (note, stored) in [
            (Note::Proposed(vec![created]), r#"{"Proposed":[["C",1,"a"]]}"#),
            (Note::Unmet, r#""Unmet""#),
            (Note::Refused(Some(2), "{}".to_owned()), r#"{"Refused":[2,"{}"]}"#),
        ] {
            assert_eq!(note.encode().unwrap(), stored);
            assert_eq!(Note::decode(stored).unwrap(), note);
        }
    }
}
