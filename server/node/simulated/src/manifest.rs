//! What a simulated node reads from a pod's spec beside its lifecycle: the deadline, and which containers cannot run.

use api_json::Value;
use api_kinds::path::{items, text};
use serde::Deserialize;
use server_pod_planner::Pod;

/// The tags that no simulated registry has, so that a stuck rollout can be tried out.
const MISSING_TAGS: [&str; 3] = ["404", "nonexistent", "non-existent"];

/// A pod as a simulated node gets it.
#[derive(Clone)]
pub(crate) struct Manifest {
    pub(crate) pod: Pod,
    /// `spec.activeDeadlineSeconds`
    pub(crate) deadline_s: Option<i64>,
    /// The containers whose whole command is `sh -c "exit N"`, each with its N.
    pub(crate) exits: Vec<(String, i32)>,
}

impl Manifest {
    pub(crate) fn read(object: &Value) -> Result<Self, String> {
        let containers = items(&object["spec"], "containers").iter();
        Ok(Self {
            pod: Pod::deserialize(object).map_err(|error| error.to_string())?,
            deadline_s: object["spec"]["activeDeadlineSeconds"].as_i64(),
            exits: containers.filter_map(|one| Some((text(one, "name").to_owned(), exit_code(one)?))).collect(),
        })
    }
}

fn exit_code(container: &Value) -> Option<i32> {
    let words = items(container, "command").iter().chain(items(container, "args")).filter_map(Value::as_str);
    let ["sh" | "/bin/sh", "-c", script] = words.collect::<Vec<_>>()[..] else { return None };
    script.trim().strip_prefix("exit ")?.parse().ok()
}

/// Whether the pull of an image fails.
pub(crate) fn is_missing(image: &str) -> bool {
    image.rsplit_once(':').is_some_and(|(_, tag)| MISSING_TAGS.contains(&tag))
}
