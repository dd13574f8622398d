//! The compiled form of `x-kubernetes-validations` (KEP-2876).

use api_cel::{Env, Program, Type};
use api_json::Value;
use api_kinds::Reason;
use api_kinds::path::{is_true, items, text};

use super::field_path;

/// The reasons that a rule may give, sorted by name.
pub(crate) const REASONS: [Reason; 4] = [Reason::Duplicate, Reason::Forbidden, Reason::Invalid, Reason::Required];

/// The rules of one node.
pub(crate) struct Rules {
    /// Of `self`.
    pub(crate) ty: Type,
    pub(crate) rules: Vec<Rule>,
}

/// One rule.
pub(crate) struct Rule {
    /// As the definition has it.
    pub(crate) source: Value,
    pub(crate) program: Result<Program, String>,
    pub(crate) message_program: Option<Result<Program, String>>,
    /// Whether it uses `oldSelf`.
    pub(crate) is_transition: bool,
    /// Whether it runs without an old value too.
    pub(crate) is_old_optional: bool,
    pub(crate) reason: Reason,
    /// Appended to the path of its node in findings.
    pub(crate) field_path: String,
}

impl Rules {
    /// `None` for a schema without rules.
    pub(super) fn compile(schema: &Value, is_resource: bool) -> Option<Box<Self>> {
        let sources = items(schema, "x-kubernetes-validations");
        if sources.is_empty() {
            return None;
        }
        let ty = Type::from_schema(schema, is_resource);
        let rules = sources.iter().map(|source| Rule::compile(source, schema, &ty)).collect();
        Some(Box::new(Self { ty, rules }))
    }
}

impl Rule {
    fn compile(source: &Value, schema: &Value, ty: &Type) -> Self {
        let is_old_optional = is_true(source, "optionalOldSelf");
        let old = if is_old_optional { Type::optional(ty.clone()) } else { ty.clone() };
        let env = Env::new().variable("self", ty.clone()).variable("oldSelf", old);
        let program = match env.compile(text(source, "rule")) {
            Ok(program) if matches!(program.result_type(), Type::Bool) => Ok(program),
            Ok(_) => Err("cel expression must evaluate to a bool".to_owned()),
            Err(error) => Err(format!("compilation failed: {error}")),
        };
        let message_program = source["messageExpression"].as_str().map(|expression| match env.compile(expression) {
            Ok(program) if matches!(program.result_type(), Type::String) => Ok(program),
            Ok(_) => Err("messageExpression must evaluate to a string".to_owned()),
            Err(error) => Err(format!("messageExpression compilation failed: {error}")),
        });
        Self {
            source: source.clone(),
            is_transition: program.as_ref().is_ok_and(|program| program.uses("oldSelf")),
            program,
            message_program,
            is_old_optional,
            reason: REASONS.into_iter().find(|reason| source["reason"] == reason.as_str()).unwrap_or(Reason::Invalid),
            field_path: field_path::resolve(text(source, "fieldPath"), schema)
                .map(|(path, _)| path)
                .unwrap_or_default(),
        }
    }

    /// How errors of its evaluation name it.
    pub(super) fn name(&self) -> &str {
        self.source["message"].as_str().unwrap_or_else(|| text(&self.source, "rule")).trim()
    }

    /// What a value that breaks it is told, unless an expression says better.
    pub(super) fn message(&self) -> String {
        if self.source["message"].is_string() {
            self.name().to_owned()
        } else {
            format!("failed rule: {}", self.name())
        }
    }
}
