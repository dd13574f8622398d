//! The survey before an undo: reads what has happened since the chosen changes, until the deletions among them are over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_types::View;
use api_types::core::PersistentVolumeClaim;
use futures::future::join_all;

use crate::api::{Api, Request};
use crate::change::{CLAIMS, Change, Key, NAMESPACES, is_terminating, meta};
use crate::kinds;
use crate::plan::{self, Action, Past, Plan};

/// Between two readings of the history while a deletion is under way.
const PAUSE: Duration = Duration::from_millis(500);

/// The change that the bare name of an object stands for.
///
/// # Errors
/// When it has none that an undo takes back by that name.
pub fn last_change(changes: &[Change]) -> Result<&Change> {
    let deletion = changes.iter().rfind(|change| change.is_deletion());
    if let Some(deletion) = deletion.filter(|deletion| changes.last().is_some_and(|last| last.uid == deletion.uid)) {
        if let Some(owner) = meta(&deletion.previous).owner_references().first().filter(|_| deletion.is_by_system()) {
            bail!(
                "a controller has deleted it: undo the change of its owner {}/{}",
                owner.kind().to_lowercase(),
                owner.name()
            );
        }
        return Ok(deletion);
    }
    let last = changes.iter().rfind(|change| change.is_creation() || !change.is_by_system());
    let last = last.context("the history has no change by a user that you may see")?;
    // A command that is repeated must not delete what it has restored.
    if last.is_creation() {
        let earlier = deletion.map(|it| format!("; --revision {} undoes its earlier deletion", it.revision));
        bail!(
            "its last change is its creation, which --revision {} undoes by deleting it{}",
            last.revision,
            earlier.unwrap_or_default()
        );
    }
    Ok(last)
}

/// The parts of the history that the chosen changes may have affected, each with the revision from which it is needed.
fn scopes(chosen: &[Change]) -> BTreeMap<Key, u64> {
    let mut scopes = BTreeMap::new();
    for change in chosen {
        scopes.entry(plan::scope(&change.key, change.verb())).or_insert(change.revision);
    }
    scopes
}

async fn read_past(cluster: &dyn Api, chosen: &[Change]) -> Result<Past> {
    let mut log: BTreeMap<_, _> = chosen.iter().map(|it| ((it.revision, it.key.clone()), it.clone())).collect();
    let chosen_keys = log.keys().cloned().collect();
    let mut unread = scopes(chosen);
    for (key, revision) in &mut unread {
        let changes = cluster.changes_since(key, *revision).await?;
        *revision = changes.last().map_or(*revision, |change| change.revision + 1);
        log.extend(changes.into_iter().map(|it| ((it.revision, it.key.clone()), it)));
    }
    let mut volumes = BTreeMap::new();
    for deletion in log.values().filter(|change| change.key.is(CLAIMS) && change.is_deletion()) {
        let name = PersistentVolumeClaim::of(&deletion.previous).spec().volume_name();
        if name.is_empty() || volumes.contains_key(name) {
            continue;
        }
        let root = format!("/trireme/at/{}", deletion.revision.saturating_sub(1));
        match cluster
            .send(&format!("{root}{}", Key::core("persistentvolumes", "", name).path("v1")), Request::Get)
            .await
        {
            Err(error) if [403, 404].contains(&error.code) => {}
            volume => drop(volumes.insert(name.to_owned(), volume?)),
        }
    }
    Ok(Past { chosen: chosen_keys, log: log.into_values().collect(), volumes, unread })
}

