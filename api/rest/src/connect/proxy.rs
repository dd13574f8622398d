//! `pods/proxy`, `services/proxy` and `nodes/proxy`.

use api_json::{Value, json};
use api_kinds::accessors::{items, text};
use api_kinds::pod::POD;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode, header};

use super::kubelet;
use super::links::Links;
use super::route::{self, Route};
use crate::admission::{self, Operation};
use crate::outbound::service_resolver::{self, ServicePort, port_number};
use crate::outbound::{ClientCertificate, Peer, Tls, Trust, forward};
use crate::request::Context;
use crate::request::info::encode;
use crate::request::query::query_of;
use crate::storage::codec;
use crate::{Api, Status, StatusReason};

/// The longest name of a Service's port. The proxy's path, which has the port in it, is put into
/// every link of a page.
const PORT_BYTES_MAX: usize = 63;

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    route: Route<'_>,
    request: Request,
) -> Result<Response, Status> {
    let connection =
        admission::Request::subresource(context, Operation::Connect, route.name, "proxy");
    admission::review(api, &connection, json!({"path": route.below})).await?;
    let peer = locate(api, context, route.name).await?;

    let base = encode(route.base);
    let query = query_of(&request);
    let is_page = matches!(*request.method(), Method::GET | Method::HEAD)
        && !request.headers().contains_key(header::UPGRADE);
    if route.below.is_empty() && is_page {
        // Relative links need the slash. The query may have bytes outside ASCII.
        let location = forward::target(&format!("{base}/"), query).into_bytes();
        return Ok((StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, location)]).into_response());
    }

    let path = encode(if route.below.is_empty() { "/" } else { route.below });
    let target = forward::target(&path, query);
    let mut request = forward::request(request, &target)?;
    // Links can be rewritten only in plain text.
    request.headers_mut().remove(header::ACCEPT_ENCODING);
    request
        .headers_mut()
        .insert("x-forwarded-uri", format!("{base}{path}").try_into().map_err(Status::internal)?);

    let links = Links { base, authority: peer.authority() };
    let exchange = async { links.rewrite(api.config.dialer.send(peer, request).await?) };
    forward::response(api, exchange).await.map_err(forward::unreachable)
}

/// The server of `[scheme:]name[:port]`.
async fn locate(api: &Api, context: &Context, id: &str) -> Result<Peer, Status> {
    let invalid =
        || Status::bad_request(format!("invalid {} request {id:?}", context.kind.singular));
    let (scheme, name, port) = match id.split(':').collect::<Vec<_>>()[..] {
        [name] => ("", name, ""),
        [name, port] => ("", name, port),
        [scheme @ ("" | "http" | "https"), name, port] => (scheme, name, port),
        _ => return Err(invalid()),
    };
    if port.len() > PORT_BYTES_MAX {
        return Err(invalid());
    }

    let object = route::current(api, context, name).await?;
    let mut peer = match (context.kind.plural, port.parse::<u16>().ok()) {
        ("services", number) => {
            let port = number.map_or(ServicePort::Name(port), ServicePort::Number);
            of_service(api, &context.namespace, name, port)?
        }
        (_, None) if !port.is_empty() => return Err(invalid()),
        ("pods", number) => of_pod(&object, number, if scheme == "https" { 443 } else { 80 }),
        (_, number) => of_node(&object, number)?,
    };

    // An agent would connect to its own loopback, so a proxy refuses such an address even where
    // there is a tunnel.
    if !peer.host.parse().is_ok_and(|address| peer.allows(address)) {
        return Err(Status::bad_request("address not allowed"));
    }
    if scheme == "https" && peer.tls.is_none() {
        peer.tls = Some(Tls {
            server_name: peer.host.clone(),
            trust: Trust::Unverified,
            certificate: ClientCertificate::None,
        });
    }
    Ok(peer)
}

fn of_pod(pod: &Value, port: Option<u16>, default_port: u16) -> Peer {
    let declared = || {
        items(&pod["spec"], "containers")
            .iter()
            .find_map(|container| port_number(&container["ports"][0]["containerPort"]))
    };
    let node = pod["spec"]["nodeName"].as_str().map(str::to_owned);
    Peer {
        proxy: None,
        host: text(&pod["status"], "podIP").to_owned(),
        port: port.or_else(declared).unwrap_or(default_port),
        node,
        is_claimed: true,
        tls: None,
    }
}

/// Only the kubelet sees the master's certificate.
fn of_node(node: &Value, port: Option<u16>) -> Result<Peer, Status> {
    let kubelet = kubelet::of_node(node)?;
    Ok(match port {
        Some(port) if port != kubelet.port => Peer { port, tls: None, ..kubelet },
        _ => kubelet,
    })
}

/// Only endpoints that are pods of the namespace count: a user who may write an EndpointSlice could
/// name any address.
fn of_service(
    api: &Api,
    namespace: &str,
    name: &str,
    port: ServicePort<'_>,
) -> Result<Peer, Status> {
    let snapshot = api.store.snapshot();
    let is_pod = |endpoint: &Value| {
        let entry =
            snapshot.get(POD.key(namespace, text(&endpoint["targetRef"], "name")).as_bytes());
        let pod = entry.and_then(|entry| codec::decode(&POD, entry).ok()).unwrap_or_default();
        items(&pod["status"], "podIPs").iter().any(|own| own["ip"] == endpoint["addresses"][0])
    };
    service_resolver::resolve(api, namespace, name, port, &is_pod)
        .map_err(|error| Status::new(503, StatusReason::ServiceUnavailable, error.to_string()))
}
