//! A small Kubernetes client for commands, nodes and masters: HTTP/2 over mutual TLS.
//!
//! One connection carries all requests. When it breaks, or its master has no quorum, they are sent
//! again to the next master.

mod connect;
mod error;
pub mod lineage;
mod lineage_check;
mod reflector;
mod routing;
mod watch;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api_http::http1;
use api_json::Value;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use tokio::sync::{Mutex, watch as watch_channel};

pub use connect::Options;
pub use error::Error;
pub use lineage_check::SaveClusters;
pub use reflector::{Change, Reflector};
pub use routing::Routing;
pub use watch::Watch;

use self::connect::{Connection, Dialer};
use self::lineage::KnownClusters;
use self::lineage_check::LineageCheck;

/// How many times a request is sent before the caller gets the error. With [`PAUSE`] between them,
/// the attempts outlast an election.
const ATTEMPTS: usize = 10;
const PAUSE: Duration = Duration::from_millis(100);
/// The longest wait for an answer. Masters answer within 60 s.
const ANSWER_LIMIT: Duration = Duration::from_secs(65);

/// The client. Clones share the connection.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

/// Called for each attempt, with the request's method, the answer's status if there was one, and
/// the time that the attempt took.
pub type Observer = fn(&str, Option<u16>, Duration);

struct Inner {
    observer: OnceLock<Observer>,
    lineage: OnceLock<Arc<LineageCheck>>,
    /// How many times the client has moved to another cluster (see [`lineage`]). Each move
    /// invalidates its watches and resource versions.
    cluster_changes: watch_channel::Sender<u64>,
    endpoints: Vec<String>,
    /// Masters that are tried when none of `endpoints` serves.
    fallbacks: watch_channel::Sender<Vec<String>>,
    token: Option<String>,
    user_agent: Option<&'static str>,
    dialer: parking_lot::Mutex<Dialer>,
    renewals: watch_channel::Sender<()>,
    current: Mutex<CurrentMaster>,
}

/// The master that requests go to.
struct CurrentMaster {
    connection: Option<Arc<Connection>>,
    /// The index of its endpoint, modulo the number of endpoints. It advances when a master fails.
    index: usize,
}

/// A response, and the connection on which it came.
type Answer = (http::Response<Incoming>, Arc<Connection>);

const JSON: &str = "application/json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";

