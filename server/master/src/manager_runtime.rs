//! The manager's runtime: tasks and timers of tokio, and the machine's clocks.

use std::ops::Range;
use std::time::{Duration, Instant};

use api_json::Value;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_state::store::BoxFuture;
use server_manager::Runtime;

use crate::request_signer::RequestSigner;

/// Runs the manager in this process. The simulator has a runtime of its own.
pub struct TokioRuntime {
    /// `None` on a master without the authority's key.
    pub signer: Option<RequestSigner>,
}

impl Runtime for TokioRuntime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        tokio::spawn(future);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn now_us(&self) -> i64 {
        trireme_process::clock::now_us()
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sign(&self, request: &Value, validity_s: Range<i64>) -> Result<String, String> {
        let signer = self.signer.as_ref().ok_or("this master cannot sign certificates: its --tls-dir has no ca.key")?;
        signer.sign(request, validity_s).map(|pem| STANDARD.encode(pem)).map_err(|error| format!("{error:#}"))
    }
}
