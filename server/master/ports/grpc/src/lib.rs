//! gRPC on the API port: `trireme.v1`, health and reflection.
//!
//! The services are routes of the router that serves the Kubernetes API, so both have one listener
//! and one identity. Health needs no credentials, and reflection any. Objects are authorized as
//! in REST, and keys by `grants.rs`. Everything else is for administrators.

mod audit;
mod backup;
mod cluster;
mod deadline;
mod failover;
mod grant_budget;
mod grants;
mod gzip;
mod join;
mod lineage;
mod maintenance;
mod messages;
mod object_call;
mod objects;
mod options;
mod request_body;
mod response_body;
mod rest_call;
mod revocations;
mod status;
mod store;
mod store_write;
mod target;
mod transact;
mod txn;

use std::convert::Infallible;
use std::sync::Arc;

use api_memory::STREAM_BYTES;
use api_proto::v1;
use api_proto::v1::cluster_server::ClusterServer;
use api_proto::v1::maintenance_server::MaintenanceServer;
use api_proto::v1::objects_server::ObjectsServer;
use api_proto::v1::store_server::StoreServer;
use api_rest::access::Grantee;
use api_rest::{Api, Identity};
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic_health::pb::health_server::HealthServer;

use crate::grants::{Caller, Grants};
use crate::request_body::account;

pub use audit::mark_audited;
pub use grant_budget::GrantBudget;
pub use join::JoinCredentials;
pub use options::Options;

/// What a joining master calls before it has a certificate: joining checks its token.
const FOR_JOINERS: [&str; 2] = ["/trireme.v1.Cluster/Authority", "/trireme.v1.Cluster/Join"];

/// The routes of all services, without a fallback: other paths belong to the Kubernetes API.
///
/// # Errors
/// When the descriptors for reflection do not parse: a defect of the build.
pub fn router(options: &Options) -> anyhow::Result<Router> {
    let health = HealthServer::new(failover::health::Service::new(options.node.clone()));

    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(v1::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let reflection_v1 =
        reflection().build_v1()?.max_decoding_message_size(request_body::SMALL_BYTES_MAX);
    let reflection_v1alpha =
        reflection().build_v1alpha()?.max_decoding_message_size(request_body::SMALL_BYTES_MAX);

    let store = StoreServer::new(store::Service::new(options))
        .max_decoding_message_size(request_body::REQUEST_BYTES_MAX);
    let maintenance = MaintenanceServer::new(maintenance::Service::new(
        options.node.clone(),
        options.source.clone(),
    ));
    let cluster = ClusterServer::new(cluster::Service::new(
        options.node.clone(),
        options.credentials.clone(),
    ));

    let mut router = Router::new();
    router = add_service(router, store);
    router = add_service(router, maintenance);
    router = add_service(router, cluster);
    router = add_service(router, reflection_v1);
    router = add_service(router, reflection_v1alpha);
    router = add_service(router, health);
    Ok(router
        .route_layer(middleware::from_fn(authorize))
        .route_layer(middleware::from_fn(count_stream)))
}

/// The routes of `trireme.v1.Objects`. The API's own filters see every call.
pub fn objects_router(api: Arc<Api>, options: &Options) -> Router {
    let transactions = transact::Service::new(api.clone(), options);
    let node = options.node.clone();
    let objects =
        ObjectsServer::new(objects::Service { api: api.clone().router(), node, transactions });
    // A transaction is also audited as a whole, and has one identity for its objects and its keys.
    let transact = Router::new()
        .route_service(transact::PATH, objects.clone())
        .route_layer(middleware::from_fn(request_body::count_fields))
        .route_layer(middleware::from_fn_with_state(api.clone(), api_rest::identified));
    let router = add_service(mark_audited(transact), objects).route_layer(Extension(api.clone()));
    router.route_layer(middleware::from_fn_with_state(api, request_body::read_authenticated))
}

/// Takes the place of [`objects_router`] in a store without Kubernetes. Without a route, the client
/// libraries would take the master for one of an earlier release.
pub fn no_objects_router() -> Router {
    let refuse = async || {
        let status = api_json::json!({
            "reason": "NotImplemented",
            "message": "this store runs without Kubernetes: use trireme.v1.Store, and Txn for transactions",
        });
        rest_call::failure(501, &status).into_http::<axum::body::Body>()
    };
    Router::new().route("/trireme.v1.Objects/{*method}", axum::routing::post(refuse))
}

fn add_service<S>(router: Router, service: S) -> Router
where
    S: tower::Service<Request, Error = Infallible> + NamedService + Clone + Send + Sync + 'static,
    S::Response: IntoResponse,
    S::Future: Send + 'static,
{
    router.route_service(&format!("/{}/{{*method}}", S::NAME), service)
}

/// Charges a call that can stay open forever to its connection's account.
async fn count_stream(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if !path.ends_with("/Watch") && !path.starts_with("/grpc.reflection.") {
        return next.run(request).await;
    }
    match account(request.extensions()).open(STREAM_BYTES) {
        Ok(open) => next.run(request).await.map(|body| response_body::holding(body, open)),
        Err(refusal) => rest_call::no_room(refusal).into_http(),
    }
}

/// Checks whether the caller may use a service at all, before the message is read.
async fn authorize(mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if path.starts_with("/grpc.health.") || FOR_JOINERS.contains(&path) {
        return request_body::read_small(request, next).await;
    }
    let Some(identity) = request.extensions().get::<Identity>() else {
        return Status::unauthenticated("a client certificate or a valid token is needed")
            .into_http();
    };
    if path.starts_with("/grpc.reflection.") {
        return next.run(gzip::inflate(request, request_body::SMALL_BYTES_MAX)).await;
    }

    // A store without Kubernetes has no API, and so no RBAC.
    let api = request.extensions().get::<Arc<Api>>();
    let served = if identity.is_in("system:masters") {
        let account = account(request.extensions());
        account.set_user(&identity.user);
        request.extensions_mut().insert(Caller::Administrator);
        request_body::read_large(account, request, next).await
    } else if let Some(api) = api
        && path.starts_with("/trireme.v1.Store/")
    {
        Box::pin(serve_grantee(api.clone(), identity.clone(), request, next)).await
    } else {
        let user = &identity.user;
        let method = path.trim_start_matches('/');
        let message = format!("User {user:?} cannot call {method}: system:masters can");
        return Status::permission_denied(message).into_http();
    };
    served.unwrap_or_else(|refusal| status::mark_not_applied(refusal).into_http())
}

/// Serves a call of `Store` with the user's rules, and within the user's allowance.
async fn serve_grantee(
    api: Arc<Api>,
    identity: Identity,
    request: Request,
    next: Next,
) -> Result<Response, Status> {
    let (mut head, body) = request.into_parts();
    let until = deadline::deadline(&MetadataMap::from_headers(head.headers.clone()));
    let grantee = Grantee::admit(api, identity, &head.extensions, until).await;
    let grantee = Arc::new(grantee.map_err(rest_call::refusal)?);
    let grants = Grants::of(grantee.clone());
    grants.check_any(head.uri.path().trim_start_matches('/'))?;

    let account = grantee.account().clone();
    head.extensions.insert(account.clone());
    head.extensions.insert(Caller::Grantee(Arc::new(grants)));
    let response = request_body::read_large(account, Request::from_parts(head, body), next).await?;
    Ok(response.map(|body| response_body::holding(body, grantee)))
}
