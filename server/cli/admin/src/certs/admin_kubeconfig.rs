//! `trireme certs kubeconfig`: prints the administrator's kubeconfig.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api_http::{Address, Route};
use trireme_net::readiness::Probe;
use trireme_pki::{read_file, tls};
use trireme_process::say;

/// A cluster on a slow disk starts within this time.
const WAIT_LIMIT: Duration = Duration::from_secs(120);
/// A front door may first try masters that are silent.
const PROBE_LIMIT: Duration = Duration::from_secs(5);
/// The pause between probes: too short for a person to notice.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The --admin directory of `issue`.
    #[arg(long)]
    admin: PathBuf,
    /// First wait up to two minutes until this master or front door is ready.
    #[arg(long, value_name = "HOST:PORT", env = "TRIREME_WAIT_FOR")]
    wait_for: Option<Address>,
}

impl Args {
    pub async fn run(self) -> Result<()> {
        let config = read_file(&self.admin.join("kubeconfig"))?;
        if let Some(server) = self.wait_for {
            let tls = tls::anonymous_client(&read_file(&self.admin.join("ca.crt"))?)?;
            let mut probe = Probe::over(Route::direct(server.clone(), Some(tls)));
            let begun = Instant::now();
            while probe.get("/readyz", PROBE_LIMIT).await.is_none() {
                ensure!(
                    begun.elapsed() < WAIT_LIMIT,
                    "{server} is not ready: start the masters, or see their logs. After a reset in Compose, see \"A partly deleted project\" in docs/operate/compose.md"
                );
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        }

        trireme_process::private_output::close_to_others();
        say!("{}", config.trim_end());
        Ok(())
    }
}
