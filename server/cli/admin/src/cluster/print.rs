//! What `trireme cluster` prints: members, changes, tokens.

use anyhow::Result;
use api_client::v1;
use api_client::v1::cluster_member::Kind;
use api_json::{Value, json};
use trireme_operations::monitoring::cluster::ClusterReport;
use trireme_operations::monitoring::comparison;
use trireme_operations::monitoring::outage::{Outage, Presence};
use trireme_process::say;

use crate::output::{Output, or_dash};

/// Prints the leader's list of members, with the lags and the commit index of the report.
pub fn status(
    output: Output,
    status: &v1::ClusterStatusResponse,
    report: &ClusterReport,
) -> Result<()> {
    let differences = comparison::differences(report);
    let mut value = status_value(status, report);
    value["differingSettings"] =
        differences.iter().map(|difference| difference.key.as_str()).collect();
    if output.value(&value) {
        return Ok(());
    }

    say!(
        "{:<10}{:<6}{:<10}{:<10}{:<10}{:<22}{}",
        "NAME",
        "ID",
        "ROLE",
        "LAG",
        "SILENT",
        "API",
        "NOTE"
    );
    for member in &status.members {
        say!(
            "{:<10}{:<6}{:<10}{:<10}{:<10}{:<22}{}",
            member.name,
            member.id,
            role(status, member),
            or_dash(lag(report, member)),
            silence(member),
            member.api_address,
            member.note
        );
    }

    let changing = if status.changing { ", the voters are changing" } else { "" };
    let v1::ClusterStatusResponse { cluster_id, term, level, .. } = status;
    let last_index = index(status.last_index);
    let committed = or_dash(commit_index(status, report));
    say!(
        "\n{}cluster {cluster_id}, term {term}, index {last_index}, level {level}, commit index {committed}{changing}",
        timing(status).unwrap_or_default()
    );
    for difference in differences {
        say!("warning: the setting {difference}");
    }
    Ok(())
}

/// Prints the members of a cluster without a leader. They have no roles, so that no script takes
/// them for working voters.
pub fn outage(output: Output, outage: &Outage<'_>) {
    let members = outage.members.iter().map(|member| {
        json!({
            "id": member.id,
            "name": member.name,
            "state": Presence::of(member).name(),
            "voter": member.voter,
            "apiAddress": member.api_address,
            "peerAddress": member.peer_address,
            "note": outage.describe(member),
        })
    });
    let latest = outage.latest().map(|member| member.name.as_str());
    let value = json!({
        "leader": 0,
        "members": members.collect::<Value>(),
        "latest": latest,
        "nextStep": outage.next_step(),
    });
    if output.value(&value) {
        return;
    }

    say!("{:<10}{:<6}{:<10}{:<22}{}", "NAME", "ID", "STATE", "API", "NOTE");
    for member in outage.members {
        let note = outage.describe(member).replace(char::is_control, " ");
        say!(
            "{:<10}{:<6}{:<10}{:<22}{note}",
            member.name,
            member.id,
            Presence::of(member).name(),
            member.api_address
        );
    }
}

/// A line with the ranges of the members' measurements and timeouts; `None` when no member reports
/// them.
fn timing(status: &v1::ClusterStatusResponse) -> Option<String> {
    let range = |micros: fn(v1::MemberTiming) -> u64| {
        let timings = status.members.iter().filter_map(|member| member.timing);
        let millis = timings.map(|timing| micros(timing).div_ceil(1000));
        let least = millis.clone().min()?;
        let most = millis.max()?;
        Some(if least == most { format!("{most} ms") } else { format!("{least} to {most} ms") })
    };
    Some(format!(
        "round trip {}, sync {}, heartbeat {}, election timeout {}\n",
        range(|it| it.round_trip_us)?,
        range(|it| it.sync_us)?,
        range(|it| it.heartbeat_interval_us)?,
        range(|it| it.election_timeout_us)?,
    ))
}

/// Prints a change of one member.
pub fn changed(output: Output, member: &str, what: &str, note: &str) -> Result<()> {
    if output.value(&json!({"member": member, "note": note})) {
        return Ok(());
    }
    if note.is_empty() {
        say!("{member} {what}")
    } else {
        say!("{note}")
    }
    Ok(())
}