impl Client {
    /// A client, which connects with its first request.
    ///
    /// # Errors
    /// When a certificate or key cannot be read.
    pub fn new(options: Options) -> Result<Self, Error> {
        let tls = connect::tls(&options)?;

        // Clients begin at different masters, so that they share the load.
        let checksum: usize = options.cert_pem.bytes().map(usize::from).sum();
        let index = checksum % options.endpoints.len().max(1);

        let dialer =
            Dialer { tls, routing: options.routing, dead: watch_channel::Sender::default() };
        let inner = Inner {
            observer: OnceLock::new(),
            lineage: OnceLock::new(),
            cluster_changes: watch_channel::Sender::new(0),
            endpoints: options.endpoints,
            fallbacks: watch_channel::Sender::default(),
            token: options.token,
            user_agent: options.user_agent,
            dialer: parking_lot::Mutex::new(dialer),
            renewals: watch_channel::Sender::default(),
            current: Mutex::new(CurrentMaster { connection: None, index }),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Reports each later request of this client and its clones to `observer`. Only the first call
    /// has an effect.
    pub fn observe(&self, observer: Observer) {
        self.inner.observer.get_or_init(|| observer);
    }

    /// Keeps this client and its clones to one cluster, by the rules of [`lineage`]. Call it before
    /// the first request.
    pub fn follow_lineage(&self, known: KnownClusters, save: SaveClusters) {
        self.inner.lineage.get_or_init(|| {
            Arc::new(LineageCheck::new(known, save, self.inner.cluster_changes.clone()))
        });
    }

    fn cluster_changes(&self) -> u64 {
        *self.inner.cluster_changes.borrow()
    }

    /// Names the masters that are tried when none of the configured ones serves. They come last,
    /// because they may be unreachable.
    pub fn set_fallbacks(&self, masters: Vec<String>) {
        self.inner.fallbacks.send_if_modified(|known| {
            let has_changed = *known != masters;
            *known = masters;
            has_changed
        });
    }

    /// The masters of [`Client::set_fallbacks`], and their changes.
    pub fn fallbacks(&self) -> watch_channel::Receiver<Vec<String>> {
        self.inner.fallbacks.subscribe()
    }

    /// Ends the watches at these masters, and sends further requests to another. Pings need up to
    /// 10 s to notice a dead machine.
    pub fn report_dead(&self, masters: Vec<String>) {
        self.inner.dialer.lock().dead.send_replace(masters);
    }

    /// Uses another certificate, on a new connection.
    ///
    /// # Errors
    /// When it cannot be read; the old one stays in use.
    pub async fn renew(&self, ca_pem: &str, cert_pem: &str, key_pem: &str) -> Result<(), Error> {
        let options =
            Options::new(Vec::new(), ca_pem.to_owned(), cert_pem.to_owned(), key_pem.to_owned());
        let tls = connect::tls(&options)?;
        self.inner.dialer.lock().tls = tls;
        self.inner.renewals.send_replace(());
        // Requests in flight hold the old connection until they are answered.
        self.inner.current.lock().await.connection = None;
        Ok(())
    }

    /// Changes with each [`Client::renew`]. An upgraded connection keeps its certificate, and ends
    /// when that expires.
    pub fn renewals(&self) -> watch_channel::Receiver<()> {
        self.inner.renewals.subscribe()
    }

    /// GET of one object or list.
    ///
    /// # Errors
    /// When the API refuses the request, or no master answers.
    pub async fn get(&self, path: &str) -> Result<Value, Error> {
        self.call(Method::GET, path, "", Bytes::new()).await
    }

    /// GET of a document that is not JSON.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_bytes(&self, path: &str) -> Result<Bytes, Error> {
        self.call_for_bytes(Method::GET, path, "", Bytes::new()).await
    }

    /// POST.
    ///
    /// # Errors
    /// As [`Client::get`]. After a broken connection the object may exist: AlreadyExists can mean
    /// success.
    pub async fn create(&self, path: &str, object: &Value) -> Result<Value, Error> {
        self.call(Method::POST, path, JSON, object.to_string().into()).await
    }

    /// POST of bytes.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn upload(&self, path: &str, bytes: Vec<u8>) -> Result<Value, Error> {
        self.call(Method::POST, path, "application/octet-stream", bytes.into()).await
    }

    /// PATCH with a JSON merge patch (RFC 7386).
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn merge(&self, path: &str, patch: &Value) -> Result<Value, Error> {
        self.call(Method::PATCH, path, MERGE_PATCH, patch.to_string().into()).await
    }

