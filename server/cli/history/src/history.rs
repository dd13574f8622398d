//! `trireme history`: who changed what and when, and objects as they were.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_json::{Value, json};
use api_kinds::selector::Selector;
use api_types::authorization::SelfSubjectAccessReview;
use api_types::core::Event;
use api_types::meta::ObjectMeta;
use api_types::{View, typed};
use futures::future::LocalBoxFuture;
use jiff::Timestamp;
use trireme_admin::kubeconfig::KubeconfigArgs;
use trireme_admin::moment::{Moment, local_zone};
use trireme_admin::output::Output;
use trireme_process::clock::now_us;
use trireme_undo::change::{Change, Key, meta, meta_mut};
use trireme_undo::diff;

use crate::cluster::{Cluster, Query};
use crate::purge;
use crate::terminal::{escaped, local_time, print, print_diff};

/// How far back the timeline of many objects goes by default: as long as Events are kept.
const RECENT: Duration = Duration::from_hours(1);

/// `trireme history`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    access: KubeconfigArgs,
    /// A type, or an object as TYPE/NAME. [default: everything in the namespace, with its Events]
    #[arg(value_name = "TYPE[/NAME]", num_args = 0..=2)]
    what: Vec<String>,
    /// The namespace. [default: that of the kubeconfig's context]
    #[arg(long, short, global = true)]
    namespace: Option<String>,
    /// Include all namespaces and cluster-scoped objects.
    #[arg(long, short = 'A')]
    all_namespaces: bool,
    /// Start of the period: 10m, 14:05, 2026-03-01T14:05:00Z, or a revision. [default: 1h; for one
    /// object, all]
    #[arg(long, value_name = "MOMENT")]
    since: Option<Moment>,
    /// End of the period.
    #[arg(long, value_name = "MOMENT")]
    until: Option<Moment>,
    /// Only this user's changes.
    #[arg(long)]
    user: Option<String>,
    /// Only objects with these labels, before or after the change.
    #[arg(long, short = 'l', value_parser = Selector::parse, conflicts_with = "at")]
    selector: Option<Selector>,
    /// Leave out Events and the changes of the cluster's own controllers.
    #[arg(long, conflicts_with = "at")]
    no_controllers: bool,
    /// Include status changes.
    #[arg(long)]
    status: bool,
    /// One line for each change, without its diff.
    #[arg(long)]
    brief: bool,
    /// Show the object or list at this moment, instead of changes.
    #[arg(long, value_name = "MOMENT", requires = "what", conflicts_with_all = ["since", "until", "user", "status", "brief"])]
    at: Option<Moment>,
    /// Output format: text, json or yaml. The last two print whole objects, including Secret
    /// values.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Permanently delete the history of objects, their dependents and their contents. Live objects
    /// stay.
    Purge {
        /// The objects.
        #[arg(value_name = "TYPE/NAME", required = true)]
        what: Vec<String>,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move { dispatch(&args).await.map_err(|error| escaped(&error)) })
}

async fn dispatch(args: &Args) -> Result<()> {
    let cluster =
        Cluster::connect(&args.access, concat!("trireme-history/", env!("CARGO_PKG_VERSION")))?;
    let namespace = if args.all_namespaces {
        ""
    } else {
        args.namespace.as_ref().unwrap_or(&cluster.namespace)
    };

    if let Some(Command::Purge { what, yes }) = &args.command {
        let is_narrowed = args.since.is_some()
            || args.until.is_some()
            || args.user.is_some()
            || args.selector.is_some()
            || args.no_controllers;
        ensure!(
            !is_narrowed && !args.all_namespaces && args.what.is_empty(),
            "a purge takes only objects and their namespace"
        );
        return purge::run(&cluster, what, namespace, *yes).await;
    }

    let path_prefix = args.at.map(Moment::root).unwrap_or_default();
    let mut named = cluster.resolve(&path_prefix, &args.what, namespace).await?;
    ensure!(named.len() <= 1, "name one type or one object");
    let whole_namespace = Key::core("", namespace, "");
    let (key, resource) = named.pop().unwrap_or((whole_namespace, None));
    if args.at.is_none() {
        if key.resource.is_empty() && lacks_history_verb(&cluster, namespace, "*", "*").await {
            eprintln!(
                "note: changes are shown only for resources on which a role gives you the verb \"history\""
            );
        }
        return show_changes(&cluster, args, key).await;
    }

    let resource = resource
        .with_context(|| format!("the cluster had no resource type {} then", key.kind()))?;
    let path = format!("{path_prefix}{}", resource.path(namespace, &key.name));
    show_past(&cluster, args, &key, &path).await
}

