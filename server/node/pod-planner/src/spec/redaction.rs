//! Keeps the data of Secrets out of a container's events and status, which more people read than
//! may read the Secret.

use api_types::View;
use api_types::core::VolumeMount;

use super::containers::ContainerSpec;
use super::env::{self, Environment};
use super::projection::SourceKind;

/// Refuses an environment that no process can have. Runtimes refuse it too, and some quote the
/// value.
///
/// # Errors
/// Names a variable with a NUL byte.
pub fn check_environment(env: &Environment) -> Result<(), String> {
    match env.iter().find(|(_, value)| value.contains('\0')) {
        Some((name, _)) => {
            Err(format!("the value of the environment variable {name} contains a NUL byte"))
        }
        None => Ok(()),
    }
}

/// What the runtime says about a container that it could not create or start. It quotes the program
/// and the paths of mounts, so it is left out when a variable from a Secret may stand in one of
/// them.
pub fn runtime_message(container: &ContainerSpec, message: String) -> String {
    let program = container.command().iter().chain(container.args()).next();
    let expands = program.is_some_and(|program| program.contains("$("))
        || container.volume_mounts().iter().any(|mount| mount.has(VolumeMount::SUB_PATH_EXPR));
    let has_secret =
        || env::references(container).iter().any(|reference| reference.kind == SourceKind::Secret);
    if expands && !message.is_empty() && has_secret() {
        return "the runtime could not start the container: <secret contents redacted>".to_owned();
    }
    message
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_value_with_nul_is_refused_by_its_name() {
        let env = |value: &str| Environment::from([("KEY".to_owned(), value.to_owned())]);
        assert_eq!(check_environment(&env("canary")), Ok(()));
        let refusal = "the value of the environment variable KEY contains a NUL byte";
        assert_eq!(check_environment(&env("canary\0")).unwrap_err(), refusal);
    }

    #[test]
    fn a_message_that_may_quote_a_secret_is_left_out() {
        for (source, mut container, is_shown) in [
            ("secretRef", json!({"command": ["$(KEY)"]}), false),
            ("secretRef", json!({"args": ["/bin/$(KEY)"]}), false),
            ("secretRef", json!({"volumeMounts": [{"subPathExpr": "$(KEY)"}]}), false),
            ("secretRef", json!({"command": ["login"], "args": ["$(KEY)"]}), true),
            ("configMapRef", json!({"command": ["$(KEY)"]}), true),
        ] {
            container["envFrom"] = json!([{source: {"name": "s"}}]);
            let message = runtime_message(
                ContainerSpec::of(&container),
                "exec: canary: not found".to_owned(),
            );
            assert_eq!(message.contains("canary"), is_shown, "{container}");
        }
    }
}
