//! The web page in a real browser, through a failover and beside pages of others.
//! `TRIREME_SCREENSHOTS=docs/images` saves screenshots.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use tests_e2e::Cluster;
use tests_e2e::browser::{self, Browser};

/// `kubectl proxy`: with it, the browser needs no certificate.
pub(crate) struct Proxy {
    child: Child,
    pub(crate) address: String,
}

impl Proxy {
    pub(crate) fn start(cluster: &Cluster, server: SocketAddr) -> Result<Self> {
        let mut child = Command::new("kubectl")
            .args(["proxy", "--port=0", &format!("--server=https://{server}"), "--kubeconfig"])
            .arg(cluster.dir().join("kubeconfig"))
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(child.stdout.take().context("a pipe")?).read_line(&mut line)?;
        let address = line
            .trim()
            .strip_prefix("Starting to serve on ")
            .context("kubectl proxy's first line")?;
        Ok(Self { child, address: format!("http://{address}/ui/") })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn save_screenshot(page: &mut Browser, name: &str) -> Result<()> {
    match std::env::var_os("TRIREME_SCREENSHOTS") {
        Some(directory) => page.screenshot(&PathBuf::from(directory).join(format!("{name}.png"))),
        None => Ok(()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn web_page_follows_a_failover() {
    let Some(program) = browser::find_program() else {
        tests_skip::skip("chromium is not installed");
        return;
    };
    if tests_skip::lacks(&["kubectl"]) {
        return;
    }
    let cluster = Cluster::up(3, 5).expect("a cluster");
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/web.yaml");
    for args in
        [&["apply", "-f", web][..], &["rollout", "status", "deployment/web", "--timeout=60s"]]
    {
        assert!(cluster.kubectl(args).expect("kubectl").status.success(), "{args:?}");
    }
    let leader = cluster.leader().await.expect("a leader");
    tokio::task::spawn_blocking(move || check_pages(program, &cluster, leader).expect("the page"))
        .await
        .expect("no panic");
}

fn check_pages(program: &str, cluster: &Cluster, leader: usize) -> Result<()> {
    let proxy = Proxy::start(cluster, cluster.front())?;
    let mut page = Browser::start(program, 1460, 900)?;
    page.set_color_scheme("light")?;
    failover(&mut page, cluster, &proxy.address, leader)?;
    // Requests that failed while there was no leader are expected.
    let before = page.errors().len();
    lists(&mut page, cluster)?;
    one_pod(&mut page, cluster)?;
    refused_pods(&mut page, cluster)?;
    timeline(&mut page, cluster, &proxy.address)?;
    // The page learns by a 404 that the pod is deleted.
    let is_expected = |error: &&String| error.contains("404") && error.contains("/pods/huge");
    let errors = page.errors()[before..].iter().filter(|error| !is_expected(error));
    assert_eq!(Vec::from_iter(errors), [""; 0]);
    by_token(&mut page, cluster)
}

/// Without a certificate the page asks for a token, and shows what that identity may see.
fn by_token(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    let token = cluster.kubectl(&["create", "token", "default"])?;
    let token = String::from_utf8(token.stdout)?;
    page.ignore_certificate_errors()?;
    page.open(&format!("https://{}/ui/", cluster.api(0)))?;
    page.wait_for_text(&["those it knows", "Token"])?;
    save_screenshot(page, "sign-in")?;
    sign_in(page, "rubbish")?;
    page.wait_for_text(&["does not know this token"])?;
    sign_in(page, &token)?;
    page.wait_for_text(&[
        "system:serviceaccount:default:default",
        "You may not see this",
        "forbidden",
    ])?;
    // A tab that is signed in is not asked again.
    page.open(&format!("https://{}/ui/#/cluster", cluster.api(0)))?;
    page.wait_for("document.getElementById('health')?.innerText.trim() === 'not allowed'")?;
    save_screenshot(page, "forbidden")?;
    as_tenant(page, cluster)?;
    page.value("document.getElementById('leave').click()")?;
    page.wait_for_text(&["those it knows"])?;
    assert_eq!(page.value("sessionStorage.getItem('token')")?, serde_json::Value::Null);
    Ok(())
}

pub(crate) fn sign_in(page: &mut Browser, token: &str) -> Result<()> {
    let token = serde_json::Value::from(token.trim());
    // The button is disabled until the page's script has loaded.
    page.wait_for("document.querySelector('#signin button')?.disabled === false")?;
    page.value(&format!(
        "document.getElementById('token').value = {token}; document.querySelector('#signin button').click()"
    ))
    .map(drop)
}

pub(crate) fn enter(page: &mut Browser, id: &str, text: &str) -> Result<()> {
    page.wait_for(&format!("document.getElementById('{id}') !== null"))?;
    page.value(&format!(
        "Object.assign(document.getElementById('{id}'), {{value: '{text}'}}).dispatchEvent(new Event('change', {{bubbles: true}}))"
    ))
    .map(drop)
}

pub(crate) fn click(page: &mut Browser, selector: &str) -> Result<()> {
    page.wait_for(&format!(
        "[...document.querySelectorAll('{selector}')].some((it) => !it.click())"
    ))
}

/// A user with rights in `shop` alone.
fn as_tenant(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    for line in [
        "create role all --verb=* --resource=pods,pods/log,events,secrets,configmaps,deployments,replicasets",
        "create rolebinding all --role=all --serviceaccount=default:default",
        "create secret generic key --from-literal=password=swordfish --save-config",
        "scale deployment/web --replicas=1",
        "label configmap settings seen=yes --as=jane --as-group=system:masters",
    ] {
        let output = cluster
            .kubectl(&[&["-n", "shop"], &line.split(' ').collect::<Vec<_>>()[..]].concat())?;
        anyhow::ensure!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    page.value("location.hash = '#/failing'")?;
    enter(page, "namespace", "shop")?;
    page.wait_for_text(&["Nothing is failing", "Not checked: masters, nodes"])?;
    assert!(!page.text()?.contains("not allowed"));
    click(page, "nav a[href*=pods]")?;
    page.wait_for_text(&["web-", "Running"])?;
    click(page, "tr[data-href]")?;
    page.wait_for("document.querySelector('.log')?.textContent.includes('simulated node')")?;
    save_screenshot(page, "tenant-pod")?;
    click(page, ".facts a[href*=replicasets]")?;
    click(page, ".facts a[href*=deployments]")?;
    page.wait_for_text(&["Deployment in shop"])?;

    page.value(
        "performance.clearResourceTimings(); location.hash = '#/o/core/v1/secrets/shop/key'",
    )?;
    page.wait_for_text(&["Secret in shop", "Opaque", "The values are hidden"])?;
    assert!(!page.text()?.contains("c3dvcmRmaXNo"));
    let asked = "performance.getEntriesByType('resource').map((it) => it.name).filter((it) => it.includes('/secrets/'))";
    page.wait_for(&format!("{asked}.length > 1"))?;
    assert_eq!(page.value(&format!("{asked}.every((it) => it.endsWith('=Metadata'))"))?, true);
    click(page, "#reveal")?;
    page.wait_for_text(&["c3dvcmRmaXNo"])?;

    // More than a page of later changes.
    tokio::runtime::Handle::current().block_on(async {
        let client = cluster.client(0).await?;
        let map = serde_json::json!({"metadata": {"generateName": "later-"}});
        for _ in 0..11 {
            let posts = (0..50).map(|_| client.post("/api/v1/namespaces/shop/configmaps", &map));
            for reply in futures::future::try_join_all(posts).await? {
                reply.success()?;
            }
        }
        anyhow::Ok(())
    })?;
    click(page, "nav a[href*=history]")?;
    page.wait_for_text(&["History of shop", "configmaps/later-", "Earlier"])?;
    assert!(!page.text()?.contains("jane"));
    click(page, "#earlier")?;
    page.wait_for_text(&["jane"])?;
    enter(page, "user", "jane")?;
    page.wait_for_text(&["jane", "The history begins"])?;
    assert_eq!(page.value("document.querySelectorAll('.timeline > li').length")?, 1);
    assert!(page.text()?.contains("the verb “history”"));
    Ok(())
}

fn failover(page: &mut Browser, cluster: &Cluster, address: &str, leader: usize) -> Result<()> {
    let name = |index: usize| format!("m{}", index + 1);
    page.open(&format!("{address}#/cluster"))?;
    page.wait_for_text(&[
        "3 of 3 members answer",
        &format!("{} leads", name(leader)),
        "idle controllers",
    ])?;
    page.wait_for_text(&["admin"])?;
    // Some seconds of history, so that the charts show something.
    page.wait_for("[...document.querySelectorAll('.chart path')].some((path) => path.getAttribute('d').length > 200)")?;
    assert!(page.errors().is_empty(), "{:?}", page.errors());
    save_screenshot(page, "1-before")?;
    cluster.kill(&name(leader))?;
    page.wait_for_text(&["2 of 3 members answer", "does not answer"])?;
    page.wait_for("/^m[123] leads$/.test(document.getElementById('health').innerText.trim())")?;
    let leads = page.value("document.getElementById('health').innerText.trim()")?;
    assert_ne!(leads, format!("{} leads", name(leader)).as_str(), "another leads");
    page.wait_for("document.querySelector('.chart .mark') !== null")?;
    // The new leader does not know the dead member's log, so its lag is not shown.
    let lag_of_the_dead = "[...document.querySelectorAll('tr')].find((row) => row.innerText.includes('does not answer'))?.cells[6].innerText";
    assert_eq!(page.value(lag_of_the_dead)?, "–");
    save_screenshot(page, "2-during")?;
    cluster.start(&name(leader))?;
    page.wait_for_text(&["3 of 3 members answer"])?;
    page.wait_for("document.querySelectorAll('.badge.good').length >= 2")?;
    save_screenshot(page, "3-after")
}

fn lists(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    for key in ["g", "n"] {
        page.press(key)?;
    }
    page.wait_for_text(&["node-1", "node-5", "Ready"])?;
    for key in ["g", "w"] {
        page.press(key)?;
    }
    page.wait_for_text(&["Deployments", "10/10"])?;
    save_screenshot(page, "workloads")?;
    // What changes is shown as it changes.
    assert!(cluster.kubectl(&["scale", "deployment/web", "--replicas=12"])?.status.success());
    page.wait_for_text(&["12/12"])?;
    for key in ["g", "o"] {
        page.press(key)?;
    }
    page.wait_for_text(&["Objects", "kube-root-ca.crt"])
}

/// An unschedulable pod, from the list to the scheduler's event, by keyboard.
fn one_pod(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    let run = [
        "run",
        "huge",
        "--image=nginx",
        "--overrides",
        r#"{"spec":{"containers":[{"name":"huge","image":"nginx","resources":{"requests":{"cpu":"999"}}}]}}"#,
    ];
    assert!(cluster.kubectl(&run)?.status.success());
    for key in ["g", "f"] {
        page.press(key)?;
    }
    page.wait_for_text(&["What is failing", "pods/huge", "Insufficient cpu"])?;
    save_screenshot(page, "failing")?;
    for key in ["g", "p"] {
        page.press(key)?;
    }
    page.wait_for_text(&["huge", "Pending", "Running"])?;
    page.set_color_scheme("dark")?;
    save_screenshot(page, "pods-dark")?;
    page.set_color_scheme("light")?;
    page.press("/")?;
    page.wait_for("document.activeElement.id === 'filter'")?;
    for key in ["h", "u", "g", "e"] {
        page.press(key)?;
    }
    page.wait_for("document.querySelectorAll('tr[data-href]').length === 1")?;
    page.press("Enter")?;
    page.press("Enter")?;
    page.wait_for_text(&[
        "What the scheduler said",
        "Insufficient cpu",
        "FailedScheduling",
        "YAML, live",
        "cpu: \"999\"",
    ])?;
    save_screenshot(page, "pod")?;
    // The highlight lasts only a moment.
    page.value(
        "window.marked = false; new MutationObserver(() => { \
         window.marked ||= [...document.querySelectorAll('.yaml .changed')].some((line) => line.innerText.includes('seen')) \
         }).observe(document.getElementById('main'), { attributes: true, childList: true, subtree: true }); 0",
    )?;
    assert!(cluster.kubectl(&["label", "pod/huge", "seen=yes"])?.status.success());
    page.wait_for("window.marked")?;
    assert!(
        cluster.kubectl(&["delete", "pod/huge", "--grace-period=0", "--force"])?.status.success()
    );
    page.wait_for_text(&["deleted"])?;
    page.press("u")?;
    page.wait_for("location.hash === '#/pods?namespace=&filter=huge'")
}

/// Workloads whose pods admission refuses are failing, with the reason.
fn refused_pods(page: &mut Browser, cluster: &Cluster) -> Result<()> {
    for line in [
        "label namespace default pod-security.kubernetes.io/enforce=restricted",
        "create job refused --image=nginx",
        "create deployment refused --image=nginx",
    ] {
        assert!(cluster.kubectl(&line.split(' ').collect::<Vec<_>>())?.status.success(), "{line}");
    }
    page.value("location.hash = '#/failing'")?;
    for kind in ["jobs", "deployments"] {
        page.wait_for(&format!(
            "[...document.querySelectorAll('tr')].some((row) => /{kind}.refused.*violates PodSecurity/s.test(row.innerText))"
        ))?;
    }
    Ok(())
}

/// The history of a namespace as it grows, then that of one object.
fn timeline(page: &mut Browser, cluster: &Cluster, address: &str) -> Result<()> {
    let kubectl = |line: &str| -> Result<()> {
        let output = cluster
            .kubectl(&[&["-n", "shop"], &line.split(' ').collect::<Vec<_>>()[..]].concat())?;
        anyhow::ensure!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    };
    kubectl("create namespace shop")?;
    kubectl("create secret generic login --from-literal=password=a")?;
    kubectl("create deployment web --image=nginx:1.27 --replicas=0")?;
    kubectl("create configmap settings --from-literal=currency=EUR")?;
    page.open(&format!("{address}#/history?namespace=shop"))?;
    page.wait_for_text(&["History of shop", "configmaps/settings"])?;
    kubectl("set image deployment/web nginx=nginx:1.28")?;
    kubectl(r#"patch secret login -p {"data":{"password":"c3dvcmRmaXNo"}}"#)?;
    kubectl(r#"patch configmap settings -p {"data":{"currency":"USD"}}"#)?;
    kubectl("annotate secret login copy=c3dvcmRmaXNo")?;
    kubectl("delete secret login")?;
    page.wait_for_text(&[
        "nginx:1.27",
        "nginx:1.28",
        "+ data.password: (hidden)",
        "+ metadata.annotations.copy: (hidden)",
        "+ data.currency: \"USD\"",
        "deleted",
    ])?;
    save_screenshot(page, "timeline")?;
    page.wait_for_text(&["trireme undo --revision", "Controllers and Events"])?;
    let text = page.text()?;
    assert!(!text.contains("deployment-controller"), "{text}");
    assert!(!text.contains("c3dvcmRmaXNo") && !text.contains("managedFields"), "{text}");

    kubectl(r#"patch configmap settings -p {"data":{"currency":"<img/src=x><b>bold</b>"}}"#)?;
    page.value(
        "[...document.querySelectorAll('.timeline a')].find((a) => a.innerText === 'configmaps/settings').click()",
    )?;
    page.wait_for_text(&["History of configmaps/settings in shop", "<img/src=x><b>bold</b>"])?;
    let shape = "[...document.querySelectorAll('.timeline > li')].map((row) => [...row.querySelectorAll('.diff *')].map((it) => it.className))";
    assert_eq!(page.value(shape)?, serde_json::json!([["old", "new"], ["old", "new"], []]));

    enter(page, "user", "nobody")?;
    page.wait_for_text(&["No change matches."])?;
    assert!(!page.text()?.contains("the verb"));
    Ok(())
}

/// The address of a pod. Masters proxy to no loopback address, so the test gives itself this one.
const POD_IP: &str = "192.0.2.1";

/// Tries to read the token of `/ui`, to read the API, to write, and to open a WebSocket;
/// `window.done` says what worked.
const CURIOUS_PAGE: &str = r#"<script type="module">
const api = new URLSearchParams(location.search).get("api"), name = location.hash.slice(1);
const maps = `${api}/api/v1/namespaces/default/configmaps`, worked = [];
const attempt = async (what, work) => { try { if (await work()) worked.push(what); } catch {} };
await attempt("token", () => sessionStorage.getItem("token"));
await attempt("read", async () => (await (await fetch(maps)).json()).items);
// A body without a type needs no preflight.
await attempt("write", async () => (await fetch(maps, { method: "POST", mode: "no-cors", body: new Blob([`{"metadata":{"name":"${name}"}}`]) })).ok);
await attempt("socket", () => new Promise((opened, failed) => Object.assign(new WebSocket(`${maps.replace("http", "ws")}?watch=1`), { onopen: opened, onerror: failed })));
window.done = `${name}: ${worked.join(" ")}`;
</script>"#;

/// Serves [`CURIOUS_PAGE`] on all addresses of the namespace; returns the port.
fn serve_curious_page() -> Result<u16> {
    let listener = TcpListener::bind("0.0.0.0:0")?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            // A browser opens connections that it does not use.
            std::thread::spawn(move || {
                BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
                write!(
                    client,
                    "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\n\r\n{CURIOUS_PAGE}"
                )
            });
        }
    });
    Ok(port)
}

#[test]
fn pages_of_others_get_nothing_of_the_credentials() -> Result<()> {
    let Some(program) = browser::find_program() else {
        tests_skip::skip("chromium is not installed");
        return Ok(());
    };
    if tests_skip::lacks(&["kubectl"]) || !tests_skip::is_in_namespace() {
        return Ok(());
    }
    assert!(
        Command::new("ip")
            .args(["address", "add", &format!("{POD_IP}/32"), "dev", "lo"])
            .status()?
            .success()
    );
    let (cluster, port) = (Cluster::up(1, 0)?, serve_curious_page()?);
    let status = format!(r#"{{"status":{{"podIP":"{POD_IP}","podIPs":[{{"ip":"{POD_IP}"}}]}}}}"#);
    for args in [
        &["wait", "--for=create", "serviceaccount/default"][..],
        &["run", "tenant", "--image=page", &format!("--port={port}")],
        &["patch", "pod/tenant", "--subresource=status", "--type=merge", "--patch", &status],
    ] {
        assert!(cluster.kubectl(args)?.status.success(), "{args:?}");
    }
    let (proxy, mut page) =
        (Proxy::start(&cluster, cluster.front())?, Browser::start(program, 800, 600)?);
    let api = proxy.address.trim_end_matches("/ui/");
    let outcome = |page: &mut Browser, name: &str| -> Result<(serde_json::Value, bool)> {
        page.wait_for(&format!("window.done?.startsWith('{name}')"))?;
        Ok((
            page.value("window.done")?,
            cluster.kubectl(&["get", "configmap", name])?.status.success(),
        ))
    };

    // On the origin of /ui the script succeeds, but for the WebSocket: `kubectl proxy` replaces the
    // host that its origin names.
    page.open(&format!("{api}/version?api={api}#own"))?;
    page.wait_for_text(&["gitVersion"])?;
    let script =
        CURIOUS_PAGE.trim_start_matches(r#"<script type="module">"#).trim_end_matches("</script>");
    page.value(&format!(
        "sessionStorage.setItem('token', 'secret'); (async () => {{ {script} }})()"
    ))?;
    assert_eq!(outcome(&mut page, "own")?, ("own: token read write".into(), true));

    page.open(&format!("{api}/api/v1/namespaces/default/pods/tenant/proxy/?api={api}#tenant"))?;
    assert_eq!(outcome(&mut page, "tenant")?, ("tenant: ".into(), false));
    assert_eq!(page.value("window.origin")?, "null");

    page.open(&format!("http://127.0.0.1:{port}/?api={api}#foreign"))?;
    assert_eq!(outcome(&mut page, "foreign")?, ("foreign: ".into(), false));
    Ok(())
}
