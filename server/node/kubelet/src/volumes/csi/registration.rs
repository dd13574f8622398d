//! Registration of CSI drivers: the node's CSINode lists those that the plugin watcher has found.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use api_types::core::Node;
use api_types::storage::{CSINode, CSINodeDriver};
use api_types::{View, typed};

use super::messages::{NodeInfo, STORAGE};
use crate::context::Context;
use crate::grpc::Connection;

/// A plugin that is slower than this is asked again later, so that it does not hold up others.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(10);

pub async fn remove_driver(context: &Context, name: &str) -> Result<()> {
    list_driver(context, name, None).await?;
    context.csi_drivers.lock().remove(name);
    Ok(())
}

pub async fn add_driver(context: &Context, name: &str, driver: Connection) -> Result<()> {
    let info: NodeInfo = driver.call("csi.v1.Node/NodeGetInfo", (), ANSWER_LIMIT).await?;
    let topology: BTreeMap<_, _> = info.accessible_topology.unwrap_or_default().segments.into_iter().collect();
    context.client.merge(&context.node_path(), typed!(Node { metadata: { labels: topology } }).json()).await?;
    let mut entry =
        typed!(CSINodeDriver { name, node_id: info.node_id, topology_keys: topology.keys().collect::<Vec<_>>() });
    if info.max_volumes_per_node > 0 {
        entry.allocatable_mut().set_count(info.max_volumes_per_node.min(i32::MAX.into()));
    }
    if list_driver(context, name, Some(entry.clone())).await.is_err() {
        // An entry cannot change, and the driver may have another id or topology than when it last registered.
        list_driver(context, name, None).await?;
        list_driver(context, name, Some(entry)).await?;
    }
    context.csi_drivers.lock().insert(name.to_owned(), driver);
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
