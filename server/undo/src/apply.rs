//! Carries a plan out by ordinary requests. Each is conditional on what was read, so that a change made meanwhile is not lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_json::Value;
use api_types::apiextensions::CustomResourceDefinition;
use api_types::core::{PersistentVolume, ResourceQuota};
use api_types::meta::{DeleteOptions, ObjectMeta, OwnerReference};
use api_types::{View, typed};

use crate::api::{Api, Request};
use crate::change::{CLAIMS, Change, DEFINITIONS, Key, NAMESPACES, is_terminating, meta, meta_mut};
use crate::plan::{Action, Plan, Step, is_work, scope, work_on};
use crate::{diff, kinds};

/// Between two looks at what a controller is about to do.
const POLL: Duration = Duration::from_millis(100);

struct Run<'a> {
    cluster: &'a dyn Api,
    /// For each wait.
    timeout: Duration,
    /// New UIDs by old ones.
    successors: BTreeMap<String, String>,
    /// The old UIDs of objects that are not back yet.
    missing: BTreeSet<&'a str>,
    /// The steps that have created an object, each with its UID.
    created: Vec<(&'a Step, String)>,
    /// For each part of the history, the first revision that was not read.
    unread: BTreeMap<Key, u64>,
    /// What people have created and changed since the plan.
    later: Vec<Change>,
}

/// Carries out all steps that it can, and tells each outcome. Returns how many have failed.
pub async fn apply(cluster: &dyn Api, plan: &Plan, timeout: Duration) -> usize {
    let restored = plan.steps.iter().filter(|step| matches!(step.action, Action::Restore(_)));
    let missing = restored.map(|step| meta(&step.object).uid()).collect();
    let (successors, unread) = (plan.successors.clone(), plan.unread.clone());
    let mut run = Run { cluster, timeout, successors, missing, created: Vec::new(), unread, later: Vec::new() };
    let mut failures = 0;
    let mut report = |step: &Step, outcome: Result<String>| match outcome {
        Ok(said) if said.is_empty() => {}
        Ok(said) => cluster.tell(&format!("{:#}: {said}", step.key)),
        Err(error) => {
            failures += 1;
            cluster.tell(&format!("{:#}: FAILED: {error:#}", step.key));
        }
    };
    let (links, steps): (Vec<&Step>, Vec<&Step>) =
        plan.steps.iter().partition(|step| matches!(step.action, Action::Link(_)));
    for step in steps {
        let mut outcome = run.step(step, plan).await;
        // Nothing can be created without its namespace, and a StatefulSet would put an empty claim in a missing one's place.
        let stops = outcome.is_err()
            && matches!(step.action, Action::Restore(_))
            && [NAMESPACES, CLAIMS].iter().any(|kind| step.key.is(kind));
        if stops {
            outcome = outcome.context("the steps after this one need it, and are left out");
        }
        report(step, outcome);
        if stops {
            break;
        }
    }
    for (step, uid) in &run.created {
        report(step, run.complete(step, uid).await.map(|()| String::new()));
    }
    for step in links {
        report(step, run.step(step, plan).await);
    }
    failures
}

fn api_version(step: &Step) -> &str {
    step.object["apiVersion"].as_str().unwrap_or("v1")
}

fn path(step: &Step) -> String {
    step.key.path(api_version(step))
}

impl<'a> Run<'a> {
    async fn step(&mut self, step: &'a Step, plan: &Plan) -> Result<String> {
        let uid = meta(&step.object).uid();
        match &step.action {
            Action::Delete => {
                if let Some(why) = self.delete(step).await? {
                    return Ok(format!("left alone: {why}"));
                }
                if plan.steps.iter().any(|other| other.key == step.key && other.action != Action::Delete) {
                    self.wait(step, "it is still being deleted", &|now| now.is_none_or(|now| meta(now).uid() != uid))
                        .await?;
                }
                Ok("deleted".to_owned())
            }
            Action::Revert(edits) => {
                let mut kept = Vec::new();
                self.update(step, uid, &mut |object| kept = diff::revert(object, edits)).await?;
                Ok(if kept.is_empty() {
                    "reverted".to_owned()
                } else {
                    format!("reverted, but for {}", kept.join(", "))
                })
            }
            Action::Restore(body) => self.restore(step, body).await,
            Action::Reserve => self.reserve(step).await,
            Action::Link(owners) => {
                self.update(step, uid, &mut |object| self.add_owners(object, owners)).await?;
                Ok("linked to its owner".to_owned())
            }
        }
    }

