//! Without flags, commands open no file to other users, guess no cluster, and delete nothing.

use anyhow::Result;
use tests_e2e::cluster::Cluster;

use super::Shell;

/// `refused TEXT COMMAND...` passes if the command fails with that text.
const REFUSED: &str =
    r#"refused() { if "${@:2}" </dev/null 2>said; then exit 1; fi; grep -F -e "$1" said; }"#;

#[test]
fn keys_backups_and_data_are_private() -> Result<()> {
    let shell = Shell::start(0)?;
    shell.cluster.local(&["stop", "m1"])?;
    shell.run("chmod 755 m1/data")?;
    shell.cluster.start("m1")?;
    let modes = shell.run(
        "umask 022
        for format in trireme etcd; do trireme snapshot save $format.backup --dir . --format $format >said; done
        trireme kubeconfig --user=jane >jane
        trireme certs kubeconfig --admin . >administrator
        trireme snapshot recovery-key --tls-dir pki >recovery
        trireme cluster add >token
        trireme snapshot restore trireme.backup --recovery-key recovery --dir restored >said
        stat --format=%a trireme.backup etcd.backup jane administrator recovery token m1/data restored/m1/data said",
    )?;
    assert_eq!(
        Vec::from_iter(modes.split_whitespace()),
        ["600", "600", "600", "600", "600", "600", "700", "700", "644"]
    );
    Ok(())
}

#[test]
fn a_backup_is_of_the_cluster_that_the_user_has_named() -> Result<()> {
    let shell = Shell::start(0)?;
    let other = Cluster::up(1, 0)?;
    let said = shell.run(&format!(
        "{REFUSED}
        mkdir work; ln -s $PWD work/.trireme; cd work; unset TRIREME_DIR
        KUBECONFIG=.trireme/kubeconfig trireme snapshot save same
        KUBECONFIG=missing trireme snapshot save only
        export KUBECONFIG={}/kubeconfig
        refused '--dir .trireme' trireme snapshot save guessed >/dev/null
        test ! -e guessed
        trireme snapshot save local --dir .trireme
        trireme snapshot save other --kubeconfig $KUBECONFIG --server {}",
        other.dir().display(),
        other.api(0)
    ))?;
    let own = shell.cluster.api(0);
    let named = said.lines().filter_map(|line| line.split_once("from the cluster at "));
    assert_eq!(
        Vec::from_iter(named.map(|(_, address)| address)),
        [own, own, own, other.api(0)].map(|address| address.to_string())
    );
    Ok(())
}

#[test]
fn a_missing_terminal_is_no_confirmation() -> Result<()> {
    let shell = Shell::start(0)?;
    let revocations = shell.run(&format!(
        "{REFUSED}
        issue='certs client --authority=pki --user=jane --out=jane'
        trireme $issue >said; cp jane/jane.key before
        for command in 'local --dir . reset' 'local --dir . recover m1' 'cluster remove m1' 'cluster remove-node n1' \
            'certs revoke --user=jane' \"$issue\"; do
          refused 'Give --yes' trireme $command >/dev/null
        done
        cmp jane/jane.key before
        trireme certs revocations"
    ))?;
    assert!(!revocations.contains("jane") && !revocations.contains("n1"), "{revocations}");
    Ok(())
}