/// Whether the user lacks the verb for a resource, or with `*` for some. A timeline leaves those
/// out without an error.
pub(crate) async fn lacks_history_verb(
    cluster: &Cluster,
    namespace: &str,
    group: &str,
    resource: &str,
) -> bool {
    let review = typed!(SelfSubjectAccessReview {
        spec: { resource_attributes: { namespace, verb: "history", group, resource } },
    });
    let answer = cluster
        .client
        .create("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review.json())
        .await;
    answer.is_ok_and(|answer| SelfSubjectAccessReview::of(&answer).status().allowed() != Some(true))
}

async fn show_past(cluster: &Cluster, args: &Args, key: &Key, path: &str) -> Result<()> {
    let mut found = cluster.get(path).await?;
    let is_printed = args.output.value(&found);
    if is_printed {
        return Ok(());
    }

    if key.name.is_empty() {
        for item in found["items"].as_array().into_iter().flatten().map(meta) {
            let namespace = if args.all_namespaces { item.namespace() } else { "" };
            let key = Key {
                namespace: namespace.to_owned(),
                name: item.name().to_owned(),
                ..key.clone()
            };
            print(&format!("{key:#}"));
        }
    } else {
        meta_mut(&mut found).remove(ObjectMeta::MANAGED_FIELDS);
        Output::Yaml.value(&found);
    }
    Ok(())
}

/// A line of the timeline, with its diff.
struct Entry {
    time_us: i64,
    text: String,
    diff: Vec<String>,
}

/// An Event's UID and time. They are the same in the history and in a list.
type EventKey = (String, i64);

async fn show_changes(cluster: &Cluster, args: &Args, key: Key) -> Result<()> {
    let recent = Timestamp::from_microsecond(now_us())?.checked_sub(RECENT)?;
    let is_unbounded = key.name.is_empty() && args.until.is_none();
    let default_since = is_unbounded.then_some(Moment::Time(recent));
    let since = args.since.or(default_since);
    let query = Query { key, user: args.user.clone(), since, until: args.until };

    if args.output == Output::Table {
        return show_timeline(cluster, args, &query).await;
    }

    let mut items = Vec::new();
    let extent = cluster.read_history(&query, &mut |item| items.push(item.clone())).await?;
    items.retain(|item| is_shown(&Change::read(item), args));
    args.output.value(&json!({"items": items, "oldest": extent.oldest}));
    Ok(())
}

/// Prints changes and Events as text, after a notice of what the history lacks.
async fn show_timeline(cluster: &Cluster, args: &Args, query: &Query) -> Result<()> {
    let mut entries = Vec::new();
    let mut events = BTreeMap::new();
    let mut purged = 0;
    let mut take = |item: &Value| {
        let change = Change::read(item);
        if change.is_purge {
            purged += 1;
        }
        if !is_shown(&change, args) {
            return;
        }
        if !change.is_event() {
            entries.extend(change_entry(&change, args));
        } else if let Some((key, entry)) = event_entry(&change.object, args) {
            events.insert(key, Entry { time_us: change.time_us, ..entry });
        }
    };
    let extent = cluster.read_history(query, &mut take).await?;

    let is_unfiltered = query.key.resource.is_empty()
        && query.user.is_none()
        && args.selector.is_none()
        && !args.no_controllers;
    if is_unfiltered {
        for (key, entry) in live_events(cluster, args, query, &entries).await {
            events.entry(key).or_insert(entry);
        }
    }

    if entries.is_empty() && events.is_empty() {
        print(&format!("No changes that you may see. The {}.", extent.beginning()));
    } else if args.since.is_some_and(|since| extent.begins_after(since)) {
        print(&format!("The {}: earlier changes are not kept.", extent.beginning()));
    }
    if purged > 0 && !entries.is_empty() {
        print(&format!("Earlier changes of {purged} objects are purged."));
    }
    print_timeline(entries, events.into_values().collect());
    Ok(())
}

/// The existing Events of a query's period, because the history may leave Events out. There are
/// none if the user may not list them.
async fn live_events(
    cluster: &Cluster,
    args: &Args,
    query: &Query,
    changes: &[Entry],
) -> Vec<(EventKey, Entry)> {
    let path = Key::core("events", &query.key.namespace, "").path("v1");
    let list = cluster.client.get(&path).await.unwrap_or_default();

    // A revision has no time, so the first or last change stands in for it.
    let bound = |moment: Option<Moment>, change: Option<&Entry>| match moment? {
        Moment::Time(time) => Some(time.as_microsecond()),
        Moment::Revision(_) => Some(change.map_or(i64::MAX, |change| change.time_us)),
    };
    let start = bound(query.since, changes.first()).unwrap_or(0);
    let end = bound(query.until, changes.last()).unwrap_or(i64::MAX);

    let events = list["items"].as_array().into_iter().flatten();
    events
        .filter_map(|event| event_entry(event, args))
        .filter(|(_, entry)| (start..=end).contains(&entry.time_us))
        .collect()
}

/// Prints the Events between the changes, by time. Changes stay in the order of their revisions,
/// whatever the masters' clocks said.
fn print_timeline(changes: Vec<Entry>, mut events: Vec<Entry>) {
    let zone = local_zone();
    events.sort_by_key(|event| event.time_us);
    let mut events = events.into_iter().peekable();
    let show = |entry: Entry| {
        print(&format!("{}  {}", local_time(entry.time_us, &zone), entry.text));
        print_diff(&entry.diff);
    };
    for change in changes {
        while let Some(event) = events.next_if(|event| event.time_us < change.time_us) {
            show(event);
        }
        show(change);
    }
    events.for_each(show);
}

fn is_shown(change: &Change, args: &Args) -> bool {
    let versions = [&change.previous, &change.object];
    let selects = |selector: &Selector| {
        versions.iter().any(|version| {
            !version.is_null() && selector.matches_json(meta(version).labels().json())
        })
    };
    let is_from_controllers = change.is_by_system() || change.is_event();
    let is_hidden = change.is_purge || (args.no_controllers && is_from_controllers);
    !is_hidden && args.selector.as_ref().is_none_or(selects)
}

/// `None` for a change that shows nothing.
fn change_entry(change: &Change, args: &Args) -> Option<Entry> {
    let mut diff = Vec::new();
    if change.verb() == "changed" {
        diff = diff::lines(&change.key, &change.previous, &change.object, args.status);
        if diff.is_empty() {
            return None;
        }
    }

    let Change { user, client, revision, key, .. } = change;
    let key = if args.all_namespaces { format!("{key:#}") } else { key.to_string() };
    let program = client.split(' ').next().unwrap_or_default();
    let client = if program.is_empty() || change.is_by_system() {
        String::new()
    } else {
        format!(", {program}")
    };
    let text = format!("{user} {} {key} (revision {revision}{client})", change.verb());
    Some(Entry { time_us: change.time_us, text, diff: if args.brief { Vec::new() } else { diff } })
}

/// An Event's line. `None` if it has no time.
fn event_entry(event: &Value, args: &Args) -> Option<(EventKey, Entry)> {
    let event = Event::of(event);
    let times = [
        event.series().last_observed_time(),
        event.last_timestamp(),
        event.event_time(),
        event.metadata().creation_timestamp(),
    ];
    let time_us = times.into_iter().find_map(|time| time.us())?;
    // Most Events have whole seconds. They come after the changes of their second, which have
    // caused them.
    let time_us = if time_us % 1_000_000 == 0 { time_us.saturating_add(999_999) } else { time_us };

    let about = event.involved_object();
    let place = if args.all_namespaces {
        format!(" in {}", event.metadata().namespace())
    } else {
        String::new()
    };
    let severity = event.text(Event::TYPE).unwrap_or("Normal");
    let text = format!(
        "  {severity} {} {}/{}{place}: {}",
        event.reason(),
        about.kind().to_lowercase(),
        about.name(),
        event.message()
    );
    let key = (event.metadata().uid().to_owned(), time_us);
    Some((key, Entry { time_us, text, diff: Vec::new() }))
}
