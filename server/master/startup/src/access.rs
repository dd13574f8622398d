//! The flags of authentication, authorization, audit and flow control, named as kube-apiserver's.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use api_duration::flag;
use api_rest::access::{
    AccessOptions, ActiveAuthentication, Audit, AuditLog, ConfigError, RequestHeaders,
    ReviewWebhook,
};
use clap::ArgAction::Set;
use http::HeaderName;
use trireme_https::client_authentication::ClientAuthorities;
use trireme_pki::tls;
use trireme_process::config_errors::ConfigErrors;
use trireme_process::config_file::whitespace_hint;

use crate::audit_file::{AuditFile, Rotation, StandardOutput};
use crate::authorization::{self, ConfigFile, reload_on_change};
use crate::webhook_config;

/// Who is let in, how many at once, and what is recorded of it.
#[derive(Clone, Debug, clap::Args)]
pub struct AccessArgs {
    /// Accept requests without credentials, as system:unauthenticated. [scope: cluster]
    #[arg(long, action = Set, default_value_t = true, value_name = "BOOL")]
    anonymous_auth: bool,
    /// Static bearer tokens, CSV: token,user,uid,"group,group". [scope: cluster]
    #[arg(long, env = "TRIREME_TOKEN_AUTH_FILE", value_name = "FILE")]
    token_auth_file: Option<PathBuf>,
    /// Accept the bootstrap tokens in kube-system. [scope: cluster]
    #[arg(long, action = Set, default_value_t = true, value_name = "BOOL")]
    enable_bootstrap_token_auth: bool,
    /// AuthenticationConfiguration (apiserver.config.k8s.io/v1) with OpenID Connect issuers.
    /// Reloaded on change. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    authentication_config: Option<PathBuf>,
    /// Additional CAs for client certificates. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    client_ca_file: Option<PathBuf>,
    /// CAs of front proxies, which identify users in headers. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    requestheader_client_ca_file: Option<PathBuf>,
    /// Common names of front proxies. [default: any] [scope: cluster]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    requestheader_allowed_names: Vec<String>,
    /// Front proxy headers with the user name. [scope: cluster]
    #[arg(long, value_name = "HEADER", value_delimiter = ',', default_value = "X-Remote-User")]
    requestheader_username_headers: Vec<HeaderName>,
    /// Front proxy headers with the user's UID. [scope: cluster]
    #[arg(long, value_name = "HEADER", value_delimiter = ',')]
    requestheader_uid_headers: Vec<HeaderName>,
    /// Front proxy headers with groups, usually X-Remote-Group. [scope: cluster]
    #[arg(long, value_name = "HEADER", value_delimiter = ',')]
    requestheader_group_headers: Vec<HeaderName>,
    /// Prefixes of front proxy headers with extra attributes, usually X-Remote-Extra-. [scope:
    /// cluster]
    #[arg(long, value_name = "PREFIX", value_delimiter = ',')]
    requestheader_extra_headers_prefix: Vec<HeaderName>,
    /// Kubeconfig of a TokenReview (v1) webhook. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// How long to cache TokenReview responses. [scope: cluster]
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = flag::duration)]
    authentication_token_webhook_cache_ttl: Duration,
    #[command(flatten, next_help_heading = "Authorization")]
    authorization: authorization::Args,
    /// Audit Policy (audit.k8s.io/v1). [scope: cluster]
    #[arg(long, value_name = "FILE", help_heading = "Audit")]
    audit_policy_file: Option<PathBuf>,
    /// Append audit events to this file; - is standard output. [scope: cluster]
    #[arg(long, value_name = "PATH", requires = "audit_policy_file")]
    #[arg(help_heading = "Audit")]
    audit_log_path: Option<PathBuf>,
    /// Size at which the audit log is rotated; 0 disables rotation. [scope: cluster]
    #[arg(long, value_name = "MB", default_value_t = 100)]
    #[arg(help_heading = "Audit")]
    audit_log_maxsize: u32,
    /// Number of rotated audit logs to keep. [scope: cluster]
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(help_heading = "Audit")]
    audit_log_maxbackup: u16,
    /// Kubeconfig of an audit webhook. [scope: cluster]
    #[arg(long, value_name = "FILE", requires = "audit_policy_file")]
    #[arg(help_heading = "Audit")]
    audit_webhook_config_file: Option<PathBuf>,
    /// Concurrent requests shared by all priority levels. [scope: cluster]
    #[arg(long, value_name = "COUNT", default_value_t = AccessOptions::SEATS[0])]
    #[arg(help_heading = "Flow control")]
    max_requests_inflight: u32,
    /// Added to --max-requests-inflight. A total of 0 disables flow control. [scope: cluster]
    #[arg(long, value_name = "COUNT", default_value_t = AccessOptions::SEATS[1])]
    #[arg(help_heading = "Flow control")]
    max_mutating_requests_inflight: u32,
}

