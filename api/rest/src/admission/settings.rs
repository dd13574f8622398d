//! The file of `--admission-control-config-file`.

use std::time::Duration;

use api_admission::Chain;
use api_admission::settings::PluginSettings;
use api_json::Value;
use serde::Deserialize;

use super::event_rate_limit::EventRateLimit;
use crate::access::config_file::{self, ConfigError, of_kind};
use crate::access::kubeconfig::{ConfigFiles, ReviewWebhook, WebhookUsers};
use crate::access::ttl_cache::TtlCache;

const GROUP: &str = "apiserver.config.k8s.io";
/// The group of the same kinds in `v1alpha1`, which kube-apiserver still reads.
const ALPHA_GROUP: &str = "apiserver.k8s.io";
/// Plugins whose settings may be the whole file, each with the field that holds them.
const WHOLE_FILE: [(&str, &str); 2] =
    [("ImagePolicyWebhook", "imagePolicy"), ("PodNodeSelector", "podNodeSelectorPluginConfig")];
/// kube-apiserver's longest `allowTTL` and `denyTTL`.
const TTL_MAX_S: i64 = 1800;

/// The settings of all admission plugins, and the state of those that have one.
#[derive(Default)]
pub struct AdmissionSettings {
    pub(crate) plugins: PluginSettings,
    /// Whether the file has a PodSecurityConfiguration.
    configures_pod_security: bool,
    pub(super) event_limits: Option<EventRateLimit>,
    pub(super) image_policy: Option<ImagePolicy>,
    pub(super) mutating_users: Option<WebhookUsers>,
    pub(super) validating_users: Option<WebhookUsers>,
}

/// The backend of ImagePolicyWebhook.
pub(super) struct ImagePolicy {
    pub(super) server: ReviewWebhook,
    /// Whether pods are admitted while the backend fails.
    pub(super) default_allow: bool,
    pub(super) answers: TtlCache<Value>,
}

