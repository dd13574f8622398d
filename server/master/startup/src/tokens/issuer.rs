//! The issuer of ServiceAccount tokens: flags named as kube-apiserver's.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use api_rest::token::Issuer;
use trireme_pki::public_keys::PublicKeys;
use url::Url;

/// What others are told of tokens.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "token_issuer")]
pub struct Args {
    /// Issuer URL of ServiceAccount tokens (`iss`). Repeatable: all are accepted, and new tokens
    /// use the first. [default: <https://kubernetes.default.svc.cluster.local>] [scope: cluster]
    #[arg(
        long = "service-account-issuer",
        value_name = "URL",
        env = "TRIREME_SERVICE_ACCOUNT_ISSUER",
        value_delimiter = ','
    )]
    issuers: Vec<String>,
    /// URL of the public keys for ServiceAccount tokens. [default: /openid/v1/jwks under the
    /// issuer] [scope: cluster]
    #[arg(
        long = "service-account-jwks-uri",
        value_name = "URL",
        env = "TRIREME_SERVICE_ACCOUNT_JWKS_URI"
    )]
    jwks_uri: Option<String>,
    /// Accepted audiences of ServiceAccount tokens (`aud`). [default: the issuers] [scope: cluster]
    #[arg(long, value_name = "NAME", env = "TRIREME_API_AUDIENCES", value_delimiter = ',')]
    api_audiences: Vec<String>,
    /// Also accept ServiceAccount tokens signed by a key in this PEM file. Repeatable. [scope:
    /// cluster]
    #[arg(long = "service-account-key-file", value_name = "FILE")]
    key_files: Vec<PathBuf>,
    /// Use kube-apiserver's key IDs in new ServiceAccount tokens at feature level 12 too. From level
    /// 13 on, they always have them. [scope: cluster]
    #[arg(long, action = clap::ArgAction::Set, default_value_t = false, value_name = "BOOL", env = "TRIREME_KUBERNETES_KEY_IDS")]
    pub kubernetes_key_ids: bool,
}

impl Args {
    /// The issuer that the flags describe.
    ///
    /// # Errors
    /// When a URL is one that clients cannot use.
    pub fn issuer(&self) -> Result<Issuer> {
        for issuer in &self.issuers {
            ensure!(!issuer.is_empty(), "--service-account-issuer is empty");
            // A bare name is an issuer too, without a place to get keys from.
            if issuer.contains(':') {
                Url::parse(issuer)
                    .with_context(|| format!("--service-account-issuer {issuer} is not a URL"))?;
            }
        }
        if let Some(uri) = &self.jwks_uri {
            let is_https = Url::parse(uri).is_ok_and(|url| url.scheme() == "https");
            ensure!(is_https, "--service-account-jwks-uri {uri} is not an https:// URL");
        }
        Ok(Issuer {
            urls: self.issuers.clone(),
            jwks_uri: self.jwks_uri.clone(),
            audiences: self.api_audiences.clone(),
        })
    }

    /// The keys of other signers.
    ///
    /// # Errors
    /// When a file cannot be read, or holds no key.
    pub fn external_keys(&self) -> Result<PublicKeys> {
        let mut keys = PublicKeys::default();
        for file in &self.key_files {
            let added = std::fs::read(file)
                .map_err(Into::into)
                .and_then(|pem| keys.add(api_text::decode_lossy(&pem).as_bytes()));
            added.with_context(|| format!("--service-account-key-file {}", file.display()))?;
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_that_clients_cannot_use_are_refused() {
        let check = |issuer: &str, jwks_uri: Option<&str>, usable: bool| {
            let args = Args {
                issuers: vec![issuer.to_owned()],
                jwks_uri: jwks_uri.map(str::to_owned),
                api_audiences: Vec::new(),
                key_files: Vec::new(),
                kubernetes_key_ids: false,
            };
            assert_eq!(args.issuer().is_ok(), usable, "{issuer} {jwks_uri:?}");
        };
        check("https://oidc.example.com/cluster", Some("https://oidc.example.com/jwks"), true);
        check("kubernetes/serviceaccount", None, true);
        check("", None, false);
        check("https://", None, false);
        check("https://a", Some("http://a/jwks"), false);
    }
}
