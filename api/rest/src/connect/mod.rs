//! The subresources that connect a client to something in the cluster: logs, exec, attach, port
//! forwarding and proxies.
//!
//! A master finds the server and passes bytes on. Kubelets speak the stream protocols (SPDY,
//! WebSocket) themselves.

mod kubelet;
mod links;
mod logs;
mod parameters;
mod proxy;
mod route;
mod streams;

pub(crate) use kubelet::of_node as kubelet_of_node;
pub(crate) use route::Route;

use axum::extract::Request;
use axum::response::Response;
use http::Method;

use crate::request::Context;
use crate::{Api, Status};

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    route: Route<'_>,
    request: Request,
) -> Result<Response, Status> {
    match (route.subresource, request.method()) {
        (_, &Method::CONNECT | &Method::TRACE) => Err(Status::method_not_allowed()),
        ("proxy", _) => proxy::serve(api, context, route, request).await,
        ("log", &Method::GET) => logs::serve(api, context, route.name, request).await,
        ("exec" | "attach" | "portforward", &Method::GET | &Method::POST) => {
            streams::serve(api, context, route, request).await
        }
        _ => Err(Status::method_not_allowed()),
    }
}