/// `apiserver.config.k8s.io/v1 AdmissionConfiguration`
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Configuration {
    #[serde(default)]
    plugins: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    path: Option<String>,
    configuration: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ImagePolicyFile {
    image_policy: ImagePolicyEntry,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ImagePolicyEntry {
    kube_config_file: String,
    #[serde(default, rename = "allowTTL")]
    allow_ttl_s: i64,
    #[serde(default, rename = "denyTTL")]
    deny_ttl_s: i64,
    /// Ignored: all review webhooks are tried three times, with the same pauses.
    #[serde(default, rename = "retryBackoff")]
    _retry_backoff_ms: i64,
    #[serde(default)]
    default_allow: bool,
}

/// `WebhookAdmissionConfiguration`
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct WebhookEntry {
    kube_config_file: Option<String>,
}

/// The settings of admission policies. Their only field, `staticManifestsDir`, is refused, because
/// ignoring it would silently drop policies.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyEntry {}

impl AdmissionSettings {
    /// Whether a built-in plugin counts requests, or tells another server of them.
    pub(crate) fn has_side_effects(&self) -> bool {
        self.event_limits.is_some() || self.image_policy.is_some()
    }

    /// Sets the seconds of the tolerations that DefaultTolerationSeconds adds.
    pub fn set_toleration_seconds(&mut self, not_ready: u32, unreachable: u32) {
        self.plugins.outages = api_admission::settings::OutageSeconds { not_ready, unreachable };
    }

    /// Turns on Trireme's default rule of Pod Security, unless the user has configured that plugin
    /// or disabled it.
    pub fn use_default_pod_security(&mut self, chain: &Chain) {
        self.plugins.pod_security.has_default_rule =
            chain.is_enabled("PodSecurity") && !self.configures_pod_security;
    }

    /// Reads an AdmissionConfiguration. Only the settings of enabled plugins are looked at.
    ///
    /// # Errors
    /// The first mistake, with its line and field.
    pub fn read(file: &[u8], chain: &Chain, files: &dyn ConfigFiles) -> Result<Self, ConfigError> {
        let mut settings = Self::default();
        config_file::read(file, |document| {
            let whole: Vec<_> =
                WHOLE_FILE.iter().filter(|(_, field)| document.get(*field).is_some()).collect();
            if !whole.is_empty() {
                let mut enabled = whole.into_iter().filter(|(plugin, _)| chain.is_enabled(plugin));
                return enabled
                    .try_for_each(|(plugin, _)| settings.set(plugin, document.clone(), files));
            }

            let kinds =
                [(GROUP, "AdmissionConfiguration"), (ALPHA_GROUP, "AdmissionConfiguration")];
            let Configuration { plugins } = of_kind(document, &kinds)?;
            for (index, entry) in plugins.iter().enumerate() {
                if !chain.is_enabled(&entry.name) {
                    tracing::warn!(
                        plugin = entry.name,
                        "the settings of an admission plugin that is not enabled are ignored"
                    );
                } else if plugins[..index].iter().all(|earlier| earlier.name != entry.name) {
                    settings
                        .set_from_entry(entry, files)
                        .map_err(|fault| format!("plugins[{index}].{fault}"))?;
                }
            }
            Ok(())
        })?;
        Ok(settings)
    }

    /// Checks that the enabled plugins which cannot work without settings have them.
    ///
    /// # Errors
    /// Names the first that has none.
    pub fn check(&self, chain: &Chain) -> Result<(), ConfigError> {
        let needs = [
            ("EventRateLimit", self.event_limits.is_some()),
            ("ImagePolicyWebhook", self.image_policy.is_some()),
        ];
        match needs.into_iter().find(|(plugin, is_set)| !is_set && chain.is_enabled(plugin)) {
            Some((plugin, _)) => Err(ConfigError::NoPluginSettings(plugin)),
            None => Ok(()),
        }
    }

    fn set_from_entry(&mut self, entry: &Entry, files: &dyn ConfigFiles) -> Result<(), String> {
        match (&entry.configuration, &entry.path) {
            (Some(document), _) => self
                .set(&entry.name, document.clone(), files)
                .map_err(|fault| format!("configuration.{fault}")),
            (None, Some(path)) => {
                let file = files.read(path).map_err(|error| format!("path: {path}: {error}"))?;
                config_file::read(&file, |document| self.set(&entry.name, document, files))
                    .map_err(|fault| format!("path: {path}: {fault}"))
            }
            (None, None) => Ok(()),
        }
    }

    fn set(
        &mut self,
        plugin: &str,
        document: Value,
        files: &dyn ConfigFiles,
    ) -> Result<(), String> {
        let plugins = &mut self.plugins;
        match plugin {
            "PodSecurity" => {
                let kinds = [("pod-security.admission.config.k8s.io", "PodSecurityConfiguration")];
                plugins.pod_security = of_kind(document, &kinds)?;
                self.configures_pod_security = true;
                plugins.pod_security.check().map_err(|error| error.to_string())
            }
            "PodNodeSelector" => {
                plugins.node_selectors = of_kind(document, &[])?;
                plugins.node_selectors.check().map_err(|error| error.to_string())
            }
            "PodTolerationRestriction" => {
                plugins.tolerations = of_kind(
                    document,
                    &[("podtolerationrestriction.admission.k8s.io", "Configuration")],
                )?;
                plugins.tolerations.check().map_err(|error| error.to_string())
            }
            "ResourceQuota" => {
                let kinds = [
                    (GROUP, "ResourceQuotaConfiguration"),
                    ("resourcequota.admission.k8s.io", "Configuration"),
                ];
                plugins.quota = of_kind(document, &kinds)?;
                plugins.quota.check().map_err(|error| error.to_string())
            }
            "EventRateLimit" => {
                let limits =
                    of_kind(document, &[("eventratelimit.admission.k8s.io", "Configuration")])?;
                self.event_limits.insert(limits).check()
            }
            "ImagePolicyWebhook" => {
                let ImagePolicyFile { image_policy } = of_kind(document, &[])?;
                self.image_policy = Some(
                    image_policy.build(files).map_err(|fault| format!("imagePolicy.{fault}"))?,
                );
                Ok(())
            }
            "MutatingAdmissionWebhook" => {
                self.mutating_users = users(document, files)?;
                Ok(())
            }
            "ValidatingAdmissionWebhook" => {
                self.validating_users = users(document, files)?;
                Ok(())
            }
            "MutatingAdmissionPolicy" | "ValidatingAdmissionPolicy" => {
                of_kind::<PolicyEntry>(document, &[]).map(drop)
            }
            // As in kube-apiserver, the other plugins do not look at their settings.
            _ => Ok(()),
        }
    }
}

fn users(document: Value, files: &dyn ConfigFiles) -> Result<Option<WebhookUsers>, String> {
    let kinds = [(GROUP, "WebhookAdmissionConfiguration"), (GROUP, "WebhookAdmission")];
    let WebhookEntry { kube_config_file } = of_kind(document, &kinds)?;
    kube_config_file
        .map(|path| files.users(&path).map_err(|fault| format!("kubeConfigFile: {path}: {fault}")))
        .transpose()
}

impl ImagePolicyEntry {
    fn build(&self, files: &dyn ConfigFiles) -> Result<ImagePolicy, String> {
        let ttl = |field: &str, seconds: i64, default_s: u64| match seconds {
            -1 => Ok(Duration::ZERO),
            0 => Ok(Duration::from_secs(default_s)),
            1..=TTL_MAX_S => Ok(Duration::from_secs(seconds.unsigned_abs())),
            _ => Err(format!(
                "{field}: Invalid value: {seconds}: must be 1 to {TTL_MAX_S} seconds, or -1"
            )),
        };
        let granted_ttl = ttl("allowTTL", self.allow_ttl_s, 300)?;
        let refused_ttl = ttl("denyTTL", self.deny_ttl_s, 30)?;

        let path = &self.kube_config_file;
        let webhook =
            files.webhook(path).map_err(|fault| format!("kubeConfigFile: {path}: {fault}"))?;
        let server = ReviewWebhook { webhook, granted_ttl, refused_ttl };
        Ok(ImagePolicy { server, default_allow: self.default_allow, answers: TtlCache::default() })
    }
}
