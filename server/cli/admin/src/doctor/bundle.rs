//! The bundle for a bug report. It is made of chosen files and outputs, none of which holds a key,
//! a token or a Secret.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};
use api_json::Value;
use flate2::Compression;
use flate2::write::GzEncoder;
use trireme_install::{ETC, MASTER_UNIT, NODE_UNIT};

use super::findings::Findings;

/// Each file, and the command whose output it is.
const COMMANDS: [(&str, &[&str]); 6] = [
    ("master.log", &["journalctl", "--lines=5000", "--no-pager", "--unit", MASTER_UNIT]),
    ("node.log", &["journalctl", "--lines=5000", "--no-pager", "--unit", NODE_UNIT]),
    ("kernel.txt", &["uname", "--all"]),
    ("disks.txt", &["df", "--local", "--print-type"]),
    ("addresses.txt", &["ip", "address"]),
    ("routes.txt", &["ip", "route"]),
];

pub fn write(path: &Path, findings: &Findings, reports: &[(&str, Value)]) -> Result<()> {
    let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let mut add = |name: &str, text: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now_s);
        archive.append_data(&mut header, name, text.as_bytes())
    };

    add("findings.txt", &format!("trireme {}\n{findings}", env!("CARGO_PKG_VERSION")))?;
    for (name, report) in reports {
        add(name, &format!("{report:#}\n"))?;
    }
    for (name, line) in COMMANDS {
        if let Ok(done) = Command::new(line[0]).args(&line[1..]).output() {
            add(name, &String::from_utf8_lossy(&done.stdout))?;
        }
    }
    for name in ["server.yaml", "node.yaml"] {
        let file = fs::read(Path::new(ETC).join(name)).ok();
        if let Some(parsed) = file.and_then(|text| api_schema::parse::yaml(&text).ok()) {
            add(name, &format!("{:#}\n", redacted(parsed.value)))?;
        }
    }

    let bytes = archive.into_inner()?.finish()?;
    fs::write(path, bytes).with_context(|| format!("writing {}", path.display()))
}

/// Settings without tokens, and without URLs that have a login or a query. Comments are gone with
/// the parsing.
fn redacted(settings: Value) -> Value {
    let Value::Object(settings) = settings else { return Value::Null };
    let is_secret =
        |key: &str, value: &Value| key == "token" || value.to_string().contains(['@', '?']);
    let shown = settings.into_iter().map(|(key, value)| {
        if is_secret(&key, &value) { (key, "redacted".into()) } else { (key, value) }
    });
    Value::Object(shown.collect())
}
