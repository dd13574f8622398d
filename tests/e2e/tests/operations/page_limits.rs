//! The web page beyond a small, healthy cluster: 10,000 objects, several tabs, a tenant, awkward
//! objects and a master that hangs, through `kubectl proxy` and directly.

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use tests_e2e::Cluster;
use tests_e2e::browser::{self, Browser};

use crate::page::{Proxy, click, enter, save_screenshot, sign_in};

const MAPS: &str = "#/objects?kind=configmaps.core&namespace=big";
const ROWS: &str =
    "[...document.querySelectorAll('tr[data-href] .name')].map((it) => it.innerText)";
const FOCUSED_ROW: &str = "document.activeElement.querySelector('.name')?.innerText";
const IS_UNMARKED: &str = "document.getElementById('mark').hidden";

#[test]
fn web_page_tells_the_truth_in_a_large_or_broken_cluster() -> Result<()> {
    let Some(program) = browser::find_program() else {
        tests_skip::skip("chromium is not installed");
        return Ok(());
    };
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let cluster = Cluster::up(1, 1)?;
    kubectl(&cluster, "create namespace big")?;
    tokio::runtime::Runtime::new()?.block_on(fill(&cluster))?;
    let proxy = Proxy::start(&cluster, cluster.api(0))?;
    let page = &mut Browser::start(program, 1200, 800)?;

    page.open(&format!("{}{MAPS}", proxy.address))?;
    filter_and_address(page)?;
    focus_and_scrolling(page, &cluster, "0300")?;
    selected_pods(page, &cluster)?;
    tabs(page, &cluster, &proxy.address)?;
    yaml(page, &cluster)?;
    narrow_window(page)?;
    hanging_master(page, &cluster)?;
    replaced_pod(page, &cluster)?;
    crowd_of_failures(page, &cluster)?;
    tenant(page, &cluster)?;
    page.open(&format!("{}#/objects", proxy.address))?;
    kinds(page, &cluster)?;

    let exceptions = page.errors().iter().filter(|error| error.contains("exceptionId"));
    assert_eq!(Vec::from_iter(exceptions), [""; 0]);
    Ok(())
}

async fn fill(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(0).await?;
    for hundred in 0..100 {
        let map = |i| json!({"metadata": {"name": format!("cm-{hundred:02}{i:02}")}});
        let maps = Vec::from_iter((0..100).map(map));
        let posts = maps.iter().map(|map| client.post("/api/v1/namespaces/big/configmaps", map));
        for reply in futures::future::try_join_all(posts).await? {
            reply.success()?;
        }
    }
    Ok(())
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    let output = cluster.kubectl(&Vec::from_iter(line.split(' ')))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs `kubectl create` on a manifest.
fn create(cluster: &Cluster, manifest: &(impl ToString + ?Sized), options: &str) -> Result<String> {
    let file = cluster.dir().join("manifest");
    std::fs::write(&file, manifest.to_string())?;
    kubectl(cluster, &format!("create -f {} {options}", file.display()))
}

fn go(page: &mut Browser, hash: &str) -> Result<()> {
    page.value(&format!("location.hash = '{hash}'")).map(drop)
}

fn press(page: &mut Browser, keys: &str) -> Result<()> {
    keys.split(' ').try_for_each(|key| page.press(key))
}

/// A pod's spec that fits no node, and so stays pending.
fn unschedulable(label: &str) -> Value {
    json!({"nodeSelector": {label: "yes"}, "containers": [{"name": "c", "image": "nginx"}]})
}

fn deployment(name: &str, replicas: u32, spec: &Value) -> Value {
    let track = json!({"key": "track", "operator": "In", "values": [name]});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": "web"}, "matchExpressions": [track]},
        "template": {"metadata": {"labels": {"app": "web", "track": name}}, "spec": spec},
    }})
}

