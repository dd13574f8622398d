//! Endpoints: servers that users name by a URL or a Service (`WebhookClientConfig` in Kubernetes).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api_json::Value;
use axum::body::Body;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};

use super::service_resolver::{self, ServicePort};
use crate::Api;
use crate::dialer::{
    ClientCertificate, CredentialSource, Credentials, DialError, Peer, Proxy, Tls, Trust,
};

/// The longest response that is read into memory. The largest legitimate ones are converted lists
/// and OpenAPI documents.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// As in client-go.
const RETRIES_MAX: usize = 10;
/// As in Go's HTTP client.
const REDIRECTS_MAX: usize = 10;

/// A server and a path on it.
#[derive(Clone, Debug)]
pub struct Endpoint {
    location: Location,
    port: u16,
    /// With the query, if any.
    path: String,
    is_tls: bool,
    /// The name that the server's certificate must have, if that is not the host.
    server_name: Option<String>,
    trust: Trust,
    certificate: ClientCertificate,
    /// Takes precedence over `certificate`.
    credentials: Option<Arc<dyn CredentialSource>>,
    proxy: Option<Arc<Proxy>>,
}

#[derive(Clone, Debug)]
enum Location {
    /// As in a URL: an IPv6 address is in brackets.
    Host(String),
    Service {
        namespace: String,
        name: String,
    },
}

impl Endpoint {
    fn new(location: Location, port: u16, path: &str) -> Self {
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        Self {
            location,
            port,
            path,
            is_tls: true,
            server_name: None,
            trust: Trust::System,
            certificate: ClientCertificate::None,
            credentials: None,
            proxy: None,
        }
    }

