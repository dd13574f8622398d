//! `trireme undo`: chooses changes, shows the plan, and converges on the state before them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_json::json;
use clap::builder::NonEmptyStringValueParser;
use futures::future::LocalBoxFuture;
use trireme_admin::kubeconfig::KubeconfigArgs;
use trireme_admin::moment::{Moment, local_zone};
use trireme_process::clock::now_us;
use trireme_process::shutdown;
use trireme_undo::api::{Api, Request, Resource};
use trireme_undo::change::{Change, Key, NAMESPACES, is_alive, is_terminating, meta, quoted};
use trireme_undo::{Choice, Note, Undo, last_change, other_candidate};

use crate::cluster::{Cluster, Extent, Query};
use crate::history::lacks_history_verb;
use crate::report::{print_differences, print_notes, print_plan};
use crate::terminal::{confirm, escaped, local_time, print};

/// A new cluster begins its history within this time, even on a slow machine.
const STARTUP_US: i64 = 60_000_000;

/// A new cluster writes its default objects up to about this revision, so a smaller number is
/// hardly meant as one.
const FIRST_USER_REVISION: u64 = 150;
/// A number up to this may be a time of day without its colon.
const LAST_CLOCK_NUMBER: u64 = 2359;
/// Such a number counts as a revision if it reaches back no further than this.
const RECENT_US: i64 = 3_600_000_000;

/// `trireme undo`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The exit status is 0 only if the result was verified. Repeat an undo to finish it."
)]
#[command(group = clap::ArgGroup::new("choice").args(["what", "revision", "user", "to"]).multiple(true).required(true))]
pub struct Args {
    #[command(flatten)]
    access: KubeconfigArgs,
    /// Objects whose deletion, or last change by a user, to undo.
    #[arg(value_name = "TYPE/NAME")]
    what: Vec<String>,
    /// The namespace. [default: for an object, that of the kubeconfig's context; else all]
    #[arg(long, short, value_parser = NonEmptyStringValueParser::new())]
    namespace: Option<String>,
    /// Revert the objects, or the whole namespace, to this moment: 10m, 14:05,
    /// 2026-03-01T14:05:00Z, or a revision.
    #[arg(long, value_name = "MOMENT", conflicts_with_all = ["revision", "user", "since", "until"])]
    to: Option<Moment>,
    /// Undo this revision from `trireme history`. Repeatable.
    #[arg(long, conflicts_with_all = ["user", "since", "until"])]
    revision: Vec<u64>,
    /// Undo all changes by this user, except undos.
    #[arg(long, requires = "since", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// With --user, start of the period: 10m, 14:05, 2026-03-01T14:05:00Z, or a revision.
    #[arg(long, value_name = "MOMENT", requires = "user")]
    since: Option<Moment>,
    /// With --user, end of the period.
    #[arg(long, value_name = "MOMENT", requires = "user")]
    until: Option<Moment>,
    /// Types or objects to leave unchanged.
    #[arg(long, value_name = "TYPE[/NAME]", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Remove operators' finalizers from deleted objects, so that they can be restored. Their
    /// cleanup is skipped.
    #[arg(long)]
    remove_finalizers: bool,
    /// Restore objects even if their namespace was recreated.
    #[arg(long)]
    into_newer_namespace: bool,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    /// How long to wait without progress, such as for a pending deletion.
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = api_duration::flag::duration)]
    timeout: Duration,
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move { Box::pin(undo(&args)).await.map_err(|error| escaped(&error)) })
}

async fn undo(args: &Args) -> Result<()> {
    let cluster =
        Cluster::connect(&args.access, concat!("trireme-undo/", env!("CARGO_PKG_VERSION")))?;
    let mut excluded = Vec::new();
    for word in args.exclude.chunks(1) {
        excluded.extend(cluster.resolve("", word, "").await?.into_iter().map(|(key, _)| key));
    }

    let (mut purges, changes): (Vec<_>, Vec<_>) =
        choose(&cluster, args).await?.into_iter().partition(|change| change.is_purge);
    purges.retain(|purge| {
        !purge.key.is("pods") && !excluded.iter().any(|key| key.covers(&purge.key))
    });
    check_ambiguous_number(args, &changes)?;
    let retry_advice = announce(args, &changes);
    if args.to.is_some() || changes.iter().any(Change::is_deletion) {
        warn_of_excluded(&cluster).await?;
    }
    if args.to.is_some() || args.user.is_some() || changes.iter().any(Change::is_deletion) {
        warn_of_hidden_secrets(&cluster, &changes).await;
    }

    let choice = Choice {
        changes,
        is_exact: args.to.is_some(),
        excluded,
        caller: caller(&cluster).await?,
        removes_finalizers: args.remove_finalizers,
        accepts_newer_namespace: args.into_newer_namespace,
    };
    check_purges(args, purges)?;

    let mut undo = Undo::new(&cluster, choice);
    let plan = undo.plan().await?;
    print_plan(&plan, args.dry_run);
    if args.dry_run || !args.yes || !plan.has_work() {
        print_notes("Held:", &plan.held);
        print_differences(&plan);
        if !plan.has_work() && plan.problems.is_empty() {
            print("There is nothing to do.");
            return Ok(());
        }
        if args.dry_run {
            return Ok(());
        }
        ensure!(plan.has_work(), "nothing was changed, see above");
        confirm(&format!("Do this at {}?", cluster.address))?;
    }

    let mut stop = shutdown::on_signal()?;
    let result = tokio::select! {
        result = Box::pin(undo.converge(args.timeout)) => {
            result.with_context(|| format!("the undo is not finished ({retry_advice})"))?
        }
        () = shutdown::requested(&mut stop) => bail!("the undo was interrupted; {retry_advice}"),
    };
    print_differences(&result);
    ensure!(result.problems.is_empty(), "the undo is not complete, see above; {retry_advice}");
    print("Done, and checked.");
    Ok(())
}

