//! Connecting from a kubeconfig, or from a pod's ServiceAccount.

use std::path::{Path, PathBuf};
use std::time::Duration;

use api_json::Value;
use api_kubeconfig::{Content, Kubeconfig, endpoint};
use granit_parser::{Event, Parser, ScalarStyle};

use crate::certificates::PemFiles;
use crate::text_file::read_text;
use crate::{Error, Tls};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Long enough for several elections, and for all masters to restart.
const DEADLINE: Duration = Duration::from_secs(60);

/// The masters, the client's certificates, and the timeout of calls.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port` of each master's API port, or of a front door.
    pub masters: Vec<String>,
    /// Certificates; `None` for a store-only server that listens in plain text.
    pub tls: Option<Tls>,
    /// How long a call may take, including its retries. Watches and backups have no
    /// limit.
    pub deadline: Duration,
}

/// A bearer token.
#[derive(Clone, Debug)]
pub enum Token {
    /// The token itself.
    Text(String),
    /// A file, which is read for each call because tokens are rotated.
    File(PathBuf),
}

/// Where a cluster is, and who the client is. Change its options before [`Config::connect`], if
/// needed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The masters, the certificates, and a deadline of a minute.
    pub options: Options,
    /// A bearer token.
    pub token: Option<Token>,
    /// The name in the masters' certificates, if that is not their host.
    pub server_name: Option<String>,
    /// An `http://`, `https://` or `socks5://` proxy to connect through.
    pub proxy_url: Option<String>,
    /// Without a `proxy_url`, whether `HTTPS_PROXY` is tried for a master that is not reached
    /// directly. True by default.
    pub uses_environment_proxy: bool,
    pub(crate) files: PemFiles,
}

impl From<Options> for Config {
    fn from(options: Options) -> Self {
        Self {
            options,
            token: None,
            server_name: None,
            proxy_url: None,
            uses_environment_proxy: true,
            files: PemFiles::default(),
        }
    }
}

impl Config {
    /// From `KUBECONFIG`, else the pod's ServiceAccount, else `~/.kube/config`. `TRIREME_MASTERS`,
    /// addresses separated by commas, replaces the server.
    ///
    /// # Errors
    /// [`Error::Setup`] when a file cannot be read or used.
    pub fn from_environment() -> Result<Self, Error> {
        let mut config = match (variable("KUBECONFIG"), variable("KUBERNETES_SERVICE_HOST")) {
            (Some(paths), _) => Self::from_kubeconfig(Path::new(&paths))?,
            (None, Some(host)) => {
                let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
                let host = if host.contains(':') { format!("[{host}]") } else { host };
                Self::from_service_account(Path::new(SERVICE_ACCOUNT), &format!("{host}:{port}"))?
            }
            (None, None) => {
                let home = std::env::home_dir().unwrap_or_default();
                Self::from_kubeconfig(&home.join(".kube/config"))?
            }
        };

        if let Some(masters) = variable("TRIREME_MASTERS") {
            config.options.masters = masters.split(',').map(str::to_owned).collect();
        }
        Ok(config)
    }

    /// From a directory with `ca.crt` and `token`.
    ///
    /// # Errors
    /// [`Error::Setup`] when the CA cannot be read.
    pub fn from_service_account(directory: &Path, master: &str) -> Result<Self, Error> {
        let ca = directory.join("ca.crt");
        let tls = Tls { ca_pem: read(&ca)?, ..Tls::default() };
        let mut files = PemFiles::default();
        files.insert(&tls.ca_pem, &ca);
        let token = Token::File(directory.join("token"));
        Ok(Self { files, ..Self::new(master, tls, Some(token)) })
    }

