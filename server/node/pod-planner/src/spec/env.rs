//! The environment of a container, and `$(NAME)` in its command.

use std::collections::{BTreeMap, BTreeSet};

use api_types::core::{
    EnvFromSource, EnvVarSource, FileKeySelector, Service, ServicePort, VolumeMount,
};
use api_types::{ListOf, View};

use super::containers::ContainerSpec;
use super::downward::Downward;
use super::projection::{Reference, SourceKind, Sources};

/// Variables by name.
pub type Environment = BTreeMap<String, String>;

/// The most bytes of an environment, and of a command. `$(A)$(A)` doubles a value, and a short
/// `envFrom` copies a large object. Linux passes 6 MiB to a process at most.
pub const EXPANDED_BYTES_MAX: usize = 8 << 20;

/// What is left of [`EXPANDED_BYTES_MAX`].
struct Budget(usize);

impl Budget {
    fn new() -> Self {
        Self(EXPANDED_BYTES_MAX)
    }

    fn take(&mut self, bytes: usize) -> Result<(), String> {
        let left = self.0.checked_sub(bytes);
        self.0 = left.ok_or_else(|| {
            format!("variables expand to more than {} MiB", EXPANDED_BYTES_MAX >> 20)
        })?;
        Ok(())
    }

    /// Replaces `$(NAME)` by its value and `$$` by `$`. Unknown names stay as they are.
    fn expand(&mut self, mut input: &str, env: &Environment) -> Result<String, String> {
        let mut output = String::new();
        let mut push = |text: &str| self.take(text.len()).map(|()| output.push_str(text));
        // The text after the last `)` cannot close a name, so it is not searched for one.
        let tail = input.rsplit(')').next().map_or(0, str::len);

        while let Some((before, after)) = input.split_once('$') {
            push(before)?;
            let inner = after.strip_prefix('(').filter(|inner| inner.len() > tail);
            if let Some((name, rest)) = inner.and_then(|inner| inner.split_once(')')) {
                let unexpanded = &input[before.len()..input.len() - rest.len()];
                push(env.get(name).map_or(unexpanded, String::as_str))?;
                input = rest;
            } else {
                push("$")?;
                input = after.strip_prefix('$').unwrap_or(after);
            }
        }
        push(input)?;
        Ok(output)
    }
}

/// The ConfigMaps and Secrets that a container's environment reads.
pub fn references(container: &ContainerSpec) -> BTreeSet<Reference> {
    let single =
        container.env().iter().filter_map(|variable| Some(key_reference(variable.value_from())?.0));
    single
        .chain(container.env_from().iter().filter_map(|from| Some(whole_reference(from)?.0)))
        .collect()
}

/// The object of an `envFrom`, and its `optional`.
fn whole_reference(from: &EnvFromSource) -> Option<(Reference, Option<bool>)> {
    if let Some(map) = from.config_map_ref().present() {
        return Some((Reference::new(SourceKind::ConfigMap, map.name()), map.optional()));
    }
    let secret = from.secret_ref().present()?;
    Some((Reference::new(SourceKind::Secret, secret.name()), secret.optional()))
}

/// The object of a `valueFrom`, the key, and its `optional`.
fn key_reference(from: &EnvVarSource) -> Option<(Reference, &str, Option<bool>)> {
    if let Some(map) = from.config_map_key_ref().present() {
        return Some((
            Reference::new(SourceKind::ConfigMap, map.name()),
            map.key(),
            map.optional(),
        ));
    }
    let secret = from.secret_key_ref().present()?;
    Some((Reference::new(SourceKind::Secret, secret.name()), secret.key(), secret.optional()))
}

/// The environment of a container. `services` are those that it gets variables for; `read_file`
/// gives the file that a `fileKeyRef` names.
///
/// # Errors
/// Names an object or key that is missing and not optional; or the variables exceed
/// [`EXPANDED_BYTES_MAX`].
pub fn build(
    container: &ContainerSpec,
    downward: &Downward<'_>,
    sources: &Sources,
    services: &[Service],
    read_file: impl Fn(&FileKeySelector) -> Option<String>,
) -> Result<Environment, String> {
    let mut env: Environment = services.iter().flat_map(service_links).collect();
    let lossy = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    let mut budget = Budget::new();
    // Each object is decoded once, however many variables read it.
    let decoded: BTreeMap<_, _> = sources
        .iter()
        .map(|(reference, object)| (reference, reference.kind.variables(object)))
        .collect();
    let data = |reference: &Reference, optional: Option<bool>| match decoded.get(reference) {
        None if optional != Some(true) => Err(reference.not_found()),
        found => Ok(found),
    };

    for from in container.env_from() {
        let Some((reference, optional)) = whole_reference(from) else { continue };
        for (key, value) in data(&reference, optional)?.into_iter().flatten() {
            let name = format!("{}{key}", from.prefix());
            budget.take(name.len() + value.len())?;
            env.insert(name, lossy(value));
        }
    }

    for variable in container.env() {
        let from = variable.value_from();
        let value = if let Some((reference, key, optional)) = key_reference(from) {
            let found = data(&reference, optional)?.and_then(|data| data.get(key)).map(lossy);
            let namespace = downward.pod.metadata().namespace();
            let place = format!("{:?} {namespace}/{}", reference.kind, reference.name);
            required(found, key, optional, &place)?
        } else if let Some(selector) = from.file_key_ref().present() {
            let found = read_file(selector).and_then(|file| file_value(&file, selector.key()));
            required(found, selector.key(), selector.optional(), selector.path())?
        } else if !from.is_present() {
            // A copy of the budget bounds the expansion; the value is charged once, below.
            Some(Budget(budget.0).expand(variable.value(), &env)?)
        } else {
            Some(downward.value(from.field_ref(), from.resource_field_ref(), container.name()))
        };

        budget.take(value.as_ref().map_or(0, String::len))?;
        env.extend(value.map(|value| (variable.name().to_owned(), value)));
    }
    Ok(env)
}