    fn has_time(&self, begun: Duration) -> bool {
        self.cluster.now() < begun + self.timeout
    }

    /// Waits until the step's object, or its absence, satisfies a condition.
    async fn wait(
        &self,
        step: &Step,
        otherwise: &str,
        is_met: &(dyn Fn(Option<&Value>) -> bool + Sync),
    ) -> Result<Option<Value>> {
        let begun = self.cluster.now();
        loop {
            let now = self.cluster.find(&path(step)).await?;
            if is_met(now.as_ref()) {
                return Ok(now);
            }
            ensure!(self.has_time(begun), "{otherwise}");
            self.cluster.sleep(POLL).await;
        }
    }

    /// Reads, changes and writes an object, again while others write it in between.
    async fn update(&self, step: &Step, uid: &str, change: &mut (dyn FnMut(&mut Value) + Send)) -> Result<()> {
        let begun = self.cluster.now();
        loop {
            let now = self.cluster.find(&path(step)).await?.filter(|now| meta(now).uid() == uid);
            let now = now.context("it has been deleted since")?;
            let mut changed = now.clone();
            change(&mut changed);
            if changed == now {
                return Ok(());
            }
            match self.cluster.send(&path(step), Request::Update(&changed)).await {
                Err(error) if error.code == 409 && self.has_time(begun) => {}
                answer => return Ok(answer.map(drop)?),
            }
        }
    }

    /// Deletes an object, or says who has worked on it since the plan. Writes of controllers do not keep it.
    async fn delete(&mut self, step: &Step) -> Result<Option<String>> {
        let (begun, uid, scope) = (self.cluster.now(), meta(&step.object).uid(), scope(&step.key, "created"));
        let mut resource_version = meta(&step.object).resource_version().to_owned();
        loop {
            // The version was read before the history, so this has all writes that the precondition lets pass.
            let unread = self.unread.entry(scope.clone()).or_default();
            let changes = self.cluster.changes_since(&scope, *unread).await?;
            *unread = changes.last().map_or(*unread, |change| change.revision + 1);
            self.later.extend(changes.into_iter().filter(|change| is_work(change) && !change.is_deletion()));
            if let Some(why) = self.later.iter().find_map(|change| work_on(&step.key, uid, change)) {
                return Ok(Some(why));
            }
            let options = typed!(DeleteOptions {
                preconditions: { uid, resource_version },
                propagation_policy: "Background",
            });
            match self.cluster.send(&path(step), Request::Delete(options.json())).await {
                Err(error) if error.code == 409 && self.has_time(begun) => {}
                Err(error) if error.code != 404 => bail!(error),
                _ => return Ok(None),
            }
            let now = self.cluster.find(&path(step)).await?.filter(|now| meta(now).uid() == uid);
            let Some(now) = now else { return Ok(None) };
            resource_version = meta(&now).resource_version().to_owned();
        }
    }

    /// Adds those of `owners` that exist, under the UIDs that they have now.
    fn add_owners(&self, object: &mut Value, owners: &[OwnerReference]) {
        for owner in owners.iter().filter(|owner| !self.missing.contains(owner.uid())) {
            let mut owner = owner.clone();
            if let Some(uid) = self.successors.get(owner.uid()) {
                owner.set_uid(uid);
            }
            // A controller may have adopted the object.
            let clashes = |known: &OwnerReference| {
                known.uid() == owner.uid() || known.controller() == Some(true) && owner.controller() == Some(true)
            };
            if !meta(object).owner_references().iter().any(clashes) {
                meta_mut(object).owner_references_mut().push(owner);
            }
        }
    }