/// The filter finds the last object, and going back or reloading shows it again.
fn filter_and_address(page: &mut Browser) -> Result<()> {
    let only_the_last = format!("{ROWS}.join() === 'cm-9999' && {IS_UNMARKED}");
    page.wait_for_text(&["cm-0000"])?;
    press(page, "/ m - 9 9 9 9")?;
    page.wait_for(&only_the_last)?;
    assert_eq!(page.value("location.hash")?, format!("{MAPS}&filter=m-9999"));

    press(page, "Enter Enter")?;
    page.wait_for_text(&["ConfigMap in big", "name: cm-9999"])?;
    page.value("history.back()")?;
    page.wait_for(&only_the_last)?;
    page.reload()?;
    page.wait_for(&only_the_last)?;

    press(page, "/ Escape")?;
    page.wait_for(&format!("{ROWS}.length === 500 && location.hash === '{MAPS}'"))?;

    go(page, "#/history/big")?;
    page.wait_for_text(&["no such view"])?;
    go(page, MAPS)?;
    page.wait_for(&format!("{ROWS}.length === 500"))
}

/// A row stays where it is while the object with this number is replaced, and after a visit.
fn focus_and_scrolling(page: &mut Browser, cluster: &Cluster, number: &str) -> Result<()> {
    let top_of_row = "Math.round(document.activeElement.getBoundingClientRect().top)";
    page.wait_for(IS_UNMARKED)?;
    page.value("document.querySelectorAll('tr[data-href]')[200].focus()")?;
    let name = page.value(FOCUSED_ROW)?;
    let top = page.value(top_of_row)?;
    let is_unmoved = format!("{FOCUSED_ROW} === {name} && Math.abs({top_of_row} - {top}) <= 1");

    kubectl(cluster, &format!("-n big delete configmap cm-{number}"))?;
    kubectl(cluster, &format!("-n big create configmap cm-{number}b"))?;
    page.wait_for(&format!("{ROWS}.includes('cm-{number}b') && !{ROWS}.includes('cm-{number}')"))?;
    page.wait_for(&is_unmoved)?;
    page.press("Enter")?;
    page.wait_for_text(&["YAML, live"])?;
    page.press("u")?;
    page.wait_for(&is_unmoved)?;

    page.value("document.getElementById('skip').focus()")?;
    page.press("Enter")?;
    page.wait_for(&format!("document.activeElement.id === 'main' && location.hash === '{MAPS}'"))
}

/// Two Deployments whose selectors differ only in an expression, and a `StatefulSet`, whose Table
/// has no selector.
fn selected_pods(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    let spec = json!({"containers": [{"name": "c", "image": "nginx"}]});
    for (kind, name) in [("Deployment", "blue"), ("Deployment", "green"), ("StatefulSet", "red")] {
        let mut workload = deployment(name, 1, &spec);
        workload["kind"] = kind.into();
        create(cluster, &workload, "-n default")?;
    }
    go(page, "#/pods?namespace=default")?;
    page.wait_for_text(&["blue-", "green-", "red-0"])?;
    // Nothing changes, and yet the pod ages.
    let age = "document.querySelector('tr[data-href]').lastChild.innerText";
    page.wait_for("document.querySelectorAll('.badge.good').length === 3")?;
    let first_age = page.value(age)?;
    page.wait_for(&format!("{age} !== {first_age}"))?;

    for (plural, name) in [("deployments", "blue"), ("statefulsets", "red")] {
        go(page, &format!("#/o/apps/v1/{plural}/default/{name}"))?;
        page.wait_for(&format!(
            "/^{name}-[^,]*$/.test([...document.querySelectorAll('tr[data-href*=pods] .name')].map((it) => it.innerText))"
        ))?;
    }
    Ok(())
}

/// Workloads has six lists, and the browser has six connections for all tabs.
fn tabs(page: &mut Browser, cluster: &Cluster, address: &str) -> Result<()> {
    let shows_workloads = |page: &mut Browser| page.wait_for_text(&["Stateful sets", "blue-"]);
    go(page, "#/workloads")?;
    shows_workloads(page)?;
    let first = page.open_tab()?;
    page.open(&format!("{address}#/workloads"))?;
    shows_workloads(page)?;
    page.reload()?;
    shows_workloads(page)?;

    kubectl(cluster, "scale deployment/green --replicas=3")?;
    page.wait_for_text(&["3/3"])?;
    page.close_tab(first)?;
    page.wait_for_text(&["3/3"])
}

