//! Health checks for load balancers, as kube-proxy answers them: one for the node, one for each `healthCheckNodePort`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::networking::cidr::Family;
use server_rule_planner::Name;
use server_rule_planner::load_balancer::{health_checks, local_endpoints};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::listen;
use crate::state::State;

/// kube-proxy's port for the health of a node.
pub const NODE_PORT: u16 = 10256;
/// A request's head comes within this, and is no longer than this.
const HEAD_LIMIT: Duration = Duration::from_secs(5);
const HEAD_BYTES_MAX: u64 = 8192;
/// Between attempts to get a port that another program has.
const BIND_PAUSE: Duration = Duration::from_secs(10);

/// Keeps a server on each port.
pub async fn run(state: Arc<State>) {
    let (mut commits, mut servers) = (state.is_programmed.subscribe(), BTreeMap::new());
    loop {
        let services = health_checks(state.dataplane.read().cluster());
        let mut before = std::mem::take(&mut servers);
        for check in services.into_iter().map(|(port, name)| (port, Some(name))).chain([(NODE_PORT, None)]) {
            let server =
                before.remove(&check).unwrap_or_else(|| JoinSet::from_iter([serve(state.clone(), check.clone())]));
            servers.insert(check, server);
        }
        drop(before);
        let Ok(()) = commits.changed().await else { return };
    }
}

async fn serve(state: Arc<State>, (port, service): (u16, Option<Name>)) {
    loop {
        match listen::bind((Family::of(state.node.address).unspecified(), port).into()).await {
            Ok(listener) => listen::serve(listener, |client| answer(client, response(&state, service.as_ref()))).await,
            Err(error) => tracing::warn!("health checks are not answered: {error:#}"),
        }
        tokio::time::sleep(BIND_PAUSE).await;
    }
}

fn response(state: &State, service: Option<&Name>) -> String {
    let is_programmed = state.is_healthy();
    let Some(service) = service else { return http(is_programmed, "", &json!({"healthy": is_programmed})) };
    let count = local_endpoints(state.dataplane.read().cluster(), service, &state.node.name);
    let body = json!({
        "service": {"namespace": service.namespace, "name": service.name},
        "localEndpoints": count, "serviceProxyHealthy": is_programmed,
    });
    http(is_programmed && count > 0, &format!("X-Load-Balancing-Endpoint-Weight: {count}\r\n"), &body)
}

fn http(is_healthy: bool, headers: &str, body: &Value) -> String {
    let status = if is_healthy { "200 OK" } else { "503 Service Unavailable" };
    format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n{headers}\r\n{body}")
}

/// Every request gets the same response.
async fn answer(mut client: TcpStream, response: String) -> io::Result<()> {
    let mut lines = BufReader::new((&mut client).take(HEAD_BYTES_MAX)).lines();
    let head = async { while lines.next_line().await.ok().flatten().is_some_and(|line| !line.is_empty()) {} };
    tokio::time::timeout(HEAD_LIMIT, head).await?;
    client.write_all(response.as_bytes()).await
}
