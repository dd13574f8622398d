//! Credential providers: programs on the machine, usually a cloud's, that give logins for
//! registries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api_json::{Value, json};
use api_kinds::accessors::{is_true, items, text};
use api_kube::Client;
use api_schema::yaml::{self, PlainScalars};
use api_types::View;
use api_types::core::{Pod, ServiceAccount};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::{Instant, timeout};
use trireme_pod_planner::spec::registry::{self, Keyring, Login};

use crate::cluster::{account_path, request_token};
use crate::flags::Flags;
use crate::host::files;

/// How long a provider may take: the kubelet's limit.
const RUN_LIMIT: Duration = Duration::from_secs(60);

/// The providers of `--image-credential-provider-config`.
pub struct Providers(Vec<Provider>);

struct Provider {
    program: PathBuf,
    /// Its entry in the configuration.
    config: Value,
    /// Answers and when they expire, by what they are for: a repository, a registry, or the empty
    /// text for all.
    cache: Mutex<BTreeMap<String, (Instant, Keyring)>>,
}

impl Providers {
    pub fn load(flags: &Flags) -> Result<Self> {
        match (&flags.image_credential_provider_config, &flags.image_credential_provider_bin_dir) {
            (Some(config), Some(bin_dir)) => {
                Self::read(config, bin_dir).context("--image-credential-provider-config")
            }
            _ => Ok(Self(Vec::new())),
        }
    }

    fn read(path: &Path, bin_dir: &Path) -> Result<Self> {
        let is_config = |file: &PathBuf| {
            file.extension().is_some_and(|it| it == "json" || it == "yaml" || it == "yml")
        };
        let all = if path.is_dir() {
            files::list(path).into_iter().filter(is_config).collect()
        } else {
            vec![path.into()]
        };

        let mut providers = Vec::new();
        for file in all {
            let content = std::fs::read(&file).with_context(|| files::shown(&file))?;
            let config = yaml::read_settings(&content, PlainScalars::Typed)
                .map_err(|error| anyhow!("{}: {error}", file.display()))?;
            ensure!(
                config["kind"] == "CredentialProviderConfig",
                "{} is no CredentialProviderConfig",
                file.display()
            );
            for config in items(&config, "providers") {
                let program = bin_dir.join(text(config, "name"));
                ensure!(program.is_file(), "the provider {} does not exist", program.display());
                ensure!(
                    !items(config, "matchImages").is_empty(),
                    "the provider {} has no matchImages",
                    config["name"]
                );
                duration(&config["defaultCacheDuration"]).context("defaultCacheDuration")?;
                providers.push(Provider {
                    program,
                    config: config.clone(),
                    cache: Mutex::default(),
                });
            }
        }
        Ok(Self(providers))
    }

    /// The logins of the providers that match a repository. One that fails gives none.
    pub async fn logins(&self, client: &Client, pod: &Pod, repository: &str) -> Vec<Login> {
        let mut logins = Vec::new();
        for provider in &self.0 {
            let patterns = texts(&provider.config, "matchImages");
            if !patterns.iter().any(|pattern| registry::matches(pattern, repository)) {
                continue;
            }
            match Box::pin(provider.provide(client, pod, repository)).await {
                Ok(keyring) => logins.extend(keyring.lookup(repository)),
                Err(error) => {
                    let program = provider.program.display();
                    tracing::warn!(repository, "{program} gives no login: {error:#}");
                }
            }
        }
        logins
    }
}

impl Provider {
    async fn provide(&self, client: &Client, pod: &Pod, repository: &str) -> Result<Keyring> {
        let mut request = json!({
            "apiVersion": self.config["apiVersion"],
            "kind": "CredentialProviderRequest",
            "image": repository,
        });
        let attributes = &self.config["tokenAttributes"];
        if attributes.is_null() || pod.spec().service_account_name().is_empty() {
            ensure!(!is_true(attributes, "requireServiceAccount"), "the pod has no ServiceAccount");
            return self.provide_for_node(&request, repository).await;
        }

        // These logins are the account's own, so they are not cached for others.
        let account = ServiceAccount::from_json(client.get(&account_path(pod)).await?);
        let mut keyring = Keyring::default();
        for (list, required) in [
            ("requiredServiceAccountAnnotationKeys", true),
            ("optionalServiceAccountAnnotationKeys", false),
        ] {
            for key in texts(attributes, list) {
                match account.metadata().annotations().get(key) {
                    Some(value) => request["serviceAccountAnnotations"][key] = value.into(),
                    None if required => return Ok(keyring),
                    None => {}
                }
            }
        }

        let token =
            request_token(client, pod, text(attributes, "serviceAccountTokenAudience"), None)
                .await?;
        request["serviceAccountToken"] = token.status().token().into();
        keyring.add(&self.run(&request).await?["auth"], Some(account.metadata().uid()));
        Ok(keyring)
    }

    async fn provide_for_node(&self, request: &Value, repository: &str) -> Result<Keyring> {
        let registry = repository.split('/').next().unwrap_or_default();
        self.cache.lock().retain(|_, (expiry, _)| *expiry > Instant::now());
        if let Some((_, keyring)) =
            [repository, registry, ""].iter().find_map(|key| self.cache.lock().get(*key).cloned())
        {
            return Ok(keyring);
        }

        let answer = self.run(request).await?;
        let mut keyring = Keyring::default();
        keyring.add(&answer["auth"], None);

        let key = match text(&answer, "cacheKeyType") {
            "Image" => repository,
            "Registry" => registry,
            "Global" => "",
            other => bail!("{other:?} is no cacheKeyType"),
        };
        let lifetime = duration(&answer["cacheDuration"])
            .or_else(|_| duration(&self.config["defaultCacheDuration"]))?;
        if let Some(expiry) = Instant::now().checked_add(lifetime) {
            self.cache.lock().insert(key.to_owned(), (expiry, keyring.clone()));
        }
        Ok(keyring)
    }

    async fn run(&self, request: &Value) -> Result<Value> {
        let mut command = Command::new(&self.program);
        command.args(texts(&self.config, "args")).kill_on_drop(true);
        for variable in items(&self.config, "env") {
            command.env(text(variable, "name"), text(variable, "value"));
        }
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut stdin = child.stdin.take().context("it has no input")?;
        // A provider need not read its request.
        let ask = async move { stdin.write_all(format!("{request}\n").as_bytes()).await };
        let (_, output) =
            timeout(RUN_LIMIT, futures::future::join(ask, child.wait_with_output())).await?;
        let output = output?;

        ensure!(
            output.status.success(),
            "{}: {:.500}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );

        // The parser's error could quote a password.
        let answer: Value =
            api_json::from_slice(&output.stdout).ok().context("its answer is not JSON")?;
        ensure!(
            answer["kind"] == "CredentialProviderResponse"
                && answer["apiVersion"] == request["apiVersion"],
            "its answer is no CredentialProviderResponse of {}",
            request["apiVersion"]
        );
        Ok(answer)
    }
}

/// The texts in a list of the configuration.
fn texts<'a>(object: &'a Value, list: &str) -> Vec<&'a str> {
    items(object, list).iter().filter_map(Value::as_str).collect()
}

/// A duration in Go's form, such as `1h30m`.
fn duration(text: &Value) -> Result<Duration> {
    let text = text.as_str().context("it is missing")?;
    api_duration::parse_setting(text)
        .with_context(|| format!("{text:?} is no duration such as 1h30m"))
}
