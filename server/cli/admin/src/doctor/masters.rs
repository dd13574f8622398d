//! Checks of the masters: quorum, store, keys, certificates, backups, ports and clocks.

use api_kube::Options;
use futures::future::join_all;
use trireme_operations::monitoring::cluster::{self, ClusterReport, MemberReport};
use trireme_operations::monitoring::comparison;
use trireme_operations::monitoring::other_clusters::{ClusterRelation, OtherCluster};
use trireme_operations::monitoring::outage::{Outage, Presence};
use trireme_operations::monitoring::report::MasterReport;
use trireme_process::clock::now_us;

use super::access::{connect, get_from};
use super::findings::Findings;

/// Certificates are renewed when a third of their time is left, so with a tenth the renewal has
/// failed.
const CERTIFICATE_PERCENT_MIN: i64 = 10;
/// NTP keeps clocks within milliseconds. Leases and tokens suffer from seconds.
pub const SKEW_MAX_MS: i64 = 2000;

/// The checks that need only the masters' own reports.
pub fn check(cluster: &ClusterReport, now_s: i64, findings: &mut Findings) {
    let reports: Vec<_> =
        cluster.members.iter().filter_map(|member| member.report.as_ref()).collect();
    for report in &reports {
        for other in &report.other_clusters {
            report_other_cluster(&report.name, other, findings);
        }
    }
    if let Some(outage) = Outage::of(cluster) {
        for member in outage.members {
            findings.note("quorum", format!("{} {}", member.name, outage.describe(member)));
        }
        return findings.problem("quorum", outage.summary(), outage.next_step());
    }

    for member in &cluster.members {
        if !member.report.as_ref().is_some_and(|report| report.ready) {
            report_unready(member, findings);
        }
    }
    let voters = cluster.members.iter().filter(|member| member.voter).count();
    let Some(leader) = reports.iter().find(|report| report.leads) else {
        return findings.problem(
            "quorum",
            "the leader is heard, but accepts no connection",
            "if this lasts, open its ports to the other masters",
        );
    };
    findings.pass(
        "quorum",
        format!(
            "{} leads; voters: {voters}, of which {} may fail",
            leader.name,
            voters.saturating_sub(1) / 2
        ),
    );

    check_store(&reports, leader, findings);
    for report in &reports {
        check_keys(report, leader, findings);
        check_certificates(report, now_s, findings);
    }
    findings.pass("certificates", "none expires soon");
    check_settings(cluster, findings);
    check_levels(&reports, findings);
}

/// A `level` that was set for a downgrade is easily forgotten, and holds back the whole cluster.
fn check_levels(reports: &[&MasterReport], findings: &mut Findings) {
    for report in reports.iter().filter(|report| report.has_lowered_level()) {
        let MasterReport { name, level, .. } = report;
        findings.problem(
            "level",
            format!("the setting `level` of {name} holds the cluster at feature level {level}"),
            "unless a downgrade is next, remove it; on an installed master: trireme install --unset level",
        );
    }
}

fn check_store(reports: &[&MasterReport], leader: &MasterReport, findings: &mut Findings) {
    if let Some(full) = reports.iter().find(|report| report.is_store_full) {
        let text = format!(
            "it has reached the memory budget of {}, and refuses writes that grow it",
            full.name
        );
        findings.problem(
            "store",
            text,
            "delete objects, or give the masters more memory: docs/operate/full-store.md",
        );
    }
    if let Some(why) = &leader.write_refusal {
        findings.problem("store", format!("it refuses writes: {why}"), "read the leader's log");
    }
}

fn check_keys(report: &MasterReport, leader: &MasterReport, findings: &mut Findings) {
    let name = &report.name;
    if report.keyring != leader.keyring {
        findings.problem(
            "keys",
            format!("{name} has a different secrets.key than the leader"),
            "repeat an interrupted `trireme keys` command; otherwise copy the leader's secrets.key to it, and restart it",
        );
    }
    if let Some(error) = &report.kms_error {
        findings.problem(
            "keys",
            format!("{name}: {error}"),
            "fix this before that master restarts",
        );
    } else if report.encryption != leader.encryption {
        let text = format!(
            "{name} encrypts {:?}, and the leader {:?}",
            report.encryption, leader.encryption
        );
        findings.problem("keys", text, "give all masters the same --encryption-provider-config");
    }
}

