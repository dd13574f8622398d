//! The handlers of probes and lifecycle hooks: exec, HTTP, TCP, gRPC and sleep.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use api_http::{Address, Route};
use api_types::core::{
    ExecAction, GRPCAction, GRPCProbeMode, HTTPGetAction, LifecycleHandler, Probe, TCPSocketAction,
};
use api_types::{IntOrString, View};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use trireme_pod_planner::spec::containers::Container;
use trireme_pod_planner::spec::env;

use super::http_get::{self, HttpGet};
use super::probe_tls;
use crate::cri::{ExecSyncResponse, Runtime};
use crate::grpc::{self, Connection};
use crate::host::clock::seconds;

const PROBE_PROGRAM: &str = "kube-probe";
/// A hook has no time limit of its own.
const HOOK_LIMIT_S: i64 = 86_400;

/// The result of a probe.
pub enum Outcome {
    Success,
    /// A success, with something to tell the user.
    Warning(String),
    Failure(String),
    /// The probe could not be made or finished. It counts neither as a success nor as a failure.
    Unknown(String),
}

/// How a hook has succeeded.
#[derive(PartialEq, Eq)]
pub enum HookEnd {
    AsSpecified,
    /// It asks for HTTPS, and its server speaks only HTTP.
    WithoutTls,
}

/// The running container that a handler is for.
pub struct Subject<'a> {
    pub runtime: &'a Runtime,
    pub container: Container<'a>,
    pub id: &'a str,
    pub ip: &'a str,
}

impl Subject<'_> {
    pub async fn run_hook(&self, hook: &LifecycleHandler) -> Result<HookEnd> {
        if let Some(exec) = hook.exec().present() {
            let ended =
                self.runtime.exec_sync(self.id, exec.command().to_vec(), HOOK_LIMIT_S).await?;
            ensure!(ended.exit_code == 0, "exit code {}: {}", ended.exit_code, output(&ended));
        } else if let Some(action) = hook.http_get().present() {
            return http_hook(self.request(action, "kube-lifecycle")?).await;
        } else {
            let action = hook.sleep().present().context("the hook has no handler")?;
            sleep(seconds(action.seconds().unwrap_or(0))).await;
        }
        Ok(HookEnd::AsSpecified)
    }

    pub async fn probe(&self, probe: &Probe) -> Outcome {
        let limit_s = probe.timeout_seconds().unwrap_or(0).max(1);
        if let Some(exec) = probe.exec().present() {
            return self.exec(exec, limit_s).await;
        }

        let http =
            probe.http_get().present().map(|action| self.address(action.host(), action.port()));
        let tcp = || {
            probe.tcp_socket().present().map(|action| self.address(action.host(), action.port()))
        };
        if let Some(Err(error)) = http.or_else(tcp) {
            return Outcome::Unknown(error.to_string());
        }

        let deadline = Instant::now() + seconds(limit_s);
        let outcome = if let Some(action) = probe.http_get().present() {
            self.http_probe(action, deadline).await
        } else if let Some(action) = probe.grpc().present() {
            let late = |_| anyhow!("timeout: health rpc did not complete within {limit_s}s");
            timeout_at(deadline, self.grpc_probe(action)).await.map_err(late).flatten()
        } else {
            within(deadline, self.tcp_probe(probe.tcp_socket())).await
        };
        outcome.unwrap_or_else(|error| Outcome::Failure(format!("{error:#}")))
    }

    async fn exec(&self, exec: &ExecAction, limit_s: i64) -> Outcome {
        let command = match env::expand(exec.command(), &env::literals(self.container.spec)) {
            Ok(command) => command,
            Err(why) => return Outcome::Failure(why),
        };
        match self.runtime.exec_sync(self.id, command, limit_s).await {
            Ok(ended) if ended.exit_code == 0 => Outcome::Success,
            Ok(ended) => Outcome::Failure(output(&ended)),
            Err(error) if grpc::code(&error) == Some(tonic::Code::DeadlineExceeded) => {
                Outcome::Failure(format!(
                    "command timed out: {:?} timed out after {limit_s}s",
                    exec.command().to_vec().join(" ")
                ))
            }
            Err(error) => Outcome::Unknown(format!("{error:#}")),
        }
    }

    async fn http_probe(&self, action: &HTTPGetAction, deadline: Instant) -> Result<Outcome> {
        let request = self.request(action, PROBE_PROGRAM)?.with_protocol_of(action);
        http_outcome(request, deadline).await
    }

    /// The caller limits the time.
    async fn grpc_probe(&self, action: &GRPCAction) -> Result<Outcome> {
        let server = Address::new(self.ip, action.port().unwrap_or(0).try_into()?);
        let uses_tls = action.mode() == Some(GRPCProbeMode::Tls);
        let tls = uses_tls.then(|| probe_tls::config(&["h2"])).transpose()?;
        let route = Route::direct(server.clone(), tls);

        let request = HealthCheckRequest { service: action.service().to_owned() };
        let answer: HealthCheckResponse = Connection::tcp(route, &user_agent(PROBE_PROGRAM))?
            .call("grpc.health.v1.Health/Check", request, Duration::MAX)
            .await
            .map_err(|error| explain_grpc(error, &server))?;
        ensure!(
            answer.status() == ServingStatus::Serving,
            "service unhealthy (responded with {:?})",
            answer.status().as_str_name()
        );
        Ok(Outcome::Success)
    }

    async fn tcp_probe(&self, action: &TCPSocketAction) -> Result<Outcome> {
        let address = self.address(action.host(), action.port())?;
        TcpStream::connect(&address).await.with_context(|| format!("dial tcp {address}"))?;
        Ok(Outcome::Success)
    }

    fn address(&self, host: &str, port: &IntOrString) -> Result<String> {
        let host = if host.is_empty() { self.ip } else { host };
        let port =
            self.container.port(port).with_context(|| format!("port {} not found", port.json()))?;
        Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }

    fn request(&self, action: &HTTPGetAction, program: &str) -> Result<HttpGet> {
        HttpGet::new(action, &self.address(action.host(), action.port())?, &user_agent(program))
    }
}

