//! etcd's runbooks on the data directory: restores, replacements, lost stores, and the check before
//! a move.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use serde_json::Value;
use tests_e2e::etcd;

use super::Site;

const READY: &str = "ready to serve client requests";

impl Site {
    /// Swaps `member/` for a restore of saved.db. Up to etcd 3.4, etcdctl restores.
    fn restore(&self, index: u16, size: u16) {
        let etcdutl = self.etcdctl.with_file_name("etcdutl");
        let tool = if etcdutl.exists() { &etcdutl } else { &self.etcdctl };
        let line = format!(
            "snapshot restore saved.db --data-dir restored --name m{index} --initial-advertise-peer-urls {} --initial-cluster {}",
            self.url(index + 10),
            self.initial_cluster(size)
        );
        let output =
            Command::new(tool).current_dir(&self.dir).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        fs::remove_dir_all(self.path(index, "member")).unwrap();
        fs::rename(self.dir.path().join("restored/member"), self.path(index, "member")).unwrap();
        fs::remove_dir(self.dir.path().join("restored")).unwrap();
    }

    /// The report of `--check` on m0; an error if it fails.
    fn check(&self, flags: &str) -> Result<String, String> {
        let output = self.command(&self.trireme, 0, 1, flags).arg("--check").output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        if output.status.success() { Ok(report) } else { Err(report) }
    }

    fn member_id(&self, index: u16) -> String {
        let list = self.retry(0, "member list");
        let line = list.lines().find(|line| line.contains(&self.url(index + 10))).unwrap();
        line.split(',').next().unwrap().to_owned()
    }
}

/// The second restore is of the snapshot that the running cluster began with.
#[test]
fn a_restore_of_each_member_in_turn_takes_effect() {
    let Some(site) = Site::new("http") else { return };
    let start = |index| Some(site.start(&site.trireme, index, 3, ""));
    let mut members = [0, 1, 2].map(start);
    site.retry(0, "put k saved");
    site.retry(0, "snapshot save saved.db");
    let ids = [0, 1, 2].map(|index| site.member_id(index));

    for kept in ["trireme.before-restore", "trireme.before-restore-2"] {
        site.retry(0, "put k bad");
        for (index, member) in (0..).zip(&mut members) {
            *member = None;
            site.restore(index, 3);
            *member = start(index);
            if index == 0 {
                site.wait_for_log(0, "waits for a majority");
            } else {
                site.wait_for_log(index, READY);
                assert_eq!(site.retry(index, "get k"), "k\nsaved\n");
                assert!(site.path(index, kept).join("identity").exists());
            }
        }
        assert_eq!([0, 1, 2].map(|index| site.member_id(index)), ids);
    }
}

#[test]
fn members_that_lose_their_stores_do_not_convert_again() {
    let (Some(site), Some(stock)) = (Site::new("http"), etcd::required("etcd")) else { return };
    let start = |binary: &Path| [0, 1, 2].map(|index| site.start(binary, index, 3, ""));
    let members = start(&stock);
    for index in 0..3 {
        site.retry(index, "put k old");
    }
    drop(members);
    let members = start(&site.trireme);
    site.retry(0, "put k new");
    for index in 0..3 {
        site.wait_for_log(index, "etcd's files are kept in");
    }
    drop(members);

    for index in [1, 2] {
        fs::remove_dir_all(site.path(index, "trireme")).unwrap();
    }
    fs::remove_dir_all(site.path(2, "member")).unwrap();
    fs::rename(site.path(2, "member.before-trireme"), site.path(2, "member")).unwrap();
    let members = start(&site.trireme);
    for index in [1, 2] {
        site.wait_for_log(index, "no current data of etcd: waiting for a quorum");
        assert!(!site.path(index, "trireme").exists());
    }
    drop(members);
    let _survivor = site.start(&site.trireme, 0, 3, "--force-new-cluster");
    assert_eq!(site.retry(0, "get k"), "k\nnew\n");
}

#[test]
fn deleting_member_resets_only_a_replaced_member() {
    let Some(site) = Site::new("http") else { return };
    let start = |index, state| {
        site.start(
            &site.trireme,
            index,
            3,
            &format!("--strict-reconfig-check=false --initial-cluster-state {state}"),
        )
    };
    let [_first, _second, mut third] = [0, 1, 2].map(|index| start(index, "new"));
    site.retry(2, "put k kept");
    let id = site.member_id(2);

    for is_replaced in [false, true] {
        drop(third);
        fs::remove_dir_all(site.path(2, "member")).unwrap();
        if is_replaced {
            site.retry(0, "get k");
            site.retry(0, &format!("member remove {id}"));
            site.retry(0, &format!("member add m2 --peer-urls {}", site.url(12)));
            site.retry(1, "get k");
        }
        third = start(2, "existing");
        site.wait_for_log(2, READY);
        assert_eq!(site.retry(2, "get k"), "k\nkept\n");
        assert_eq!(site.member_id(2) != id, is_replaced);
        assert_eq!(site.path(2, "trireme.before-rejoin").exists(), is_replaced);
    }
}

