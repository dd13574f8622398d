//! Compiled admission policies, validating and mutating.

use api_cel::{Env, Program, Type};
use api_json::{Text, Value};
use api_kinds::path::{Path, has, text};

use super::compiler::{Compiler, Expression};
use super::matcher::Matcher;

pub(super) struct Policy {
    pub(super) name: Text,
    pub(super) matcher: Matcher,
    /// Null without parameters.
    pub(super) param_kind: Value,
    pub(super) conditions: Vec<Expression>,
    pub(super) variables: Vec<(Text, Program)>,
    pub(super) validations: Vec<Validation>,
    /// With their keys.
    pub(super) annotations: Vec<(Text, Expression)>,
    pub(super) mutations: Vec<Mutation>,
    pub(super) ignores_failure: bool,
    pub(super) is_reinvoked: bool,
}

pub(super) struct Validation {
    pub(super) test: Expression,
    pub(super) computed_message: Option<Expression>,
    pub(super) message: Text,
    pub(super) reason: Text,
}

pub(super) enum Mutation {
    ApplyConfiguration(Expression),
    JsonPatch(Expression),
}

impl Policy {
    pub(super) fn compile(policy: &Value, params: Type, compiler: &mut Compiler) -> Self {
        let (spec, at) = (&policy["spec"], Path::root("spec"));
        if has(spec, "paramKind") {
            compiler.extend(|env| env.variable("params", params));
        }
        if has(spec, "mutations") {
            compiler.extend(Env::with_constructors);
        }
        Self {
            name: text(&policy["metadata"], "name").into(),
            matcher: Matcher::of_resources(&spec["matchConstraints"]),
            param_kind: spec["paramKind"].clone(),
            // Before the variables, which conditions may not use.
            conditions: compiler.match_conditions(spec, at),
            variables: variables(compiler, spec, at),
            validations: compiler.list(spec, at, "validations", validation),
            annotations: compiler.list(spec, at, "auditAnnotations", |compiler, annotation, at| {
                (
                    text(annotation, "key").into(),
                    compiler.field(annotation, at, "valueExpression", &[Type::String, Type::Null]),
                )
            }),
            mutations: compiler.list(spec, at, "mutations", mutation),
            ignores_failure: spec["failurePolicy"] == "Ignore",
            is_reinvoked: spec["reinvocationPolicy"] == "IfNeeded",
        }
    }
}

/// Each variable is declared for the expressions after it.
fn variables(compiler: &mut Compiler, spec: &Value, at: Path<'_>) -> Vec<(Text, Program)> {
    let mut variables = Vec::new();
    compiler.list(spec, at, "variables", |compiler, variable, at| {
        let (name, program) =
            (text(variable, "name"), compiler.field(variable, at, "expression", &[Type::Dyn]).program.ok());
        // A broken one has no position: its uses compile, and fail when they run.
        let (position, ty) = program
            .as_ref()
            .map_or((usize::MAX, Type::Dyn), |program| (variables.len(), program.result_type().clone()));
        compiler.extend(|env| env.composed(name, position, ty));
        variables.extend(program.map(|program| (name.into(), program)));
    });
    variables
}

fn validation(compiler: &mut Compiler, validation: &Value, at: Path<'_>) -> Validation {
    Validation {
        test: compiler.field(validation, at, "expression", &[Type::Bool]),
        computed_message: has(validation, "messageExpression")
            .then(|| compiler.field(validation, at, "messageExpression", &[Type::String])),
        message: text(validation, "message").trim().into(),
        reason: text(validation, "reason").into(),
    }
}

fn mutation(compiler: &mut Compiler, mutation: &Value, at: Path<'_>) -> Mutation {
    let mut compile = |field: &str, ty| compiler.field(&mutation[field], at.field(field), "expression", &[ty]);
    if mutation["patchType"] == "JSONPatch" {
        Mutation::JsonPatch(compile("jsonPatch", Type::list(Type::Opaque("JSONPatch".into()))))
    } else {
        Mutation::ApplyConfiguration(compile("applyConfiguration", Type::Opaque("Object".into())))
    }
}
