//! Attribution: who made a write, and when. It goes into the log with the write, for the history.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_types::View;
use api_types::core::{Node, NodeCondition};
use api_types::meta::ObjectMeta;
use raft_state::{Attribution, Author, Command};

use crate::Api;
use crate::request::Context;

/// The history keeps this many characters of a user's name. A token may name one of any length.
const USER_CHARS_MAX: usize = 512;

/// The user of a request, as the author of its write.
pub(crate) fn author(context: &Context) -> Author {
    let user = &context.identity.user;
    let user = if user.len() > USER_CHARS_MAX {
        user.chars().take(USER_CHARS_MAX).collect()
    } else {
        user.clone()
    };
    Author { user, client: context.client.clone() }
}

/// The author of the writes that a request causes beside its own: quotas and addresses.
pub(crate) fn api_server() -> Author {
    Author { user: "system:apiserver".to_owned(), client: String::new() }
}

/// Whether an update changes nothing but the heartbeat times of a Node.
pub(crate) fn is_heartbeat(context: &Context, subresource: &str, new: &Value, old: &Value) -> bool {
    let without_times = |object: &Value| {
        let mut node = Node::from_json(object.clone());
        node.remove(Node::KIND);
        node.remove(Node::API_VERSION);
        node.metadata_mut().remove(ObjectMeta::MANAGED_FIELDS);
        node.metadata_mut().remove(ObjectMeta::RESOURCE_VERSION);
        for condition in node.status_mut().conditions_mut() {
            condition.remove(NodeCondition::LAST_HEARTBEAT_TIME);
        }
        node.into_json()
    };
    context.kind.is(&NODE) && subresource == "status" && without_times(new) == without_times(old)
}

impl Api {
    /// Adds its authors to a write, if the history is on and every member can read them.
    pub(crate) fn attributed(
        &self,
        command: Command,
        authors: impl FnOnce() -> Vec<Author>,
    ) -> Command {
        self.with_attribution(command, || Attribution {
            authors: authors(),
            ..Attribution::default()
        })
    }

    /// Marks an update as a heartbeat, which the history leaves out.
    pub fn as_heartbeat(&self, command: Command) -> Command {
        self.with_attribution(command, || Attribution {
            is_heartbeat: true,
            ..Attribution::default()
        })
    }

    fn with_attribution(
        &self,
        command: Command,
        attribution: impl FnOnce() -> Attribution,
    ) -> Command {
        if !self.config.history.is_on() {
            return command;
        }
        Command::Attributed(
            Attribution { time_ms: self.now_us() / 1000, ..attribution() },
            Box::new(command),
        )
    }
}
