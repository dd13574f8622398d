//! The `kubernetes` Service. Its endpoints are the members, dead ones too, so each node tries them itself. When it reaches
//! none, as with masters on its loopback or known by name, the agent relays connections to its own `--api` addresses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;

use super::probe;
use crate::state::State;

/// For so long a dead master may get connections. A master of 1,000 nodes sees 200 probes a second.
const PROBE_PERIOD: Duration = Duration::from_secs(5);

pub async fn watch_reachability(state: Arc<State>) {
    loop {
        let masters = state.dataplane.read().cluster().masters();
        let unreachable = probe::unreachable(masters).await;
        state.dataplane.write().set_unreachable_masters(unreachable);
        if let Err(error) = state.commit().await {
            tracing::warn!("{error:#}");
        }
        tokio::time::sleep(PROBE_PERIOD).await;
    }
}

pub async fn relay(mut client: TcpStream, masters: Vec<String>) -> io::Result<()> {
    for master in masters {
        let Some(mut master) = probe::connect(master).await else { continue };
        client.set_nodelay(true)?;
        master.set_nodelay(true)?;
        return tokio::io::copy_bidirectional(&mut client, &mut master).await.map(drop);
    }
    Ok(())
}
