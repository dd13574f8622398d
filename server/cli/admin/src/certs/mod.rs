//! `trireme certs`: the certificates of a cluster whose masters do not share a directory (docker
//! compose, machines).

mod admin_kubeconfig;
mod overwrite;
mod revocations;
mod rotation;

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use api_duration::flag;
use futures::future::LocalBoxFuture;
use trireme_pki::certificates::{self, CertificateInfo};
use trireme_pki::reload::key_files;
use trireme_pki::renewal::{add_names, names_and_issuer};
use trireme_pki::{
    CertificateAuthority, CertifiedKey, RenewalPolicy, Subject, keep_copy, kubeconfig,
    write_private, write_public,
};
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use crate::cluster::access::client_certificate;

/// [`trireme_pki::VALIDITY`], as the flags show it.
const VALID_DAYS: &str = "365";

/// `trireme certs`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Issue missing certificates, and renew those past two thirds of their lifetime. Running
    /// processes reload them.
    Issue(Issue),
    /// Issue a client certificate for a person, or for Prometheus (--group=system:monitoring).
    Client(Client),
    /// Revoke client certificates: every master and node refuses them within a second, on open
    /// connections too.
    Revoke(revocations::Revoke),
    /// List revoked certificates.
    Revocations(revocations::List),
    /// Replace the CA without downtime; the old one stays trusted. Run as root on an installed
    /// master.
    RotateCa(rotation::Args),
    /// Stop trusting the CA that `rotate-ca` has replaced.
    RetireCa {
        #[command(flatten)]
        args: rotation::Args,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Print when certificates expire, and their serial numbers.
    Show {
        /// PEM files or kubeconfigs.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Print the administrator's kubeconfig.
    Kubeconfig(admin_kubeconfig::Args),
}

#[derive(Debug, clap::Args)]
struct Issue {
    /// Directory of the CA's key and secrets.key. Keep it away from the running cluster.
    #[arg(long)]
    authority: PathBuf,
    /// Output directory for the administrator's certificate and kubeconfig.
    #[arg(long)]
    admin: PathBuf,
    /// Server URL to write into the kubeconfig. [default: the one that it has, or port 6440 of
    /// 127.0.0.1]
    #[arg(long)]
    server: Option<String>,
    /// A master and its --tls-dir. Repeatable.
    #[arg(long = "master", value_name = "NAME=DIRECTORY")]
    masters: Vec<NamedDirectory>,
    /// Additional DNS name or address of the masters. Certificates keep their existing names.
    #[arg(long = "san", value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,
    /// A node and its --tls-dir. Repeatable.
    #[arg(long = "node", value_name = "NAME=DIRECTORY")]
    nodes: Vec<NamedDirectory>,
    /// Renew all certificates now, but not the CA.
    #[arg(long)]
    renew: bool,
    /// Certificate lifetime: 12h, or days.
    #[arg(long, default_value = VALID_DAYS, value_name = "TIME", value_parser = flag::duration_or_days)]
    valid_days: Duration,
    /// Keep running, and check for due renewals at this interval: 30m, or hours.
    #[arg(long, value_name = "TIME", value_parser = flag::period_or_hours)]
    every_hours: Option<Duration>,
    /// Output directory for the CA certificate only.
    #[arg(long = "trust", value_name = "DIRECTORY")]
    trust: Vec<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct Client {
    /// Directory of the CA's key.
    #[arg(long)]
    authority: PathBuf,
    /// The user's name.
    #[arg(long)]
    user: String,
    /// The user's group.
    #[arg(long)]
    group: Option<String>,
    /// Certificate lifetime: 12h, or days.
    #[arg(long, default_value = VALID_DAYS, value_name = "TIME", value_parser = flag::duration_or_days)]
    valid_days: Duration,
    /// Output directory for <user>.crt, <user>.key and ca.crt.
    #[arg(long)]
    out: PathBuf,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Client {
    fn run(&self) -> Result<()> {
        let cert = self.authority.join("ca.crt");
        let key = self.authority.join("ca.key");
        anyhow::ensure!(
            key.exists(),
            "{} does not exist: issuing certificates requires the CA's key",
            key.display()
        );
        let authority = CertificateAuthority::open_or_generate(&cert, &key)?;
        let subject = Subject {
            common_name: self.user.clone(),
            organization: self.group.clone(),
            client: true,
            ..Subject::default()
        };

        anyhow::ensure!(!self.user.contains(['/', '\\']), "{} is not a valid file name", self.user);
        let stem = self.out.join(&self.user);
        overwrite::check_user(&stem, &self.user)?;
        if overwrite::is_of_a_master(&self.out) {
            overwrite::check_cluster(&self.out, Some(&authority))?;
        }
        let [_, key] = key_files(&stem);
        if key.exists() {
            self.confirmation
                .require(&format!("This replaces {} and its certificate.", key.display()))?;
            say!("replacing {}", key.display());
        }

        authority.issue_for(&subject, self.valid_days)?.write(&stem)?;
        overwrite::write_ca(&self.out, &authority)?;
        say!("{} is in {}", self.user, self.out.display());
        Ok(())
    }
}

/// `<name>=<directory>`
#[derive(Clone, Debug)]
struct NamedDirectory {
    name: String,
    directory: PathBuf,
}

impl FromStr for NamedDirectory {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        match text.split_once('=') {
            Some((name, directory)) if !name.is_empty() && !directory.is_empty() => {
                Ok(Self { name: name.to_owned(), directory: directory.into() })
            }
            _ => Err(anyhow!("expected NAME=DIRECTORY")),
        }
    }
}

/// Runs `trireme certs`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        match args.command {
            Command::Issue(issue) => issue.run_every().await,
            Command::Client(client) => client.run(),
            Command::Revoke(revoke) => revoke.run().await,
            Command::Revocations(list) => list.run().await,
            Command::RotateCa(args) => rotation::rotate(&args).await,
            Command::RetireCa { args, confirmation } => rotation::retire(&args, confirmation).await,
            Command::Show { files } => show(&files),
            Command::Kubeconfig(args) => args.run().await,
        }
    })
}