fn check_certificates(report: &MasterReport, now_s: i64, findings: &mut Findings) {
    for certificate in &report.certificates {
        let left_s = certificate.not_after - now_s;
        let lifetime_s = certificate.not_after - certificate.not_before;
        if left_s * 100 >= lifetime_s * CERTIFICATE_PERCENT_MIN {
            continue;
        }

        let text = format!(
            "{}.crt of {} expires in {} days",
            certificate.name,
            report.name,
            left_s / 86_400
        );
        let advice = match certificate.name.as_str() {
            "ca" => "run `trireme certs rotate-ca`",
            _ => "a master with ca.key renews its own; else copy ca.key to it from another master",
        };
        findings.problem("certificates", text, advice);
    }
}

fn check_settings(cluster: &ClusterReport, findings: &mut Findings) {
    for difference in comparison::differences(cluster) {
        let advice = format!(
            "give all masters the same value; on installed ones: trireme config set {}=VALUE",
            difference.key
        );
        findings.problem("settings", difference.to_string(), advice);
    }
    let compared: Vec<&str> = comparison::comparable(cluster).into_keys().collect();
    if compared.len() > 1 {
        findings.pass("settings", format!("the same on {}", compared.join(", ")));
    }
}

/// A member that does not serve, while others do.
fn report_unready(member: &MemberReport, findings: &mut Findings) {
    let MemberReport { name, peer_address, api_address, .. } = member;
    let advice = match Presence::of(member) {
        Presence::Running => {
            "open the peer ports between it and the leader in both directions, and read its log".to_owned()
        }
        Presence::NoData => {
            "it rejoins by itself, unless the cluster was recovered (docs/operate/lost-quorum.md); its log says why not"
                .to_owned()
        }
        Presence::Silent => format!(
            "start it, and open {peer_address} and {api_address} to the other masters. If it is gone for good: docs/operate/lost-master.md"
        ),
    };
    let why =
        member.error.as_deref().unwrap_or("it is not connected with the leader, or is catching up");
    findings.problem("quorum", format!("{name} does not serve: {why}"), advice);
}

fn report_other_cluster(master: &str, other: &OtherCluster, findings: &mut Findings) {
    let what = match other.relation {
        ClusterRelation::Successor => "a cluster that was restored or recovered from its own",
        ClusterRelation::Ancestor => "the cluster that its own has replaced",
        ClusterRelation::Other => "another cluster with the same CA",
    };
    findings.problem(
        "lineage",
        format!("{master} has heard of {what}, from {}", other.source),
        "decide which cluster stays, and run `systemctl disable --now trireme-server` on the masters of the other. \
         Nodes that have moved to a restored cluster return only after `trireme agent --reset-lineage`",
    );
}

/// What this machine has found when it asked one master.
struct MasterProbe<'a> {
    member: &'a MemberReport,
    /// Whether the master's members lack the master that has given the cluster's report.
    is_apart: bool,
    /// How far the master's clock is ahead. `None` if its API has not answered.
    skew_ms: Option<i64>,
    is_peer_port_open: bool,
}

async fn probe<'a>(
    cluster: &ClusterReport,
    member: &'a MemberReport,
    access: &Options,
) -> MasterProbe<'a> {
    let before_ms = now_us() / 1000;
    let answer = get_from(&member.api_address, access, cluster::PATH).await;
    let report = answer.ok().and_then(|answer| api_json::from_value::<ClusterReport>(answer).ok());
    let after_ms = before_ms.max(now_us() / 1000);

    let is_apart = report.as_ref().is_some_and(|report| {
        cluster.asked != 0
            && !report.members.is_empty()
            && report.members.iter().all(|other| other.id != cluster.asked)
    });
    // The master has read its clock at some moment of the call.
    let skew_ms = report.map(|report| report.at_ms - report.at_ms.clamp(before_ms, after_ms));
    let is_peer_port_open = connect(&member.peer_address).await.is_ok();
    MasterProbe { member, is_apart, skew_ms, is_peer_port_open }
}

