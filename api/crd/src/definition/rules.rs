//! Validation of `x-kubernetes-validations`: the fields of each rule, that it compiles, and its estimated cost.

use api_json::Value;
use api_kinds::Reason;
use api_kinds::findings::Findings;
use api_kinds::path::{Path, has, items, text};
use api_schema::definitions::ListKind;

use crate::structural::rule::{REASONS, Rule};
use crate::structural::{JsonType, Node, field_path};

const RULES: &str = "x-kubernetes-validations";
/// The estimated cost of one rule over all values that it may apply to, as in Kubernetes.
const RULE_COST_MAX: u64 = 10_000_000;
/// The same, of all rules of a schema.
const SCHEMA_COST_MAX: u64 = 100_000_000;
/// The largest request, which bounds lists and maps that name no maximum.
const REQUEST_BYTES_MAX: u64 = 3 * 1024 * 1024;
/// Rules that are named when a schema costs too much, as in Kubernetes.
const BLAMED_MAX: usize = 4;

/// Findings about the rules of one schema that need no compiler.
pub(super) fn validate_sources(schema: &Value, at: Path<'_>, findings: &mut Findings) {
    let at = at.field(RULES);
    for (index, source) in items(schema, RULES).iter().enumerate() {
        let at = at.index(index);
        let (rule, message) = (text(source, "rule").trim(), text(source, "message").trim());
        if rule.is_empty() {
            findings.required(at.field("rule"), "rule is not specified");
        } else if has(source, "message") && message.is_empty() {
            findings.invalid(at.field("message"), &source["message"], "must be non-empty if specified");
        } else if message.contains(['\n', '\r']) {
            findings.invalid(at.field("message"), &source["message"], "must not contain line breaks");
        } else if rule.contains(['\n', '\r']) && message.is_empty() {
            findings.required(at.field("message"), "message must be specified if rule contains line breaks");
        }
        if source["messageExpression"].as_str().is_some_and(|expression| expression.trim().is_empty()) {
            findings.required(at.field("messageExpression"), "messageExpression must be non-empty if specified");
        }
        if let Some(reason) = source["reason"].as_str() {
            findings.one_of(at.field("reason"), reason, &REASONS.map(Reason::as_str));
        }
        if field_path::resolve(text(source, "fieldPath"), schema).is_err() {
            findings.invalid(at.field("fieldPath"), &source["fieldPath"], "must be a valid path");
        }
    }
}

/// Findings about all compiled rules of a schema.
pub(super) fn validate_compiled(root: &Node, at: Path<'_>, findings: &mut Findings) {
    let mut checker = RuleChecker { findings, costs: Vec::new() };
    checker.node(root, Surroundings { cardinality: Some(1), uncorrelated: None }, at);
    let mut costs = checker.costs;
    let total = costs.iter().fold(0, |total: u64, (cost, _)| total.saturating_add(*cost));
    if total > SCHEMA_COST_MAX {
        costs.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
        for (_, path) in costs.iter().take(BLAMED_MAX).filter(|(cost, _)| *cost >= SCHEMA_COST_MAX / 100) {
            findings.forbidden(
                Path::root(path),
                "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema",
            );
        }
        let what = format!("{RULES} estimated rule cost total for entire OpenAPIv3 schema");
        findings.forbidden(at, &over_budget(&what, total, SCHEMA_COST_MAX));
    }
}

/// What the lists and maps around a node mean for its rules.
#[derive(Clone, Copy)]
struct Surroundings<'a> {
    /// How many values of the node an object may have; `None` when only the size of a request limits them.
    cardinality: Option<u64>,
    /// The outermost list whose items have no keys, and so no old values.
    uncorrelated: Option<Path<'a>>,
}

struct RuleChecker<'a> {
    findings: &'a mut Findings,
    /// Of each expression, with its path.
    costs: Vec<(u64, String)>,
}

impl RuleChecker<'_> {
    fn node(&mut self, node: &Node, around: Surroundings<'_>, at: Path<'_>) {
        if !node.has_rules {
            return;
        }
        for (name, below) in &node.properties {
            self.node(below, around, at.field("properties").key(name));
        }
        let cardinality = around.cardinality.zip(node.size_max).map(|(outer, own)| outer.saturating_mul(own.into()));
        if let Some(below) = &node.additional {
            self.node(below, Surroundings { cardinality, ..around }, at.field("additionalProperties"));
        }
        if let Some(below) = &node.items {
            let uncorrelated = around.uncorrelated.or((!matches!(node.list, ListKind::Map(_))).then_some(at));
            self.node(below, Surroundings { cardinality, uncorrelated }, at.field("items"));
        }
        for (index, rule) in node.rules.iter().flat_map(|rules| &rules.rules).enumerate() {
            self.rule(rule, node, around, at.field(RULES).index(index));
        }
    }

    fn rule(&mut self, rule: &Rule, node: &Node, around: Surroundings<'_>, at: Path<'_>) {
        let values = around.cardinality.unwrap_or_else(|| REQUEST_BYTES_MAX / (bytes_min(node) + 1));
        match &rule.program {
            Ok(program) => self.cost("rule", program.estimated_cost().saturating_mul(values), at),
            Err(why) => return self.findings.invalid(at.field("rule"), &rule.source, why),
        }
        match &rule.message_program {
            Some(Ok(program)) => self.cost("messageExpression", program.estimated_cost(), at),
            Some(Err(why)) => self.findings.invalid(at.field("messageExpression"), &rule.source, why),
            None => {}
        }
        if let Some(list) = around.uncorrelated.filter(|_| rule.is_transition) {
            let why = format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {list}");
            self.findings.invalid(at.field("rule"), &rule.source["rule"], &why);
        }
        if let Some(flag) = rule.source.get("optionalOldSelf").filter(|_| !rule.is_transition) {
            self.findings.invalid(at.field("optionalOldSelf"), flag, "may not be set if oldSelf is not used in rule");
        }
    }

    fn cost(&mut self, field: &str, cost: u64, at: Path<'_>) {
        if cost > RULE_COST_MAX {
            self.findings
                .forbidden(at.field(field), &over_budget(&format!("estimated {field} cost"), cost, RULE_COST_MAX));
        }
        self.costs.push((cost, at.field(field).to_string()));
    }
}

/// The length of the shortest valid value as JSON.
fn bytes_min(node: &Node) -> u64 {
    let required =
        node.properties.iter().filter(|(name, below)| below.default.is_none() && node.required.contains(name));
    match node.ty {
        JsonType::Any | JsonType::Integer | JsonType::Number | JsonType::IntOrString => 1,
        JsonType::String | JsonType::Array => 2,
        JsonType::Boolean => 4,
        // Two quotes, a colon and a comma for each field.
        JsonType::Object => 2 + required.map(|(name, below)| name.len() as u64 + 4 + bytes_min(below)).sum::<u64>(),
    }
}

fn over_budget(what: &str, cost: u64, limit: u64) -> String {
    let factor = match cost as f64 / limit as f64 {
        factor @ ..1.5 => format!("{factor:.6}"),
        factor @ ..=100.0 => format!("{factor:.1}"),
        _ => "more than 100".to_owned(),
    };
    format!(
        "{what} exceeds budget by factor of {factor}x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    )
}