/// The variables whose values are written in the spec: all that a probe's command can refer to.
pub fn literals(container: &ContainerSpec) -> Environment {
    container
        .env()
        .iter()
        .map(|variable| (variable.name().to_owned(), variable.value().to_owned()))
        .collect()
}

/// The `subPath` of a volume mount, or its expanded `subPathExpr`.
///
/// # Errors
/// Names a variable without a value: the container would get a directory that others share.
pub fn sub_path(mount: &VolumeMount, env: &Environment) -> Result<String, String> {
    let expression = mount.sub_path_expr();
    let mut names = expression
        .split("$$")
        .flat_map(|part| part.split("$(").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0));
    match names.find(|name| env.get(*name).is_none_or(String::is_empty)) {
        Some(name) => Err(format!("missing value for {name}")),
        None => Ok(Budget::new().expand(expression, env)? + mount.sub_path()),
    }
}

/// Fails if a key that is not optional was not found in `place`.
fn required(
    found: Option<String>,
    key: &str,
    optional: Option<bool>,
    place: &str,
) -> Result<Option<String>, String> {
    if found.is_none() && optional != Some(true) {
        return Err(format!("couldn't find key {key} in {place}"));
    }
    Ok(found)
}

/// The value of a key in a file of `KEY='value'` entries. A value may have several lines.
fn file_value(mut file: &str, key: &str) -> Option<String> {
    loop {
        file = file.trim_start();
        if file.starts_with('#') {
            file = file.split_once('\n')?.1;
            continue;
        }
        let (name, rest) = file.split_once('=')?;
        let (value, rest) = match rest.strip_prefix('\'') {
            Some(quoted) => quoted.split_once('\'')?,
            None => {
                let (line, rest) = rest.split_once('\n').unwrap_or((rest, ""));
                let text = line.trim_start_matches([' ', '\t']);
                let is_comment = text != line && text.starts_with('#');
                (if text.is_empty() || is_comment { "" } else { line }, rest)
            }
        };
        if name == key {
            return Some(value.to_owned());
        }
        file = rest;
    }
}

/// The words of a command, with `$(NAME)` replaced by its value.
///
/// # Errors
/// When they exceed [`EXPANDED_BYTES_MAX`].
pub fn expand(words: &ListOf<String>, env: &Environment) -> Result<Vec<String>, String> {
    let mut budget = Budget::new();
    words.iter().map(|word| budget.expand(word, env)).collect()
}

/// The variables by which containers find a service without DNS.
fn service_links(service: &Service) -> Vec<(String, String)> {
    let ip = service.spec().cluster_ip();
    if matches!(ip, "" | "None") {
        return Vec::new();
    }
    let upper = |name: &str| name.to_ascii_uppercase().replace('-', "_");
    let prefix = upper(service.metadata().name());
    let host = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };

    let mut links = Vec::new();
    let mut link =
        |suffix: &str, value: &str| links.push((format!("{prefix}_{suffix}"), value.to_owned()));
    link("SERVICE_HOST", ip);
    for (index, port) in service.spec().ports().iter().enumerate() {
        let number = port.port().unwrap_or(0).to_string();
        let protocol = port.text(ServicePort::PROTOCOL).unwrap_or_default().to_ascii_lowercase();
        let url = format!("{protocol}://{host}:{number}");
        if index == 0 {
            link("SERVICE_PORT", &number);
            link("PORT", &url);
        }
        if !port.name().is_empty() {
            link(&format!("SERVICE_PORT_{}", upper(port.name())), &number);
        }
        let port_variables =
            [("", url.as_str()), ("_PROTO", &protocol), ("_PORT", &number), ("_ADDR", ip)];
        for (suffix, value) in port_variables {
            link(&format!("PORT_{number}_{}{suffix}", upper(&protocol)), value);
        }
    }
    links
}

#[cfg(test)]
mod tests {
    use api_json::{Value, json};
    use api_types::MapOf;
    use api_types::core::{Pod, Volume};

