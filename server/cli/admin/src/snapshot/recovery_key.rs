//! `trireme snapshot recovery-key`: prints the one secret that a restore needs besides the backups.

use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use trireme_backup::recovery::{ClusterFiles, INSTALLATION, SECRETS_KEY};
use trireme_pki::encryption::KmsError;
use trireme_pki::keyring::Keyring;
use trireme_pki::upgrade_key::{UpgradeKey, is_signed};

/// `trireme snapshot recovery-key`
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory with secrets.key and the CA: a master's --tls-dir, or the --authority of
    /// `trireme certs issue`.
    #[arg(long, value_name = "DIRECTORY", default_value = trireme_install::TLS)]
    tls_dir: PathBuf,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let mut key = collect(&args.tls_dir)?;
    // The keyring is in plain text, so that it outlasts the KMS and its keys.
    key.tls.insert(SECRETS_KEY.to_owned(), Keyring::open(&args.tls_dir.join(SECRETS_KEY))?.text());

    if !key.tls.contains_key("ca.key") {
        eprintln!(
            "warning: {} has no ca.key, so a restored cluster would get a new CA",
            args.tls_dir.display()
        );
    }
    if has_replaced_upgrade_key(&key) {
        key.settings.remove("upgrade.key");
        eprintln!(
            "warning: upgrade.pub does not trust upgrade.key, which is left out; put the new key in its place to include it"
        );
    } else if args.tls_dir.with_file_name(INSTALLATION).exists()
        && !key.settings.contains_key("upgrade.key")
    {
        eprintln!(
            "warning: this master has no upgrade.key; run this on the first master to include it"
        );
    }

    trireme_process::private_output::close_to_others();
    // Not `say!`: a full disk must be an error.
    let text = format!("{:#}\n", api_json::to_value(&key)?);
    std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes())
        .context("writing the recovery key")
}

/// Whether `upgrade.pub` does not trust `upgrade.key`. Such a key may be a stolen one, and a
/// restored cluster could not upgrade with it.
fn has_replaced_upgrade_key(files: &ClusterFiles) -> bool {
    let Some((private, trusted)) =
        files.settings.get("upgrade.key").zip(files.settings.get("upgrade.pub"))
    else {
        return false;
    };
    UpgradeKey::from_pem(private)
        .and_then(|key| key.sign(""))
        .is_ok_and(|signature| !is_signed(trusted, "", &signature))
}

fn collect(tls_dir: &Path) -> Result<ClusterFiles> {
    Keyring::open(&tls_dir.join(SECRETS_KEY))?;
    Ok(ClusterFiles::read(tls_dir).into_recovery_key())
}

/// Reads what the command printed, a plain `secrets.key`, or a directory that has one. `-` is
/// standard input.
pub(super) fn read(path: &Path) -> Result<(Keyring, ClusterFiles)> {
    let files = if path.is_dir() {
        collect(path)?
    } else {
        read_saved(path).with_context(|| format!("reading the recovery key {}", path.display()))?
    };

    let text = files.tls.get(SECRETS_KEY).map_or("", String::as_str);
    let keyring = match Keyring::parse(text, SECRETS_KEY) {
        Err(error) if error.is::<KmsError>() => return Err(error),
        parsed => parsed.ok(),
    };
    let keyring = keyring.with_context(|| {
        format!("wrong key: {} is neither a recovery key nor a secrets.key", path.display())
    })?;
    Ok((keyring, files))
}

fn read_saved(path: &Path) -> Result<ClusterFiles> {
    let mut bytes = Vec::new();
    if path == "-" {
        std::io::stdin().read_to_end(&mut bytes)?;
    } else {
        bytes = std::fs::read(path)?;
    }
    parse_saved(&bytes)
}

/// Undoes what editors, mail and password managers do to a text: another encoding, no-break spaces,
/// and wrapped lines.
fn parse_saved(bytes: &[u8]) -> Result<ClusterFiles> {
    let text = api_schema::yaml::decode(bytes)?;
    if let Some(files) = ClusterFiles::parse(text.as_bytes()) {
        return Ok(files);
    }

    let text = text.replace('\u{a0}', " ");
    if !text.contains("\"tls\"") {
        return Ok(ClusterFiles {
            tls: [(SECRETS_KEY.to_owned(), text)].into(),
            ..Default::default()
        });
    }
    // JSON escapes the line breaks in its strings, so all others can go.
    ClusterFiles::parse(text.replace(['\r', '\n'], "").as_bytes()).context(
        "this copy is incomplete or damaged; copy it again, from its first { to its last }",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_survives_editors_and_pasting() {
        let key = ClusterFiles {
            tls: [(SECRETS_KEY.to_owned(), "1 abcdef\n".to_owned())].into(),
            ..Default::default()
        };
        let text = format!("{:#}\n", api_json::to_value(&key).unwrap());
        let marked = format!("\u{feff}{text}");
        for saved in [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into_bytes(),
            text.replace(' ', "\u{a0}").into_bytes(),
            text.replace("abc", "abc\r\n").into_bytes(),
            "\u{feff}1 abcdef\n".into(),
        ] {
            assert_eq!(parse_saved(&saved).unwrap().tls, key.tls);
        }
        assert!(parse_saved(&text.as_bytes()[..text.len() - 3]).is_err());
    }
}