/// Prints a join token, and the command that uses it.
pub fn token(
    output: Output,
    token: &v1::CreateTokenResponse,
    name: &str,
    replica: bool,
) -> Result<()> {
    let joins: Vec<String> =
        token.masters.iter().map(|master| format!("--join={master}")).collect();
    let mut command =
        format!("trireme server --name={name} {} --token={}", joins.join(" "), token.token);
    if replica {
        command.push_str(" --replica");
    }

    let value = json!({
        "token": token.token,
        "expiresAt": token.expires_s,
        "masters": token.masters,
        "command": command,
    });
    if output.value(&value) {
        return Ok(());
    }

    say!("On the new machine, before the token expires:\n");
    if !replica {
        let name = if name.starts_with('<') { String::new() } else { format!(" --name={name}") };
        say!(
            "  trireme install{name} {} --token={}\n\nOr, without systemd:\n",
            joins.join(" "),
            token.token
        );
    }
    say!("  {command} \\");
    say!(
        "    --data-dir=<directory> --tls-dir=<directory> --api-listen=<address:port> --peer-listen=<address:port>\n"
    );
    if !replica {
        say!("Or in Compose, with an empty data volume:\n");
        say!("  TRIREME_TOKEN={} docker compose up -d {name}\n", token.token);
    }
    say!(
        "It joins as a learner and votes when it has caught up and the number of voters stays odd: `trireme cluster status`."
    );
    Ok(())
}

fn role(status: &v1::ClusterStatusResponse, member: &v1::ClusterMember) -> &'static str {
    match member.kind() {
        _ if member.id == status.leader => "leader",
        Kind::Leaving => "leaving",
        Kind::Replica => "replica",
        _ if member.voter => "voter",
        Kind::Standby => "standby",
        Kind::Master => "learner",
    }
}

fn lag(report: &ClusterReport, member: &v1::ClusterMember) -> Option<u64> {
    report.members.iter().find(|it| it.id == member.id)?.lag
}

/// The leader's status counts entries, and the first has the index 0.
fn index(entries: u64) -> u64 {
    entries.saturating_sub(1)
}

/// The commit index, limited to the status' last index: the report is newer than the status, so it
/// may know more entries.
fn commit_index(status: &v1::ClusterStatusResponse, report: &ClusterReport) -> Option<u64> {
    Some(report.summary.commit_index?.min(index(status.last_index)))
}

fn silence(member: &v1::ClusterMember) -> String {
    let ms = member.silent_ms;
    match ms {
        // It has not answered a leader that was just elected.
        0..1000 if member.timing.is_none() => "?".to_owned(),
        0..1000 => "-".to_owned(),
        1000..120_000 => format!("{}s", ms / 1000),
        _ => format!("{}m", ms / 60_000),
    }
}

fn status_value(status: &v1::ClusterStatusResponse, report: &ClusterReport) -> Value {
    let members: Vec<Value> = status
        .members
        .iter()
        .map(|member| {
            json!({
                "id": member.id,
                "name": member.name,
                "role": role(status, member),
                "voter": member.voter,
                "kind": member.kind().as_str_name().to_lowercase(),
                "apiAddress": member.api_address,
                "peerAddress": member.peer_address,
                "matchedIndex": index(member.matched_index),
                "lag": lag(report, member),
                "silentMilliseconds": member.silent_ms,
                "note": member.note,
                "timing": member.timing.map(|timing| json!({
                    "roundTripMicroseconds": timing.round_trip_us,
                    "syncMicroseconds": timing.sync_us,
                    "heartbeatIntervalMicroseconds": timing.heartbeat_interval_us,
                    "electionTimeoutMicroseconds": timing.election_timeout_us,
                    "leaderPriority": timing.leader_priority,
                })),
            })
        })
        .collect();
    json!({
        "clusterID": status.cluster_id,
        "leader": status.leader,
        "term": status.term,
        "lastIndex": index(status.last_index),
        "commitIndex": commit_index(status, report),
        "level": status.level,
        "changing": status.changing,
        "members": members,
    })
}
