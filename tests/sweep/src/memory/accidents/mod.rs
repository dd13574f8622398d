//! Accidents: one client or webhook misbehaves at one master, while bystanders work there.
//!
//! The accidents of a round share a cluster whose store is half full. After a failure, the
//! remaining ones get a new cluster.

mod audit;
mod fleet;
mod large_client;
mod leaks;
mod paused;
mod target;
mod webhook_server;
mod webhooks;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use self::target::Target;
use self::webhook_server::{Behavior, WebhookServer};
use super::api::Api;
use super::bystanders::Bystanders;
use super::clients::Clients;
use super::masters::{Masters, VOTERS};
use super::options::{Accident, Options};
use super::wait::HANG_LIMIT;
use super::{fixtures, heartbeats};

pub(super) async fn run(options: &Options) -> Result<()> {
    let mut remaining = options.accidents().iter().copied().peekable();
    let mut failed = Vec::new();
    while remaining.peek().is_some() {
        let audit_sink = WebhookServer::start(Behavior::Hang).await?;
        let masters =
            Masters::found(options, |directory| audit::configure(directory, &audit_sink)).await?;
        let clients = Clients::new(&masters).await?;
        fixtures::create(options, &masters, &clients).await?;
        large_client::fill_half_of_store(&masters, &clients).await?;

        for accident in remaining.by_ref() {
            let master = options.draw(&format!("master of {accident}"), VOTERS);
            let mut bystanders = Bystanders::default();
            bystanders.add(&clients, master, &[]).await?;
            let target = Target {
                options,
                masters: &masters,
                clients: &clients,
                master,
                bystanders,
                audit_sink: &audit_sink,
            };

            let findings = Box::pin(check(accident, &target)).await;
            if !findings.is_empty() {
                findings.iter().for_each(|finding| println!("    FINDING: {finding}"));
                failed.push(accident.to_string());
                break;
            }
        }
    }
    ensure!(failed.is_empty(), "--accidents {}", failed.join(","));
    Ok(())
}

/// Runs one accident, and returns its findings.
async fn check(accident: Accident, target: &Target<'_>) -> Vec<String> {
    let Target { options, masters, clients, master, bystanders, .. } = target;
    println!("  {accident} at m{}", master + 1);
    masters.take_peaks_mib();
    let started = Instant::now();
    let result = tokio::select! {
        result = masters.monitor() => result,
        result = heartbeats::send(masters) => result,
        result = cause(accident, target) => result,
        () = tokio::time::sleep(HANG_LIMIT) => Err(anyhow::anyhow!("the accident does not end")),
    };
    // Releasing what the broken client held must not hurt either.
    bystanders.wait_for_turns(1).await;
    println!(
        "    peaks of {:?} MiB, {} s, bystanders waited up to {:.1?}",
        &masters.take_peaks_mib()[..VOTERS],
        started.elapsed().as_secs(),
        bystanders.longest_wait()
    );

    let wait_limit_ms = if accident.has_wait_limit() { options.wait_limit_ms } else { None };
    let mut findings =
        Vec::from_iter(masters.sample().and(result).err().map(|error| format!("{error:#}")));
    findings.extend(bystanders.findings(wait_limit_ms.map(Duration::from_millis)));
    findings.extend(clients.take_findings());
    findings
}

fn cause<'a>(accident: Accident, target: &'a Target<'_>) -> LocalBoxFuture<'a, Result<()>> {
    match accident {
        Accident::Fleet => fleet::watch_one_key(target).boxed_local(),
        Accident::LargeClient => large_client::list_watch_and_write(target).boxed_local(),
        Accident::ReadingWebhook => webhooks::read_during_admission(target).boxed_local(),
        Accident::HungAdmission => webhooks::hang_admission(target).boxed_local(),
        Accident::HungConversion => webhooks::hang_conversion(target).boxed_local(),
        Accident::PausedRest => paused::pause_watcher(target, Api::Rest).boxed_local(),
        Accident::PausedGrpc => paused::pause_watcher(target, Api::Grpc).boxed_local(),
        Accident::PausedEtcd => paused::pause_watcher(target, Api::Etcd).boxed_local(),
        Accident::LeakedEtcdWatches => leaks::leak_etcd_watches(target).boxed_local(),
        Accident::LeakedRestStreams => leaks::leak_streams(target, Api::Rest).boxed_local(),
        Accident::LeakedGrpcStreams => leaks::leak_streams(target, Api::Grpc).boxed_local(),
        Accident::LeakedEtcdStreams => leaks::leak_streams(target, Api::Etcd).boxed_local(),
        Accident::LeakedRestConnections => leaks::leak_connections(target, Api::Rest).boxed_local(),
        Accident::LeakedGrpcConnections => leaks::leak_connections(target, Api::Grpc).boxed_local(),
        Accident::LeakedEtcdConnections => leaks::leak_connections(target, Api::Etcd).boxed_local(),
        Accident::LeakedIdleConnections => leaks::leak_idle_connections(target).boxed_local(),
        Accident::LeakedTenantWatches => leaks::leak_tenant_watches(target).boxed_local(),
        Accident::HungAudit => audit::write_while_sink_hangs(target).boxed_local(),
    }
}