    use super::*;
    use crate::spec::projection::Projection;

    #[test]
    fn references_expand_and_escapes_do_not() {
        let env = Environment::from([("A".to_owned(), "1".to_owned())]);
        for (input, expected) in
            [("$(A)$(A)", "11"), ("$$(A)", "$(A)"), ("$$$(A)", "$1"), ("$(B) $A $(", "$(B) $A $(")]
        {
            assert_eq!(Budget::new().expand(input, &env).unwrap(), expected);
        }
    }

    #[test]
    fn variables_come_from_every_source() {
        let container = json!({"name": "c", "resources": {"requests": {"cpu": "250m"}},
            "envFrom": [{"prefix": "S_", "secretRef": {"name": "s"}}, {"configMapRef": {"name": "x", "optional": true}}],
            "env": [
                {"name": "L", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['a.b']"}}},
                {"name": "C", "valueFrom": {"resourceFieldRef": {"resource": "requests.cpu"}}},
                {"name": "M", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}},
                {"name": "F", "valueFrom": {"fileKeyRef": {"key": "K"}}},
                {"name": "ALL", "value": "$(S_k) $(L) $(C) $(M) $(F) $(MY_DB_PORT)"}]});
        let pod =
            json!({"metadata": {"labels": {"a.b": "l"}}, "spec": {"containers": [container]}});
        let downward = Downward {
            pod: Pod::of(&pod),
            pod_ips: &[],
            host_ip: "",
            allocatable: &MapOf::from_iter([("memory", "1Gi")]),
        };
        let secret = Reference { kind: SourceKind::Secret, name: "s".to_owned() };
        let services = [json!({"metadata": {"name": "my-db"},
            "spec": {"clusterIP": "10.0.0.1", "ports": [{"port": 5, "protocol": "TCP"}]}})]
        .map(Service::from_json);
        let built = |sources| {
            build(ContainerSpec::of(&container), &downward, &sources, &services, |_| {
                Some("# c\nJ='\n'\nK='f'".into())
            })
        };
        let env = built(Sources::from([(secret, json!({"data": {"k": "dg=="}}))])).unwrap();
        assert_eq!(env["ALL"], "v l 1 1024 f tcp://10.0.0.1:5");
        assert_eq!(built(Sources::new()).unwrap_err(), "secret \"s\" not found");
    }

    #[test]
    fn blanks_and_comments_are_no_value_in_a_file() {
        for (file, expected) in [
            ("K=''", ""),
            ("K= \t\nJ='j'", ""),
            ("K= # comment", ""),
            ("J= # it's empty\nK='k' # comment", "k"),
            // The kubelet refuses these, which here would stop stored workloads.
            ("K=#k", "#k"),
            ("K='k'#suffix", "k"),
            ("K= 'k'", " 'k'"),
        ] {
            assert_eq!(file_value(file, "K").as_deref(), Some(expected), "{file}");
        }
    }

    #[test]
    fn expansion_ends_at_its_limit() {
        let downward = Downward {
            pod: Pod::absent(),
            pod_ips: &[],
            host_ip: "",
            allocatable: MapOf::absent(),
        };
        let map = Reference { kind: SourceKind::ConfigMap, name: "m".to_owned() };
        let sources = Sources::from([(map, json!({"data": {"k": "x".repeat(1 << 20)}}))]);
        let built = |container: Value| {
            build(ContainerSpec::of(&container), &downward, &sources, &[], |_| None)
        };
        let doubled = |times: usize| {
            let doublings = std::iter::repeat_n(json!({"name": "A", "value": "$(A)$(A)"}), times);
            built(
                json!({"env": [json!({"name": "A", "value": "x"})].into_iter().chain(doublings).collect::<Value>()}),
            )
        };
        let env = doubled(20).unwrap();
        assert_eq!(env["A"].len(), 1 << 20);
        let copy =
            json!({"name": "A", "valueFrom": {"configMapKeyRef": {"name": "m", "key": "k"}}});
        let refusals = [
            doubled(100).err(),
            built(json!({"env": vec![copy; 1000]})).err(),
            built(json!({"envFrom": vec![json!({"configMapRef": {"name": "m"}}); 1000]})).err(),
            expand(&ListOf::from_iter(["$(A)"; 1000]), &env).err(),
            sub_path(VolumeMount::of(&json!({"subPathExpr": "$(A)".repeat(1000)})), &env).err(),
        ];
        assert_eq!(
            refusals.each_ref().map(Option::as_deref),
            [Some("variables expand to more than 8 MiB"); 5]
        );
        let volume = json!({"configMap": {"name": "m", "items": vec![json!({"key": "k", "path": "p"}); 1000]}});
        let files = Projection::of(Volume::of(&volume)).unwrap().files(&downward, &sources, &[]);
        assert_eq!(files.unwrap_err(), "the files of the volume exceed 64 MiB");
    }
}
