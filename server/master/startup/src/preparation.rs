//! The preparation of a master: turns its flags into [`Options`], and reports all their errors at
//! once.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use raft_node::{Autopilot, Compaction, Limits, NodeConfig, OLDEST_LEVEL, Scrub, Timing};
use raft_state::store::MemberKind;
use tokio::sync::watch;
use trireme_etcd_port::EtcdPort;
use trireme_https::https_server;
use trireme_join::check_members;
use trireme_manager::selection::Selection;
use trireme_pki::credentials::CredentialFiles;
use trireme_pki::key_wrapping::KeyWrapping;
use trireme_pki::{CertificateAuthority, renewal};
use trireme_process::config_errors::ConfigErrors;
use trireme_process::systemd;

use crate::identity::{MemberIdentity, join_addresses};
use crate::options::{Keys, KubernetesOptions, Mode, Options, Ports};
use crate::{Args, etcd_member, scheduler_config};

/// A member counts as alive for at least this many heartbeats after its last answer.
const FRESH_HEARTBEATS: u32 = 4;

pub(super) async fn prepare(args: Args) -> Result<Options> {
    let mut errors = ConfigErrors::default();
    check_flags(&args, &mut errors);
    let secrets_key = args.tls_dir.join("secrets.key");
    let wrapping =
        errors.collect(KeyWrapping::new(secrets_key, args.encryption_provider_config.as_deref()));

    // Before the certificates are used: they may have expired while this master was off.
    renewal::renew_due(&args.tls_dir);
    tokio::spawn(renewal::keep_renewed(args.tls_dir.clone()));

    // Joining brings the certificates and changes the cluster, so it waits until the flags above
    // are in order.
    let join_addresses = join_addresses::choose(&args).await;
    let is_founder = join_addresses.is_empty();
    let identity = if is_founder {
        errors.collect(MemberIdentity::of_first_member(&args))
    } else {
        std::mem::take(&mut errors).into_result()?;
        Some(MemberIdentity::by_joining(&args, join_addresses).await?)
    };

    let keys = read_keys(&args, wrapping.as_ref(), &mut errors).await;
    let access = errors.collect(args.access.read()).unwrap_or_default();
    let store_disk = trireme_backup::StoreDisk {
        data_dir: args.data_dir.clone(),
        reserve_bytes: args.disk_reserve,
    };
    let backups = errors.collect(args.backups.plan(store_disk)).flatten();
    let tracing = errors.collect(args.traces.begin(&args.name)).flatten();
    let kubernetes = read_kubernetes(&args, &mut errors);
    errors.into_result()?;
    let (Some(identity), Some(keys), Some(wrapping)) = (identity, keys, wrapping) else {
        unreachable!("each of them is missing only after an error")
    };

    wrapping.maintain(keys.keyring.clone()).await;
    let api = https_server::bind(args.api_listen).await?;
    let etcd = bind_etcd(&args, &keys).await?;
    Ok(Options {
        node: node_config(&args, identity, is_founder, &keys),
        shares_machine: args.shared_machine && args.memory_budget.is_none(),
        keys,
        ports: Ports { api, second_api: None, etcd, tracing },
        mode: if args.store_only { Mode::StoreOnly } else { Mode::Kubernetes },
        access,
        kubernetes,
        duties: args.duties,
        backups,
        given_settings: args.given.0,
        is_isolated: args.isolated,
        isolated: None,
    })
}

/// Finds the errors that a start would, as far as that needs neither keys nor ports. It writes
/// nothing.
pub(super) fn check(args: &Args) -> Result<()> {
    let mut errors = ConfigErrors::default();
    check_flags(args, &mut errors);
    let secrets_key = args.tls_dir.join("secrets.key");
    errors.collect(KeyWrapping::new(secrets_key, args.encryption_provider_config.as_deref()));
    errors.collect(timing(args).check().map_err(anyhow::Error::from));
    errors.collect(args.access.check());
    errors.collect(args.history.budget_bytes());
    errors.collect(args.backups.passphrase());
    errors.collect(args.traces.begin(&args.name));
    read_kubernetes(args, &mut errors);
    errors.into_result()
}

fn check_flags(args: &Args, errors: &mut ConfigErrors) {
    errors.collect(check_members(&args.members));
    errors.collect(args.network.check());
    errors.collect(etcd_member::check_data_dir(&args.data_dir));
    if args.api_listen == args.peer_listen {
        errors.push(format!("--api-listen and --peer-listen are both {}", args.api_listen));
    }
}

