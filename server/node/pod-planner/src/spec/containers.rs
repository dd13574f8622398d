//! The containers of a pod: their roles, and when they restart.

use api_json::Value;
use api_kinds::path::{items, text};

/// The role of a container in its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Runs to completion before the next container starts.
    Init,
    /// An init container that runs as long as the pod.
    Sidecar,
    /// One of `spec.containers`.
    App,
    /// Added to a running pod by `kubectl debug`; runs once.
    Ephemeral,
}

/// A container of a pod's spec.
#[derive(Clone, Copy, Debug)]
pub struct Container<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its role.
    pub role: Role,
    /// Its entry in the spec.
    pub spec: &'a Value,
}

/// All containers of a pod, in the order in which they start.
pub fn all(pod: &Value) -> impl Iterator<Item = Container<'_>> {
    let lists = [("initContainers", Role::Init), ("containers", Role::App), ("ephemeralContainers", Role::Ephemeral)];
    lists.into_iter().flat_map(move |(list, role)| {
        items(&pod["spec"], list).iter().map(move |spec| {
            let sidecar = role == Role::Init && text(spec, "restartPolicy") == "Always";
            Container { name: text(spec, "name"), role: if sidecar { Role::Sidecar } else { role }, spec }
        })
    })
}

/// The container of a name.
pub fn named<'a>(pod: &'a Value, name: &str) -> Option<Container<'a>> {
    all(pod).find(|container| container.name == name)
}

/// The texts in a list field.
pub fn texts(object: &Value, field: &str) -> Vec<String> {
    items(object, field).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

impl Role {
    /// The list of a pod's status that has containers of this role.
    pub fn status_list(self) -> &'static str {
        match self {
            Self::Init | Self::Sidecar => "initContainerStatuses",
            Self::App => "containerStatuses",
            Self::Ephemeral => "ephemeralContainerStatuses",
        }
    }
}

impl<'a> Container<'a> {
    /// Its entry in a pod's status.
    pub fn status<'s>(&self, status: &'s Value) -> Option<&'s Value> {
        items(status, self.role.status_list()).iter().find(|entry| text(entry, "name") == self.name)
    }

    /// The `fieldPath` by which an event names it.
    pub fn field_path(&self) -> String {
        let list = match self.role {
            Role::Init | Role::Sidecar => "initContainers",
            Role::App => "containers",
            Role::Ephemeral => "ephemeralContainers",
        };
        format!("spec.{list}{{{}}}", self.name)
    }

    /// The action of the first of its `restartPolicyRules` that matches an exit code.
    pub fn rule_for(&self, exit_code: i32) -> Option<&'a str> {
        let matches = |rule: &&Value| {
            let listed = items(&rule["exitCodes"], "values").iter().any(|code| code.as_i64() == Some(exit_code.into()));
            listed == (text(&rule["exitCodes"], "operator") == "In")
        };
        items(self.spec, "restartPolicyRules").iter().find(matches).map(|rule| text(rule, "action"))
    }

    /// Whether it starts again after it ended. `unhealthy`: a failed probe or hook ended it, whatever its exit code.
    pub fn restarts(&self, pod: &Value, exit_code: i32, unhealthy: bool) -> bool {
        let policy = self.spec["restartPolicy"].as_str().unwrap_or_else(|| text(&pod["spec"], "restartPolicy"));
        match (self.role, policy) {
            (Role::Ephemeral, _) => false,
            (Role::Init, _) if exit_code == 0 => false,
            _ if self.rule_for(exit_code).is_some() => true,
            (_, "Never") => false,
            (_, "OnFailure") => exit_code != 0 || unhealthy,
            _ => true,
        }
    }

    /// The number of a port that a probe or hook gives by number or name.
    pub fn port(&self, port: &Value) -> Option<u16> {
        let by_name = || items(self.spec, "ports").iter().find(|p| p["name"] == *port)?["containerPort"].as_i64();
        port.as_i64().or_else(by_name)?.try_into().ok()
    }
}