#[test]
fn the_check_predicts_refusals_beside_a_live_etcd() {
    let (Some(site), Some(stock)) = (Site::new("http"), etcd::required("etcd")) else { return };
    let first = site.start(&stock, 0, 1, "--strict-reconfig-check=false");
    for key in 0..11 {
        site.retry(0, &format!("put large{key} {}", "x".repeat(100_000)));
    }
    let finds = |flags: &str, problem: &str| {
        site.until(|| match site.check(flags) {
            Err(report)
                if report
                    .lines()
                    .any(|line| line.starts_with("PROBLEM") && line.contains(problem)) =>
            {
                Ok(())
            }
            other => Err(format!("{other:?}")),
        });
    };
    finds("--memory-budget 1Mi", "New keys would be refused");
    finds("--host-whitelist a", "--host-whitelist");
    finds(
        "--listen-metrics-urls https://127.0.0.1:1 --auto-tls --client-cert-auth",
        "needs --trusted-ca-file",
    );
    finds(
        "--listen-client-urls http://127.0.0.1:1,https://127.0.0.1:1 --auto-tls",
        "cannot share a port",
    );
    let elsewhere = tempfile::tempdir_in("/dev/shm").unwrap();
    std::os::unix::fs::symlink(site.path(0, "member"), elsewhere.path().join("member")).unwrap();
    finds(&format!("--data-dir {}", elsewhere.path().display()), "on another file system");
    site.retry(0, &format!("member add m1 --learner --peer-urls {}", site.url(11)));
    finds("", "is a learner");
    let second = site.start(&stock, 1, 2, "--initial-cluster-state existing");
    site.retry(0, &format!("member promote {}", site.member_id(1)));
    site.retry(1, "put k moved");
    site.until(|| site.check(""));
    drop(second);
    finds("", "no answer from");
    assert_eq!(fs::read_dir(site.path(0, "")).unwrap().count(), 1, "the check has written a file");

    drop(first);
    let _members = [0, 1].map(|index| site.start(&site.trireme, index, 2, ""));
    assert_eq!(site.retry(1, "get k"), "k\nmoved\n");
    let mut health = Command::new(tests_e2e::cluster::binary());
    let health =
        health.args(["health", "--timeout-ms=60s", "--etcd", &site.url(1)]).output().unwrap();
    assert!(health.status.success(), "{health:?}");
}

#[test]
fn the_check_verifies_the_certificates_of_peers() {
    let (Some(site), Some(stock)) = (Site::new("https"), etcd::required("etcd")) else { return };
    site.issue(&[]);
    fs::rename(site.dir.path().join("ca.crt"), site.dir.path().join("other.crt")).unwrap();
    site.issue(&["peer"]);
    let trusting = |ca| {
        format!(
            "--auto-tls --peer-cert-file peer.crt --peer-key-file peer.key --peer-trusted-ca-file {ca}"
        )
    };
    let _members = [0, 1].map(|index| site.start(&stock, index, 2, &trusting("ca.crt")));
    site.wait_for_log(0, READY);
    site.until(|| site.check(&trusting("ca.crt")));

    let generated = "--auto-tls --peer-auto-tls --peer-trusted-ca-file ca.crt";
    for (flags, problem) in
        [(&*trusting("other.crt"), "TLS with m1"), (generated, "remove --peer-trusted-ca-file")]
    {
        let report = site.check(flags).unwrap_err();
        assert!(report.contains(problem), "{report}");
    }
}

#[test]
fn a_restore_that_equals_the_files_of_0_3_0_is_reported() {
    let Some(site) = Site::new("http") else { return };
    let start = || {
        let member = site.start(&site.trireme, 0, 1, "");
        site.wait_for_log(0, READY);
        member
    };
    let member = start();
    site.retry(0, "put k saved");
    site.retry(0, "snapshot save saved.db");
    site.until(|| fs::metadata(site.path(0, "member/README")).map_err(|error| error.to_string()));
    drop(member);
    site.restore(0, 1);
    let member = start();
    site.retry(0, "put k later");
    drop(member);

    // 0.3.0 records neither of these fields, and leaves `member/` in place.
    let path = site.path(0, "trireme-source.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    record.as_object_mut().unwrap().remove("progress");
    record["position"].as_object_mut().unwrap().remove("snapshot");
    fs::write(&path, record.to_string()).unwrap();
    fs::File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
    fs::remove_dir_all(site.path(0, "member")).unwrap();
    fs::rename(site.path(0, "member.before-trireme"), site.path(0, "member")).unwrap();

    let member = start();
    site.wait_for_log(0, "the restore has no effect");
    assert_eq!(site.retry(0, "get k"), "k\nlater\n");
    drop(member);
    site.restore(0, 1);
    let _member = start();
    assert_eq!(site.retry(0, "get k"), "k\nsaved\n");
}

/// The database of etcd 3.4 keeps the members from before the restore.
#[test]
fn an_etcd_that_was_restored_onto_one_member_moves_in() {
    let (Some(site), Some(stock)) = (Site::new("http"), etcd::required("etcd")) else { return };
    let members = [0, 1].map(|index| site.start(&stock, index, 2, ""));
    site.retry(1, "put k saved");
    site.retry(0, "snapshot save saved.db");
    drop(members);
    site.restore(0, 1);
    let restored = site.start(&stock, 0, 1, "");
    site.retry(0, "put k later");
    drop(restored);
    let _member = site.start(&site.trireme, 0, 1, "");
    assert_eq!(site.retry(0, "get k"), "k\nlater\n");
}
