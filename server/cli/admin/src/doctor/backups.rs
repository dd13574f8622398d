//! Checks of the backups: whether they work on every master, and how far back this machine's reach.

use trireme_operations::monitoring::cluster::ClusterReport;
use trireme_operations::monitoring::report::MasterReport;

use super::findings::Findings;

/// `own` is the name of this machine's master. Without one, the leader's location is shown.
pub(super) fn check(
    cluster: &ClusterReport,
    own: Option<&str>,
    now_s: i64,
    findings: &mut Findings,
) {
    let reports = || cluster.members.iter().filter_map(|member| member.report.as_ref());
    let Some(leader) = reports().find(|report| report.leads) else { return };
    if reports().all(|report| report.backups.is_none()) {
        return findings.problem("backups", "none are scheduled", "set backup-to on every master");
    }

    for member in &cluster.members {
        if let Some(report) = &member.report
            && (member.voter || report.backups.is_some())
            && let Some(fault) = find_fault(report, leader, now_s)
        {
            let advice = "give it a backup-to and keys that work; `journalctl -u trireme-server` there says more";
            findings.problem("backups", format!("{}: {fault}", report.name), advice);
        }
    }

    let name = own.unwrap_or(&leader.name);
    let Some(master) =
        reports().find(|report| report.name == name && (report.ready || report.leads))
    else {
        return findings.skip("backups", format!("{name} does not serve, so it writes none"));
    };
    let Some(backups) = &master.backups else {
        return findings.skip("backups", format!("{name} makes none"));
    };

    let place = &backups.place;
    let is_written_by_leader = master.leads || place.contains("://");
    let writer = if is_written_by_leader {
        Some(leader)
    } else {
        reports().find(|report| backups.writer == report.name)
    };
    match writer.and_then(|writer| Some((&writer.name, writer.backups.as_ref()?))) {
        Some((writer, written)) => {
            findings.pass(
                "backups",
                format!(
                    "{} in {place}, written by {writer}; {}",
                    written.kept,
                    written.restorable()
                ),
            );
        }
        None => {
            findings.skip("backups", format!("no master is known to write to {place} on {name}"))
        }
    }
}

fn find_fault(master: &MasterReport, leader: &MasterReport, now_s: i64) -> Option<String> {
    let Some(backups) = &master.backups else { return Some("it makes none".to_owned()) };
    let place = &backups.place;
    if !backups.failing.is_empty() {
        let reach = if master.writes_backups() {
            format!("; {}", backups.restorable())
        } else {
            String::new()
        };
        return Some(format!("they fail: {}{reach}", backups.failing));
    }

    let age_s = master.uptime_s.min(now_s.unsigned_abs().saturating_sub(backups.last_s));
    if master.writes_backups() && age_s > 2 * backups.every_s {
        return Some(format!("the last one in {place} is overdue"));
    }

    // Only the leader writes to a bucket, so one that not all masters have goes stale.
    let of_leader = &leader.backups.as_ref()?.place;
    let differs = place != of_leader && (place.contains("://") || of_leader.contains("://"));
    differs.then(|| format!("it writes to {place}, and the leader to {of_leader}"))
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_follower_is_judged_by_its_own_location() {
        let leader =
            json!({"name": "m1", "leads": true, "backups": {"place": "/b", "restorableS": 60}});
        for (backups, problems, expected) in [
            (
                json!({"place": "/b", "writer": "m1"}),
                0,
                "m1; restorable up to 1970-01-01T00:01:00Z",
            ),
            (json!({"place": "/b", "writer": "m2", "everyS": 60}), 0, "m2; nothing is restorable"),
            (json!({"place": "/b", "writer": "m2", "everyS": 1}), 1, "overdue"),
            (json!({"place": "/b"}), 0, "no master is known"),
            (json!({"place": "/b", "failing": "403"}), 1, "403"),
            (json!({"place": "s3://b/"}), 1, "it writes to s3://b/"),
            (json!(null), 1, "it makes none"),
        ] {
            let follower = json!({"name": "m2", "ready": true, "uptimeS": 60, "backups": backups});
            let cluster = json!({"members": [{"voter": true, "report": leader.clone()}, {"voter": true, "report": follower}]});
            let mut findings = Findings::default();
            check(&api_json::from_value(cluster).unwrap(), Some("m2"), 60, &mut findings);
            assert!(
                findings.problems() == problems && findings.to_string().contains(expected),
                "{findings}"
            );
        }
    }
}
