//! `trireme cluster remove-node`: revokes a node's certificates, and deletes its Node.

use anyhow::{Context, Result, ensure};
use api_client::v1;
use api_json::json;
use api_kube::{Client, Options};
use api_types::View;
use api_types::core::Node;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use crate::output::Output;

pub async fn run(
    cluster: &api_client::Client,
    access: Options,
    output: Output,
    node: &str,
    confirmation: Confirmation,
) -> Result<()> {
    let is_name = !node.is_empty()
        && node.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    ensure!(is_name && !node.starts_with('.'), "{node:?} is not a valid Node name");
    let client = Client::new(access)?;
    if !confirmation.is_given() {
        confirmation.require(&describe_loss(&client, node).await?)?;
    }

    // The revocation comes first, or the agent would register its Node again.
    let request =
        v1::RevokeRequest { users: vec![format!("system:node:{node}")], serials: Vec::new() };
    let note = cluster
        .revoke(request)
        .await
        .with_context(|| format!("revoking the certificates of {node}"))?;
    let was_there = match client.delete(&format!("/api/v1/nodes/{node}"), &json!({})).await {
        Ok(_) => true,
        Err(error) if error.code() == 404 => false,
        Err(error) => return Err(error).with_context(|| format!("deleting the Node {node}")),
    };

    if !output.value(&json!({"node": node, "deleted": was_there, "note": note.as_str()})) {
        say!(
            "the certificates of {node} are revoked; {}",
            if was_there { "its Node is deleted" } else { "there is no such Node" }
        );
        if !note.is_empty() {
            say!("{note}");
        }
    }
    Ok(())
}

async fn describe_loss(client: &Client, name: &str) -> Result<String> {
    let node = match client.get(&format!("/api/v1/nodes/{name}")).await {
        Err(error) if error.code() == 404 => {
            return Ok(format!("There is no Node {name}. This revokes its certificates."));
        }
        found => Node::from_json(found?),
    };

    let address = node.status().addresses().iter().next().map_or("no address", |it| it.address());
    let state = if node.is_ready() { "is ready" } else { "is not ready" };
    let pods = client.get(&format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")).await?;
    Ok(format!(
        "{name} ({address}) {state}. This locks it out and deletes its pods ({}). Its local volumes stay on its disk.",
        pods["items"].as_array().map_or(0, Vec::len)
    ))
}
