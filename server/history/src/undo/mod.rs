//! `trireme undo`: chooses changes, reads what has happened since, shows the plan, and carries it out.

mod apply;
mod kinds;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_types::View;
use api_types::core::PersistentVolumeClaim;
use futures::future::{LocalBoxFuture, join_all};
use tokio::time::{Instant, sleep};
use trireme_admin::kubeconfig::KubeconfigArgs;
use trireme_admin::moment::{Moment, local_zone};

use self::plan::{Action, Past, Plan};
use crate::change::{CLAIMS, Change, DEFINITIONS, Key, NAMESPACES, is_terminating, meta};
use crate::cluster::{Cluster, Query};
use crate::diff;
use crate::terminal::{confirm, escaped, local_time, print, print_diff};

/// Between two readings of the history while a deletion is under way.
const PAUSE: Duration = Duration::from_millis(500);

/// `trireme undo`
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("choice").args(["what", "revision", "user"]).multiple(true).required(true))]
pub struct Args {
    #[command(flatten)]
    access: KubeconfigArgs,
    /// The object whose deletion, or else whose last change by a user, is taken back.
    #[arg(value_name = "TYPE/NAME", num_args = 0..=2)]
    what: Vec<String>,
    /// The namespace. [default: for an object, that of the kubeconfig's context; else all]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Take back the change with this revision, as `trireme history` shows it.
    #[arg(long, conflicts_with = "user")]
    revision: Option<u64>,
    /// Take back all that this user did.
    #[arg(long, requires = "since", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// With --user, from when on: 10m, 14:05, 2026-03-01T14:05:00Z, or a revision.
    #[arg(long, value_name = "MOMENT", requires = "user")]
    since: Option<Moment>,
    /// With --user, until when.
    #[arg(long, value_name = "MOMENT", requires = "user")]
    until: Option<Moment>,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
    /// How long to wait for a deletion that is still under way.
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = api_duration::flag::duration)]
    timeout: Duration,
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move { undo(&args).await.map_err(|error| escaped(&error)) })
}

async fn undo(args: &Args) -> Result<()> {
    let cluster = Cluster::connect(&args.access, concat!("trireme-undo/", env!("CARGO_PKG_VERSION")))?;
    let chosen = choose(&cluster, args).await?;
    let (first, last) = (&chosen[0], &chosen[chosen.len() - 1]);
    let (time, Change { user, key, revision, .. }) = (local_time(first.time_us, &local_zone()), first);
    let again = if chosen.len() == 1 {
        print(&format!("To undo: {user} {} {key:#} at {time} (revision {revision})", first.verb()));
        format!("--revision {revision}")
    } else {
        print(&format!("To undo: {} changes by {user} since {time}", chosen.len()));
        format!("--since {revision} --until {}", last.revision)
    };
    let mut plan = settled_plan(&cluster, &chosen, args).await?;
    note_lost_data(&cluster, &mut plan).await;
    show(&plan);
    if plan.steps.is_empty() || args.dry_run {
        return Ok(());
    }
    if !args.yes {
        confirm(&format!("Do this at {}?", cluster.address))?;
        let agreed = std::mem::replace(&mut plan, settled_plan(&cluster, &chosen, args).await?);
        let is_same =
            plan.steps.iter().map(|it| (&it.key, &it.action)).eq(agreed.steps.iter().map(|it| (&it.key, &it.action)));
        ensure!(is_same, "nothing was changed: the plan is another by now; repeat the command");
    }
    print("");
    let failures = apply::apply(&cluster, &plan, args.timeout).await;
    ensure!(
        failures == 0,
        "{failures} of {} steps have failed; to do the rest, repeat the command with {again}",
        plan.steps.len()
    );
    Ok(())
}

/// The changes to take back, the oldest first; at least one.
async fn choose(cluster: &Cluster, args: &Args) -> Result<Vec<Change>> {
    let key = match args.what.is_empty() {
        true => Key::core("", args.namespace.as_deref().unwrap_or_default(), ""),
        false => cluster.resolve("", &args.what, args.namespace.as_ref().unwrap_or(&cluster.namespace)).await?.0,
    };
    let revision = args.revision.map(Moment::Revision);
    let query = Query { key, user: args.user.clone(), since: revision.or(args.since), until: revision.or(args.until) };
    let is_of_one_object = args.user.is_none() && revision.is_none();
    ensure!(!is_of_one_object || !query.key.name.is_empty(), "name one object: {}/NAME", query.key.kind());
    let mut changes = cluster.changes(&query).await?;
    changes.retain(|change| !plan::is_noise(change));
    if is_of_one_object {
        return Ok(vec![last_change(&changes).with_context(|| format!("{:#}", query.key))?.clone()]);
    }
    ensure!(!changes.is_empty(), "the history has no such change that you may see, or it changed only a status");
    Ok(changes)
}

