//! The entries of a kubeconfig: contexts, clusters and users.

use std::path::{Path, PathBuf};

use api_json::{Value, json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::error::Error;
use crate::exec::Exec;
use crate::fields::{items, optional_text, text};

/// A cluster, a user and a namespace.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The cluster's name.
    pub cluster: String,
    /// The user's name.
    pub user: String,
    /// The default namespace.
    pub namespace: Option<String>,
}

impl Context {
    pub(crate) fn new(fields: &Value) -> Self {
        Self {
            cluster: text(&fields["cluster"]),
            user: text(&fields["user"]),
            namespace: optional_text(&fields["namespace"]),
        }
    }
}

/// A server, and how to verify it.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The server's URL.
    pub server: String,
    /// The CA bundle.
    pub certificate_authority: Content,
    /// Whether to accept any certificate.
    pub insecure_skip_tls_verify: bool,
    /// The name in the server's certificate, if that is not its host.
    pub tls_server_name: Option<String>,
    /// The proxy to connect through.
    pub proxy_url: Option<String>,
    fields: Value,
}

impl Cluster {
    pub(crate) fn new(kubeconfig: &Path, fields: &Value) -> Self {
        Self {
            server: text(&fields["server"]),
            certificate_authority: Content::new(kubeconfig, fields, "certificate-authority"),
            insecure_skip_tls_verify: fields["insecure-skip-tls-verify"].as_bool().unwrap_or(false),
            tls_server_name: optional_text(&fields["tls-server-name"]),
            proxy_url: optional_text(&fields["proxy-url"]),
            fields: fields.clone(),
        }
    }

    /// The entry for another kubeconfig, with its files embedded and unknown fields kept.
    pub fn flatten(&self) -> Result<Value, Error> {
        embed(&self.fields, &[&self.certificate_authority])
    }

    /// What a credential plugin with `provideClusterInfo` is told.
    pub fn exec_info(&self) -> Result<Value, Error> {
        let all = self.flatten()?;
        let names = [
            "server",
            "tls-server-name",
            "insecure-skip-tls-verify",
            "proxy-url",
            "certificate-authority-data",
        ];
        let mut info: Value =
            names.into_iter().filter_map(|name| Some((name, all.get(name)?.clone()))).collect();

        let is_for_plugin = |entry: &&Value| entry["name"] == "client.authentication.k8s.io/exec";
        if let Some(entry) = items(&all["extensions"]).find(is_for_plugin) {
            info["config"] = entry["extension"].clone();
        }
        Ok(info)
    }
}

/// The `host:port` of an https URL without a path.
pub fn endpoint(url: &str) -> Result<String, Error> {
    let address = url
        .strip_prefix("https://")
        .ok_or_else(|| Error::NotHttps(url.to_owned()))?
        .trim_end_matches('/');
    if address.contains('/') {
        return Err(Error::ServerPath(url.to_owned()));
    }

    // The colons within the brackets of an IPv6 address do not start a port.
    let has_port = address.rsplit(']').next().is_some_and(|rest| rest.contains(':'));
    Ok(if has_port { address.to_owned() } else { format!("{address}:443") })
}

/// Parses `--server`: a URL as in kubectl, or `host:port`.
pub fn server_flag(value: &str) -> Result<String, Error> {
    if value.contains("://") { endpoint(value) } else { Ok(value.to_owned()) }
}

/// A user's credentials.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// The certificate chain.
    pub client_certificate: Content,
    /// The certificate's private key.
    pub client_key: Content,
    pub token: Option<String>,
    /// A file with a bearer token, which overrides `token`.
    pub token_file: Option<PathBuf>,
    /// The name for basic authentication, or empty.
    pub username: String,
    /// The password for basic authentication, or empty.
    pub password: String,
    pub exec: Option<Exec>,
    /// The user to impersonate (`as`).
    pub impersonate: Option<String>,
    /// The name of a legacy `auth-provider`.
    pub auth_provider: Option<String>,
    fields: Value,
}

