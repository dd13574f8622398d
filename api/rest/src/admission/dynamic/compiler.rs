//! Compiles the expressions of one configuration, and collects their faults.

use api_cel::{Env, Program, Type};
use api_json::{Text, Value};
use api_kinds::path::{Path, items, text};

/// An expression with its source, which messages quote.
pub(super) struct Expression {
    pub(super) source: Text,
    /// What is stored did compile, but perhaps in another release.
    pub(super) program: Result<Program, String>,
}

/// An expression that does not compile.
pub(super) struct Fault {
    pub(super) field: String,
    pub(super) source: Text,
    pub(super) message: String,
}

pub(super) struct Compiler {
    pub(super) env: Env,
    pub(super) faults: Vec<Fault>,
}

impl Compiler {
    /// For objects of a type. Only type checking knows a better one than `dyn`.
    pub(super) fn new(object: Type) -> Self {
        let env = Env::new()
            .variable("object", object.clone())
            .variable("oldObject", object)
            .variable("request", request_type())
            .variable("namespaceObject", Type::Dyn)
            .variable("authorizer", Type::AUTHORIZER)
            .variable("authorizer.requestResource", Type::RESOURCE_CHECK);
        Self { env, faults: Vec::new() }
    }

    pub(super) fn extend(&mut self, extend: impl FnOnce(Env) -> Env) {
        self.env = extend(std::mem::take(&mut self.env));
    }

    /// Compiles a field of the object at a path. Its result must be of one of these types.
    pub(super) fn field(&mut self, parent: &Value, at: Path<'_>, field: &str, types: &[Type]) -> Expression {
        let source = Text::from(text(parent, field).trim());
        let program = match self.env.compile(&source) {
            Ok(program) if types.iter().any(|ty| ty.is_compatible(program.result_type())) => Ok(program),
            Ok(program) => Err(format!("must evaluate to {} but got {}", types[0], program.result_type())),
            Err(error) => Err(format!("compilation failed: {error}")),
        };
        if let Err(message) = &program {
            self.faults.push(Fault {
                field: at.field(field).to_string(),
                source: source.clone(),
                message: message.clone(),
            });
        }
        Expression { source, program }
    }

    /// Compiles each item of a list.
    pub(super) fn list<T>(
        &mut self,
        parent: &Value,
        at: Path<'_>,
        field: &str,
        mut compile: impl FnMut(&mut Self, &Value, Path<'_>) -> T,
    ) -> Vec<T> {
        items(parent, field)
            .iter()
            .enumerate()
            .map(|(index, item)| compile(self, item, at.field(field).index(index)))
            .collect()
    }

    pub(super) fn match_conditions(&mut self, parent: &Value, at: Path<'_>) -> Vec<Expression> {
        self.list(parent, at, "matchConditions", |compiler, condition, at| {
            compiler.field(condition, at, "expression", &[Type::Bool])
        })
    }
}

fn request_type() -> Type {
    let strings = |names: &'static [&str]| names.iter().map(|name| (*name, Type::String));
    let kind = Type::object("kubernetes.GroupVersionKind", strings(&["group", "version", "kind"]));
    let resource = Type::object("kubernetes.GroupVersionResource", strings(&["group", "version", "resource"]));
    let lists = [("groups", Type::list(Type::String)), ("extra", Type::map(Type::String, Type::list(Type::String)))];
    let others = [
        ("kind", kind.clone()),
        ("requestKind", kind),
        ("resource", resource.clone()),
        ("requestResource", resource),
        ("userInfo", Type::object("kubernetes.UserInfo", strings(&["username", "uid"]).chain(lists))),
        ("dryRun", Type::Bool),
        ("options", Type::Dyn),
    ];
    Type::object(
        "kubernetes.AdmissionRequest",
        strings(&["name", "namespace", "operation", "subResource", "requestSubResource"]).chain(others),
    )
}
