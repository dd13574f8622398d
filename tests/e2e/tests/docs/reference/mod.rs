//! The generated pages of the reference: flags from the binary's help, and metrics from a cluster's
//! `/metrics`.
//!
//! With `TRIREME_RECORD=1` the tests write the pages instead of comparing them.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};

use tests_e2e::cluster::binary;
use tests_e2e::{Client, Cluster, pages};

/// Ends the part of a page that is written by hand.
const MARKER: &str = "-->\n";
/// Far more than a cluster needs to schedule a pod, also on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

fn is_recording() -> bool {
    std::env::var_os("TRIREME_RECORD").is_some()
}

/// The page with `generated` after its marker.
fn regenerate(page: &str, generated: &str) -> String {
    let text = pages::read(page);
    let (head, _) = text.split_once(MARKER).expect("the marker");
    format!("{head}{MARKER}{generated}")
}

fn check_or_record(page: &str, generated: &str) {
    let (old, new) = (pages::read(page), regenerate(page, generated));
    if is_recording() {
        std::fs::write(pages::root().join(page), new).expect("written");
        return;
    }
    let [old_lines, new_lines] = [&old, &new].map(|text| text.lines().collect::<BTreeSet<_>>());
    let changed: Vec<_> = old_lines.symmetric_difference(&new_lines).collect();
    assert!(old == new, "{page} is out of date; TRIREME_RECORD=1 writes it again: {changed:#?}");
}

/// Plain text with code spans, as Markdown for a table's cell.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| {
        let is_code = index % 2 == 1;
        if is_code { part.to_owned() } else { part.replace('<', "\\<").replace('*', "\\*") }
    });
    parts.collect::<Vec<_>>().join("`").replace('|', "\\|")
}

/// Appends the section of a command, and those of its subcommands. `inherited` has the rows of the
/// commands above it.
fn describe(words: &[&str], inherited: &[String], page: &mut String) {
    // Help shows the values of variables that are set.
    let output =
        Command::new(binary()).arg0("trireme").args(&words[1..]).arg("-h").env_clear().output();
    let output = output.expect("the binary");
    assert!(output.status.success(), "{words:?} has no help");
    let help = String::from_utf8(output.stdout).expect("UTF-8");
    let (about, rest) = help.split_once("\nUsage: ").expect("a usage line");
    let mut subcommands = Vec::new();
    let mut rows = inherited.to_vec();
    let mut table = String::new();
    for section in rest.split("\n\n").skip(1) {
        let (heading, _) = section.split_once(':').expect("a heading");
        if matches!(heading, "Examples" | "Where to begin") {
            break;
        }
        // A description follows its name after two spaces, or on the next line.
        let joined = section.replace("\n          ", "  ");
        let entries = joined
            .lines()
            .skip(1)
            .map(|line| line.trim().split_once("  ").unwrap_or((line.trim(), "")));
        let mut described = String::new();
        let mut repeated = Vec::new();
        for (name, text) in entries.filter(|(name, _)| !matches!(*name, "help" | "-h, --help")) {
            let row = format!(
                "| `{}` | {} |\n",
                name.replace('|', "\\|"),
                escape(text.trim()).replace("=]", "]")
            );
            if name.starts_with(char::is_alphabetic) {
                subcommands.push(name.to_owned());
            } else if !inherited.contains(&row) {
                if heading == "Cluster connection" && page.contains(&row) {
                    repeated.extend(name.split(' ').next());
                } else {
                    described.push_str(&row);
                }
                rows.push(row);
            }
        }
        if !repeated.is_empty() {
            table.push_str(&format!("| **{heading}** | `{}` as above |\n", repeated.join("`, `")));
        } else if !described.is_empty() && !matches!(heading, "Arguments" | "Options") {
            table.push_str(&format!("| **{heading}** | |\n"));
        }
        table.push_str(&described);
    }
    page.push_str(&format!(
        "\n{} {}\n\n{}\n",
        "#".repeat(words.len().max(2)),
        words.join(" "),
        escape(about.trim())
    ));
    if !table.is_empty() {
        page.push_str(&format!("\n| Argument | Description |\n| --- | --- |\n{table}"));
    }
    for subcommand in &subcommands {
        describe(&[words, &[subcommand]].concat(), &rows, page);
    }
}

#[test]
fn flags_page_matches_the_help() {
    let mut generated = String::new();
    describe(&["trireme"], &[], &mut generated);
    assert!(generated.contains("| `--data-dir <DATA_DIR>` |"), "the flags are found");
    check_or_record("docs/reference/flags.md", &generated);
}

/// A row for each metric family, whose `# HELP` line precedes its `# TYPE` line.
fn metric_rows(metrics: &str) -> impl Iterator<Item = String> {
    metrics.lines().zip(metrics.lines().skip(1)).filter_map(|(help, kind)| {
        let (name, help) = help.strip_prefix("# HELP ")?.split_once(' ')?;
        let kind = kind.strip_prefix("# TYPE ")?.split_once(' ')?.1;
        let suffix = if kind == "counter" { "_total" } else { "" };
        Some(format!("| `{name}{suffix}` | {kind} | {} |\n", escape(help.trim_end_matches('.'))))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_page_matches_a_cluster() {
    const PAGE: &str = "docs/reference/metrics.md";
    let cluster = Cluster::up(3, 1).expect("a cluster");
    let leader =
        cluster.client(cluster.leader().await.expect("a leader")).await.expect("a connection");
    let pod = serde_json::json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "nginx"}]}});
    leader
        .post("/api/v1/namespaces/default/pods", &pod)
        .await
        .expect("an answer")
        .success()
        .expect("a pod");
    // Retries are counted from the first plan that fails: these pods are refused for their account.
    let spec = serde_json::json!({"serviceAccountName": "missing", "containers": pod["spec"]["containers"]});
    let template = serde_json::json!({"metadata": {"labels": {"app": "refused"}}, "spec": spec});
    let refused =
        serde_json::json!({"metadata": {"name": "refused"}, "spec": {"template": template}});
    let controllers = "/api/v1/namespaces/default/replicationcontrollers";
    leader.post(controllers, &refused).await.expect("an answer").success().expect("a controller");
    let after_front = |offset| (cluster.front().ip(), cluster.front().port() + offset).into();
    let mut sources = [
        ("Masters", (0..3).map(|master| cluster.api(master)).collect(), BTreeSet::new()),
        ("Front doors", vec![after_front(1)], BTreeSet::new()),
        ("Agents with simulated nodes", vec![after_front(2)], BTreeSet::new()),
    ];
    // Some families appear with their first event, and the scheduler's attempt is the last of
    // these.
    let begun = Instant::now();
    let generated = loop {
        let mut generated = String::new();
        for (title, addresses, rows) in &mut sources {
            for address in addresses {
                let client =
                    Client::connect(*address, cluster.credentials()).await.expect("a connection");
                let reply = client.get("/metrics").await.expect("an answer");
                rows.extend(metric_rows(&String::from_utf8_lossy(&reply.body)));
            }
            generated.push_str(&format!(
                "\n## {title}\n\n| Metric | Type | Description |\n| --- | --- | --- |\n"
            ));
            generated.extend(rows.iter().cloned());
        }
        let is_complete = generated.contains("scheduler_schedule_attempts_total")
            && (is_recording() || regenerate(PAGE, &generated) == pages::read(PAGE));
        if is_complete || begun.elapsed() > PATIENCE {
            break generated;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    check_or_record(PAGE, &generated);
}