/// kubectl reads from the page's YAML what is stored.
fn yaml(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    let data = json!({
        "crlf": "a\r\nb\r\n", "blank": "a\n\n", "number": ".5", "indented": "  a\nb", "text": "a\n\n  b\n",
        "y": "1", "on": "2", "null": "3", "managedFields": "4",
    });
    let metadata = json!({"name": "awkward", "labels": {"long".repeat(15): "long".repeat(15)}});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
    create(cluster, &map, "-n default")?;
    go(page, "#/o/core/v1/configmaps/default/awkward")?;
    page.wait_for_text(&["name: awkward"])?;

    page.value("navigator.clipboard.writeText = (text) => { window.copied = text; }")?;
    click(page, "#copy")?;
    let copied = page.value("window.copied")?;
    assert_eq!(page.value("document.querySelector('.yaml').innerText")?, copied);
    let read = create(cluster, copied.as_str().context("a text")?, "--dry-run=client -o json")?;
    let stored = kubectl(cluster, "get configmap awkward -o json")?;
    assert_eq!(serde_json::from_str::<Value>(&read)?, serde_json::from_str::<Value>(&stored)?);
    Ok(())
}

fn narrow_window(page: &mut Browser) -> Result<()> {
    const MEMBERS: &str = "document.querySelector('[data-key=Members]')";
    page.resize(375, 700)?;
    for (hash, word) in [
        ("#/o/core/v1/configmaps/default/awkward", "longlong"),
        ("#/o/core/v1/pods/default/red-0", "name: red-0"),
        ("#/objects?namespace=default", "kube-root-ca.crt"),
        ("#/history?namespace=default", "configmaps/awkward"),
        ("#/cluster", "members answer"),
    ] {
        go(page, hash)?;
        page.wait_for_text(&[word])?;
        assert_eq!(page.value("document.documentElement.scrollWidth <= 375")?, true, "{hash}");
    }
    save_screenshot(page, "narrow")?;

    let chart = "document.querySelector('.chart').innerHTML";
    page.value(&format!("{MEMBERS}.focus(); {MEMBERS}.scrollLeft = 200; window.drawn = {chart}"))?;
    page.wait_for(&format!("{chart} !== window.drawn"))?;
    let kept = format!("[{MEMBERS}.scrollLeft, {MEMBERS} === document.activeElement]");
    assert_eq!(page.value(&kept)?, json!([200, true]));
    page.resize(1200, 800)
}

fn hanging_master(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    go(page, "#/failing?namespace=big")?;
    page.wait_for_text(&["Nothing is failing."])?;
    cluster.signal("m1", Signal::STOP)?;
    let seen = page.wait_for_text(&["Out of date", "The master does not answer."]).and_then(|()| {
        save_screenshot(page, "hanging")?;
        ensure!(!page.text()?.contains("Nothing is failing"), "it is not known");
        go(page, "#/workloads?namespace=big")?;
        page.wait_for("document.querySelector('h1').innerText === 'Workloads'")?;
        page.wait_for_text(&["Not known yet."])
    });
    cluster.signal("m1", Signal::CONT)?;
    seen?;
    page.wait_for(&format!("{IS_UNMARKED} && document.body.innerText.includes('There are none.')"))
}

