//! Priority and fairness.

use axum::body::Body;
use bytes::Bytes;
use futures::{FutureExt, stream};
use http::Method;

use super::server;

#[tokio::test]
async fn a_noisy_user_is_refused_and_starves_nobody() {
    let server = server(|access| (access.stores_defaults, access.seats) = (true, 1)).await;
    // A request whose body never comes keeps its seat.
    let stall = || {
        let body = Body::from_stream(stream::pending::<std::io::Result<Bytes>>());
        let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
        Box::pin(tokio::task::unconstrained(server.open(
            Method::POST,
            path,
            &[("impersonate-user", "noisy")],
            body,
        )))
    };
    // One seat, and a hand of six queues of fifty.
    let mut noise: Vec<_> = (0..301).map(|_| stall()).collect();
    assert!(noise.iter_mut().all(|request| request.now_or_never().is_none()));
    let refused = stall().await;
    assert_eq!(
        (refused.status().as_u16(), refused.headers()["retry-after"].as_bytes()),
        (429, &b"1"[..])
    );

    let schema =
        server.get("/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/global-default").await.ok();
    assert_eq!(
        schema["metadata"]["uid"],
        refused.headers()["x-kubernetes-pf-flowschema-uid"].to_str().unwrap()
    );
    assert_eq!(server.code("n1", "/api").await, 200, "another level has seats of its own");
    let mut quiet = Box::pin(server.code("jane", "/api"));
    assert_eq!(quiet.as_mut().now_or_never(), None);
    noise.drain(..7);
    assert_eq!(quiet.await, 200, "another flow waits for one request of each queue at most");
}
