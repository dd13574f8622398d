//! Waiting for a condition.

use std::time::Duration;

use anyhow::{Context, Result};

/// Ends a round that hangs. It is several times the longest timeout of a master.
pub(super) const HANG_LIMIT: Duration = Duration::from_secs(300);
/// Polling at this interval costs the masters next to nothing.
const INTERVAL: Duration = Duration::from_millis(200);

/// Repeats `attempt` until it returns a value or an error.
pub(super) async fn until<T>(
    condition: &str,
    mut attempt: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let attempts = async {
        loop {
            if let Some(value) = attempt().await? {
                return Ok(value);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::time::timeout(HANG_LIMIT, Box::pin(attempts))
        .await
        .with_context(|| format!("waiting until {condition}"))?
}
