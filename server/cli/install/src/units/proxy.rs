//! Passes the HTTP proxy of the installing shell on to a unit.

use std::path::Path;

use anyhow::Result;
use api_kinds::networking::cidr::{DEFAULT_POD_RANGE, DEFAULT_SERVICE_RANGE};

use crate::layout::{Installation, SharedSettings};
use crate::steps::Steps;

/// Writes a unit's drop-in, and returns whether it has changed. A shell without a proxy, as in an upgrade, changes nothing.
pub fn pass_on(steps: &Steps, drop_ins: &Path) -> Result<bool> {
    let shared = Installation::read()?.map(|installation| installation.shared).unwrap_or_default();
    let Some(text) = environment_file(|name| std::env::var(name).ok(), &shared) else { return Ok(false) };
    // A proxy's URL may have a password, and systemd shows `Environment=` to every user.
    let file = drop_ins.join("proxy.env");
    let has_changed = steps.write(&file, text.as_bytes(), 0o600)?;
    let drop_in = format!("[Service]\nEnvironmentFile=-{}\n", file.display());
    Ok(steps.write(&drop_ins.join("proxy.conf"), drop_in.as_bytes(), 0o644)? || has_changed)
}

fn environment_file(variable: impl Fn(&str) -> Option<String>, shared: &SharedSettings) -> Option<String> {
    let get = |name: &str| [name, &name.to_lowercase()].into_iter().filter_map(&variable).find(|it| !it.is_empty());
    let line = |name: &str, value: &str| format!("{name}=\"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\""));
    let proxies: String =
        ["HTTP_PROXY", "HTTPS_PROXY"].into_iter().filter_map(|name| Some(line(name, &get(name)?))).collect();
    if proxies.is_empty() {
        return None;
    }
    let mut direct: Vec<String> = get("NO_PROXY").into_iter().collect();
    direct.push("localhost,.svc,.cluster.local".to_owned());
    for (chosen, default) in
        [(&shared.cluster_cidr, DEFAULT_POD_RANGE), (&shared.service_cluster_ip_range, DEFAULT_SERVICE_RANGE)]
    {
        direct.push(if chosen.is_empty() { default.to_string() } else { chosen.join(",") });
    }
    Some(proxies + &line("NO_PROXY", &direct.join(",")))
}
