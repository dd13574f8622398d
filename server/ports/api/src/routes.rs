//! What a port serves, and the short way to the Kubernetes API.

use std::sync::Arc;

use api_rest::Api;
use api_rest::access::cross_site_refusal;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use http::Method;
use tower::ServiceExt;

/// The routes of a port.
#[derive(Clone)]
pub struct Routes {
    /// Serves every request that `api` does not get.
    pub router: Router,
    /// Gets the requests for objects without the router's look-ups and layers. Only for a router that would
    /// [refuse cross-site requests](crate::middleware::refuse_cross_site), and hand the others to it.
    pub api: Option<Arc<Api>>,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router, api: None }
    }
}

impl Routes {
    pub(crate) fn respond(&self, request: Request) -> BoxFuture<'static, Response> {
        let is_for_objects = ["/api/", "/apis/"].iter().any(|root| request.uri().path().starts_with(root));
        // The router takes the bodies from the answers to these.
        let has_no_body = matches!(*request.method(), Method::HEAD | Method::CONNECT);
        match self.api.as_ref().filter(|_| is_for_objects && !has_no_body) {
            Some(api) => match cross_site_refusal(&request) {
                Some(refusal) => ready(refusal).boxed(),
                None => api.clone().respond(request),
            },
            None => self.router.clone().oneshot(request).map(|Ok(response)| response).boxed(),
        }
    }
}
