//! Files as editors on Windows save them: with a byte order mark, or in UTF-16.

use anyhow::Result;

use super::Shell;

#[test]
fn passphrases_and_client_cas_work_in_every_encoding() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = Shell::start(0)?;
    shell.run(
        r"printf 'ab\n' >plain; printf '\xef\xbb\xbfab\r\n' >marked; printf '\xff\xfea\x00b\x00' >wide
        for file in plain marked wide; do trireme snapshot save $file.backup --dir . --passphrase-file $file; done",
    )?;
    for (saved, given) in [
        ("plain", "marked"),
        ("plain", "wide"),
        ("marked", "plain"),
        ("marked", "marked"),
        ("wide", "plain"),
    ] {
        shell
            .run(&format!("trireme snapshot restore {saved}.backup --passphrase-file {given} --dir {saved}-{given}"))?;
    }

    shell.run(
        r"trireme certs issue --authority=people --admin=people
        trireme certs client --authority=people --user=jane --out=jane
        { printf '\xef\xbb\xbf'; cat people/ca.crt; } >m1/people.crt
        { printf '\xef\xbb\xbf'; cat people/ca.key; } >m1/tokens.key",
    )?;
    shell.cluster.local(&["stop", "m1"])?;
    shell.cluster.local(&[
        "up",
        "--",
        "--client-ca-file={dir}/people.crt",
        "--service-account-key-file={dir}/tokens.key",
    ])?;
    shell.run("kubectl config set-credentials jane --client-certificate=jane/jane.crt --client-key=jane/jane.key")?;
    shell.says("kubectl --user=jane auth whoami", &["jane"]);
    Ok(())
}
