//! kube-apiserver's configuration files: YAML or JSON with a kind.

use api_json::Value;
use api_kinds::accessors::{remove, text};
use api_schema::yaml::{PlainScalars, YamlError, read_settings, with_line};
use serde::de::DeserializeOwned;

/// Why the configuration of authentication, authorization, audit or admission is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error(transparent)]
    Syntax(#[from] YamlError),
    /// A mistake in a file. The message starts with the line or the field, where that is known.
    #[error("{0}")]
    Invalid(String),
    #[error("{0:?} is none of AlwaysAllow, AlwaysDeny, ABAC, Webhook, RBAC, Node")]
    UnknownMode(String),
    #[error("ABAC needs --authorization-policy-file")]
    NoAbacPolicy,
    #[error("authorizers: types other than Webhook must stay {known:?} until a restart")]
    ModesChanged { known: Vec<&'static str> },
    #[error("the admission plugin {0} needs settings")]
    NoPluginSettings(&'static str),
}

/// Reads a file of a kind, in any version of an API group. An error of `validate` must begin with
/// the path of a field.
pub(crate) fn parse<T: DeserializeOwned>(
    bytes: &[u8],
    (group, kind): (&str, &str),
    validate: impl FnOnce(&T) -> Result<(), String>,
) -> Result<T, ConfigError> {
    read(bytes, |document| {
        let settings = of_kind(document, &[(group, kind)])?;
        validate(&settings)?;
        Ok(settings)
    })
}

/// Passes the document of a file to `build`. An error that begins with the path of a field gets the
/// field's line number as a prefix.
pub(crate) fn read<T>(
    bytes: &[u8],
    build: impl FnOnce(Value) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let file = read_settings(bytes, PlainScalars::Typed)?;
    build(file).map_err(|fault| ConfigError::Invalid(with_line(bytes, &fault)))
}

/// The settings in a document of one of these API groups and kinds. If `kinds` is empty, the
/// document needs no kind.
pub(crate) fn of_kind<T: DeserializeOwned>(
    mut document: Value,
    kinds: &[(&str, &str)],
) -> Result<T, String> {
    let found_group = text(&document, "apiVersion").split('/').next().unwrap_or_default();
    let found_kind = text(&document, "kind");
    if let Some((group, kind)) = kinds.first()
        && !kinds.contains(&(found_group, found_kind))
    {
        return Err(format!("kind: expected {kind} of the API group {group}"));
    }

    for field in ["apiVersion", "kind", "metadata"] {
        remove(&mut document, field);
    }
    drop_empty_strings(&mut document);
    api_json::from_settings(&document).map_err(|error| error.to_string())
}

/// In Go an empty string means that a field is not set, and templates write many. Only for `prefix`
/// does empty differ from unset.
fn drop_empty_strings(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, value| {
            drop_empty_strings(value);
            *value != "" || name == "prefix"
        }),
        Value::Array(items) => items.iter_mut().for_each(drop_empty_strings),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use crate::audit::policy::AuditPolicy;
    use crate::authentication::oidc::configuration::AuthenticationConfiguration;

    const POLICY: &str =
        "\u{feff}apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages:\nrules:\n- level: None\n";
    const ISSUER: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\njwt:\n\
        - issuer: {url: 'https://issuer.test', audiences: [a], discoveryURL: '', certificateAuthority: ''}\n  \
        claimMappings:\n    username: {claim: sub, prefix: '', expression: ''}\n";

    #[test]
    fn empty_values_are_not_set() {
        format!("{POLICY}  resources:\n  - group:\n    resources: [secrets]\n")
            .parse::<AuditPolicy>()
            .unwrap();
        let file = format!(
            "{ISSUER}    groups: {{claim: '', prefix: ''}}\n    uid:\n  claimValidationRules: null\n"
        );
        assert_eq!(file.parse::<AuthenticationConfiguration>().err(), None);
    }

    #[test]
    fn a_mistake_is_named_with_its_line_and_field() {
        for (rest, expected) in [
            ("- level: metadata", "line 6: rules[1].level: unknown variant"),
            ("  verb: [get]", "line 6: rules[0].verb: unknown field"),
            ("  users: jane", "line 6: rules[0].users: invalid type"),
            (
                "  resources:\n  - {}\n  - group: apps/v1",
                "line 8: rules[0].resources[1].group: Invalid value",
            ),
            ("rules: []", "yaml: line 6: key \"rules\" is already set at line 4"),
            ("---\nrules: []", "yaml: line 7: a second document"),
            ("- level:", "line 6: rules[1].level: Required value"),
        ] {
            let error = format!("{POLICY}{rest}").parse::<AuditPolicy>().unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        let error = format!("{ISSUER}    uid: {{expression: '1 +'}}")
            .parse::<AuthenticationConfiguration>()
            .err()
            .map(|error| error.to_string());
        assert!(
            error.as_ref().unwrap().starts_with("line 7: jwt[0].claimMappings.uid.expression: "),
            "{error:?}"
        );
    }
}