fn show(files: &[PathBuf]) -> Result<()> {
    for path in files {
        let pem =
            client_certificate(path).with_context(|| format!("reading {}", path.display()))?;
        let certificate =
            CertificateInfo::read("", &pem).with_context(|| path.display().to_string())?;
        let left_s = certificate.not_after - trireme_process::clock::now_us() / 1_000_000;
        let days = left_s as f64 / 86_400.0;
        let until = api_kinds::time::rfc3339(certificate.not_after * 1_000_000);
        let serial = certificates::parse(&pem)?.serial;
        say!(
            "{}\t{}\tuntil {until} ({days:.1} days)\tserial {serial}",
            path.display(),
            certificate.subject
        );
    }
    Ok(())
}

impl Issue {
    /// Issues once, or with `--every-hours` until it gets a signal.
    async fn run_every(&self) -> Result<()> {
        self.run()?;
        say!("certificates are in place");
        let Some(period) = self.every_hours else { return Ok(()) };

        let mut stop = trireme_process::shutdown::on_signal()?;
        loop {
            tokio::select! {
                () = tokio::time::sleep(period) => {}
                () = trireme_process::shutdown::requested(&mut stop) => return Ok(()),
            }
            // A failure may be temporary, such as a full disk.
            if let Err(error) = self.run() {
                tracing::error!("certificates were not renewed: {error:#}");
            }
        }
    }

    fn run(&self) -> Result<()> {
        let cert = self.authority.join("ca.crt");
        let key = self.authority.join("ca.key");
        self.check_directories(CertificateAuthority::open(&cert, &key)?.as_ref())?;

        let authority = CertificateAuthority::open_or_generate(&cert, &key)?;
        let keyrings: Vec<PathBuf> =
            self.masters.iter().map(|master| master.directory.join("secrets.key")).collect();
        overwrite::distribute_keyring(&self.authority.join("secrets.key"), &keyrings)?;

        let issue = |stem: &Path, subject: &Subject| self.issue(&authority, stem, subject, &[]);
        let write_ca = |directory: &Path| overwrite::write_ca(directory, &authority);
        for master in &self.masters {
            let subject = Subject::api_server(std::slice::from_ref(&master.name));
            self.issue(&authority, &master.directory.join("apiserver"), &subject, &self.names)?;
            issue(&master.directory.join("peer"), &Subject::master(&master.name))?;
            write_ca(&master.directory)?;
        }
        for node in &self.nodes {
            issue(&node.directory.join(&node.name), &Subject::node(&node.name))?;
            issue(&node.directory.join("metrics"), &Subject::metrics(&node.name))?;
            write_ca(&node.directory)?;
        }
        for directory in &self.trust {
            write_ca(directory)?;
        }

        let admin = issue(&self.admin.join("admin"), &Subject::client("admin", "system:masters"))?;
        write_ca(&self.admin)?;
        let server = self.server.clone().or_else(|| self.earlier_server());
        let config = kubeconfig::administrator(
            server.as_deref().unwrap_or("https://127.0.0.1:6440"),
            &authority.cert_pem,
            &admin,
        );
        write_private(&self.admin.join("kubeconfig"), config.as_bytes())
    }

