//! Logins for image registries, from a pod's `imagePullSecrets`.

use api_json::{Value, json};
use api_kinds::path::entries;

use super::projection::SourceKind;

/// The registry of images whose name has no host.
const DEFAULT_HOST: &str = "docker.io";

/// The entries of Docker configurations in `secrets` that apply to an image, the most specific first.
pub fn logins(image: &str, secrets: &[Value]) -> Vec<Value> {
    let mut found = Vec::new();
    for data in secrets.iter().map(|secret| SourceKind::Secret.data(secret)) {
        let parsed = |key: &str| api_json::from_slice::<Value>(data.get(key)?).ok();
        let config = parsed(".dockerconfigjson").unwrap_or_else(|| json!({"auths": parsed(".dockercfg")}));
        let matching = entries(&config, "auths").filter(|(pattern, _)| matches(pattern, image));
        found.extend(matching.map(|(pattern, login)| (pattern.len(), login.clone())));
    }
    found.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
    found.into_iter().map(|(_, login)| login).collect()
}

fn matches(pattern: &str, image: &str) -> bool {
    let named = image.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    let (host, path) = named.unwrap_or((DEFAULT_HOST, image));
    let pattern = pattern.split_once("://").map_or(pattern, |(_, rest)| rest);
    let (wanted, prefix) = pattern.split_once('/').unwrap_or((pattern, ""));
    let labels = |host: &str| -> Vec<String> {
        let host = host.strip_prefix("index.").filter(|rest| *rest == DEFAULT_HOST).unwrap_or(host);
        host.split('.').map(str::to_owned).collect()
    };
    let (wanted, host) = (labels(wanted), labels(host));
    wanted.len() == host.len()
        && wanted.iter().zip(&host).all(|(wanted, label)| wanted == "*" || wanted == label)
        && path.starts_with(prefix.trim_start_matches("v1/").trim_start_matches("v2/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_goes_only_to_its_registry() {
        for (pattern, image, expected) in [
            (format!("https://index.{DEFAULT_HOST}/v1/").as_str(), "team/app", true),
            ("*.example.com", "eu.example.com/app", true),
            ("example.com/team", "example.com/other/app", false),
            ("example.com", "example.com:5000/app", false),
            ("example.com", "example.com.test/app", false),
        ] {
            assert_eq!(matches(pattern, image), expected, "{pattern} {image}");
        }
    }
}