/// Asks each master from this machine.
pub async fn check_from_here(cluster: &ClusterReport, access: &Options, findings: &mut Findings) {
    let running = cluster.members.iter().filter(|member| member.report.is_some());
    let probes = join_all(running.map(|member| probe(cluster, member, access))).await;

    for MasterProbe { member, is_apart, skew_ms, is_peer_port_open } in probes {
        if is_apart {
            let name = &member.name;
            let advice =
                format!("run `trireme doctor` on {name}, and send no clients to it meanwhile");
            findings.problem(
                "quorum",
                format!(
                    "{name} has other members: it may have restarted empty, as a second cluster"
                ),
                advice,
            );
        }

        for (address, is_open) in
            [(&member.api_address, skew_ms.is_some()), (&member.peer_address, is_peer_port_open)]
        {
            if !is_open {
                let text = format!("{address} of {} is unreachable from here", member.name);
                findings.problem("ports", text, "open it in the firewall");
            }
        }

        if let Some(skew_ms) = skew_ms.filter(|skew_ms| skew_ms.abs() > SKEW_MAX_MS) {
            let text = format!(
                "the clock of {} differs from this machine's by {} s",
                member.name,
                skew_ms / 1000
            );
            findings.problem("clocks", text, "timedatectl set-ntp true, on both");
        }
    }

    findings.pass("ports", "all running masters are reachable from here");
    findings.pass("clocks", "all running masters agree with this machine");
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn each_fault_in_a_report_is_one_problem() {
        let healthy = json!({"members": [{"name": "m1", "voter": true, "report": {
            "name": "m1", "ready": true, "leads": true, "hearsQuorum": true, "uptimeS": 900,
            "level": 13, "highestLevel": 13,
            "certificates": [{"name": "peer", "notBefore": 0, "notAfter": 2000}],
            "backups": {"place": "/b", "everyS": 100, "lastS": 950},
        }}]});
        for (field, value, expected) in [
            ("term", json!(1), None),
            ("leads", json!(false), Some("the leader is heard, but accepts no connection")),
            ("hearsQuorum", json!(false), Some("no master leads")),
            ("ready", json!(false), Some("m1 does not serve")),
            ("level", json!(12), Some("`level` of m1 holds the cluster at feature level 12")),
            ("isStoreFull", json!(true), Some("the memory budget of m1")),
            ("writeRefusal", json!("disks are full"), Some("it refuses writes: disks are full")),
            (
                "otherClusters",
                json!([{"relation": "successor", "source": "n1"}]),
                Some("was restored or recovered"),
            ),
            ("backups", json!(null), Some("none are scheduled")),
            ("backups", json!({"everyS": 100, "lastS": 700}), Some("is overdue")),
            (
                "backups",
                json!({"everyS": 100, "lastS": 950, "failing": "full"}),
                Some("they fail: full"),
            ),
            (
                "certificates",
                json!([{"name": "peer", "notBefore": 0, "notAfter": 1050}]),
                Some("peer.crt of m1 expires"),
            ),
        ] {
            let (mut report, mut findings) = (healthy.clone(), Findings::default());
            report["members"][0]["report"][field] = value;
            let cluster = api_json::from_value(report).unwrap();
            check(&cluster, 1000, &mut findings);
            crate::doctor::backups::check(&cluster, None, 1000, &mut findings);
            assert_eq!(findings.problems(), usize::from(expected.is_some()), "{findings}");
            assert!(findings.to_string().contains(expected.unwrap_or("m1 leads")), "{findings}");
        }
    }
}
