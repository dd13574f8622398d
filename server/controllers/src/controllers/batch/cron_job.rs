//! The CronJob controller: creates a Job at each time of a schedule.
//!
//! The name and an annotation of a Job contain its scheduled time. So there is only one Job for each time, and a new leader
//! recognises a Job whose creation was not recorded in the CronJob's status.

use api_json::{Value, json};
use api_kinds::batch::cron_job::CRON_JOB;
use api_kinds::batch::job::JOB;
use api_kinds::batch::schedule::Schedule;
use api_kinds::path::{has, is_true, items, remove, set, text};
use api_kinds::time::{self, Zone};

use super::job::finished;
use crate::intent::merge_patch;
use crate::objects::Meta;
use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("cronjob-controller", wakes, reconcile).of(&CRON_JOB);

/// The annotation with the scheduled time of a Job.
const TIME: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";
/// The number of missed times from which a warning is reported, as in Kubernetes: a clock may be wrong.
const MISSED_MAX: i64 = 100;

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    if change.is(&CRON_JOB) {
        return vec![change.key.clone()];
    }
    if !change.is(&JOB) {
        return Vec::new();
    }
    let owners = change.both().filter_map(|meta| Some((meta, meta.controller()?)));
    let mut keys: Vec<Key> = owners
        .filter(|(_, owner)| owner.kind == CRON_JOB.kind)
        .map(|(meta, owner)| Key::new(&meta.namespace, &owner.name))
        .collect();
    keys.dedup();
    keys
}

/// A Job of a CronJob.
struct Child<'a> {
    meta: &'a Meta,
    object: &'a Value,
    /// The scheduled time; `None` when another client created the Job.
    time_us: Option<i64>,
    /// The condition `Complete` or `Failed`.
    end: Option<&'a Value>,
}

/// The reconciliation of a CronJob.
struct Reconciliation<'a> {
    meta: &'a Meta,
    spec: &'a Value,
    now: &'a Now,
    /// `status.active`
    active: Vec<Value>,
    /// `status.lastScheduleTime`
    last_us: Option<i64>,
    plan: Plan,
    /// Reported conditions that still last: they are not reported again.
    reported: Vec<String>,
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let (Some(object), Some(meta)) = (view.get(&CRON_JOB, key), view.meta(&CRON_JOB, key)) else {
        return Plan::default();
    };
    let old = &object["status"];
    let (active, last_us) = (items(old, "active").to_vec(), time::parse(text(old, "lastScheduleTime")));
    let mut sync = Reconciliation {
        meta,
        spec: &object["spec"],
        now,
        active,
        last_us,
        plan: Plan::default(),
        reported: Vec::new(),
    };
    let jobs = sync.jobs(view);
    let (success, events) = sync.update_active(&jobs);
    // Record the state of the Jobs before any of them is deleted.
    if !sync.write_status(old, success, events) {
        sync.delete_history(&jobs);
        if !meta.deleting {
            sync.start(view, &jobs);
        }
        sync.write_status(old, None, Vec::new());
    }
    if let Some(why) = now.refused("create") {
        sync.plan
            .intents
            .insert(0, Intent::warning(&CRON_JOB, meta, "FailedCreate", format!("Error creating job: {why}")));
    }
    sync.plan.observation = Some(now.observe(sync.reported.join("\n")));
    sync.plan
}