/// Refuses `10` for `10m` and `1405` for `14:05`. As revisions they would undo far too much.
fn check_ambiguous_number(args: &Args, changes: &[Change]) -> Result<()> {
    let (Some(Moment::Revision(number)), Some(first)) = (args.to.or(args.since), changes.first())
    else {
        return Ok(());
    };

    // `--to` names the revision before the first change, and `--since` that change itself.
    let exact = if args.to.is_some() { first.revision - 1 } else { first.revision };
    let is_old = now_us() - first.time_us > RECENT_US;
    let is_doubtful = number < FIRST_USER_REVISION || number <= LAST_CLOCK_NUMBER && is_old;
    ensure!(
        number == exact || !is_doubtful,
        "{number} is ambiguous: write minutes as 10m and a time as 14:05; to undo everything since {}, give the revision {exact}",
        local_time(first.time_us, &local_zone())
    );
    Ok(())
}

/// A moment cannot be reached without the purged changes. For a user's undo they may be anybody's.
fn check_purges(args: &Args, purges: Vec<Change>) -> Result<()> {
    let notes: Vec<Note> =
        purges.into_iter().map(|purge| (purge.key, "its history is purged".to_owned())).collect();
    print_notes("Warning: changes of these objects cannot be undone:", &notes);
    ensure!(
        notes.is_empty() || args.to.is_none(),
        "nothing was changed; leave those objects out with --exclude"
    );
    Ok(())
}

/// Names the resources of `--history-exclude`, whose objects may have gone with a namespace or an
/// owner.
async fn warn_of_excluded(cluster: &Cluster) -> Result<()> {
    let page = cluster.get("/trireme/v1/history?until=0").await?;
    let mut names: Vec<&str> = page["excluded"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|name| name.as_str())
        .collect();
    // No undo restores these.
    names.retain(|name| {
        !["events", "events.events.k8s.io", "leases.coordination.k8s.io"].contains(name)
    });
    if !names.is_empty() {
        print(&format!(
            "Warning: no history is kept of {}, so none of them is restored.",
            names.join(", ")
        ));
    }
    Ok(())
}

/// Names the namespaces whose past Secrets the user may not see. A role with the verb `*` shows all
/// else, so its holder would expect them back.
async fn warn_of_hidden_secrets(cluster: &Cluster, changes: &[Change]) {
    if !lacks_history_verb(cluster, "", "", "secrets").await {
        return;
    }
    let namespaces: BTreeSet<&str> = changes.iter().map(|change| &*change.key.namespace).collect();
    for namespace in namespaces {
        if !namespace.is_empty() && lacks_history_verb(cluster, namespace, "", "secrets").await {
            print(&format!(
                "Warning: no Secret in {namespace} is restored: that needs a role with the verb \"history\" by name."
            ));
        }
    }
}

/// Prints what is undone. Returns advice that chooses the same again: `10m` is another moment each
/// time.
fn announce(args: &Args, changes: &[Change]) -> String {
    let (Some(first), Some(last)) = (changes.first(), changes.last()) else {
        return "repeat the command".to_owned();
    };

    let zone = local_zone();
    let span = format!("since {} (revision {})", local_time(first.time_us, &zone), first.revision);
    let flags = if args.to.is_some() {
        print(&format!("To undo: all changes {span}"));
        format!("--to {}", first.revision - 1)
    } else if args.user.is_some() {
        print(&format!("To undo: {} changes by {} {span}", changes.len(), first.user));
        format!("--since {} --until {}", first.revision, last.revision)
    } else {
        for change @ Change { user, key, revision, time_us, .. } in changes {
            print(&format!(
                "To undo: {user} {} {key:#} at {} (revision {revision})",
                change.verb(),
                local_time(*time_us, &zone)
            ));
        }
        changes
            .iter()
            .map(|change| format!("--revision {}", change.revision))
            .collect::<Vec<_>>()
            .join(" ")
    };
    format!("to do the rest, repeat the command with {flags}")
}

