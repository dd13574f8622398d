//! Expansion of the `--log` filter into the directives that the logger gets.

/// Enables the spans of requests, reconciliations and pods. They share this target, so that a
/// filter for one module keeps its lines' context. A later directive for the same target replaces
/// it.
const SPANS: &str = "trireme_span=info";

/// Adds the directive for spans. An empty filter logs errors.
pub fn expand(filter: &str) -> String {
    let given: Vec<_> = filter.split(',').filter(|directive| !directive.is_empty()).collect();
    if given.is_empty() { format!("{SPANS},error") } else { format!("{SPANS},{}", given.join(",")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_get_spans() {
        for (filter, expected) in [
            ("", "error"),
            ("raft_node=debug,", "raft_node=debug"),
            ("info,trireme=debug,trireme_span=off", "info,trireme=debug,trireme_span=off"),
        ] {
            assert_eq!(expand(filter), format!("trireme_span=info,{expected}"));
        }
    }
}