/// The settings that the flags and their files describe.
#[derive(Default)]
pub struct Access {
    pub options: AccessOptions,
    /// The CAs of client certificates, for the API port.
    pub authorities: ClientAuthorities,
    /// The file of `--authorization-config`, which is reloaded.
    authorization_file: Option<ConfigFile>,
    /// The file of `--authentication-config`, which is reloaded.
    authentication_file: Option<PathBuf>,
}

impl Access {
    /// Starts the tasks that reload the configuration files.
    pub(super) fn spawn_reloads(&self) {
        if let Some(file) = self.authorization_file.clone() {
            tokio::spawn(file.follow(self.options.authorizers.clone()));
        }
        if let Some(path) = self.authentication_file.clone() {
            let active = self.options.authentication.clone();
            tokio::spawn(reload_on_change(path, "authentication", move |file| {
                Ok(active.replace(parse(file)?)?)
            }));
        }
    }
}

impl AccessArgs {
    /// Reads the files that the flags name.
    ///
    /// # Errors
    /// Names all that is wrong with them.
    pub fn read(&self) -> Result<Access> {
        let mut all_errors = ConfigErrors::default();
        let errors = &mut all_errors;
        let (authorizers, authorization_file) =
            errors.collect(self.authorization.read()).unwrap_or_default();
        let token_webhook =
            load(errors, &self.authentication_token_webhook_config_file, webhook_config::read);
        let static_tokens = load(errors, &self.token_auth_file, parsed).unwrap_or_default();
        let authentication = load(errors, &self.authentication_config, parsed).unwrap_or_default();

        let ttl = self.authentication_token_webhook_cache_ttl;
        let options = AccessOptions {
            token_webhook: token_webhook.map(|webhook| ReviewWebhook {
                webhook,
                granted_ttl: ttl,
                refused_ttl: ttl,
            }),
            // As in kube-apiserver. Otherwise any client that reaches the port would be an
            // administrator.
            anonymous: self.anonymous_auth && !authorizers.has_always_allow(),
            authorizers,
            static_tokens,
            authentication: ActiveAuthentication::new(authentication),
            bootstrap_tokens: self.enable_bootstrap_token_auth,
            request_headers: RequestHeaders {
                username: self.requestheader_username_headers.clone(),
                uid: self.requestheader_uid_headers.clone(),
                group: self.requestheader_group_headers.clone(),
                extra_prefixes: self.requestheader_extra_headers_prefix.clone(),
            },
            audit: self.audit(errors),
            seats: self.max_requests_inflight.saturating_add(self.max_mutating_requests_inflight),
            ..AccessOptions::default()
        };
        let authorities = ClientAuthorities {
            retired: String::new(),
            users: load(errors, &self.client_ca_file, certificates).unwrap_or_default(),
            proxies: load(errors, &self.requestheader_client_ca_file, certificates),
            proxy_names: self.requestheader_allowed_names.clone(),
        };
        all_errors.into_result()?;

        let authentication_file = self.authentication_config.clone();
        Ok(Access { options, authorities, authorization_file, authentication_file })
    }

    /// As [`Self::read`], but creates no audit log: the caller may be another user than the master.
    pub(super) fn check(&self) -> Result<()> {
        Self { audit_log_path: None, ..self.clone() }.read().map(drop)
    }

    fn audit(&self, errors: &mut ConfigErrors) -> Option<Audit> {
        let policy = Arc::new(load(errors, &self.audit_policy_file, parsed)?);
        let rotation = Rotation {
            bytes: u64::from(self.audit_log_maxsize) << 20,
            kept: self.audit_log_maxbackup,
        };
        let log = load(errors, &self.audit_log_path, |path| -> Result<Arc<dyn AuditLog>> {
            Ok(if path == "-" {
                Arc::new(StandardOutput)
            } else {
                Arc::new(AuditFile::open(path, rotation)?)
            })
        });
        Some(Audit {
            policy,
            log,
            webhook: load(errors, &self.audit_webhook_config_file, webhook_config::read),
        })
    }
}

/// Opens the file that a flag names. Returns `None` without the flag, or after collecting an error.
fn load<T>(
    errors: &mut ConfigErrors,
    flag: &Option<PathBuf>,
    open: impl FnOnce(&Path) -> Result<T>,
) -> Option<T> {
    let path = flag.as_deref()?;
    errors.collect(open(path).with_context(|| path.display().to_string()))
}

fn parsed<T: FromStr<Err = ConfigError>>(path: &Path) -> Result<T> {
    parse(&std::fs::read(path)?)
}

fn parse<T: FromStr<Err = ConfigError>>(file: &[u8]) -> Result<T> {
    api_text::decode(file)?.parse().map_err(|error| anyhow!("{error}{}", whitespace_hint(file)))
}

fn certificates(path: &Path) -> Result<String> {
    let pem = api_text::decode(&std::fs::read(path)?)?.into_owned();
    ensure!(!tls::roots(&pem)?.is_empty(), "it holds no certificate");
    Ok(pem)
}