/// The user's name; empty if the API refuses to tell it.
async fn caller(cluster: &Cluster) -> Result<String> {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    match cluster.send(path, Request::Create(&review)).await {
        // The accident may be a webhook that refuses everything, or the loss of the role that
        // allows this.
        Err(error) if error.code != 0 => Ok(String::new()),
        answer => {
            Ok(answer?["status"]["userInfo"]["username"].as_str().unwrap_or_default().to_owned())
        }
    }
}

/// The changes to undo, oldest first, and the purges that may hide others.
async fn choose(cluster: &Cluster, args: &Args) -> Result<Vec<Change>> {
    let namespace = args.namespace.as_ref().unwrap_or(&cluster.namespace);
    let mut named = cluster.resolve("", &args.what, namespace).await?;
    if named.is_empty() {
        ensure!(
            args.to.is_none() || args.namespace.is_some(),
            "--to needs objects, or a namespace (-n)"
        );
        named.push((Key::core("", args.namespace.as_deref().unwrap_or_default(), ""), None));
    }

    let mut changes = Vec::new();
    for (key, resource) in &named {
        if let Some(moment) = args.to {
            changes.extend(changes_after(cluster, key, resource.as_ref(), moment).await?);
        } else if args.user.is_some() {
            changes.extend(changes_of_user(cluster, key, args).await?);
        } else if args.revision.is_empty() {
            changes.push(last_of(cluster, key, resource.as_ref()).await?);
        }
    }
    for revision in &args.revision {
        let keys = named.iter().map(|(key, _)| key).collect();
        changes.push(at_revision(cluster, keys, *revision).await?);
    }

    changes.sort_by_key(|change| change.revision);
    changes.dedup_by_key(|change| change.revision);
    Ok(changes)
}

async fn at_revision(cluster: &Cluster, keys: Vec<&Key>, revision: u64) -> Result<Change> {
    let moment = Moment::Revision(revision);
    for key in keys {
        let query =
            Query { key: key.clone(), user: None, since: Some(moment), until: Some(moment) };
        let (mut changes, extent) = cluster.changes(&query).await?;
        ensure!(
            !extent.begins_after(moment),
            "revision {revision} is too old: the {}",
            extent.beginning()
        );

        let Some(change) = changes.pop().filter(|change| !change.is_purge) else { continue };
        ensure!(
            !change.is_noise() && !is_terminating(&change.previous),
            "revision {revision} changed only a status, or continued a deletion; see: trireme history {}",
            change.key.arguments()
        );
        return Ok(change);
    }
    bail!("the history has no such change with revision {revision} that you may see")
}

/// The change that an object's bare name stands for. Fails if there is none, or the name is
/// ambiguous.
async fn last_of(cluster: &Cluster, key: &Key, resource: Option<&Resource>) -> Result<Change> {
    ensure!(!key.name.is_empty(), "name an object: {}/NAME", key.kind());
    let (mut changes, extent) =
        cluster.changes(&Query { key: key.clone(), ..Query::default() }).await?;
    let is_purged = changes.iter().any(|change| change.is_purge);
    changes.retain(|change| !change.is_purge);

    let Some(last) = last_change(&changes) else {
        ensure!(!is_purged, "the past of {key:#} is purged");
        if changes.is_empty() {
            check_exists(cluster, key, resource, &extent).await?;
        }
        bail!("no user has changed {key:#} in the history: the {}", extent.beginning());
    };

    ensure!(
        !last.is_creation(),
        "{key:#}: its last change is its creation, which --revision {} undoes by deleting it",
        last.revision
    );
    if let Some(other) = other_candidate(&changes, last) {
        bail!(
            "choose a change of {key:#}: {} {} it (--revision {}), and then {} changed its metadata (--revision {})",
            other.user,
            other.verb(),
            other.revision,
            last.user,
            last.revision
        );
    }

    let is_later_edit = |change: &&Change| {
        change.revision > last.revision
            && change.is_update()
            && !change.is_by_undo()
            && ["spec", "data"].iter().any(|part| change.previous[*part] != change.object[*part])
    };
    if last.is_update()
        && let Some(later) = changes.iter().rfind(is_later_edit)
    {
        print(&format!(
            "Note: the controller {} has changed {key:#} later; --revision {} undoes that",
            later.user, later.revision
        ));
    }
    Ok(last.clone())
}

