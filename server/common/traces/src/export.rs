//! The span exporter.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api_http::{HttpClient, StallLimits};
use bytes::Bytes;
use http::{Method, Request, Uri, header};
use prost::Message;
use raft_trace::SpanData;
use tokio::sync::mpsc;

use crate::otlp;

/// Spans in a request: about 100 KB.
const SPANS: usize = 512;
/// Between two requests, so that spans share them.
const EVERY: Duration = Duration::from_secs(1);
/// Between two warnings while the collector does not answer.
const COMPLAIN_EVERY: Duration = Duration::from_secs(60);

/// Exports spans for as long as the process runs. Spans that the collector does not take are lost:
/// keeping them would cost memory.
pub(super) async fn run(
    mut ended: mpsc::Receiver<SpanData>,
    web: HttpClient,
    url: Uri,
    member: String,
) {
    let mut complained: Option<Instant> = None;
    loop {
        let mut spans = Vec::new();
        if ended.recv_many(&mut spans, SPANS).await == 0 {
            return;
        }
        if let Err(error) = send(&web, &url, &member, spans).await
            && complained.is_none_or(|at| at.elapsed() > COMPLAIN_EVERY)
        {
            complained = Some(Instant::now());
            tracing::warn!("cannot export traces: {error:#}");
        }
        if ended.len() < SPANS {
            tokio::time::sleep(EVERY).await;
        }
    }
}

async fn send(web: &HttpClient, url: &Uri, member: &str, spans: Vec<SpanData>) -> Result<()> {
    let body = Bytes::from(otlp::request(member, spans).encode_to_vec());
    let request = Request::builder()
        .method(Method::POST)
        .uri(url.clone())
        .header(header::CONTENT_TYPE, "application/x-protobuf")
        .body(body)?;
    let response = web.send(request, StallLimits::default()).await?;
    let status = response.status();
    let said = api_http::body(response).await?;
    ensure!(status.is_success(), "{status}: {}", String::from_utf8_lossy(&said));
    Ok(())
}