/// The kubelet's user agent, by which servers and meshes recognize probes and hooks.
fn user_agent(program: &str) -> String {
    format!("{program}/1.{}", api_types::version::MINOR)
}

/// Adds what has gone wrong to the error of a gRPC probe, in the kubelet's words.
fn explain_grpc(error: anyhow::Error, server: &Address) -> anyhow::Error {
    let what = match grpc::refusal(&error) {
        None => format!("failed to connect service at \"{server}\""),
        Some(tonic::Code::Unimplemented) => {
            "this server does not implement the grpc health protocol (grpc.health.v1.Health)".into()
        }
        // A refusal often has only a code.
        Some(code) => format!("health rpc probe failed with code {code:?}"),
    };
    error.context(format!("error: {what}"))
}

/// As in the kubelet, a body that stalls or breaks off is an error of the probe, whatever the
/// status: a container does not become ready or started by it, and is not restarted for it.
async fn http_outcome(request: HttpGet, deadline: Instant) -> Result<Outcome> {
    let answer = within(deadline, request.send()).await?;
    let status = answer.status();
    let body = match within(deadline, http_get::read_body(answer.into_body())).await {
        Ok(body) => body,
        Err(error) => return Ok(Outcome::Unknown(format!("reading the body: {error:#}"))),
    };

    if status.is_redirection() {
        return Ok(Outcome::Warning(format!("Probe terminated redirects, Response body: {body}")));
    }
    ensure!(status.is_success(), "HTTP probe failed with statuscode: {}", status.as_u16());
    Ok(Outcome::Success)
}

/// Any status is a success. The hook lasts until its response has ended.
async fn http_hook(request: HttpGet) -> Result<HookEnd> {
    let (answer, end) = match request.clone().send().await {
        // Kubernetes ignored a hook's scheme until 1.26, and still accepts such pods.
        Err(error) if http_get::lacks_tls(&error) => {
            (request.without_tls()?.send().await?, HookEnd::WithoutTls)
        }
        answer => (answer?, HookEnd::AsSpecified),
    };
    let _ = http_get::read_body(answer.into_body()).await;
    Ok(end)
}

async fn within<T>(deadline: Instant, step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout_at(deadline, step).await.context("no answer").flatten()
}

fn output(ended: &ExecSyncResponse) -> String {
    String::from_utf8_lossy(&[&ended.stdout[..], &ended.stderr].concat()).into_owned()
}

#[cfg(test)]
mod tests {
    use api_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// The outcome of a probe of a server that sends `response`, and then closes or stalls.
    async fn outcome_of(response: String, stalls: bool, limit: Duration) -> &'static str {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            if stalls {
                std::future::pending::<()>().await;
            }
        });

        let request = HttpGet::new(HTTPGetAction::of(&json!({})), &address, "agent").unwrap();
        let outcome = http_outcome(request, Instant::now() + limit).await;
        server.abort();
        match outcome {
            Ok(Outcome::Success) => "success",
            Ok(Outcome::Warning(_)) => "warning",
            Ok(Outcome::Unknown(_)) => "unknown",
            Ok(Outcome::Failure(_)) | Err(_) => "failure",
        }
    }

    #[tokio::test]
    async fn an_http_probe_needs_the_first_10_kib_of_the_body() {
        for (status, length, sent, stalls, expected) in [
            (200, 2, 2, false, "success"),
            (200, 2, 2, true, "success"),
            (200, 20_000, 10_240, true, "success"),
            (200, 20_000, 10_239, false, "unknown"),
            (200, 2, 0, false, "unknown"),
            (200, 2, 0, true, "unknown"),
            (300, 2, 2, false, "warning"),
            (500, 2, 2, false, "failure"),
            (500, 2, 1, false, "unknown"),
        ] {
            let body = "x".repeat(sent);
            let response = format!("HTTP/1.1 {status} A\r\nContent-Length: {length}\r\n\r\n{body}");
            let limit = seconds(if stalls && sent == 0 { 2 } else { 60 });
            let outcome = outcome_of(response, stalls, limit).await;
            assert_eq!(outcome, expected, "{status} {length} {sent} {stalls}");
        }
    }
}
