//! Registration of CSI drivers: a socket in `plugins_registry` announces one, and the node's CSINode lists it.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use api_types::core::Node;
use api_types::storage::{CSINode, CSINodeDriver};
use api_types::{View, typed};

use super::messages::{NodeInfo, PluginInfo, RegistrationStatus, STORAGE};
use crate::context::Context;
use crate::grpc::Connection;
use crate::host::files;

/// Between two looks at the folder: a driver's pod starts in about this time.
const PERIOD: Duration = Duration::from_secs(1);
/// A plugin that is slower than this is asked again later, so that it does not hold up others.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// A socket, with the time at which it was made: a driver that restarts makes a new one under the same name.
type Socket = (PathBuf, i64, i64);

pub async fn run(context: Arc<Context>) {
    let mut registered: BTreeMap<Socket, String> = BTreeMap::new();
    // The sockets whose failure has been logged.
    let mut failing: BTreeSet<Socket> = BTreeSet::new();
    loop {
        let present: Vec<_> = files::list(&context.flags.registry_dir()).into_iter().filter_map(socket).collect();
        for (socket, name) in registered.clone() {
            if !present.contains(&socket) && list_driver(&context, &name, None).await.is_ok() {
                context.csi_drivers.lock().remove(&name);
                registered.retain(|_, other| *other != name);
            }
        }
        failing.retain(|socket| present.contains(socket));
        let new: Vec<_> = present.into_iter().filter(|socket| !registered.contains_key(socket)).collect();
        for socket in new {
            match register(&context, &socket.0).await {
                Ok(name) => drop(registered.insert(socket, name)),
                Err(error) if failing.insert(socket.clone()) => {
                    tracing::warn!(socket = %socket.0.display(), "cannot register a plugin: {error:#}");
                }
                Err(_) => {}
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn socket(path: PathBuf) -> Option<Socket> {
    let file = path.metadata().ok().filter(|file| file.file_type().is_socket())?;
    Some((path, file.ctime(), file.ctime_nsec()))
}

/// Registers the plugin behind a socket, tells it the outcome, and returns its name.
async fn register(context: &Context, socket: &Path) -> Result<String> {
    let registrar = Connection::new(socket);
    let plugin: PluginInfo = registrar.call("pluginregistration.Registration/GetInfo", (), ANSWER_LIMIT).await?;
    let driver =
        if plugin.endpoint.is_empty() { registrar.clone() } else { Connection::new(Path::new(&plugin.endpoint)) };
    let outcome = add_driver(context, &plugin, driver).await;
    let error = outcome.as_ref().err().map(|error| format!("{error:#}")).unwrap_or_default();
    let status = RegistrationStatus { plugin_registered: outcome.is_ok(), error };
    registrar.call::<()>("pluginregistration.Registration/NotifyRegistrationStatus", status, ANSWER_LIMIT).await?;
    outcome.map(|()| plugin.name)
}

async fn add_driver(context: &Context, plugin: &PluginInfo, driver: Connection) -> Result<()> {
    ensure!(plugin.r#type == "CSIPlugin", "this node takes no plugins of type {}", plugin.r#type);
    let info: NodeInfo = driver.call("csi.v1.Node/NodeGetInfo", (), ANSWER_LIMIT).await?;
    let topology: BTreeMap<_, _> = info.accessible_topology.unwrap_or_default().segments.into_iter().collect();
    context.client.merge(&context.node_path(), typed!(Node { metadata: { labels: topology } }).json()).await?;
    let mut entry = typed!(CSINodeDriver {
        name: plugin.name,
        node_id: info.node_id,
        topology_keys: topology.keys().collect::<Vec<_>>()
    });
    if info.max_volumes_per_node > 0 {
        entry.allocatable_mut().set_count(info.max_volumes_per_node.min(i32::MAX.into()));
    }
    if list_driver(context, &plugin.name, Some(entry.clone())).await.is_err() {
        // An entry cannot change, and the driver may have another id or topology than when it last registered.
        list_driver(context, &plugin.name, None).await?;
        list_driver(context, &plugin.name, Some(entry)).await?;
    }
    context.csi_drivers.lock().insert(plugin.name.clone(), driver);
    Ok(())
}

/// Sets or removes a driver's entry in the CSINode.
async fn list_driver(context: &Context, name: &str, entry: Option<CSINodeDriver>) -> Result<()> {
    let path = format!("{STORAGE}/csinodes/{}", context.name);
    let mut object = match context.client.get(&path).await {
        Err(error) if error.code() == 404 => {
            let empty = typed!(CSINode {
                api_version: "storage.k8s.io/v1",
                kind: "CSINode",
                metadata: { name: context.name, owner_references: [context.node_reference()] },
                spec: { drivers: [] },
            });
            context.client.create(&format!("{STORAGE}/csinodes"), empty.json()).await?
        }
        found => found?,
    };
    let drivers = CSINode::of_mut(&mut object).spec_mut().drivers_mut();
    drivers.retain(|driver| driver.name() != name);
    drivers.extend(entry);
    context.client.update(&path, &object).await?;
    Ok(())
}
