//! The parts of the service proxy that rules cannot do.

mod announcer;
mod health;
mod masters;
mod probe;

use std::sync::Arc;

use anyhow::Result;
use server_dataplane::API_RELAY_PORT;
use tokio::task::JoinSet;

use crate::kernel::netlink::Uplink;
use crate::listen;
use crate::state::State;

pub async fn start(state: &Arc<State>, api: &[String], uplink: &Uplink, tasks: &mut JoinSet<()>) -> Result<()> {
    for address in state.node.server_addresses() {
        let (listener, api) = (listen::bind((address, API_RELAY_PORT).into()).await?, api.to_vec());
        tasks.spawn(listen::serve(listener, move |client| masters::relay(client, api.clone())));
    }
    tasks.spawn(masters::watch_reachability(state.clone()));
    tasks.spawn(health::run(state.clone()));
    tasks.spawn(announcer::run(state.clone(), uplink.name.clone()));
    Ok(())
}