fn replaced_pod(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    // The node is back from the master's pause.
    kubectl(cluster, "wait --for=condition=Ready node/node-1")?;
    kubectl(cluster, "run twice --image=nginx")?;
    go(page, "#/o/core/v1/pods/default/twice")?;
    page.wait_for_text(&["Successfully assigned", "simulated node"])?;
    kubectl(cluster, "delete pod twice --grace-period=0 --force")?;
    let spec = unschedulable("absent");
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "twice"}, "spec": spec});
    create(cluster, &pod, "-n default")?;
    page.wait_for_text(&["replaced by a new object", "FailedScheduling", "has no node yet"])?;
    let text = page.text()?;
    ensure!(!text.contains("Successfully assigned") && !text.contains("simulated node"), "{text}");

    kubectl(cluster, "create clusterrole a,b=c --verb=get --resource=pods")?;
    go(page, "#/o/rbac.authorization.k8s.io/v1/clusterroles/-/a%2Cb%3Dc")?;
    page.wait_for(&format!("{IS_UNMARKED} && document.body.innerText.includes('name: a,b=c')"))?;
    go(page, "#/o/core/v1/pods/default/50%")?;
    page.wait_for("document.querySelector('h1').innerText === '50%'")
}

/// Many pods of one owner hide no failure of another namespace, and a mistyped one hides none.
fn crowd_of_failures(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    create(cluster, &deployment("crowd", 35, &unschedulable("absent")), "-n big")?;
    go(page, "#/failing?namespace=")?;
    page.wait_for_text(&["pods/crowd-", "and 34 more", "pods/twice"])?;
    kubectl(cluster, "-n big delete deployment crowd --cascade=foreground")?;

    enter(page, "namespace", "bgi")?;
    page.wait_for_text(&["namespaces \"bgi\" not found", "Not known yet."])
}

/// An account with `edit` in one namespace, directly on the master.
fn tenant(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    kubectl(cluster, "-n big create serviceaccount jane")?;
    kubectl(
        cluster,
        "-n big create rolebinding jane --clusterrole=edit --serviceaccount=big:jane",
    )?;
    let token = kubectl(cluster, "-n big create token jane")?;
    page.ignore_certificate_errors()?;
    page.open(&format!("https://{}/ui/", cluster.api(0)))?;
    sign_in(page, "жетон")?;
    page.wait_for_text(&["This is not a token"])?;
    sign_in(page, &token)?;
    page.wait_for(&format!("location.hash === '#/failing?namespace=big' && {IS_UNMARKED}"))?;
    hanging_master(page, cluster)?;

    // A copied link leads through the sign-in page to the same place.
    go(page, MAPS)?;
    let link = page.value("location.href")?;
    let first = page.open_tab()?;
    page.ignore_certificate_errors()?;
    page.open(link.as_str().context("an address")?)?;
    sign_in(page, &token)?;
    filter_and_address(page)?;
    page.close_tab(first)?;
    page.wait_for_text(&["cm-0000"])?;
    focus_and_scrolling(page, cluster, "0400")?;

    kubectl(cluster, "-n big delete serviceaccount jane")?;
    page.wait_for_text(&["those it knows", "has expired or was revoked"])?;
    assert_eq!(page.value("location.hash")?, MAPS);
    Ok(())
}

/// Kinds of one group in different versions, beside an `APIService` that is not available.
fn kinds(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    for (kind, plural, version) in [("Aa", "aas", "v1"), ("Ab", "abs", "v1alpha1")] {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.example.com")},
            "spec": {"group": "example.com", "scope": "Cluster", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": version, "served": true, "storage": true, "schema": schema}]},
        });
        create(cluster, &definition, "-o name")?;
    }
    let service = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.absent.example"},
        "spec": {"group": "absent.example", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "service": {"namespace": "default", "name": "absent"}},
    });
    create(cluster, &service, "-o name")?;

    go(page, "#/objects?kind=aas.example.com")?;
    page.reload()?;
    page.wait_for_text(&["APIService v1.absent.example", "Ab (example.com)", "There are none."])?;
    page.value("document.getElementById('kind').focus()")?;
    page.press("ArrowDown")?;
    page.wait_for("document.querySelector('main h2').innerText === 'Ab 0'")?;
    let place = page.value("[document.activeElement.id, location.hash]")?;
    assert_eq!(place, json!(["kind", "#/objects?kind=abs.example.com"]));
    go(page, "#/objects?kind=absent.example.com")?;
    page.wait_for_text(&["serves no kind absent.example.com"])
}
