//! `trireme cluster`: shows and changes the members.

pub(crate) mod access;
mod add_node;
mod print;
mod recover;
mod remove_node;

use std::time::Duration;

use anyhow::{Context, Result};
use api_client::{Client, v1};
use trireme_process::confirmation::Confirmation;

use crate::output::Output;
use access::ClusterAccess;
use futures::future::LocalBoxFuture;

/// `trireme cluster`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    access: ClusterAccess,
    /// How to print: table, json, yaml.
    #[arg(short, long, global = true, default_value = "table")]
    output: Output,
    /// How long an order may take: 30s, or seconds.
    #[arg(long, global = true, default_value_t = 30, value_name = "TIME", value_parser = api_duration::flag::seconds::<u64>)]
    timeout_s: u64,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show the members: who leads, who votes, how far each is.
    Status,
    /// Make a token, and print the command that a new master joins with.
    Add {
        /// For a member of this name only; that of a dead master replaces it.
        #[arg(long)]
        name: Option<String>,
        /// For a read replica, which serves everything and never votes.
        #[arg(long)]
        replica: bool,
        /// How long the token lasts: 1h, or seconds.
        #[arg(long, default_value_t = 600, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
        ttl_s: u32,
    },
    /// Make a token, and print the command that machines join with as nodes.
    AddNode {
        /// How long the token lasts: 1h, or seconds.
        #[arg(long, default_value_t = 3600, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
        ttl_s: u32,
    },
    /// Let a master vote that was demoted.
    Promote {
        /// Name or id.
        member: String,
    },
    /// Take a voter's vote; it goes on serving.
    Demote {
        /// Name or id.
        member: String,
    },
    /// Remove a member for good, dead or alive, and revoke its certificates.
    Remove {
        /// Name or id.
        member: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a Node, and revoke its certificates: the machine needs a token to come back.
    RemoveNode {
        /// The name of the Node.
        node: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Hand leadership to a member.
    Transfer {
        /// Name or id.
        member: String,
    },
    /// Make a new cluster of one stopped survivor, when the quorum of the old one is lost for good.
    Recover(recover::Recover),
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if let Command::Recover(recover) = args.command {
            return recover.run(args.output).await;
        }
        let client = args.access.client(Duration::from_secs(args.timeout_s))?;
        let output = args.output;
        match args.command {
            Command::Status => {
                let status = client.cluster_status().await.context("asking for the cluster's status")?;
                print::status(output, &status)
            }
            Command::Add { name, replica, ttl_s } => add(&client, output, name, replica, ttl_s).await,
            Command::AddNode { ttl_s } => add_node::run(args.access.kubernetes()?, output, ttl_s).await,
            Command::Promote { member } => {
                let note = client.promote(&member).await.with_context(|| format!("promoting {member}"))?;
                print::changed(output, &member, "votes", &note)
            }
            Command::Demote { member } => {
                let note = client.demote(&member).await.with_context(|| format!("demoting {member}"))?;
                print::changed(output, &member, "does not vote any more", &note)
            }
            Command::Remove { member, confirmation } => {
                confirmation.ask(&format!(
                    "This stops the master {member} and revokes its certificates. It needs a token to come back."
                ))?;
                let note = client.remove(&member).await.with_context(|| format!("removing {member}"))?;
                print::changed(output, &member, "is removed", &note)
            }
            Command::RemoveNode { node, confirmation } => {
                remove_node::run(&client, args.access.kubernetes()?, output, &node, confirmation).await
            }
            Command::Transfer { member } => {
                let note = client.transfer_leadership(&member).await;
                print::changed(
                    output,
                    &member,
                    "leads",
                    &note.with_context(|| format!("handing leadership to {member}"))?,
                )
            }
            Command::Recover(_) => unreachable!("seen to above"),
        }
    })
}

async fn add(client: &Client, output: Output, name: Option<String>, replica: bool, ttl_s: u32) -> Result<()> {
    let request = v1::CreateTokenRequest { ttl_s, replica, name: name.clone().unwrap_or_default() };
    let token = client.create_token(request).await.context("making a token")?;
    print::token(output, &token, name.as_deref().unwrap_or("<name>"), replica)
}
