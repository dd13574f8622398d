//! The rules that let pods' packets pass Docker's firewall, which drops forwarded packets that are not its own.
//!
//! What one table accepts another still drops, so these rules are in Docker's: at the end of its chain `FORWARD`, after the
//! user's own in `DOCKER-USER`. NetworkPolicies hold all the same, in the agent's table.

use std::io::{self, ErrorKind};
use std::process::{Output, Stdio};

use anyhow::{Result, ensure};
use api_kinds::networking::cidr::Family;
use server_rule_planner::POD_LINK_PREFIX;
use tokio::process::Command;

use super::nft;

/// Marks the rules.
const COMMENT: &str = "trireme";
/// Seconds that iptables waits for its lock, which Docker holds for moments.
const LOCK_WAIT_S: &str = "5";

/// Whether the machine has a table of the old iptables, whose changes the kernel does not announce.
pub fn has_legacy_tables() -> bool {
    std::fs::read_to_string("/proc/net/ip_tables_names").is_ok_and(|names| names.contains("filter"))
}

/// Adds the rules where Docker has its chain, or removes them.
pub async fn set_rules(family: Family, tunnel: &str, wanted: bool) -> Result<()> {
    let program = if family == Family::V4 { "iptables" } else { "ip6tables" };
    let listed = match iptables(program, "-S DOCKER-USER").await {
        // Docker as a snap has an iptables of its own.
        Err(error) if error.kind() == ErrorKind::NotFound => return set_by_nft(family, tunnel, wanted).await,
        listed => listed?,
    };
    if !listed.status.success() {
        return Ok(());
    }
    // By the mark, the connections that a node port or load balancer leads to another node without the tunnel.
    let translated = format!("-m connmark --mark {:#x}/0xfe000000", server_rule_planner::CLUSTER_SCOPE);
    let links = [format!("{POD_LINK_PREFIX}+"), tunnel.to_owned()];
    for test in links
        .into_iter()
        .flat_map(|link| [format!("-i {link}"), format!("-o {link}")])
        .chain([translated])
        .collect::<Vec<_>>()
    {
        let rule = format!("FORWARD {test} -m comment --comment {COMMENT} -j ACCEPT");
        if iptables(program, &format!("-C {rule}")).await?.status.success() != wanted {
            let done = iptables(program, &format!("{} {rule}", if wanted { "-A" } else { "-D" })).await?;
            ensure!(done.status.success(), "{program}: {}", String::from_utf8_lossy(&done.stderr).trim());
        }
    }
    Ok(())
}

async fn iptables(program: &str, arguments: &str) -> io::Result<Output> {
    let mut command = Command::new(program);
    command.args(["-w", LOCK_WAIT_S]).args(arguments.split(' ')).stdin(Stdio::null()).kill_on_drop(true).output().await
}

/// Writes only what iptables can read back: it refuses a table with any other rule, and Docker would fail.
async fn set_by_nft(family: Family, tunnel: &str, wanted: bool) -> Result<()> {
    let ip = if family == Family::V4 { "ip" } else { "ip6" };
    let Ok(chain) = nft::list_chain(ip, "filter", "FORWARD").await else { return Ok(()) };
    let own: Vec<_> = chain.lines().filter(|rule| rule.contains(&format!("comment \"{COMMENT}\""))).collect();
    let mut script = String::new();
    if !wanted {
        let handles = own.iter().filter_map(|rule| rule.rsplit(' ').next());
        script.extend(handles.map(|handle| format!("delete rule {ip} filter FORWARD handle {handle}\n")));
    } else if chain.contains("DOCKER-USER") {
        let links = [format!("{POD_LINK_PREFIX}*"), tunnel.to_owned()];
        let tests = links.iter().flat_map(|link| [format!("iifname \"{link}\""), format!("oifname \"{link}\"")]);
        let missing = tests.filter(|test| !own.iter().any(|rule| rule.contains(test)));
        script.extend(
            missing.map(|test| format!("add rule {ip} filter FORWARD {test} counter accept comment \"{COMMENT}\"\n")),
        );
    }
    nft::apply(&script).await
}
