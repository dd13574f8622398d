//! Commands that write into a directory with keys lose none of them.

use std::process::Command;

use tests_e2e::cluster::binary;

/// A master's directory `m1` of the CA in `ca`, a copy of it in `before`, and a second CA in
/// `other`.
const SETUP: &str = r#"
trireme() { "$TRIREME" "$@"; }
issue() { trireme certs issue --admin=admin "$@"; }
refused() { local reason=$1; shift; if "$@" 2>said; then exit 1; fi; cat said; grep -q -- "^trireme: .*$reason" said; }
issue --authority=ca --master=m1=m1 --san=old.test
trireme certs issue --authority=other --admin=other
cp -r m1 before
"#;

fn check(script: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-exc", &format!("{SETUP}{script}")])
        .env("TRIREME", binary())
        .current_dir(directory.path());
    let output = bash.output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
}

#[test]
fn a_masters_directory_survives_mistaken_commands() {
    check(
        "for flag in --master=m1=m1 --node=n1=m1 --trust=m1; do
           for ca in new other m1; do refused 'm1 belongs to a cluster' issue --authority=$ca $flag --renew; done
         done
         refused 'ca.key is missing' trireme certs issue --authority=m1 --admin=new
         refused 'belongs to a cluster' trireme certs client --authority=other --user=jane --out=m1
         for user in secrets peer; do refused 'not a key of' trireme certs client --authority=ca --user=$user --out=m1; done
         refused 'file name of the CA' issue --authority=ca --node=ca=ca --renew
         refused 'no local cluster' trireme local --dir=m1 reset
         diff -r before m1
         test ! -e new",
    );
}

#[test]
fn a_keyring_only_gains_keys() {
    check(
        "cp other/secrets.key ca
         issue --authority=ca --master=m1=m1
         refused 'has a key that' issue --authority=ca --master=m1=m1 --master=m2=m2
         rm ca/secrets.key
         issue --authority=ca --master=m2=m2 --master=m1=m1
         for copy in ca m1 m2; do cmp before/secrets.key $copy/secrets.key; done
         sed s/^1/2/ other/secrets.key >>ca/secrets.key
         issue --authority=ca --master=m1=m1
         cmp ca/secrets.key m1/secrets.key",
    );
}

#[test]
fn a_certificate_gains_names_and_keeps_its_own() {
    check(
        "for flag in --san=new.test --renew; do
           issue --authority=ca --master=m1=m1 $flag
           for name in old new; do grep -v -- ----- m1/apiserver.crt | base64 -d | grep -qaF $name.test; done
         done",
    );
}

#[test]
fn dotted_names_have_files_of_their_own() {
    check(
        "for user in admin.day admin.night; do trireme certs client --authority=ca --user=$user --out=admin; done
         for user in admin.day admin.night; do trireme certs show admin/$user.crt | grep CN=$user; done
         for file in admin.crt kubeconfig; do trireme certs show admin/$file | grep 'CN=admin, O=system:masters'; done",
    );
}
