//! `trireme undo`: chooses changes, reads what has happened since, shows the plan, and carries it out.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::LocalBoxFuture;
use trireme_admin::kubeconfig::KubeconfigArgs;
use trireme_admin::moment::{Moment, local_zone};
use trireme_undo::change::{Change, Key};
use trireme_undo::{Action, Plan, apply, diff, is_noise, last_change, note_lost_data, settled_plan};

use crate::cluster::{Cluster, Query};
use crate::terminal::{confirm, escaped, local_time, print, print_diff};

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
    let timeout = (!args.dry_run).then_some(args.timeout);
    let mut plan = settled_plan(&cluster, &chosen, timeout).await?;
    note_lost_data(&cluster, &mut plan).await;
    show(&plan);
    if plan.steps.is_empty() || args.dry_run {
        return Ok(());
    }
    if !args.yes {
        confirm(&format!("Do this at {}?", cluster.address))?;
        let agreed = std::mem::replace(&mut plan, settled_plan(&cluster, &chosen, timeout).await?);
        let is_same =
            plan.steps.iter().map(|it| (&it.key, &it.action)).eq(agreed.steps.iter().map(|it| (&it.key, &it.action)));
        ensure!(is_same, "nothing was changed: the plan is another by now; repeat the command");
    }
    print("");
    let failures = apply(&cluster, &plan, args.timeout).await;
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
    changes.retain(|change| !is_noise(change));
    if is_of_one_object {
        return Ok(vec![last_change(&changes).with_context(|| format!("{:#}", query.key))?.clone()]);
    }
    ensure!(!changes.is_empty(), "the history has no such change that you may see, or it changed only a status");
    Ok(changes)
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
