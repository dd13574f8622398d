//! The service `grpc.health.v1.Health`: whether this member is ready.

use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use raft_state::store::StoreStatus;
use tokio::sync::watch;

use crate::EtcdApi;
use crate::grpc::{self, FrameStream};
use crate::status::Status;

/// `grpc.health.v1.HealthCheckRequest`. The name of the service makes no difference: all depend on
/// the member.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    pub(crate) service: String,
}

/// `grpc.health.v1.HealthCheckResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HealthCheckResponse {
    /// SERVING or NOT_SERVING.
    #[prost(int32, tag = "1")]
    pub(crate) status: i32,
}

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;

fn response(status: &StoreStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: if status.ready { SERVING } else { NOT_SERVING } }
}

impl EtcdApi {
    pub(crate) fn health(&self) -> HealthCheckResponse {
        response(&self.store_status().borrow())
    }

    /// A stream of the health: the current one, and each change.
    pub(crate) fn health_watch(&self) -> Box<dyn FrameStream> {
        Box::new(HealthWatch { status: self.store_status(), sent: None, change: None })
    }
}

struct HealthWatch {
    status: watch::Receiver<StoreStatus>,
    sent: Option<HealthCheckResponse>,
    change: Option<BoxFuture<'static, watch::Receiver<StoreStatus>>>,
}

impl FrameStream for HealthWatch {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            if let Some(change) = &mut self.change {
                self.status = std::task::ready!(change.poll_unpin(cx));
                self.change = None;
            }
            let now = response(&self.status.borrow_and_update());
            if self.sent.as_ref() != Some(&now) {
                let mut out = BytesMut::new();
                grpc::append(&now, &mut out);
                self.sent = Some(now);
                return Poll::Ready(Some(Ok(out.freeze())));
            }
            let mut status = self.status.clone();
            self.change = Some(Box::pin(async move {
                if status.changed().await.is_err() {
                    // The member has stopped, and will close the connection.
                    std::future::pending::<()>().await;
                }
                status
            }));
        }
    }
}