/// The change that the bare name of an object stands for.
fn last_change(changes: &[Change]) -> Result<&Change> {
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
        let key = &change.key;
        let scope = match change.verb() {
            "changed" => key.clone(),
            _ if key.is(NAMESPACES) => Key::core("", &key.name, ""),
            "created" if key.namespace.is_empty() && !key.is(DEFINITIONS) => key.clone(),
            _ => Key::core("", &key.namespace, ""),
        };
        scopes.entry(scope).or_insert(change.revision);
    }
    scopes
}

async fn read_past(cluster: &Cluster, chosen: &[Change]) -> Result<Past> {
    let mut log: BTreeMap<_, _> = chosen.iter().map(|it| ((it.revision, it.key.clone()), it.clone())).collect();
    let chosen_keys = log.keys().cloned().collect();
    for (key, revision) in scopes(chosen) {
        let changes =
            cluster.changes(&Query { key, since: Some(Moment::Revision(revision)), ..Query::default() }).await?;
        log.extend(changes.into_iter().map(|it| ((it.revision, it.key.clone()), it)));
    }
    let mut volumes = BTreeMap::new();
    for deletion in log.values().filter(|change| change.key.is(CLAIMS) && change.is_deletion()) {
        let name = PersistentVolumeClaim::of(&deletion.previous).spec().volume_name();
        if name.is_empty() || volumes.contains_key(name) {
            continue;
        }
        let root = Moment::Revision(deletion.revision.saturating_sub(1)).root();
        match cluster.client.get(&format!("{root}{}", Key::core("persistentvolumes", "", name).path("v1"))).await {
            Err(error) if [403, 404].contains(&error.code()) => {}
            volume => drop(volumes.insert(name.to_owned(), volume?)),
        }
    }
    Ok(Past { chosen: chosen_keys, log: log.into_values().collect(), volumes })
}

/// The plan, once the deletions that it takes back are over.
async fn settled_plan(cluster: &Cluster, chosen: &[Change], args: &Args) -> Result<Plan> {
    let (begun, mut has_told, mut checked) = (Instant::now(), false, BTreeSet::new());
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
        let Some(pending) = plan.pending.first().filter(|_| !args.dry_run) else { return Ok(plan) };
        ensure!(
            begun.elapsed() < args.timeout,
            "nothing was changed: {pending:#} is still being deleted; see its finalizers"
        );
        if !std::mem::replace(&mut has_told, true) {
            print(&format!("Waiting until {pending:#} is gone."));
        }
        sleep(PAUSE).await;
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
async fn uncollected(cluster: &Cluster, owners: &BTreeSet<(String, String)>) -> Result<Vec<Key>> {
    let namespaces: BTreeSet<&str> = owners.iter().map(|(namespace, _)| namespace.as_str()).collect();
    let uids: BTreeSet<&str> = owners.iter().map(|(_, uid)| uid.as_str()).collect();
    let (resources, mut found) = (cluster.resources("").await?, Vec::new());
    for namespace in namespaces {
        let lists =
            resources.iter().map(|resource| (resource, resource.key(namespace, ""))).filter(|(resource, key)| {
                key.namespace == namespace
                    && resource.about.verbs().contains("delete")
                    && !["events", "pods"].contains(&&*key.resource)
            });
        let lists = lists
            .map(|(resource, key)| async move { (cluster.client.get(&key.path(&resource.api_version)).await, key) });
        for (list, key) in join_all(lists).await {
            // What the user may not list, the user cannot restore.
            for item in
                list.unwrap_or_default()["items"].as_array().into_iter().flatten().filter(|item| !is_terminating(item))
            {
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
async fn note_lost_data(cluster: &Cluster, plan: &mut Plan) {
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

fn show(plan: &Plan) {
    print(if plan.steps.is_empty() { "There is nothing to do." } else { "Plan:" });
    for step in &plan.steps {
        let verb = match step.action {
            Action::Delete => "delete ",
            Action::Revert(_) => "revert ",
            Action::Restore(_) | Action::Reserve => "restore",
            Action::Link(_) => "link   ",
        };
        print(&format!("  {verb} {:#}", step.key));
        if let Action::Revert(edits) = &step.action {
            let mut reverted = step.object.clone();
            diff::revert(&mut reverted, edits);
            print_diff(&diff::lines(&step.key, &step.object, &reverted, false));
        }
    }
    if !plan.notes.is_empty() {
        print("Not undone:");
    }
    for (key, why) in &plan.notes {
        print(&format!("  {key:#}: {why}"));
    }
    if let Some(pending) = plan.pending.first() {
        print(&format!("{pending:#} is still being deleted: the plan may grow."));
    }
}