    /// The endpoint of an `http` or `https` URL, verified with the system's CAs.
    pub fn from_url(url: &str) -> Result<Self, DialError> {
        let invalid = || DialError::Configuration(format!("{url:?} is not an http or https URL"));
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(invalid());
        };
        let is_tls = scheme == "https";
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        Ok(Self { is_tls, ..Self::new(Location::Host(host.to_owned()), port, path) })
    }

    /// The endpoint of an object with `url` or `service`, and `caBundle`: a webhook's
    /// `clientConfig`, an APIService's `spec`.
    pub fn from_client_config(config: &Value) -> Result<Self, DialError> {
        let service = &config["service"];
        let mut endpoint = match (service["namespace"].as_str(), service["name"].as_str()) {
            (Some(namespace), Some(name)) => {
                let location =
                    Location::Service { namespace: namespace.to_owned(), name: name.to_owned() };
                let port = service_resolver::port_number(&service["port"]).unwrap_or(443);
                Self::new(location, port, service["path"].as_str().unwrap_or("/"))
            }
            _ => Self::from_url(config["url"].as_str().unwrap_or_default())?,
        };

        if config["insecureSkipTLSVerify"].as_bool() == Some(true) {
            endpoint.trust = Trust::Unverified;
        } else if let Some(bundle) = config["caBundle"].as_str().filter(|bundle| !bundle.is_empty())
        {
            let pem = api_text::decode_base64(bundle)
                .map_err(|error| DialError::Configuration(format!("caBundle: {error}")))?;
            endpoint.trust = Trust::Bundle(pem.into());
        }
        Ok(endpoint.with_clean_path())
    }

    /// Normalizes the path as client-go does: no empty segments, `.`, `..` or trailing slash.
    /// Go's servers redirect any other form.
    #[must_use]
    pub fn with_clean_path(self) -> Self {
        let (path, query) = self.path.split_at(self.path.find('?').unwrap_or(self.path.len()));
        let mut segments = Vec::new();
        for segment in path.split('/') {
            match segment {
                "" | "." => {}
                ".." => drop(segments.pop()),
                _ => segments.push(segment),
            }
        }
        Self { path: format!("/{}{query}", segments.join("/")), ..self }
    }

    /// Trusts only these CAs, given in PEM.
    #[must_use]
    pub fn with_ca_bundle(self, pem: Bytes) -> Self {
        Self { trust: Trust::Bundle(pem), ..self }
    }

    #[must_use]
    pub fn with_trust(self, trust: Trust) -> Self {
        Self { trust, ..self }
    }

    /// Expects this name in the server's certificate.
    #[must_use]
    pub fn with_server_name(self, name: &str) -> Self {
        Self { server_name: Some(name.to_owned()), ..self }
    }

    /// Presents a client certificate.
    #[must_use]
    pub fn with_certificate(self, certificate: ClientCertificate) -> Self {
        Self { certificate, ..self }
    }

    /// Presents the credentials of a kubeconfig's user.
    #[must_use]
    pub(crate) fn with_credentials(self, source: Arc<dyn CredentialSource>) -> Self {
        Self { credentials: Some(source), ..self }
    }

    #[must_use]
    pub(crate) fn with_proxy(self, proxy: Option<Arc<Proxy>>) -> Self {
        Self { proxy, ..self }
    }

    /// `host:port`, by which a kubeconfig names the user for this server.
    pub(crate) fn authority(&self) -> String {
        format!("{}:{}", self.host(), self.port)
    }

    /// Adds `name=value`, percent-encoded already, to the query.
    #[must_use]
    pub fn with_query(mut self, parameter: &str) -> Self {
        self.path.push(if self.path.contains('?') { '&' } else { '?' });
        self.path.push_str(parameter);
        self
    }

    /// Posts JSON, and returns the body of a successful response. Like client-go, it retries while
    /// the server sends `Retry-After`.
    pub async fn post_json(
        &self,
        api: &Api,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        let body = Bytes::from(body);
        let exchange = async {
            let mut retries = 0;
            loop {
                let request = Request::post(&self.path)
                    .header(header::CONTENT_TYPE, "application/json")
                    .header(header::ACCEPT, "application/json")
                    .body(body.clone().into())?;
                let response = self.send(api, request).await?;
                let pause = match retry_after(&response) {
                    Some(pause) if retries < RETRIES_MAX => pause,
                    _ => return body_of(response).await,
                };

                retries += 1;
                drop(response);
                tokio::time::sleep(pause).await;
            }
        };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(DialError::Timeout))
    }

    /// Gets a document, and returns the body of a successful answer. Redirects are followed, within
    /// `https`. Each server is reached through the environment's proxy for it.
    pub async fn get(
        &self,
        api: &Api,
        accept: &str,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        let exchange = async {
            let mut endpoint = self.clone();
            let mut redirects = 0;
            loop {
                endpoint.proxy = api
                    .config
                    .dialer
                    .environment_proxy(&endpoint.to_string())
                    .map(|url| Arc::new(Proxy(url)));
                let request = Request::get(&endpoint.path)
                    .header(header::ACCEPT, accept)
                    .body(Body::empty())?;
                let response = endpoint.send(api, request).await?;
                endpoint = match endpoint.redirected(&response) {
                    Some(next) if redirects < REDIRECTS_MAX => next,
                    _ => return body_of(response).await,
                };
                redirects += 1;
            }
        };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(DialError::Timeout))
    }

    /// The endpoint that a response redirects to. Another server is verified with the same CAs, and
    /// gets no credentials.
    fn redirected(&self, response: &Response<Body>) -> Option<Self> {
        if !response.status().is_redirection() {
            return None;
        }
        let location = response.headers().get(header::LOCATION)?.to_str().ok()?;
        if location.starts_with("http://") {
            return None;
        }
        if location.starts_with("https://") || location.starts_with("//") {
            let next =
                Self::from_url(&format!("https:{}", location.trim_start_matches("https:"))).ok()?;
            return Some(next.with_trust(self.trust.clone()));
        }

        let (directory, _) = self.path.split('?').next()?.rsplit_once('/')?;
        let path = if location.starts_with('/') {
            location.to_owned()
        } else {
            format!("{directory}/{location}")
        };
        Some(Self { path, ..self.clone() })
    }

    /// Sends a request for any path of this server, and returns the body of a successful answer.
    pub(crate) async fn fetch(
        &self,
        api: &Api,
        request: Request<Body>,
        timeout: Duration,
    ) -> Result<Bytes, DialError> {
        let exchange = async { body_of(self.send(api, request).await?).await };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(DialError::Timeout))
    }

    /// Sends a request for any path of this server. The answer streams, and the caller limits the
    /// time.
    pub(crate) async fn send(
        &self,
        api: &Api,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, DialError> {
        let host = self.host();
        let server_name = host.trim_matches(['[', ']']).to_owned();
        let mut peer = match &self.location {
            Location::Host(_) => Peer {
                host: server_name.clone(),
                port: self.port,
                node: None,
                is_claimed: false,
                tls: None,
                proxy: self.proxy.clone(),
            },
            Location::Service { namespace, name } => service_resolver::resolve(
                api,
                namespace,
                name,
                ServicePort::Number(self.port),
                &|_| true,
            )?,
        };

        let server_name = self.server_name.clone().unwrap_or(server_name);
        let Credentials { certificate, authorization } = match &self.credentials {
            Some(source) => source.credentials().await?,
            None => Credentials { certificate: self.certificate.clone(), authorization: None },
        };
        peer.tls = self.is_tls.then(|| Tls { server_name, trust: self.trust.clone(), certificate });

        let authority =
            if self.is_tls && self.port == 443 { host } else { format!("{host}:{}", self.port) };
        request
            .headers_mut()
            .insert(header::HOST, HeaderValue::try_from(authority).map_err(http::Error::from)?);
        if let Some(authorization) = authorization {
            // As bytes, because a value from text must be ASCII, and a token need not be.
            let mut authorization =
                HeaderValue::from_bytes(authorization.as_bytes()).map_err(http::Error::from)?;
            authorization.set_sensitive(true);
            request.headers_mut().insert(header::AUTHORIZATION, authorization);
        }

        let response = api.config.dialer.send(peer, request).await?;
        if let Some(source) = &self.credentials
            && response.status() == StatusCode::UNAUTHORIZED
        {
            source.refused();
        }
        Ok(response)
    }

    fn host(&self) -> String {
        match &self.location {
            Location::Host(host) => host.clone(),
            Location::Service { namespace, name } => format!("{name}.{namespace}.svc"),
        }
    }
}

/// The URL, as messages show it.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}:{}{}", self.host(), self.port, self.path)
    }
}

impl From<http::Error> for DialError {
    fn from(error: http::Error) -> Self {
        Self::Configuration(error.to_string())
    }
}

/// The pause that a busy or failing server asks for.
fn retry_after(response: &Response<Body>) -> Option<Duration> {
    let is_transient =
        response.status() == StatusCode::TOO_MANY_REQUESTS || response.status().is_server_error();
    if !is_transient {
        return None;
    }
    let seconds = response.headers().get(header::RETRY_AFTER)?;
    seconds.to_str().ok()?.parse().ok().map(Duration::from_secs)
}

/// The body of a successful answer.
async fn body_of(response: Response<Body>) -> Result<Bytes, DialError> {
    if !response.status().is_success() {
        return Err(DialError::Status(response.status()));
    }
    read_limited(response.into_body(), ANSWER_BYTES_MAX).await
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn read_limited(body: Body, limit: usize) -> Result<Bytes, DialError> {
    match Limited::new(body, limit).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(DialError::TooLarge(limit)),
        Err(error) => Err(DialError::Transport(error.to_string())),
    }
}
