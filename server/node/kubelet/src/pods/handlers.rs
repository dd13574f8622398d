//! The handlers of probes and lifecycle hooks: exec, HTTP, TCP, gRPC and sleep.

use anyhow::{Context, Result, ensure};
use api_json::Value;
use api_kinds::path::{integer, items, text};
use http::header::{self, HeaderName};
use http::{HeaderMap, Request, StatusCode};
use rustls::pki_types::ServerName;
use server_pod_planner::spec::containers::{Container, texts};
use server_pod_planner::spec::env;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use url::{Position, Url};

use super::probe_tls;
use crate::cri::{ExecSyncResponse, Runtime};
use crate::grpc::{self, CALL_LIMIT, Connection};
use crate::host::clock::seconds;

/// Redirects on the same host that a probe follows, as the kubelet.
const REDIRECTS_MAX: usize = 10;
/// A hook has no time limit of its own.
const HOOK_LIMIT_S: i64 = 86_400;

/// The result of a probe.
pub enum Outcome {
    Success,
    /// A success, with something to tell the user.
    Warning(String),
    Failure(String),
    /// The probe could not be made, which says nothing about the container.
    Unknown(String),
}

/// The running container that a handler is for.
pub struct Subject<'a> {
    pub runtime: &'a Runtime,
    pub container: Container<'a>,
    pub id: &'a str,
    pub ip: &'a str,
}

impl Subject<'_> {
    pub async fn run_hook(&self, hook: &Value) -> Result<()> {
        if let Some(exec) = hook.get("exec") {
            let ended = self.runtime.exec_sync(self.id, texts(exec, "command"), HOOK_LIMIT_S).await?;
            ensure!(ended.exit_code == 0, "exit code {}: {}", ended.exit_code, output(&ended));
            Ok(())
        } else if let Some(action) = hook.get("httpGet") {
            self.get(action, "kube-lifecycle/1.37").await.map(drop)
        } else {
            sleep(seconds(integer(hook.get("sleep").context("the hook has no handler")?, "seconds"))).await;
            Ok(())
        }
    }

    pub async fn probe(&self, probe: &Value) -> Outcome {
        let limit_s = integer(probe, "timeoutSeconds").max(1);
        if let Some(exec) = probe.get("exec") {
            return self.exec(exec, limit_s).await;
        }
        if let Some(Err(error)) = probe.get("httpGet").or(probe.get("tcpSocket")).map(|action| self.address(action)) {
            return Outcome::Unknown(error.to_string());
        }
        let outcome = timeout(seconds(limit_s), self.dial(probe)).await.context("no answer").flatten();
        outcome.unwrap_or_else(|error| Outcome::Failure(format!("{error:#}")))
    }

    async fn exec(&self, exec: &Value, limit_s: i64) -> Outcome {
        let command = match env::expand(exec, "command", &env::literals(self.container.spec)) {
            Ok(command) => command,
            Err(why) => return Outcome::Failure(why),
        };
        match self.runtime.exec_sync(self.id, command, limit_s).await {
            Ok(ended) if ended.exit_code == 0 => Outcome::Success,
            Ok(ended) => Outcome::Failure(output(&ended)),
            Err(error) if grpc::code(&error) == Some(tonic::Code::DeadlineExceeded) => Outcome::Failure(format!(
                "command timed out: {:?} timed out after {limit_s}s",
                texts(exec, "command").join(" ")
            )),
            Err(error) => Outcome::Unknown(format!("{error:#}")),
        }
    }

    async fn dial(&self, probe: &Value) -> Result<Outcome> {
        if let Some(action) = probe.get("httpGet") {
            let status = self.get(action, "kube-probe/1.37").await?;
            ensure!(
                status.is_success() || status.is_redirection(),
                "HTTP probe failed with statuscode: {}",
                status.as_u16()
            );
            if status.is_redirection() {
                return Ok(Outcome::Warning(format!(
                    "Probe terminated redirects with statuscode: {}",
                    status.as_u16()
                )));
            }
        } else if let Some(action) = probe.get("grpc") {
            let request = HealthCheckRequest { service: text(action, "service").to_owned() };
            let answer: HealthCheckResponse = Connection::tcp(&self.address(action)?)?
                .call("grpc.health.v1.Health/Check", request, CALL_LIMIT)
                .await?;
            ensure!(
                answer.status() == ServingStatus::Serving,
                "service unhealthy (responded with {:?})",
                answer.status().as_str_name()
            );
        } else {
            connect(&self.address(&probe["tcpSocket"])?).await?;
        }
        Ok(Outcome::Success)
    }

    fn address(&self, action: &Value) -> Result<String> {
        let host = action["host"].as_str().filter(|host| !host.is_empty()).unwrap_or(self.ip);
        let port =
            self.container.port(&action["port"]).with_context(|| format!("port {} not found", action["port"]))?;
        Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }

    async fn get(&self, action: &Value, user_agent: &str) -> Result<StatusCode> {
        let (scheme, path) =
            (action["scheme"].as_str().unwrap_or("http"), text(action, "path").trim_start_matches('/'));
        let (mut url, mut headers) =
            (Url::parse(&format!("{scheme}://{}/{path}", self.address(action)?))?, HeaderMap::new());
        for given in items(action, "httpHeaders") {
            headers.append(HeaderName::try_from(text(given, "name"))?, text(given, "value").parse()?);
        }
        for (name, value) in [(header::USER_AGENT, user_agent), (header::ACCEPT, "*/*"), (header::CONNECTION, "close")]
        {
            headers.entry(name).or_insert(value.parse()?);
        }
        // An empty value is the way to leave one of these out.
        for name in [header::USER_AGENT, header::ACCEPT, header::HOST] {
            if headers.get(&name).is_some_and(|value| value.is_empty()) {
                headers.remove(name);
            }
        }
        for _ in 0..REDIRECTS_MAX {
            let answer = Box::pin(get(&url, headers.clone())).await.with_context(|| format!("Get \"{url}\""))?;
            match answer.headers.get(header::LOCATION).and_then(|location| url.join(location.to_str().ok()?).ok()) {
                Some(next) if answer.status.is_redirection() && next.host() == url.host() => url = next,
                _ => return Ok(answer.status),
            }
        }
        anyhow::bail!("stopped after {REDIRECTS_MAX} redirects")
    }
}

fn output(ended: &ExecSyncResponse) -> String {
    String::from_utf8_lossy(&[&ended.stdout[..], &ended.stderr].concat()).into_owned()
}

async fn connect(address: &str) -> Result<TcpStream> {
    TcpStream::connect(address).await.with_context(|| format!("dial tcp {address}"))
}

async fn get(url: &Url, mut headers: HeaderMap) -> Result<http::response::Parts> {
    let host = url.host_str().unwrap_or_default();
    let socket = connect(&format!("{host}:{}", url.port_or_known_default().unwrap_or(0))).await?;
    let mut request = Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(())?;
    headers.entry(header::HOST).or_insert(url.authority().parse()?);
    *request.headers_mut() = headers;
    let answer = if url.scheme() == "https" {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
        api_kube::http1::send(probe_tls::connector()?.connect(name, socket).await?, request).await?
    } else {
        api_kube::http1::send(socket, request).await?
    };
    Ok(answer.into_parts().0)
}