    /// PATCH with a strategic merge patch: lists such as `conditions` are merged by their keys.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn patch(&self, path: &str, patch: &Value) -> Result<Value, Error> {
        self.call(Method::PATCH, path, STRATEGIC_PATCH, patch.to_string().into()).await
    }

    /// PUT.
    ///
    /// # Errors
    /// As [`Client::get`]; 409 when the object's resourceVersion is not the stored one.
    pub async fn update(&self, path: &str, object: &Value) -> Result<Value, Error> {
        self.call(Method::PUT, path, JSON, object.to_string().into()).await
    }

    /// DELETE with options.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn delete(&self, path: &str, options: &Value) -> Result<Value, Error> {
        self.call(Method::DELETE, path, JSON, options.to_string().into()).await
    }

    /// Starts a watch.
    ///
    /// # Errors
    /// As [`Client::get`]; 410 when the revision is too old.
    pub async fn watch(&self, path: &str) -> Result<Watch, Error> {
        let cluster_changes = self.inner.cluster_changes.subscribe();
        let (response, connection) = self.exchange(Method::GET, path, "", Bytes::new()).await?;
        if !response.status().is_success() {
            return Err(refusal(response).await);
        }
        Ok(Watch::new(response.into_body(), connection.is_unready.subscribe(), cluster_changes))
    }

    /// A new connection to the master at `endpoint`, upgraded to `protocol` by a GET of `path`.
    ///
    /// # Errors
    /// When that master refuses or does not answer.
    pub fn upgrade<'a>(
        &'a self,
        endpoint: &'a str,
        path: &'a str,
        protocol: &'a str,
    ) -> BoxFuture<'a, Result<Upgraded, Error>> {
        Box::pin(async move {
            let mut dialer = self.inner.dialer.lock().clone();
            if let Some(lineage) = self.inner.lineage.get() {
                lineage.verify(endpoint, &dialer).await?;
            }

            Arc::make_mut(&mut dialer.tls).alpn_protocols = vec![b"http/1.1".to_vec()];
            let request = Request::get(path)
                .header("host", endpoint)
                .header("connection", "Upgrade")
                .header("upgrade", protocol);
            let request = request.body(()).map_err(|error| Error::Malformed(error.to_string()))?;

            let answer = http1::send(dialer.dial(endpoint).await?, request);
            let response = tokio::time::timeout(ANSWER_LIMIT, answer)
                .await
                .map_err(Error::broken)?
                .map_err(Error::broken)?;

            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                return Err(refusal(response).await);
            }
            hyper::upgrade::on(response).await.map_err(Error::broken)
        })
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: Bytes,
    ) -> Result<Value, Error> {
        let body = self.call_for_bytes(method, path, content_type, body).await?;
        api_json::from_slice(&body).map_err(|error| Error::Malformed(error.to_string()))
    }

    async fn call_for_bytes(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: Bytes,
    ) -> Result<Bytes, Error> {
        let answer = async {
            let (response, _) = self.exchange(method, path, content_type, body).await?;
            if !response.status().is_success() {
                return Err(refusal(response).await);
            }
            Ok(response.into_body().collect().await.map_err(Error::broken)?.to_bytes())
        };
        let Ok(outcome) = tokio::time::timeout(ANSWER_LIMIT, answer).await else {
            self.disconnect().await;
            return Err(Error::broken("the request timed out"));
        };
        outcome
    }

    /// Sends a request over the current connection, and over new ones while it breaks. Boxed, so
    /// that hyper's client is compiled here and not again in every crate that polls a call.
    fn exchange<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        content_type: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<Answer, Error>> {
        Box::pin(async move {
            let mut last_error = Error::Broken("no API server is configured".to_owned());
            for attempt in 0..ATTEMPTS {
                if attempt > 0 {
                    tokio::time::sleep(PAUSE).await;
                }

                let started = Instant::now();
                let observe = |status| {
                    if let Some(observer) = self.inner.observer.get() {
                        observer(method.as_str(), status, started.elapsed());
                    }
                };
                let fallbacks_first = attempt >= ATTEMPTS / 2;
                let connection = match self.connection(fallbacks_first).await {
                    Ok(connection) => connection,
                    Err(error) => {
                        observe(None);
                        last_error = error;
                        continue;
                    }
                };

                let request = self.request(method.clone(), path, content_type, body.clone())?;
                let mut sent = std::pin::pin!(connection.sender.clone().send_request(request));
                let answer = tokio::select! {
                    biased;
                    answer = &mut sent => answer.map_err(Error::broken),
                    // Reports and maintenance calls are also for masters without a quorum.

                    () = connection.found_unready(), if !path.starts_with("/trireme/") => {
                        // A second POST could create a second object.
                        if method == Method::POST {
                            sent.await.map_err(Error::broken)
                        } else {
                            Err(Error::unready())
                        }
                    }
                };
                observe(answer.as_ref().ok().map(|response| response.status().as_u16()));

                match answer {
                    // A master that is stopping, or has no quorum, says so; another one will do.
                    Ok(response)
                        if response.status() == StatusCode::SERVICE_UNAVAILABLE
                            && attempt + 1 < ATTEMPTS =>
                    {
                        self.leave(&connection).await;
                    }
                    Ok(response) => return Ok((response, connection)),
                    Err(error) => {
                        self.leave(&connection).await;
                        last_error = error;
                    }
                }
            }
            Err(last_error)
        })
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, Error> {
        let mut request = Request::builder();
        if let Some(token) = &self.inner.token {
            // As bytes, because a value from text must be ASCII.
            let bearer = format!("Bearer {token}").into_bytes();
            request = request.header(http::header::AUTHORIZATION, bearer);
        }
        if let Some(agent) = self.inner.user_agent {
            request = request.header(http::header::USER_AGENT, agent);
        }
        request
            .method(method)
            .uri(format!("https://trireme{path}"))
            .header(http::header::CONTENT_TYPE, content_type)
            .body(Full::new(body))
            .map_err(|error| Error::Malformed(error.to_string()))
    }

    /// The current connection, or else a new one to the first master that accepts it.
    /// `fallbacks_first` gets past a configured master that accepts connections but serves no
    /// requests.
    async fn connection(&self, mut fallbacks_first: bool) -> Result<Arc<Connection>, Error> {
        let mut current = self.inner.current.lock().await;
        if current.connection.as_ref().is_some_and(|open| *open.is_unready.borrow()) {
            current.advance();
            // With a single endpoint, the next one is the unready master again.
            fallbacks_first |= self.inner.endpoints.len() == 1;
        }
        if let Some(open) = &current.connection
            && !open.sender.is_closed()
        {
            return Ok(open.clone());
        }

        let configured = &self.inner.endpoints;
        let mut fallbacks = self.inner.fallbacks.borrow().clone();
        fallbacks.retain(|master| !configured.contains(master));
        let all = [&configured[..], &fallbacks].concat();
        let lists =
            if fallbacks_first { [&fallbacks, configured] } else { [configured, &fallbacks] };

        let mut last_error = Error::Broken("no API server is configured".to_owned());
        for endpoints in lists {
            for _ in 0..endpoints.len() {
                let dialer = self.inner.dialer.lock().clone();
                let endpoint = &endpoints[current.index % endpoints.len()];
                let opened = match self.inner.lineage.get() {
                    Some(lineage) => Box::pin(lineage.connect(endpoint, &all, &dialer)).await,
                    None => connect::connect(endpoint, &dialer).await,
                };
                match opened {
                    Ok(opened) => {
                        current.connection = Some(opened.clone());
                        return Ok(opened);
                    }
                    Err(error) => {
                        last_error = error;
                        current.index += 1;
                    }
                }
            }
        }
        Err(last_error)
    }

    /// Gives up a connection on which a request has failed. Requests that fail together advance by
    /// one master, or they could go all the way round. An unready master is left by the next call
    /// of [`Client::connection`].
    async fn leave(&self, failed: &Arc<Connection>) {
        let mut current = self.inner.current.lock().await;
        let is_current = current.connection.as_ref().is_some_and(|open| Arc::ptr_eq(open, failed));
        if is_current && !*failed.is_unready.borrow() {
            current.advance();
        }
    }

    /// Gives the connection up: the next request goes to the next master.
    pub async fn disconnect(&self) {
        self.inner.current.lock().await.advance();
    }
}

impl CurrentMaster {
    fn advance(&mut self) {
        self.connection = None;
        self.index += 1;
    }
}

async fn refusal(response: http::Response<Incoming>) -> Error {
    let code = response.status().as_u16();
    match response.into_body().collect().await {
        Ok(body) => Error::from_status(code, &body.to_bytes()),
        Err(error) => Error::broken(error),
    }
}
