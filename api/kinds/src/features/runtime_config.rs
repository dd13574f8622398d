//! `--runtime-config`: the versions and resources that are served.

use std::collections::BTreeMap;

use super::{FeatureGates, Gate, pairs, parse_bool};
use crate::Kind;

/// The groups and versions that kube-apiserver knows, served or not.
pub(super) const KNOWN: &[(&str, &[&str])] = &[
    ("", &["v1"]),
    ("admission.k8s.io", &["v1", "v1beta1"]),
    ("admissionregistration.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("apiextensions.k8s.io", &["v1", "v1beta1"]),
    ("apiregistration.k8s.io", &["v1", "v1beta1"]),
    ("apps", &["v1", "v1beta1", "v1beta2"]),
    ("authentication.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("authorization.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("autoscaling", &["v1", "v2"]),
    ("batch", &["v1", "v1beta1"]),
    ("certificates.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("coordination.k8s.io", &["v1", "v1beta1", "v1alpha2"]),
    ("discovery.k8s.io", &["v1", "v1beta1"]),
    ("events.k8s.io", &["v1", "v1beta1"]),
    ("extensions", &["v1beta1"]),
    ("flowcontrol.apiserver.k8s.io", &["v1", "v1beta1", "v1beta2", "v1beta3"]),
    ("imagepolicy.k8s.io", &["v1alpha1"]),
    ("internal.apiserver.k8s.io", &["v1alpha1"]),
    ("lifecycle.k8s.io", &["v1alpha1"]),
    ("networking.k8s.io", &["v1", "v1beta1"]),
    ("node.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("policy", &["v1", "v1beta1"]),
    ("rbac.authorization.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("resource.k8s.io", &["v1", "v1beta1", "v1beta2", "v1alpha3"]),
    ("scheduling.k8s.io", &["v1", "v1beta1", "v1alpha3"]),
    ("storage.k8s.io", &["v1", "v1beta1", "v1alpha1"]),
    ("storagemigration.k8s.io", &["v1", "v1beta1"]),
];

/// Keys that stand for many versions.
const WILDCARDS: [&str; 4] = ["api/all", "api/ga", "api/beta", "api/alpha"];

/// Which built-in versions and resources are served. The default is Trireme's: all that it has,
/// except alpha versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeConfig {
    /// Whether beta versions are served unless a key says otherwise.
    serves_beta: bool,
    /// By `api/beta`, `<group>/<version>` or `<group>/<version>/<plural>`.
    keys: BTreeMap<String, bool>,
}

impl Default for RuntimeConfig {
    fn default() -> Self {
        Self { serves_beta: true, keys: BTreeMap::new() }
    }
}

/// Why a runtime configuration is refused, in kube-apiserver's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeConfigError {
    #[error("runtime-config invalid key {0}")]
    InvalidKey(String),
    #[error("unknown api groups {0}")]
    UnknownGroup(String),
    #[error("group version {0} that has not been registered")]
    UnknownVersion(String),
    #[error("invalid key {key}: a resource is a plural in lower case, not {plural:?}")]
    InvalidResource { key: String, plural: String },
    #[error("invalid value of {key}: {value}")]
    InvalidValue { key: String, value: String },
    #[error("invalid value {key}={value}")]
    InvalidWildcardValue { key: String, value: String },
    #[error("invalid runtime-config with only api/all=false")]
    NothingServed,
}

impl RuntimeConfig {
    /// The default of kube-apiserver: no alpha and beta versions.
    pub fn kube_apiserver() -> Self {
        Self { serves_beta: false, ..Self::default() }
    }

    /// Applies `api/beta=true,batch/v1/cronjobs=false`. Returns the keys that turn on a version
    /// which Trireme lacks.
    ///
    /// # Errors
    /// For an unknown group or version, or a value that is no boolean.
    pub fn set(&mut self, list: &str) -> Result<Vec<String>, RuntimeConfigError> {
        let mut without_effect = Vec::new();
        for (key, value) in pairs(list).filter(|(key, _)| *key != "api/legacy") {
            let value = value.unwrap_or_default();
            if WILDCARDS.contains(&key) {
                let enabled =
                    value.parse().map_err(|_| RuntimeConfigError::InvalidWildcardValue {
                        key: key.to_owned(),
                        value: value.to_owned(),
                    })?;
                self.keys.insert(key.to_owned(), enabled);
                continue;
            }

            // As in kube-apiserver, a key that names a resource of the core group in these forms
            // stands for the whole group.
            let is_core = key.strip_prefix("api/").unwrap_or(key).split('/').next() == Some("v1");
            let key = if is_core { "/v1" } else { key };
            let (group, version) = group_version(key)?;
            let enabled = if value.is_empty() { Some(true) } else { parse_bool(value) };
            let enabled = enabled.ok_or_else(|| RuntimeConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
            })?;

            let is_served = |kind: &&Kind| kind.group == group && kind.version == version;
            if enabled && version != "v1" && !crate::registry::KINDS.iter().any(is_served) {
                without_effect.push(key.to_owned());
            }
            self.keys.insert(key.to_owned(), enabled);
        }

        if self.keys.len() == 1 && self.keys.get("api/all") == Some(&false) {
            return Err(RuntimeConfigError::NothingServed);
        }
        Ok(without_effect)
    }

    /// Whether clients are served a built-in kind. The most specific key decides; a kind may also
    /// need its gate.
    pub fn serves(&self, kind: &Kind, gates: &FeatureGates) -> bool {
        self.serves_resource(kind.group, kind.version, kind.plural)
            && gate_of(kind).is_none_or(|gate| gates.enabled(gate))
    }

    /// Whether the keys enable a built-in resource.
    pub fn serves_resource(&self, group: &str, version: &str, plural: &str) -> bool {
        let stage = match version {
            _ if version.contains("alpha") => "api/alpha",
            _ if version.contains("beta") => "api/beta",
            _ => "api/ga",
        };
        let default = stage == "api/ga" || (self.serves_beta && stage == "api/beta");
        if self.keys.is_empty() {
            return default;
        }
        let keys = [
            &format!("{group}/{version}/{plural}"),
            &format!("{group}/{version}"),
            stage,
            "api/all",
        ];
        keys.into_iter().find_map(|key| self.keys.get(key).copied()).unwrap_or(default)
    }
}

/// The group and the version of a key, which must be known.
fn group_version(key: &str) -> Result<(&str, &str), RuntimeConfigError> {
    let (group, version, plural) = match key.split('/').collect::<Vec<_>>()[..] {
        [group, version] => (group, version, ""),
        [group, version, plural] => (group, version, plural),
        _ => return Err(RuntimeConfigError::InvalidKey(key.to_owned())),
    };
    match KNOWN.iter().find(|(name, _)| *name == group) {
        None => Err(RuntimeConfigError::UnknownGroup(format!("{group}/{version}"))),
        Some((_, versions)) if !versions.contains(&version) => {
            Err(RuntimeConfigError::UnknownVersion(format!("{group}/{version}")))
        }
        Some(_) if plural.contains(char::is_uppercase) => {
            Err(RuntimeConfigError::InvalidResource {
                key: key.to_owned(),
                plural: plural.to_owned(),
            })
        }
        Some(_) => Ok((group, version)),
    }
}

/// The gate without which a kind is not served.
fn gate_of(kind: &Kind) -> Option<Gate> {
    match kind.builtin_name() {
        "ClusterTrustBundle" => Some(Gate::ClusterTrustBundle),
        "PodGroup" | "Workload" => Some(Gate::GenericWorkload),
        "StorageVersionMigration" => Some(Gate::StorageVersionMigrator),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::KINDS;

    #[test]
    fn the_most_specific_key_decides() {
        let check = |list: &str, plural: &str, expected: Result<bool, &str>| {
            let (mut config, kind) =
                (RuntimeConfig::kube_apiserver(), KINDS.iter().find(|kind| kind.plural == plural));
            let found =
                config.set(list).map(|_| config.serves(kind.unwrap(), &FeatureGates::default()));
            assert_eq!(
                found.map_err(|error| error.to_string()),
                expected.map_err(str::to_owned),
                "{list} {plural}"
            );
        };
        check("", "jobs", Ok(true));
        check("", "podgroups", Ok(false));
        check("api/beta=true,api/all=false", "podgroups", Ok(true));
        check("api/beta=true,api/all=false", "jobs", Ok(false));
        check("scheduling.k8s.io/v1beta1", "podgroups", Ok(true));
        check("batch/v1/jobs=true, batch/v1=0", "jobs", Ok(true));
        check("batch/v1/jobs=true, batch/v1=0", "cronjobs", Ok(false));
        check("api/v1=false", "pods", Ok(false));
        check("/v1/secrets=false", "pods", Ok(true));
        check("/v1/secrets=false", "secrets", Ok(false));
        check("api/all=false", "pods", Err("invalid runtime-config with only api/all=false"));
        check("api/all=1", "pods", Err("invalid value api/all=1"));
        check("batch", "pods", Err("runtime-config invalid key batch"));
        check("batch/v9", "pods", Err("group version batch/v9 that has not been registered"));
        check("example.com/v1", "pods", Err("unknown api groups example.com/v1"));
    }

    #[test]
    fn an_alpha_version_is_served_only_on_request() {
        let (mut config, kind) = (RuntimeConfig::default(), &crate::scheduling::v1alpha3::WORKLOAD);
        assert!(!config.serves(kind, &FeatureGates::default()));
        config.set("scheduling.k8s.io/v1alpha3").unwrap();
        assert!(config.serves(kind, &FeatureGates::default()));
    }

    #[test]
    fn every_built_in_version_can_be_named() {
        for kind in KINDS {
            assert_eq!(
                RuntimeConfig::default().set(&format!("{}/{}", kind.group, kind.version)),
                Ok(Vec::new())
            );
        }
        let lacking = RuntimeConfig::default().set("resource.k8s.io/v1beta1,batch/v1beta1=false");
        assert_eq!(lacking, Ok(vec!["resource.k8s.io/v1beta1".to_owned()]));
    }
}
