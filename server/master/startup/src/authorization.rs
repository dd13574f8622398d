//! The flags that choose the authorizers, named as kube-apiserver's.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};
use api_duration::flag;
use api_rest::access::{
    AbacPolicy, Authorizer, Authorizers, ReviewWebhook, WebhookAuthorizer, read_authorizers,
};

use crate::webhook_config::{self, FilesBeside};

/// How often a reloaded file is read, as the files of certificates are.
const RELOAD_EVERY: Duration = Duration::from_secs(2);

/// Who decides about requests.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "authorization")]
pub(super) struct Args {
    /// Ordered list of authorizers: AlwaysAllow, AlwaysDeny, ABAC, Webhook, RBAC, Node. [default:
    /// Node,RBAC, and Webhook if configured] [scope: cluster]
    #[arg(long, value_name = "MODES", env = "TRIREME_AUTHORIZATION_MODE", value_delimiter = ',')]
    authorization_mode: Vec<String>,
    /// AuthorizationConfiguration (apiserver.config.k8s.io/v1), instead of --authorization-mode.
    /// Reloaded on change. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    authorization_config: Option<PathBuf>,
    /// ABAC policy, one JSON object per line. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    authorization_policy_file: Option<PathBuf>,
    /// Kubeconfig of a SubjectAccessReview webhook. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    authorization_webhook_config_file: Option<PathBuf>,
    /// API version of the webhook's SubjectAccessReviews. [scope: cluster]
    #[arg(long, value_name = "VERSION", default_value = "v1", value_parser = ["v1", "v1beta1"])]
    authorization_webhook_version: String,
    /// How long to cache the webhook's approvals. [scope: cluster]
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = flag::duration)]
    authorization_webhook_cache_authorized_ttl: Duration,
    /// How long to cache the webhook's denials. [scope: cluster]
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = flag::duration)]
    authorization_webhook_cache_unauthorized_ttl: Duration,
}

/// The file of `--authorization-config`.
#[derive(Clone)]
pub(super) struct ConfigFile {
    path: PathBuf,
    policy: Option<Arc<AbacPolicy>>,
}

impl Args {
    /// The authorizers, and the file that they are reloaded from.
    pub(super) fn read(&self) -> Result<(Authorizers, Option<ConfigFile>)> {
        let policy = self.authorization_policy_file.as_deref();
        let policy = policy
            .map(|path| read_policy(path).with_context(|| path.display().to_string()))
            .transpose()?;
        let file = self
            .authorization_config
            .clone()
            .map(|path| ConfigFile { path, policy: policy.clone() });
        let chain = match &file {
            Some(_)
                if !self.authorization_mode.is_empty()
                    || self.authorization_webhook_config_file.is_some() =>
            {
                bail!(
                    "--authorization-config cannot be used with --authorization-mode or --authorization-webhook-config-file"
                )
            }
            Some(file) => file.read()?,
            None => self.of_modes(policy.as_ref()).context("--authorization-mode")?,
        };

        let has_abac = chain.iter().any(|authorizer| matches!(authorizer, Authorizer::Abac(_)));
        ensure!(
            policy.is_none() || has_abac,
            "--authorization-policy-file needs the authorizer ABAC"
        );
        Ok((Authorizers::new(chain), file))
    }

    fn of_modes(&self, policy: Option<&Arc<AbacPolicy>>) -> Result<Vec<Authorizer>> {
        let kubeconfig = self.authorization_webhook_config_file.as_deref();
        let mut modes: Vec<&str> = self.authorization_mode.iter().map(String::as_str).collect();
        if modes.is_empty() {
            modes.extend(["Node", "RBAC"]);
            if kubeconfig.is_some() {
                modes.push("Webhook");
            }
        }
        ensure!(
            modes.contains(&"Webhook") == kubeconfig.is_some(),
            "Webhook and --authorization-webhook-config-file must be used together"
        );

        let build = |(index, mode): (usize, &&str)| match kubeconfig {
            _ if modes[..index].contains(mode) => bail!("{mode} is named twice"),
            Some(path) if *mode == "Webhook" => self.webhook(path),
            _ => Ok(Authorizer::of_mode(mode, policy)?),
        };
        modes.iter().enumerate().map(build).collect()
    }