    /// Fails if a directory has keys of another cluster or another user.
    fn check_directories(&self, authority: Option<&CertificateAuthority>) -> Result<()> {
        let named = self.masters.iter().chain(&self.nodes).map(|named| &named.directory);
        for directory in named.chain(&self.trust).chain([&self.admin]) {
            overwrite::check_cluster(directory, authority)?;
        }
        for node in &self.nodes {
            let user = Subject::node(&node.name).common_name;
            overwrite::check_user(&node.directory.join(&node.name), &user)?;
        }
        Ok(())
    }

    /// The server in the administrator's kubeconfig, which kubectl may have rewritten as YAML.
    fn earlier_server(&self) -> Option<String> {
        let text = std::fs::read(self.admin.join("kubeconfig")).ok()?;
        let config =
            api_schema::yaml::read(&text, api_schema::yaml::PlainScalars::Text).ok()?.value;
        let cluster =
            config["clusters"].as_array()?.iter().find(|cluster| cluster["name"] == "trireme")?;
        cluster["cluster"]["server"].as_str().map(str::to_owned)
    }

    /// Issues a certificate that is missing, is due, or lacks one of the `required` names.
    fn issue(
        &self,
        authority: &CertificateAuthority,
        stem: &Path,
        subject: &Subject,
        required: &[String],
    ) -> Result<CertifiedKey> {
        let mut subject = subject.clone();
        add_names(&mut subject.names, required);
        let policy = RenewalPolicy { validity: self.valid_days, force: self.renew };
        let Ok(old) = CertifiedKey::read(stem) else {
            return authority.read_or_renew(stem, &subject, &policy);
        };

        let (mut names, issuer) =
            names_and_issuer(&old.cert_pem).with_context(|| stem.display().to_string())?;
        let lacks_names = add_names(&mut names, required);
        add_names(&mut subject.names, &names);

        let [cert_file, key_file] = key_files(stem);
        let is_own = issuer == authority.own.subject;
        let now_s = trireme_process::clock::now_us() / 1_000_000;
        if policy.is_due(&old)? || (is_own && authority.is_postdated(&old, now_s)?) {
            if !is_own {
                keep_copy(&cert_file, "")?;
                keep_copy(&key_file, "")?;
            }
            return authority.read_or_renew(stem, &subject, &policy);
        }

        if lacks_names && is_own {
            let new = authority.certify(&old.key_pem, &subject, self.valid_days)?;
            write_public(&cert_file, new.cert_pem.as_bytes())?;
            return Ok(new);
        }
        if lacks_names {
            say!(
                "{} lacks a name of --san, but was issued by {issuer}: --renew replaces it",
                cert_file.display()
            );
        }
        Ok(old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_of_valid_days_is_the_authoritys() {
        assert_eq!(flag::duration_or_days(VALID_DAYS), Ok(trireme_pki::VALIDITY));
    }

    #[test]
    fn what_exists_is_kept_and_only_the_authority_has_its_key() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let place = |name: &str| NamedDirectory { name: name.to_owned(), directory: at(name) };
        let mut issue = Issue {
            authority: at("authority"),
            admin: at("admin"),
            server: Some("https://10.1.2.3:6443".to_owned()),
            masters: vec![place("m1")],
            names: vec!["10.1.2.3".to_owned()],
            nodes: vec![place("n1")],
            trust: vec![at("front")],
            renew: false,
            valid_days: trireme_pki::VALIDITY,
            every_hours: None,
        };
        issue.run().unwrap();
        let before = std::fs::read_to_string(at("m1/apiserver.crt")).unwrap();
        issue.masters.push(place("m2"));
        issue.run().unwrap();
        assert_eq!(std::fs::read_to_string(at("m1/apiserver.crt")).unwrap(), before);
        assert_eq!(
            std::fs::read(at("m1/secrets.key")).unwrap(),
            std::fs::read(at("m2/secrets.key")).unwrap()
        );
        for name in [
            "m1/ca.crt",
            "m2/peer.key",
            "n1/n1.key",
            "front/ca.crt",
            "admin/kubeconfig",
            "authority/ca.key",
        ] {
            assert!(at(name).exists(), "{name}");
        }
        assert!(!at("m1/ca.key").exists());
        issue.renew = true;
        issue.server = None;
        issue.run().unwrap();
        assert!(
            std::fs::read_to_string(at("admin/kubeconfig"))
                .unwrap()
                .contains("https://10.1.2.3:6443")
        );
        assert_ne!(std::fs::read_to_string(at("m1/apiserver.crt")).unwrap(), before);
    }

    #[test]
    fn a_named_directory_is_a_name_and_a_directory() {
        assert!("m1=/tls/m1".parse::<NamedDirectory>().is_ok());
        for bad in ["m1", "=x", "m1="] {
            assert!(bad.parse::<NamedDirectory>().is_err(), "{bad}");
        }
    }
}
