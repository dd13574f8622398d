//! `trireme cluster`: shows and changes the members.

pub(crate) mod access;
mod add_node;
mod print;
mod recover;
mod remove_node;
mod status;

use std::time::Duration;

use anyhow::{Context, Result};
use api_client::{Client, v1};
use futures::future::LocalBoxFuture;
use trireme_process::confirmation::Confirmation;

use self::access::ClusterAccess;
use crate::output::Output;

/// `trireme cluster`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    access: ClusterAccess,
    /// Output format: table, json or yaml.
    #[arg(short, long, global = true, default_value = "table")]
    output: Output,
    /// Request timeout: 30s, or seconds.
    #[arg(long, global = true, default_value_t = 30, value_name = "TIME", value_parser = api_duration::flag::seconds::<u64>)]
    timeout_s: u64,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show the members, their roles and their progress.
    Status,
    /// Create a token, and print the join command for a new master.
    Add {
        /// Restrict the token to this name. Use a dead master's name to replace it.
        #[arg(long)]
        name: Option<String>,
        /// Add a read replica, which serves all requests but never votes.
        #[arg(long)]
        replica: bool,
        /// Token lifetime: 1h, or seconds.
        #[arg(long, default_value_t = 600, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
        ttl_s: u32,
    },
    /// Create a token, and print the join command for nodes.
    AddNode {
        /// Token lifetime: 1h, or seconds.
        #[arg(long, default_value_t = 3600, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
        ttl_s: u32,
    },
    /// Make a demoted master a voter again.
    Promote {
        /// Name or id.
        member: String,
    },
    /// Make a master a non-voter. It keeps serving.
    Demote {
        /// Name or id.
        member: String,
    },
    /// Permanently remove a member, running or not, and revoke its certificates.
    Remove {
        /// Name or id.
        member: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a Node and revoke its certificates. Rejoining requires a token.
    RemoveNode {
        /// The name of the Node.
        node: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Transfer leadership to a member.
    Transfer {
        /// Name or id.
        member: String,
    },
    /// Create a new cluster from one stopped master, after a permanent loss of quorum.
    Recover(recover::Recover),
}

/// Runs `trireme cluster`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if let Command::Recover(recover) = args.command {
            return recover.run(args.output).await;
        }

        let client = args.access.client(Duration::from_secs(args.timeout_s))?;
        let output = args.output;
        match args.command {
            Command::Status => {
                Box::pin(status::run(&client, &args.access.kubernetes()?, output)).await
            }
            Command::Add { name, replica, ttl_s } => {
                add(&client, output, name, replica, ttl_s).await
            }
            Command::AddNode { ttl_s } => {
                add_node::run(args.access.kubernetes()?, output, ttl_s).await
            }
            Command::Promote { member } => {
                let note =
                    client.promote(&member).await.with_context(|| format!("promoting {member}"))?;
                print::changed(output, &member, "votes", &note)
            }
            Command::Demote { member } => {
                let note =
                    client.demote(&member).await.with_context(|| format!("demoting {member}"))?;
                print::changed(output, &member, "does not vote any more", &note)
            }
            Command::Remove { member, confirmation } => {
                confirmation.require(&format!(
                    "This stops the master {member} and revokes its certificates. Rejoining requires a token."
                ))?;
                let note =
                    client.remove(&member).await.with_context(|| format!("removing {member}"))?;
                print::changed(output, &member, "is removed", &note)
            }
            Command::RemoveNode { node, confirmation } => {
                remove_node::run(&client, args.access.kubernetes()?, output, &node, confirmation)
                    .await
            }
            Command::Transfer { member } => {
                let note = client.transfer_leadership(&member).await;
                let note = note.with_context(|| format!("transferring leadership to {member}"))?;
                print::changed(output, &member, "leads", &note)
            }
            Command::Recover(_) => unreachable!("handled above"),
        }
    })
}

async fn add(
    client: &Client,
    output: Output,
    name: Option<String>,
    replica: bool,
    ttl_s: u32,
) -> Result<()> {
    let request = v1::CreateTokenRequest { ttl_s, replica, name: name.clone().unwrap_or_default() };
    let token = client.create_token(request).await.context("creating a token")?;
    trireme_process::private_output::close_to_others();
    print::token(output, &token, name.as_deref().unwrap_or("<name>"), replica)
}