/// Tells a typing error from an object that has not changed.
async fn check_exists(
    cluster: &Cluster,
    key: &Key,
    resource: Option<&Resource>,
    extent: &Extent,
) -> Result<()> {
    let path = resource
        .map_or_else(|| key.path("v1"), |resource| resource.path(&key.namespace, &key.name));
    let is_missing = cluster.get(&path).await.is_err_and(|error| error.code == 404);
    ensure!(
        !is_missing,
        "there is no {key:#}, now or in the history; check the name and the namespace (the {})",
        extent.beginning()
    );
    Ok(())
}

async fn changes_of_user(cluster: &Cluster, key: &Key, args: &Args) -> Result<Vec<Change>> {
    let query =
        Query { key: key.clone(), user: args.user.clone(), since: args.since, until: args.until };
    let (mut changes, extent) = cluster.changes(&query).await?;

    let advice = format!(
        "the {}; --since {} undoes all that it has",
        extent.beginning(),
        extent.oldest_revision + 1
    );
    match args.since.filter(|since| extent.begins_after(*since)) {
        Some(Moment::Revision(number)) => {
            bail!("--since {number} is a revision (minutes are {number}m), but {advice}")
        }
        Some(Moment::Time(_)) => {
            // Nothing is missing if the cluster, or the namespace, is no older than the history.
            let name = if key.home().is_empty() { "kube-system" } else { key.home() };
            let mut is_whole = false;
            for name in ["kube-system", name] {
                let path = Key::core(NAMESPACES, "", name).path("v1");
                let namespace = cluster.get(&path).await.unwrap_or_default();
                let created_us = meta(&namespace).creation_timestamp().us();
                is_whole |= created_us.is_some_and(|us| us + STARTUP_US > extent.oldest_us());
            }
            ensure!(is_whole, "--since is too early: {advice}");
            print(&format!("Warning: the {}; nothing earlier is undone.", extent.beginning()));
        }
        None => {}
    }

    changes.retain(|change| {
        change.is_purge
            || !change.is_noise() && !change.is_by_undo() && !is_terminating(&change.previous)
    });
    let user = quoted(args.user.as_deref().unwrap_or_default());
    ensure!(
        changes.iter().any(|change| !change.is_purge),
        "the history has no change by {user} in that time that you may see; trireme history -A shows users' names"
    );
    Ok(changes)
}

/// What people have changed after a moment, and what anybody has deleted.
async fn changes_after(
    cluster: &Cluster,
    key: &Key,
    resource: Option<&Resource>,
    moment: Moment,
) -> Result<Vec<Change>> {
    let root = if key.resource.is_empty() {
        Key::core(NAMESPACES, "", &key.namespace)
    } else {
        key.clone()
    };
    ensure!(!root.is(NAMESPACES) || !root.name.is_empty(), "name a namespace: namespace/NAME");
    let scope = if root.is(NAMESPACES) { Key::core("", &root.name, "") } else { key.clone() };
    let since = match moment {
        Moment::Revision(revision) => Moment::Revision(revision.saturating_add(1)),
        Moment::Time(time) => Moment::Time(time.checked_add(Duration::from_millis(1))?),
    };
    let (mut changes, extent) =
        cluster.changes(&Query { key: scope, since: Some(since), ..Query::default() }).await?;

    let (is_past, shown) = match moment {
        Moment::Revision(number) => {
            (number <= extent.revision, format!("revision {number} (minutes are {number}m)"))
        }
        Moment::Time(time) => {
            (time.as_microsecond() <= now_us(), local_time(time.as_microsecond(), &local_zone()))
        }
    };
    ensure!(is_past, "{shown} is in the future");
    ensure!(!extent.begins_after(since), "{shown} is too early: the {}", extent.beginning());

    if let Some(first) = changes.iter().find(|change| change.key == root) {
        ensure!(
            is_alive(&first.previous),
            "{root:#} did not exist at {shown}, or was being deleted; see: trireme history {}",
            root.arguments()
        );
    }
    if let Some(creation) = changes.iter().find(|change| change.is_creation()) {
        // Before a tenant's rights begin, all its objects would look new. The API refuses such a
        // moment.
        let path = format!("{}{}", moment.root(), creation.key.path_of(&creation.object));
        if let Err(error) = cluster.get(&path).await
            && error.code != 404
        {
            bail!("the state at {shown} cannot be read: {error}");
        }
    } else if changes.is_empty() {
        check_exists(cluster, &root, resource, &extent).await?;
    }

    changes.retain(|change| {
        change.is_purge
            || change.is_deletion()
            || change.is_work()
            || change.key == root && !change.is_noise()
    });
    Ok(changes)
}
