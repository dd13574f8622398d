//! Connecting from a kubeconfig, or from a pod's ServiceAccount.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use granit_parser::{Event, Parser, ScalarStyle};

use crate::masters::Token;
use crate::{Client, Error, Options, Tls};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Long enough for several elections, and for all masters to restart.
const DEADLINE: Duration = Duration::from_secs(60);
/// To ignore one of these would connect as somebody else.
const UNSUPPORTED: [&str; 4] = ["exec.command", "auth-provider.name", "as", "username"];

/// Where a cluster is, and who the client is. Change its options before [`Config::connect`], if needed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The masters, the certificates, and a deadline of a minute.
    pub options: Options,
    /// A bearer token.
    pub token: Option<Token>,
}

impl Config {
    /// From the first file of `KUBECONFIG`, else the pod's ServiceAccount, else `~/.kube/config`. `TRIREME_MASTERS`, addresses
    /// separated by commas, replaces the server.
    ///
    /// # Errors
    /// [`Error::Setup`] when a file cannot be read or used.
    pub fn from_environment() -> Result<Self, Error> {
        let mut config = match (variable("KUBECONFIG"), variable("KUBERNETES_SERVICE_HOST")) {
            (Some(paths), _) => Self::from_kubeconfig(&std::env::split_paths(&paths).next().unwrap_or_default())?,
            (None, Some(host)) => {
                let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
                let host = if host.contains(':') { format!("[{host}]") } else { host };
                Self::from_service_account(Path::new(SERVICE_ACCOUNT), &format!("{host}:{port}"))?
            }
            (None, None) => Self::from_kubeconfig(&std::env::home_dir().unwrap_or_default().join(".kube/config"))?,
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
        let tls = Tls { ca_pem: read(&directory.join("ca.crt"))?, cert_pem: String::new(), key_pem: String::new() };
        Ok(Self::new(master, tls, Some(Token::File(directory.join("token")))))
    }

    /// From the current context of a kubeconfig, whose user has a certificate or a token.
    ///
    /// # Errors
    /// [`Error::Setup`] when the file cannot be read or used.
    pub fn from_kubeconfig(path: &Path) -> Result<Self, Error> {
        let file = Kubeconfig::read(path)?;
        let context = file.section("context", "current-context")?;
        let cluster = file.section("cluster", &format!("{context}cluster"))?;
        let user = file.section("user", &format!("{context}user"))?;
        if let Some(field) = UNSUPPORTED.iter().find(|field| file.get(&user, field).is_some()) {
            return Err(file.error(format!("{field} is not supported; use a certificate or a token")));
        }
        let server = file.get(&cluster, "server").and_then(|server| server.strip_prefix("https://"));
        let server = server.ok_or_else(|| file.error("server must begin with https://"))?;
        let ca_pem = file.pem(&cluster, "certificate-authority")?;
        let tls = Tls {
            ca_pem: ca_pem.ok_or_else(|| file.error("certificate-authority is required"))?,
            cert_pem: file.pem(&user, "client-certificate")?.unwrap_or_default(),
            key_pem: file.pem(&user, "client-key")?.unwrap_or_default(),
        };
        let token = file.get(&user, "token").map(|token| Token::Text(token.to_owned()));
        Ok(Self::new(server.trim_end_matches('/'), tls, file.path(&user, "tokenFile").map(Token::File).or(token)))
    }

    fn new(master: &str, tls: Tls, token: Option<Token>) -> Self {
        Self { options: Options { masters: vec![master.to_owned()], tls: Some(tls), deadline: DEADLINE }, token }
    }

    /// A client; it connects when it is first used.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn connect(&self) -> Result<Client, Error> {
        Client::with_token(&self.options, self.token.clone())
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|error| Error::Setup(format!("{}: {error}", path.display())))
}

/// The scalars of a kubeconfig, by paths such as `users.0.user.token`.
struct Kubeconfig<'a> {
    location: &'a Path,
    scalars: BTreeMap<String, String>,
}

/// The position in an open sequence or mapping.
enum Position {
    Index(usize),
    BeforeKey,
    Key(String),
}

impl<'a> Kubeconfig<'a> {
    fn read(location: &'a Path) -> Result<Self, Error> {
        let mut file = Self { location, scalars: BTreeMap::new() };
        let text = read(location)?;
        let mut open = Vec::new();
        for event in Parser::new_from_str(&text) {
            match event.map_err(|error| file.error(error))?.0 {
                Event::MappingStart(..) => open.push(Position::BeforeKey),
                Event::SequenceStart(..) => open.push(Position::Index(0)),
                Event::MappingEnd | Event::SequenceEnd => {
                    open.pop();
                    advance(&mut open, "");
                }
                Event::Scalar(value, style, ..) => {
                    let is_null = value.is_empty() || (style == ScalarStyle::Plain && matches!(&*value, "null" | "~"));
                    if let (Some(path), false) = (path_of_value(&open), is_null) {
                        file.scalars.insert(path, value.to_string());
                    }
                    advance(&mut open, &value);
                }
                Event::Alias(..) => return Err(file.error("YAML aliases are not supported")),
                _ => {}
            }
        }
        Ok(file)
    }

    fn error(&self, why: impl std::fmt::Display) -> Error {
        Error::Setup(format!("{}: {why}", self.location.display()))
    }

    fn get(&self, section: &str, field: &str) -> Option<&str> {
        self.scalars.get(&format!("{section}{field}")).map(String::as_str)
    }

    /// The prefix of the context, cluster or user that another field names.
    fn section(&self, kind: &str, reference: &str) -> Result<String, Error> {
        let wanted = self.get("", reference).unwrap_or_default();
        let mut names = (0..).map_while(|index| self.get(&format!("{kind}s.{index}."), "name"));
        let index = names.position(|name| name == wanted);
        let index = index.ok_or_else(|| self.error(format!("there is no {kind} {wanted:?}")))?;
        Ok(format!("{kind}s.{index}.{kind}."))
    }

    fn path(&self, section: &str, field: &str) -> Option<PathBuf> {
        Some(self.location.parent()?.join(self.get(section, field)?))
    }

    fn pem(&self, section: &str, field: &str) -> Result<Option<String>, Error> {
        let Some(data) = self.get(section, &format!("{field}-data")) else {
            return self.path(section, field).map(|path| read(&path)).transpose();
        };
        let bytes = STANDARD.decode(data.trim()).map_err(|error| self.error(format!("{field}-data: {error}")))?;
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

/// Moves past a node with this text.
fn advance(open: &mut [Position], text: &str) {
    let Some(position) = open.last_mut() else { return };
    *position = match position {
        Position::Index(index) => Position::Index(*index + 1),
        Position::BeforeKey => Position::Key(text.to_owned()),
        Position::Key(_) => Position::BeforeKey,
    };
}

/// `None` where a key is expected.
fn path_of_value(open: &[Position]) -> Option<String> {
    let parts = open.iter().map(|position| match position {
        Position::Index(index) => Some(index.to_string()),
        Position::BeforeKey => None,
        Position::Key(key) => Some(key.clone()),
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join("."))
}