async fn read_keys(
    args: &Args,
    wrapping: Option<&KeyWrapping>,
    errors: &mut ConfigErrors,
) -> Option<Keys> {
    let files = CredentialFiles::in_directory(&args.tls_dir);
    let credentials = errors.collect(files.read());
    let authority =
        errors.collect(CertificateAuthority::open(&files.ca, &args.tls_dir.join("ca.key")));
    // The plugin may be a static pod, and the node starts only after this unit.
    let opening = systemd::waiting_for_peers("waiting for the KMS plugin", wrapping?.open());
    let keyring = Arc::new(errors.collect(opening.await)?);

    let credentials = credentials?;
    let peer_tls = watch::Sender::new(credentials.peer_tls());
    Some(Keys { keyring, authority: authority?, credentials, files, peer_tls })
}

/// A part that has an error gets its default, so that the others are checked too.
fn read_kubernetes(args: &Args, errors: &mut ConfigErrors) -> KubernetesOptions {
    let features = errors.collect(args.features.read()).unwrap_or_default();
    let scheduler =
        scheduler_config::read(args.scheduler, args.scheduler_config.as_deref(), &features.gates);
    let scheduler = errors.collect(scheduler).unwrap_or_default();
    let issuer = errors.collect(args.issuer.issuer()).unwrap_or_default();
    let external_token_keys = errors.collect(args.issuer.external_keys()).unwrap_or_default();
    let admission = errors.collect(args.admission.read(&features.gates)).unwrap_or_default();
    KubernetesOptions {
        network: args.network.clone(),
        issuer,
        external_token_keys,
        kubernetes_key_ids: args.issuer.kubernetes_key_ids,
        admission,
        features,
        history: args.history.clone().into(),
        applies_need_declared_fields: false,
        controllers: Selection(args.controllers.clone()),
        nodes: args.nodes.settings(),
        scheduler,
    }
}

async fn bind_etcd(args: &Args, keys: &Keys) -> Result<Option<EtcdPort>> {
    let Some(url) = &args.etcd_listen else { return Ok(None) };
    let credentials = &keys.credentials;
    Ok(Some(EtcdPort::bind(url, args.store_only, &credentials.ca_pem, &credentials.api).await?))
}

fn timing(args: &Args) -> Timing {
    Timing {
        heartbeat: Duration::from_millis(args.heartbeat_interval),
        election: args.election_timeout.map(Duration::from_millis),
        leader_priority: args.leader_priority,
        ..Timing::default()
    }
}

fn node_config(args: &Args, identity: MemberIdentity, is_founder: bool, keys: &Keys) -> NodeConfig {
    let timing = timing(args);
    let mut autopilot = Autopilot::default();
    autopilot.fresh = autopilot.fresh.max(timing.heartbeat * FRESH_HEARTBEATS);

    let mut compaction = Compaction::default();
    if args.store_only {
        // Its clients compact it themselves, as with etcd.
        compaction.every = Duration::ZERO;
    }

    if args.level < OLDEST_LEVEL {
        tracing::warn!(
            "the setting `level` is {}, and counts as {OLDEST_LEVEL}, the lowest feature level of \
             this release. Remove it, unless you are about to downgrade",
            args.level
        );
    }

    let founders = if is_founder { &args.members[..] } else { &[] };
    NodeConfig {
        id: identity.id,
        cluster_id: identity.cluster_id,
        name: args.name.clone(),
        kind: if args.replica { MemberKind::Replica } else { MemberKind::Master },
        data_dir: args.data_dir.clone(),
        peer_listen: args.peer_listen,
        peer_address: args.peer_address(),
        api_address: args.api_address(),
        etcd_url: args.etcd_url(),
        initial_members: founders.iter().map(|member| member.0.clone()).collect(),
        peers: args.peers.clone(),
        member_list: Default::default(),
        tls: keys.peer_tls.subscribe(),
        keyring: keys.keyring.clone(),
        timing,
        compaction,
        limits: Limits {
            snapshot_log_bytes: args.snapshot_log_bytes,
            keep_log_bytes: args.keep_log_bytes,
            reserve_bytes: args.disk_reserve,
            memory_budget_bytes: args.memory_budget,
            ..Limits::default()
        },
        scrub: Scrub {
            every: Duration::from_secs(args.scrub_every),
            bytes_per_second: args.scrub_rate,
        },
        autopilot,
        level: args.level,
    }
}
