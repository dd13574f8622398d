//! `trireme cluster add-node`: makes a token, and prints the command that a machine joins with.

use anyhow::{Context, Result, ensure};
use api_json::json;
use api_kinds::time::rfc3339;
use api_kube::{Client, Options};
use trireme_join::NodeToken;
use trireme_operations::monitoring::cluster::{self, ClusterReport, MemberReport};
use trireme_process::clock::now_us;
use trireme_process::say;

use crate::output::Output;

pub async fn run(access: Options, output: Output, ttl_s: u32) -> Result<()> {
    let token = NodeToken::generate(&access.ca_pem)?;
    let client = Client::new(access)?;

    let report: ClusterReport = api_json::from_value(client.get(cluster::PATH).await?)?;
    // A master that sent no report may have the key.
    let may_have_ca_key =
        |member: &MemberReport| member.report.as_ref().is_none_or(|report| report.has_ca_key);
    ensure!(
        report.members.iter().any(may_have_ca_key),
        "no master can sign a node's certificate: copy ca.key into the --tls-dir of each and restart them, \
         or issue the node's certificate with `trireme certs issue --node`"
    );

    let expiration = rfc3339(now_us() + i64::from(ttl_s) * 1_000_000);
    client
        .create("/api/v1/namespaces/kube-system/secrets", &token.secret(&expiration))
        .await
        .context("creating a token")?;

    let masters: Vec<String> = api_json::from_value(client.get("/trireme/masters").await?)?;
    let command = format!("trireme agent --api={} --token={token}", masters.join(" --api="));
    let value = json!({
        "token": token.to_string(),
        "expiration": expiration,
        "masters": masters,
        "command": command,
    });
    trireme_process::private_output::close_to_others();
    let is_printed = output.value(&value);
    if !is_printed {
        say!("On each new machine, as root, until {expiration}:\n");
        say!("  trireme install --join={} --token={token}\n", masters.join(" --join="));
        say!("Or, without systemd:\n\n  {command}");
    }
    Ok(())
}