    fn webhook(&self, kubeconfig: &Path) -> Result<Authorizer> {
        let review = ReviewWebhook {
            webhook: webhook_config::read(kubeconfig)
                .with_context(|| kubeconfig.display().to_string())?,
            granted_ttl: self.authorization_webhook_cache_authorized_ttl,
            refused_ttl: self.authorization_webhook_cache_unauthorized_ttl,
        };
        let is_v1beta1 = self.authorization_webhook_version == "v1beta1";
        Ok(Authorizer::Webhook(Arc::new(WebhookAuthorizer::new(review, is_v1beta1))))
    }
}

impl ConfigFile {
    fn read(&self) -> Result<Vec<Authorizer>> {
        let file = std::fs::read(&self.path).map_err(Error::from);
        file.and_then(|file| self.parse(&file)).with_context(|| self.path.display().to_string())
    }

    fn parse(&self, file: &[u8]) -> Result<Vec<Authorizer>> {
        Ok(read_authorizers(file, self.policy.as_ref(), &FilesBeside(self.path.clone()))?)
    }

    /// Replaces the authorizers whenever the file changes.
    pub(super) async fn follow(self, authorizers: Authorizers) {
        let apply = |file: &[u8]| Ok(authorizers.replace(self.parse(file)?)?);
        reload_on_change(self.path.clone(), "authorization", apply).await;
    }
}

/// Applies a configuration file whenever it changes. An invalid file changes
/// nothing, and is tried again: a kubeconfig that it names may not have been written yet.
pub(super) async fn reload_on_change(
    path: PathBuf,
    subject: &'static str,
    apply: impl Fn(&[u8]) -> Result<()>,
) {
    let mut in_force = None::<Vec<u8>>;
    let mut last_error = String::new();
    loop {
        let mut reload = || -> Result<()> {
            let file = std::fs::read(&path)?;
            if in_force.as_ref() != Some(&file) {
                apply(&file)?;
                tracing::info!(file = %path.display(), "the {subject} configuration is in force");
                in_force = Some(file);
            }
            Ok(())
        };
        let error = reload().err().map(|error| format!("{error:#}")).unwrap_or_default();
        if !error.is_empty() && error != last_error {
            tracing::warn!(file = %path.display(), error, "the {subject} configuration is not reloaded");
        }
        last_error = error;
        tokio::time::sleep(RELOAD_EVERY).await;
    }
}

fn read_policy(path: &Path) -> Result<Arc<AbacPolicy>> {
    let file = std::fs::read(path)?;
    Ok(Arc::new(api_text::decode(&file)?.parse()?))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches};

    use super::*;

    #[test]
    fn flags_that_do_not_fit_together_are_refused() {
        for (flags, expected) in [
            ("--authorization-mode=RBAC,Node,AlwaysDeny", ""),
            ("--authorization-mode=rbac", "\"rbac\" is none of AlwaysAllow"),
            ("--authorization-mode=RBAC,RBAC", "RBAC is named twice"),
            ("--authorization-mode=ABAC", "ABAC needs --authorization-policy-file"),
            ("--authorization-mode=Webhook", "must be used together"),
            (
                "--authorization-mode=RBAC --authorization-webhook-config-file=k",
                "must be used together",
            ),
            ("--authorization-mode=RBAC --authorization-config=c", "cannot be used with"),
        ] {
            let command = Args::augment_args(clap::Command::new("server").no_binary_name(true));
            let args = Args::from_arg_matches(&command.get_matches_from(flags.split(' '))).unwrap();
            let found = args.read().err().map(|error| format!("{error:#}")).unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{flags}: {found}"
            );
        }
    }
}