impl User {
    pub(crate) fn new(kubeconfig: &Path, fields: &Value) -> Self {
        Self {
            client_certificate: Content::new(kubeconfig, fields, "client-certificate"),
            client_key: Content::new(kubeconfig, fields, "client-key"),
            token: optional_text(&fields["token"]),
            token_file: optional_text(&fields["tokenFile"])
                .map(|name| kubeconfig.with_file_name(name)),
            username: text(&fields["username"]),
            password: text(&fields["password"]),
            exec: fields["exec"].is_object().then(|| Exec::new(kubeconfig, &fields["exec"])),
            impersonate: optional_text(&fields["as"]),
            auth_provider: optional_text(&fields["auth-provider"]["name"]),
            fields: fields.clone(),
        }
    }

    /// The current bearer token. A token file is read at each call.
    pub fn read_token(&self) -> Result<Option<String>, Error> {
        let Some(path) = &self.token_file else { return Ok(self.token.clone()) };
        let token = api_text::decode_lossy(&read_file(path)?).trim().to_owned();
        Ok(if token.is_empty() { None } else { Some(token) })
    }

    /// The entry for another kubeconfig, with its files embedded and unknown fields kept.
    pub fn flatten(&self) -> Result<Value, Error> {
        let mut entry = embed(&self.fields, &[&self.client_certificate, &self.client_key])?;
        if let (Some(token), Some(fields)) = (self.read_token()?, entry.as_object_mut()) {
            fields.remove("tokenFile");
            fields.insert("token", token.into());
        }
        if let Some(exec) = &self.exec {
            entry["exec"]["command"] = exec.program.display().to_string().into();
        }
        Ok(entry)
    }
}

/// A certificate or key: embedded in `<field>-data`, in the file that `<field>` names, or absent.
#[derive(Clone, Debug, Default)]
pub struct Content {
    field: &'static str,
    base64: Option<String>,
    file: Option<String>,
    kubeconfig: PathBuf,
}

impl Content {
    fn new(kubeconfig: &Path, fields: &Value, field: &'static str) -> Self {
        Self {
            field,
            base64: optional_text(&fields[format!("{field}-data")]),
            file: optional_text(&fields[field]),
            kubeconfig: kubeconfig.to_owned(),
        }
    }

    /// The bytes, if the field is set. A file is read at each call.
    pub fn read(&self) -> Result<Option<Vec<u8>>, Error> {
        if let Some(data) = &self.base64 {
            return api_text::decode_base64(data.trim())
                .map(Some)
                .map_err(|reason| Error::Base64 { field: self.field, reason });
        }
        self.path().map(|path| read_file(&path)).transpose()
    }

    /// The file, unless the content is embedded or absent.
    pub fn path(&self) -> Option<PathBuf> {
        if self.base64.is_some() {
            return None;
        }
        self.file.as_ref().map(|name| self.kubeconfig.with_file_name(name))
    }

    pub fn is_set(&self) -> bool {
        self.base64.is_some() || self.file.is_some()
    }

    /// The text of a required field.
    pub fn pem(&self) -> Result<String, Error> {
        let bytes = self.read()?.ok_or(Error::MissingField(self.field))?;
        Ok(api_text::decode_lossy(&bytes).into_owned())
    }
}

/// A copy of an entry that has these contents in its `-data` fields instead of file names.
fn embed(entry: &Value, contents: &[&Content]) -> Result<Value, Error> {
    let Some(mut fields) = entry.as_object().cloned() else { return Ok(json!({})) };
    for content in contents {
        fields.remove(content.field);
        if let Some(bytes) = content.read()? {
            fields.insert(format!("{}-data", content.field), STANDARD.encode(bytes).into());
        }
    }
    Ok(Value::Object(fields))
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|reason| Error::File { path: path.to_owned(), reason })
}
