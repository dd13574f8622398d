//! Checks of the backups: how far the leader's reach, and whether every other master could continue them.

use trireme_operations::monitoring::report::MasterReport;

use super::findings::Findings;

/// `followers` are the other voters.
pub(super) fn check(leader: &MasterReport, followers: &[&MasterReport], now_s: i64, findings: &mut Findings) {
    let Some(backups) = &leader.backups else {
        return findings.problem("backups", "none are scheduled", "set backup-to on every master");
    };
    let place = &backups.place;
    let advice = "`journalctl -u trireme-server` on the leader says why";
    if !backups.failing.is_empty() {
        findings.problem("backups", format!("they fail: {}; {}", backups.failing, backups.restorable()), advice);
    } else if leader.uptime_s.min(now_s.unsigned_abs().saturating_sub(backups.last_s)) > 2 * backups.every_s {
        findings.problem("backups", format!("the last one in {place} is overdue"), advice);
    }

    for follower in followers {
        let fault = match &follower.backups {
            None => "it makes none while it leads".to_owned(),
            Some(own) if !own.failing.is_empty() => own.failing.clone(),
            // Directories may have different paths, and be the same.
            Some(own) if own.place != *place && (own.place.contains("://") || place.contains("://")) => {
                format!("it writes to {}, and the leader to {place}", own.place)
            }
            Some(_) => continue,
        };
        findings.problem(
            "backups",
            format!("{}: {fault}", follower.name),
            "give all masters the same backup-to, and keys that work",
        );
    }
    findings.otherwise("backups", format!("{} in {place}; {}", backups.kept, backups.restorable()));
}

#[cfg(test)]
mod tests {
    use api_json::{Value, json};

    use super::*;

    #[test]
    fn a_follower_that_could_not_continue_is_a_problem() {
        let report = |backups: Value| -> MasterReport { api_json::from_value(json!({"backups": backups})).unwrap() };
        let leader = report(json!({"place": "s3://b/", "restorableS": 60}));
        for (follower, problems, expected) in [
            (json!({"place": "s3://b/"}), 0, "restorable up to 1970-01-01T00:01:00Z"),
            (json!({"place": "s3://b/", "failing": "403"}), 1, "403"),
            (json!({"place": "/b"}), 1, "it writes to /b"),
            (json!(null), 1, "it makes none"),
        ] {
            let mut findings = Findings::default();
            check(&leader, &[&report(follower)], 60, &mut findings);
            assert!(findings.problems() == problems && findings.to_string().contains(expected), "{findings}");
        }
    }
}
