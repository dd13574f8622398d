//! Long URLs and headers, over both versions of HTTP.
//!
//! Over HTTP/2 curl sends 64 KiB at most; `tests/golden/reading.txt` sends longer ones with
//! kubectl.

use std::io::Write;
use std::process::{Command, Stdio};

use tests_e2e::Cluster;

/// The status and HTTP version of a list request. Its query goes to curl by standard input, where
/// it may have any length.
fn curl(cluster: &Cluster, args: &[&str], query: &str) -> String {
    let at = |name: &str| cluster.dir().join(name).display().to_string();
    let mut running = Command::new("curl")
        .args([
            "-sS",
            "--max-time",
            "20",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code} %{http_version}",
            "-G",
            "--data-binary",
            "@-",
        ])
        .args(["--cacert", &at("ca.crt"), "--cert", &at("admin.crt"), "--key", &at("admin.key")])
        .args(args)
        .arg(format!("https://{}/api/v1/namespaces", cluster.api(0)))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("curl");
    running.stdin.take().expect("a pipe").write_all(query.as_bytes()).expect("curl reads");
    let output = running.wait_with_output().expect("curl ends");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn long_urls_and_headers_are_accepted() {
    if tests_skip::lacks(&["curl"]) {
        return;
    }
    let cluster = Cluster::up(1, 0).expect("a cluster");
    let named =
        |bytes: usize| format!("labelSelector=a+in+({})", "name%2C".repeat(bytes / 7) + "b");
    let check = |args: &[&str], bytes: usize, expected: &str| {
        assert_eq!(curl(&cluster, args, &named(bytes)), expected, "{args:?}, {bytes} bytes");
    };
    check(&["--http2"], 1000, "200 2");
    check(&["--http2"], 30_000, "200 2");
    check(&["--http1.1"], 30_000, "200 1.1");
    check(&["--http1.1"], 70_000, "200 1.1");
    let groups: Vec<String> =
        (0..500).map(|group| format!("-HImpersonate-Group: g{group}")).collect();
    let mut headers: Vec<&str> = groups.iter().map(String::as_str).collect();
    headers.extend(["-HImpersonate-User: a", "-HImpersonate-Group: system:masters"]);
    for (version, expected) in [("--http1.1", "200 1.1"), ("--http2", "200 2")] {
        let args = [&[version][..], &headers].concat();
        check(&args, 100, expected);
    }
}