impl<'a> Reconciliation<'a> {
    fn jobs(&self, view: &'a View) -> Vec<Child<'a>> {
        let jobs = view.dependents(&self.meta.uid).filter(|(id, _)| std::ptr::eq(id.kind(), &JOB));
        let jobs = jobs.filter_map(|(_, key)| Some((view.meta(&JOB, key)?, view.get(&JOB, key)?)));
        let own = jobs.filter(|(meta, _)| meta.controller().is_some_and(|owner| owner.uid == self.meta.uid));
        let child = |(meta, object): (&'a std::sync::Arc<Meta>, &'a std::sync::Arc<Value>)| {
            let time_us = object["metadata"]["annotations"][TIME].as_str().and_then(time::parse);
            let time_us = time_us.filter(|time_us| meta.name == self.name_at(*time_us));
            Child { meta, object, time_us, end: finished(object) }
        };
        own.map(child).collect()
    }

    /// The name of the Job for a scheduled time, with the minutes since the Unix epoch.
    fn name_at(&self, time_us: i64) -> String {
        format!("{}-{}", self.meta.name, time_us.div_euclid(60_000_000))
    }

    fn target(&self) -> Target {
        Target::of(&CRON_JOB, &self.meta.namespace, &self.meta.name)
    }

    fn event(&self, severity: &'static str, reason: &'static str, message: String) -> Intent {
        Intent::Event {
            regarding: self.target(),
            kind: CRON_JOB.kind,
            api_version: CRON_JOB.api_version().into(),
            uid: self.meta.uid.clone(),
            severity,
            reason,
            message,
        }
    }

    /// Reports a condition that no write comes with, once while it lasts. `time_us` tells repeated conditions apart.
    fn report(&mut self, severity: &'static str, reason: &'static str, message: String, time_us: i64) {
        let line = format!("{time_us} {reason} {message}");
        let is_known = self.now.last.as_ref().is_some_and(|last| last.what.lines().any(|known| known == line));
        if !is_known {
            // At the start of a plan an event does not depend on another intent.
            self.plan.intents.insert(0, self.event(severity, reason, message));
        }
        self.reported.push(line);
    }

    /// Updates the status and reports events. Returns whether the status changes.
    fn write_status(&mut self, old: &Value, success: Option<&str>, events: Vec<Intent>) -> bool {
        let mut status = if old.is_object() { old.clone() } else { json!({}) };
        match self.active.is_empty() {
            true => drop(remove(&mut status, "active")),
            false => set(&mut status, "active", self.active.clone().into()),
        }
        if let Some(last_us) = self.last_us {
            set(&mut status, "lastScheduleTime", time::rfc3339(last_us).into());
        }
        if let Some(success) = success.filter(|success| *success > text(old, "lastSuccessfulTime")) {
            set(&mut status, "lastSuccessfulTime", success.into());
        }
        let Some(patch) = merge_patch(old, &status).filter(|patch| *patch != json!({})) else { return false };
        self.plan.push(Intent::PatchStatus {
            target: self.target(),
            at: Some(self.meta.revision),
            patch: json!({"metadata": {"uid": self.meta.uid}, "status": patch}),
        });
        self.plan.intents.extend(events);
        true
    }

    /// Adds new Jobs to the active ones and removes finished ones. Returns the last time of success, and events.
    fn update_active(&mut self, jobs: &[Child<'a>]) -> (Option<&'a str>, Vec<Intent>) {
        let mut events = Vec::new();
        let (gone, there): (Vec<Value>, Vec<Value>) = std::mem::take(&mut self.active)
            .into_iter()
            .partition(|reference| !jobs.iter().any(|job| reference["uid"] == *job.meta.uid));
        self.active = there;
        for reference in gone {
            let message = format!("Active job went missing: {}", text(&reference, "name"));
            events.push(self.event("Normal", "MissingJob", message));
        }
        for job in jobs {
            let place = self.active.iter().position(|reference| reference["uid"] == *job.meta.uid);
            self.last_us = self.last_us.max(job.time_us);
            match (place, job.end) {
                (Some(place), Some(end)) => {
                    self.active.remove(place);
                    let message = format!("Saw completed job: {}, condition: {}", job.meta.name, text(end, "type"));
                    events.push(self.event("Normal", "SawCompletedJob", message));
                }
                (None, None) if job.meta.deleting => {}
                (None, None) if job.time_us.is_some() => self.active.push(json!({
                    "kind": JOB.kind, "namespace": job.meta.namespace, "name": job.meta.name, "uid": job.meta.uid,
                    "apiVersion": JOB.api_version(), "resourceVersion": job.meta.revision.to_string(),
                })),
                (None, None) => {
                    let name = &job.meta.name;
                    let message = format!("Saw a job that the controller did not create or forgot: {name}");
                    self.report("Warning", "UnexpectedJob", message, 0);
                }
                _ => {}
            }
        }
        let completed = jobs.iter().filter(|job| job.end.is_some_and(|end| text(end, "type") == "Complete"));
        let ends = completed.map(|job| text(&job.object["status"], "completionTime")).filter(|at| !at.is_empty());
        (ends.max(), events)
    }

    /// Deletes the oldest finished Jobs above the history limits.
    fn delete_history(&mut self, jobs: &[Child<'_>]) {
        for (end, field) in [("Complete", "successfulJobsHistoryLimit"), ("Failed", "failedJobsHistoryLimit")] {
            let Some(limit) = self.spec[field].as_u64().and_then(|limit| usize::try_from(limit).ok()) else { continue };
            let has_ended = |job: &&Child<'_>| job.end.is_some_and(|condition| text(condition, "type") == end);
            let mut ended: Vec<&Child<'_>> = jobs.iter().filter(|job| !job.meta.deleting).filter(has_ended).collect();
            ended.sort_by_key(|job| {
                let started = text(&job.object["status"], "startTime");
                (started.is_empty(), started, &job.meta.name)
            });
            let excess = ended.len().saturating_sub(limit);
            for job in ended.into_iter().take(excess) {
                self.delete(job);
            }
        }
    }

    fn delete(&mut self, job: &Child<'_>) {
        let deletion =
            Deletion { uid: Some(job.meta.uid.clone()), propagation: Some("Background"), ..Deletion::default() };
        self.plan.push(Intent::Delete { target: Target::of(&JOB, &job.meta.namespace, &job.meta.name), deletion });
        let event = self.event("Normal", "SuccessfulDelete", format!("Deleted job {}", job.meta.name));
        self.plan.push(event);
        self.active.retain(|reference| reference["uid"] != *job.meta.uid);
    }

    /// Creates the Job for the last scheduled time, if there is none.
    fn start(&mut self, view: &View, jobs: &[Child<'_>]) {
        let (spec, now_us) = (self.spec, self.now.wall_us);
        let zone = match has(spec, "timeZone") {
            true => Zone::named(text(spec, "timeZone")),
            false => Some(Zone::UTC),
        };
        let Some(zone) = zone else {
            let name = text(spec, "timeZone");
            let message = format!("invalid timeZone: {name:?}: unknown time zone {name}");
            return self.report("Warning", "UnknownTimeZone", message, 0);
        };
        if is_true(spec, "suspend") {
            return;
        }
        let written = text(spec, "schedule");
        let schedule = match Schedule::parse(written) {
            Ok(schedule) => schedule,
            Err(why) => {
                let message = format!("unparseable schedule: {written:?} : {why}");
                return self.report("Warning", "UnparseableSchedule", message, 0);
            }
        };
        let since_us = self.last_us.unwrap_or(self.meta.created_us);
        let Some(first_us) = schedule.next_us(since_us, &zone) else {
            let why = "time difference between two schedules is less than 1 second";
            let message = format!("invalid schedule: {written} : {why}");
            return self.report("Warning", "InvalidSchedule", message, 0);
        };
        if first_us > now_us {
            return self.plan.again_at(first_us);
        }
        let time_us = last_until(&schedule, &zone, first_us, now_us);
        if let Some(next_us) = schedule.next_us(time_us, &zone) {
            self.plan.again_at(next_us);
        }
        let deadline_us = spec["startingDeadlineSeconds"].as_i64().map(|seconds| seconds.saturating_mul(1_000_000));
        if deadline_us.is_some_and(|deadline_us| time_us.saturating_add(deadline_us) < now_us) {
            let message = format!("Missed scheduled time to start a job: {}", time::rfc1123(time_us));
            return self.report("Warning", "MissSchedule", message, time_us);
        }
        let counted_us = deadline_us.map_or(first_us, |deadline_us| first_us.max(now_us.saturating_sub(deadline_us)));
        if missed(&schedule, &zone, counted_us, now_us) > MISSED_MAX {
            let advice = "Set or decrease .spec.startingDeadlineSeconds or check clock skew";
            self.report("Warning", "TooManyMissedTimes", format!("too many missed start times. {advice}"), time_us);
        }
        let name = self.name_at(time_us);
        if view.meta(&JOB, &Key::new(&self.meta.namespace, &name)).is_some() {
            // A Job of another client has the name.
            return;
        }
        match text(spec, "concurrencyPolicy") {
            "Forbid" if !self.active.is_empty() => {
                let why = "prior execution is running and concurrency policy is Forbid";
                let message = format!("Not starting job because {why}");
                return self.report("Normal", "JobAlreadyActive", message, time_us);
            }
            "Replace" => {
                let is_active = |job: &&Child<'_>| self.active.iter().any(|one| one["uid"] == *job.meta.uid);
                let replaced: Vec<&Child<'_>> = jobs.iter().filter(is_active).collect();
                replaced.into_iter().for_each(|job| self.delete(job));
            }
            _ => {}
        }
        self.create(&name, &time::rfc3339_in(time_us, &zone));
    }

    fn create(&mut self, name: &str, time: &str) {
        let (template, namespace) = (&self.spec["jobTemplate"], &self.meta.namespace);
        let owner = json!({
            "apiVersion": CRON_JOB.api_version(), "kind": CRON_JOB.kind, "name": self.meta.name, "uid": self.meta.uid,
            "controller": true, "blockOwnerDeletion": true,
        });
        let mut metadata = json!({"name": name, "namespace": namespace, "ownerReferences": [owner]});
        for field in ["labels", "annotations"] {
            if let Some(value) = template["metadata"].get(field) {
                metadata[field] = value.clone();
            }
        }
        metadata["annotations"][TIME] = time.into();
        let object = json!({
            "apiVersion": JOB.api_version(), "kind": JOB.kind, "metadata": metadata, "spec": template["spec"],
        });
        self.plan.push(Intent::Create { target: Target::of(&JOB, namespace, name), object });
        let event = self.event("Normal", "SuccessfulCreate", format!("Created job {name}"));
        self.plan.push(event);
    }
}

/// The last scheduled time up to now; the first one is known to be past. Searches from a point that is twice as far back in
/// each step, because there may be years of missed times.
fn last_until(schedule: &Schedule, zone: &Zone, first_us: i64, now_us: i64) -> i64 {
    if let Schedule::Every(seconds) = schedule {
        return now_us - (now_us - first_us) % (seconds * 1_000_000);
    }
    let mut back_us = 60_000_000;
    let next = |after_us: i64| schedule.next_us(after_us, zone).filter(|next_us| *next_us <= now_us);
    while back_us < now_us - first_us {
        if let Some(found_us) = next(now_us - back_us) {
            return std::iter::successors(Some(found_us), |last_us| next(*last_us)).last().unwrap_or(found_us);
        }
        back_us *= 2;
    }
    std::iter::successors(Some(first_us), |last_us| next(*last_us)).last().unwrap_or(first_us)
}

/// An estimate of the number of scheduled times in a period, from the interval between the first two, as in Kubernetes.
fn missed(schedule: &Schedule, zone: &Zone, since_us: i64, now_us: i64) -> i64 {
    let second_us =
        schedule.next_us(since_us, zone).and_then(|first_us| Some((first_us, schedule.next_us(first_us, zone)?)));
    second_us.map_or(0, |(first_us, second_us)| (now_us - since_us) / (second_us - first_us).max(1) + 1)
}
