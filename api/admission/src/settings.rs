//! The settings of plugins, as the admission configuration file has them.

use std::collections::BTreeMap;

use api_json::Value;
use api_kinds::names;
use api_types::View;
use api_types::core::{ScopedResourceSelectorRequirement, Toleration};
use serde::Deserialize;

use crate::pod_security::Policy;
use crate::settings_error::SettingsError;

/// The settings of the plugins that are functions of a request.
#[derive(Debug, Default)]
pub struct PluginSettings {
    /// PodSecurity
    pub pod_security: PodSecurity,
    /// PodNodeSelector
    pub node_selectors: NodeSelectors,
    /// PodTolerationRestriction
    pub tolerations: Tolerations,
    /// ResourceQuota
    pub quota: Quota,
    /// DefaultTolerationSeconds
    pub outages: OutageSeconds,
}

/// How long pods stay on a failed node, unless they say otherwise. Flags set these, not the file.
#[derive(Clone, Copy, Debug)]
pub struct OutageSeconds {
    /// On a node that is not ready.
    pub not_ready: u32,
    /// On a node that is unreachable.
    pub unreachable: u32,
}

impl Default for OutageSeconds {
    /// kube-apiserver's defaults.
    fn default() -> Self {
        Self { not_ready: 300, unreachable: 300 }
    }
}

/// `PodSecurityConfiguration`
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PodSecurity {
    /// By the names of a namespace's labels: `enforce`, `warn-version`.
    pub(crate) defaults: BTreeMap<String, String>,
    pub(crate) exemptions: Exemptions,
    /// Whether [Trireme's rule](crate::default_rule) takes the place of a configuration.
    #[serde(skip)]
    pub has_default_rule: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Exemptions {
    pub(crate) usernames: Vec<String>,
    pub(crate) namespaces: Vec<String>,
    pub(crate) runtime_classes: Vec<String>,
}

impl PodSecurity {
    /// Whether the configuration refuses any pod in a namespace without labels.
    pub fn enforces_without_label(&self) -> bool {
        Policy::of_defaults(&self.defaults).is_ok_and(|policy| !policy.enforce.allows_all())
    }

    pub fn check(&self) -> Result<(), SettingsError> {
        Policy::of_defaults(&self.defaults)?;
        check_names("exemptions.namespaces", &self.exemptions.namespaces, names::dns1123_label)?;
        check_names(
            "exemptions.runtimeClasses",
            &self.exemptions.runtime_classes,
            names::dns1123_subdomain,
        )
    }
}

fn check_names(field: &str, names: &[String], rule: names::NameRule) -> Result<(), SettingsError> {
    for (index, name) in names.iter().enumerate() {
        if let Some(fault) = rule(name).first() {
            let detail = format!("Invalid value: {name:?}: {fault}");
            return Err(SettingsError::new(format!("{field}[{index}]"), detail));
        }
    }
    Ok(())
}

/// The settings of PodNodeSelector.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct NodeSelectors {
    /// `clusterDefaultNodeSelector`, and by a namespace's name the labels that its pods may select.
    #[serde(rename = "podNodeSelectorPluginConfig")]
    pub(crate) by_name: BTreeMap<String, String>,
}

impl NodeSelectors {
    pub fn check(&self) -> Result<(), SettingsError> {
        for (name, selector) in &self.by_name {
            parse_labels(selector).map_err(|fault| {
                SettingsError::new(format!("podNodeSelectorPluginConfig.{name}"), fault)
            })?;
        }
        Ok(())
    }
}

/// The labels of `a=b,c=d`.
pub(crate) fn parse_labels(selector: &str) -> Result<BTreeMap<&str, &str>, String> {
    let mut labels = BTreeMap::new();
    if selector.is_empty() {
        return Ok(labels);
    }
    for pair in selector.split(',') {
        let (key, value) =
            pair.split_once('=').ok_or_else(|| format!("invalid selector: [{pair}]"))?;
        let key = key.trim();
        let value = value.trim();
        if let Some(fault) =
            names::qualified_name(key).into_iter().chain(names::label_value(value)).next()
        {
            return Err(format!("invalid selector: [{pair}]: {fault}"));
        }
        labels.insert(key, value);
    }
    Ok(labels)
}

/// The settings of PodTolerationRestriction, for namespaces without annotations.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tolerations {
    pub(crate) default: Vec<Value>,
    pub(crate) whitelist: Vec<Value>,
}

impl Tolerations {
    pub fn check(&self) -> Result<(), SettingsError> {
        for (field, list) in [("default", &self.default), ("whitelist", &self.whitelist)] {
            for (index, item) in list.iter().enumerate() {
                check_toleration(&format!("{field}[{index}]"), item)?;
            }
        }
        Ok(())
    }
}

fn check_toleration(path: &str, item: &Value) -> Result<(), SettingsError> {
    let Some(fields) = item.as_object() else {
        return Err(SettingsError::new(path, "must be a toleration"));
    };
    if let Some(name) = fields.keys().find(|name| !is_field_of_toleration(name)) {
        return Err(SettingsError::new(format!("{path}.{name}"), "unknown field"));
    }

    let toleration = Toleration::of(item);
    if toleration.has(Toleration::OPERATOR) && toleration.operator().is_none() {
        return Err(SettingsError::new(format!("{path}.operator"), "must be Equal or Exists"));
    }
    if toleration.has(Toleration::EFFECT) && toleration.effect().is_none() {
        let detail = "must be NoSchedule, PreferNoSchedule or NoExecute";
        return Err(SettingsError::new(format!("{path}.effect"), detail));
    }
    Ok(())
}

fn is_field_of_toleration(name: &str) -> bool {
    matches!(name, "key" | "operator" | "value" | "effect" | "tolerationSeconds")
}

/// `ResourceQuotaConfiguration`
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Quota {
    pub(crate) limited_resources: Vec<LimitedResource>,
}

/// What may be used only where a quota covers it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LimitedResource {
    #[serde(default)]
    pub(crate) api_group: String,
    pub(crate) resource: String,
    /// Parts of the names that quotas give to resources.
    #[serde(default)]
    pub(crate) match_contains: Vec<String>,
    #[serde(default)]
    pub(crate) match_scopes: Vec<Value>,
}

impl Quota {
    pub fn check(&self) -> Result<(), SettingsError> {
        for (index, limited) in self.limited_resources.iter().enumerate() {
            let is_unknown =
                |scope: &Value| ScopedResourceSelectorRequirement::of(scope).scope_name().is_none();
            if let Some(at) = limited.match_scopes.iter().position(is_unknown) {
                let field = format!("limitedResources[{index}].matchScopes[{at}].scopeName");
                return Err(SettingsError::new(field, "must be a scope of quotas"));
            }
        }
        Ok(())
    }
}