    async fn restore(&mut self, step: &'a Step, body: &Value) -> Result<String> {
        let (old, mut body) = (meta(&step.object), body.clone());
        self.add_owners(&mut body, old.owner_references().as_slice());
        let (client, collection) = (self.cluster, step.key.collection(api_version(step)));
        let (mut answer, mut said) = (client.send(&collection, Request::Create(&body)).await, "restored".to_owned());
        if step.key.is("services") && answer.as_ref().is_err_and(|error| error.code == 422) {
            for (service, loss) in kinds::service_fallbacks(&body) {
                if let Ok(created) = client.send(&collection, Request::Create(&service)).await {
                    (answer, said) = (Ok(created), format!("restored {loss}"));
                    break;
                }
            }
        }
        let uid = match answer {
            Err(error) if error.code == 409 => {
                let Some(other) = self.cluster.find(&path(step)).await? else { bail!(error) };
                let uid = meta(&other).uid().to_owned();
                let is_same =
                    diff::lines(&step.key, &kinds::fresh(&step.key, &other), &kinds::fresh(&step.key, &body), false)
                        .is_empty();
                // A controller creates this account as soon as the namespace is back.
                if step.key.is("serviceaccounts") && step.key.name == "default" {
                    let edit = diff::Edit { before: body, after: other };
                    self.update(step, &uid, &mut |object| drop(diff::revert(object, std::slice::from_ref(&edit))))
                        .await?;
                } else if !is_same {
                    ensure!(!is_terminating(&other), "another object of its name is being deleted");
                    self.missing.remove(old.uid());
                    self.successors.insert(old.uid().to_owned(), uid);
                    return Ok("left alone: another object has its name now".to_owned());
                }
                uid
            }
            answer => meta(&answer?).uid().to_owned(),
        };
        self.missing.remove(old.uid());
        self.successors.insert(old.uid().to_owned(), uid.clone());
        self.created.push((step, uid));
        // The API refuses custom objects, and objects under a quota, until a controller has seen these two.
        if step.key.is(DEFINITIONS) {
            let is_served =
                |now: &Value| CustomResourceDefinition::of(now).status().conditions().is_true("Established");
            self.wait(step, "it is not established", &|now| now.is_some_and(is_served)).await?;
        } else if step.key.is("resourcequotas") {
            let has_status = |now: &Value| {
                ResourceQuota::of(now).status().hard().len() == ResourceQuota::of(now).spec().hard().len()
            };
            self.wait(step, "its usage is not counted", &|now| now.is_some_and(has_status)).await?;
        }
        Ok(said)
    }

    /// Gives a restored object its owners, and its field managers, without which the next server-side apply would conflict.
    async fn complete(&self, step: &Step, uid: &str) -> Result<()> {
        let old = meta(&step.object);
        let mut change = |object: &mut Value| {
            self.add_owners(object, old.owner_references().as_slice());
            if old.managed_fields().iter().any(|entry| entry.subresource() != "status") {
                let now = meta(object).managed_fields().clone();
                meta_mut(object).remove(ObjectMeta::MANAGED_FIELDS);
                let of_status = now.iter().filter(|entry| entry.subresource() == "status");
                for entry in
                    old.managed_fields().iter().filter(|entry| entry.subresource() != "status").chain(of_status)
                {
                    meta_mut(object).managed_fields_mut().push(entry);
                }
            }
        };
        match self.update(step, uid, &mut change).await {
            // Who may create and not update has the object back all the same.
            Err(_) if old.owner_references().is_empty() => Ok(()),
            outcome => outcome.context("linking it to its owner"),
        }
    }

    /// Makes a claim's volume exist and wait for the claim. The provisioner may be deleting it at this moment.
    async fn reserve(&self, step: &Step) -> Result<String> {
        let (client, old) = (self.cluster, PersistentVolume::of(&step.object).spec().claim_ref());
        let begun = self.cluster.now();
        loop {
            let answer =
                match self.wait(step, "it is still being deleted", &|now| !now.is_some_and(is_terminating)).await? {
                    None => {
                        client
                            .send(&step.key.collection("v1"), Request::Create(&kinds::fresh(&step.key, &step.object)))
                            .await
                    }
                    Some(mut volume) => {
                        let claim = PersistentVolume::of(&volume).spec().claim_ref();
                        let is_ours = (claim.namespace(), claim.name()) == (old.namespace(), old.name())
                            && ["", old.uid()].contains(&claim.uid());
                        ensure!(
                            is_ours || claim.name().is_empty(),
                            "the claim {}/{} has it now",
                            claim.namespace(),
                            claim.name()
                        );
                        kinds::reserve_by_name(&mut volume);
                        client.send(&path(step), Request::Update(&volume)).await
                    }
                };
            match answer {
                Err(error) if [404, 409].contains(&error.code) && self.has_time(begun) => {}
                answer => return Ok(answer.map(|_| "reserved for its claim".to_owned())?),
            }
        }
    }
}