    /// From the current context of a kubeconfig, whose user has a certificate or a token.
    ///
    /// # Errors
    /// [`Error::Setup`] when the file cannot be read or used.
    pub fn from_kubeconfig(path: &Path) -> Result<Self, Error> {
        let invalid =
            |error: api_kubeconfig::Error| Error::Setup(format!("{}: {error}", path.display()));
        let file =
            Kubeconfig::read(path, parse_yaml).map_err(|error| Error::Setup(error.to_string()))?;
        let context = file.context(None).map_err(invalid)?;
        let cluster = file.cluster(&context.cluster).map_err(invalid)?;
        let user = file.user(&context.user).map_err(invalid)?;

        // Ignoring one of these would connect as somebody else.
        if user.exec.is_some()
            || user.auth_provider.is_some()
            || user.impersonate.is_some()
            || !user.username.is_empty()
        {
            let reason = "exec, auth-provider, as and username are not supported; use a certificate or a token";
            return Err(Error::Setup(format!("{}: {reason}", path.display())));
        }
        if cluster.insecure_skip_tls_verify && !cluster.certificate_authority.is_set() {
            let reason = "insecure-skip-tls-verify is not supported; use certificate-authority and tls-server-name";
            return Err(Error::Setup(format!("{}: {reason}", path.display())));
        }

        let optional =
            |content: &Content| if content.is_set() { content.pem() } else { Ok(String::new()) };
        let tls = Tls {
            ca_pem: cluster.certificate_authority.pem().map_err(invalid)?,
            cert_pem: optional(&user.client_certificate).map_err(invalid)?,
            key_pem: optional(&user.client_key).map_err(invalid)?,
        };
        let mut files = PemFiles::default();
        for (pem, content) in [
            (&tls.ca_pem, &cluster.certificate_authority),
            (&tls.cert_pem, &user.client_certificate),
            (&tls.key_pem, &user.client_key),
        ] {
            if let Some(path) = content.path() {
                files.insert(pem, &path);
            }
        }

        let token = user.token_file.map(Token::File).or(user.token.map(Token::Text));
        let direct = Self::new(&endpoint(&cluster.server).map_err(invalid)?, tls, token);
        Ok(Self {
            server_name: cluster.tls_server_name,
            proxy_url: cluster.proxy_url,
            files,
            ..direct
        })
    }

    fn new(master: &str, tls: Tls, token: Option<Token>) -> Self {
        let options =
            Options { masters: vec![master.to_owned()], tls: Some(tls), deadline: DEADLINE };
        Self { token, ..options.into() }
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<String, Error> {
    read_text(path).map_err(|error| Error::Setup(format!("{}: {error}", path.display())))
}

/// The first YAML document, with all scalars as strings, `true` or null.
fn parse_yaml(bytes: &[u8]) -> Result<Value, String> {
    let text = api_text::decode(bytes).map_err(|error| error.to_string())?;

    // The items of each open collection. A mapping's keys and values alternate.
    let mut open: Vec<Vec<Value>> = Vec::new();
    for event in Parser::new_from_str(&text) {
        let (event, _span) = event.map_err(|error| error.to_string())?;
        let value: Value = match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => {
                open.push(Vec::new());
                continue;
            }
            Event::SequenceEnd => Value::Array(open.pop().unwrap_or_default()),
            Event::MappingEnd => {
                let items = open.pop().unwrap_or_default();
                items
                    .chunks(2)
                    .filter_map(|pair| Some((pair[0].as_str()?, pair.get(1)?.clone())))
                    .collect()
            }
            Event::Scalar(value, ScalarStyle::Plain, ..)
                if matches!(&*value, "" | "null" | "~") =>
            {
                Value::Null
            }
            Event::Scalar(value, ScalarStyle::Plain, ..) if value == "true" => Value::from(true),
            Event::Scalar(value, ..) => Value::from(&*value),
            Event::Alias(..) => return Err("YAML aliases are not supported".to_owned()),
            _ => continue,
        };

        match open.last_mut() {
            Some(items) => items.push(value),
            None => return Ok(value),
        }
    }
    Ok(Value::Null)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf16_with_wrapped_base64_is_read() {
        let text = "\u{feff}clusters:\n- name: c\n  cluster:\n    certificate-authority-data: |\n      YWJj\n      ZGVm\n";
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let cluster =
            Kubeconfig::new(Path::new("config"), parse_yaml(&bytes).unwrap()).cluster("c").unwrap();
        assert_eq!(cluster.certificate_authority.pem().unwrap(), "abcdef");
    }
}
