//! The scheduler's flags: `--scheduler`, and the file of `--scheduler-config`.

use std::path::Path;

use anyhow::{Context, Error, Result, ensure};
use api_kinds::FeatureGates;
use api_schema::yaml::{self, PlainScalars};
use trireme_manager::SchedulerOptions;

/// Reads and checks the file; without one, kube-scheduler's defaults apply.
pub(super) fn read(
    is_on: bool,
    path: Option<&Path>,
    gates: &FeatureGates,
) -> Result<SchedulerOptions> {
    if !is_on {
        ensure!(path.is_none(), "--scheduler-config needs --scheduler=true");
        return Ok(SchedulerOptions::off());
    }
    let Some(path) = path else { return Ok(SchedulerOptions::new(None, gates)?) };
    let parse = || {
        let file = std::fs::read(path)?;
        let document = yaml::read_settings(&file, PlainScalars::Typed)?;
        SchedulerOptions::new(Some(&document), gates)
            .map_err(|fault| Error::msg(yaml::with_line(&file, &fault.to_string())))
    };
    parse().with_context(|| format!("--scheduler-config {}", path.display()))
}
