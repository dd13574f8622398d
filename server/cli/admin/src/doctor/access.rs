//! Requests to the cluster, and the reason when they fail.

use std::io;
use std::time::Duration;

use api_json::Value;
use api_kube::{Client, Error, Options};
use futures::future::join_all;
use rustls::CertificateError;
use tokio::net::TcpStream;
use tokio::time::timeout;
use trireme_install::Installation;

use super::findings::Findings;

/// A master without a quorum lets a list wait for a minute.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// A lost SYN is sent again after a second.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

pub async fn get(client: &Client, path: &str) -> Result<Value, Error> {
    timeout(ANSWER_LIMIT, client.get(path))
        .await
        .map_err(|_| Error::Broken(format!("no answer to {path}")))?
}

/// The cluster report, from any master.
pub async fn get_report(access: &Options) -> Result<Value, Error> {
    let answer = timeout(ANSWER_LIMIT, crate::cluster_report::fetch_report(access)).await;
    answer.map_err(|_| Error::Broken("no master answers".to_owned()))?
}

/// Asks one master, and no other in its place.
pub async fn get_from(master: &str, access: &Options, path: &str) -> Result<Value, Error> {
    get(&Client::new(Options { endpoints: vec![master.to_owned()], ..access.clone() })?, path).await
}

pub async fn connect(address: &str) -> io::Result<TcpStream> {
    timeout(CONNECT_LIMIT, TcpStream::connect(address)).await?
}

/// How a machine gets credentials again. None of the ways deletes data.
pub fn rejoin_advice(installation: Option<&Installation>) -> &'static str {
    match installation {
        Some(installation) if installation.is_master => {
            "run `trireme install` here, which issues its certificates again"
        }
        Some(_) => {
            "run `trireme cluster add-node` on a master, and the command that it prints here"
        }
        None => "get a new kubeconfig from `trireme kubeconfig` on a master",
    }
}

/// Records why a request has failed.
pub async fn explain(
    error: &Error,
    access: &Options,
    installation: Option<&Installation>,
    findings: &mut Findings,
) {
    if error.code() == 401 {
        let text = "the cluster refuses this machine's certificate: its node was removed, or it is revoked or expired";
        return findings.problem("cluster", text, rejoin_advice(installation));
    }
    if error.code() == 403 {
        return findings.problem("cluster", error.to_string(), "use an administrator's kubeconfig");
    }

    let faults = access
        .endpoints
        .iter()
        .map(async |master| Some((master, certificate_fault(master, access).await?)));
    let Some((master, fault)) = join_all(faults).await.into_iter().flatten().next() else {
        let advice = "start a majority of the masters, and open port 6443 to them; `journalctl -u trireme-server` has their logs. \
                      If they have other addresses, run `trireme install --join ADDRESS` on each node";
        return findings.problem("cluster", error.to_string(), advice);
    };

    let (what, advice) = match fault {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            ("is for other names", "run `trireme install --san NAME` on that master")
        }
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            ("is not valid at this machine's time", "set both clocks, then restart that master")
        }
        _ if installation.is_some_and(|installation| installation.is_master) => (
            "is from another CA than this machine trusts",
            "put the cluster's ca.crt and ca.key back into /etc/trireme/tls",
        ),
        _ => ("is from another CA than this machine trusts", rejoin_advice(installation)),
    };
    findings.problem("cluster", format!("{master} runs, but its certificate {what}"), advice);
}

/// `None` when the master's certificate is good, or it does not answer.
async fn certificate_fault(master: &str, access: &Options) -> Option<CertificateError> {
    let tls = trireme_pki::tls::anonymous_client(&access.ca_pem).ok()?;
    let route = access.routing.route(master, tls).ok()?;
    let Err(api_http::Error::Tls(error)) = route.connect(ANSWER_LIMIT).await else { return None };
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(fault) => Some(fault.clone()),
        _ => None,
    }
}