/// The plan, once the deletions that it takes back are over; without a `timeout`, the plan as far as they are now.
///
/// # Errors
/// When a request fails, or a deletion outlasts the timeout.
pub async fn settled_plan(cluster: &dyn Api, chosen: &[Change], timeout: Option<Duration>) -> Result<Plan> {
    let (begun, mut has_told, mut checked) = (cluster.now(), false, BTreeSet::new());
    loop {
        let mut plan = plan::plan(&read_past(cluster, chosen).await?);
        let owners = owners_to_check(&plan);
        if plan.pending.is_empty() && !owners.is_subset(&checked) {
            plan.pending = uncollected(cluster, &owners).await?;
            if plan.pending.is_empty() {
                // What was collected until now is in the next reading of the history.
                checked = owners;
                continue;
            }
        }
        let Some((pending, timeout)) = plan.pending.first().zip(timeout) else { return Ok(plan) };
        ensure!(
            cluster.now() < begun + timeout,
            "nothing was changed: {pending:#} is still being deleted; see its finalizers"
        );
        if !std::mem::replace(&mut has_told, true) {
            cluster.tell(&format!("Waiting until {pending:#} is gone."));
        }
        cluster.sleep(PAUSE).await;
    }
}

/// The namespace and UID of restored objects that may still have dependents. A deleted namespace has none.
fn owners_to_check(plan: &Plan) -> BTreeSet<(String, String)> {
    let restored = || plan.steps.iter().filter(|step| matches!(step.action, Action::Restore(_)));
    let namespaces: BTreeSet<_> =
        restored().filter(|step| step.key.is(NAMESPACES)).map(|step| &step.key.name).collect();
    let others = restored().filter(|step| !step.key.is(NAMESPACES) && !namespaces.contains(&step.key.namespace));
    others.map(|step| (step.key.namespace.clone(), meta(&step.object).uid().to_owned())).collect()
}

/// The dependents of deleted objects that the garbage collector has not reached. They are not in the history yet.
async fn uncollected(cluster: &dyn Api, owners: &BTreeSet<(String, String)>) -> Result<Vec<Key>> {
    let namespaces: BTreeSet<&str> = owners.iter().map(|(namespace, _)| namespace.as_str()).collect();
    let uids: BTreeSet<&str> = owners.iter().map(|(_, uid)| uid.as_str()).collect();
    let mut found = Vec::new();
    for namespace in namespaces {
        let mut collections = cluster.collections(namespace).await?;
        collections.retain(|(key, _)| !["events", "pods"].contains(&&*key.resource));
        let paths: Vec<String> = collections.iter().map(|(key, api_version)| key.path(api_version)).collect();
        let lists: Vec<_> = paths.iter().map(|path| cluster.send(path, Request::Get)).collect();
        for (list, (key, _)) in join_all(lists).await.into_iter().zip(collections) {
            let list = match list {
                // What the user may not list, the user cannot restore. A conversion webhook that is down gives 500.
                Err(error) if [403, 404, 405, 500].contains(&error.code) => continue,
                list => list.with_context(|| format!("listing {}", key.kind()))?,
            };
            for item in list["items"].as_array().into_iter().flatten().filter(|item| !is_terminating(item)) {
                let about = meta(item);
                if about.owner_references().iter().any(|owner| uids.contains(owner.uid())) {
                    found.push(Key {
                        namespace: about.namespace().to_owned(),
                        name: about.name().to_owned(),
                        ..key.clone()
                    });
                }
            }
        }
    }
    Ok(found)
}

/// Notes the local volumes whose node has removed the data. A node names those that it still has in its annotations.
pub async fn note_lost_data(cluster: &dyn Api, plan: &mut Plan) {
    for step in plan.steps.iter().filter(|step| step.key.is("persistentvolumes") && step.action != Action::Delete) {
        let Some(name) = kinds::node_of_volume(&step.object) else { continue };
        // In this order: the annotation is written before the volume goes.
        let Ok(None) = cluster.find(&step.key.path("v1")).await else { continue };
        let why = match cluster.find(&Key::core("nodes", "", name).path("v1")).await {
            Ok(None) => format!("its node {name} is gone"),
            Ok(Some(node)) => {
                let has = |annotation: &str| meta(&node).annotations().contains_key(annotation);
                if !has("trireme.io/local-volumes") || has(&format!("released.trireme.io/{}", step.key.name)) {
                    continue;
                }
                format!("{name} no longer has its data; it comes back empty")
            }
            Err(_) => continue,
        };
        plan.notes.push((step.key.clone(), why));
    }
}
