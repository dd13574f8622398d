//! Compiles the expressions of one configuration, and collects their faults.

use api_cel::{Env, Program, Type};
use api_json::Text;
use api_kinds::path::Path;
use api_types::admissionregistration::MatchCondition;
use api_types::{Field, ListOf, View};

/// An expression with its source, which messages quote.
pub(super) struct Expression {
    pub(super) source: Text,
    /// What is stored did compile, but perhaps in another release.
    pub(super) program: Result<Program, CompileError>,
}

/// An expression that does not compile.
pub(super) struct Fault {
    pub(super) field: String,
    pub(super) source: Text,
    pub(super) error: CompileError,
}

/// Why an expression has no program.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum CompileError {
    /// CEL's parser or type checker refuses it.
    #[error("compilation failed: {0}")]
    Invalid(String),
    /// Its result is of a type that its field does not take.
    #[error("{0}")]
    ResultType(String),
}

impl CompileError {
    /// The message without a preamble, as warnings of type checking quote it.
    pub(super) fn detail(&self) -> &str {
        let (Self::Invalid(detail) | Self::ResultType(detail)) = self;
        detail
    }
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
    pub(super) fn field<S: View>(
        &mut self,
        parent: &S,
        at: Path<'_>,
        field: Field<S, String>,
        types: &[Type],
    ) -> Expression {
        let source = Text::from(parent.get(field).trim());
        let program = match self.env.compile(&source) {
            Ok(program) if types.iter().any(|ty| ty.is_compatible(program.result_type())) => Ok(program),
            Ok(program) => Err(CompileError::ResultType(format!(
                "must evaluate to {} but got {}",
                types[0],
                program.result_type()
            ))),
            Err(error) => Err(CompileError::Invalid(error.to_string())),
        };
        if let Err(error) = &program {
            self.faults.push(Fault {
                field: at.field(field.name()).to_string(),
                source: source.clone(),
                error: error.clone(),
            });
        }
        Expression { source, program }
    }

    /// Compiles each item of a list.
    pub(super) fn list<S: View, I: View, T>(
        &mut self,
        parent: &S,
        at: Path<'_>,
        field: Field<S, ListOf<I>>,
        mut compile: impl FnMut(&mut Self, &I, Path<'_>) -> T,
    ) -> Vec<T> {
        parent
            .get(field)
            .iter()
            .enumerate()
            .map(|(index, item)| compile(self, item, at.field(field.name()).index(index)))
            .collect()
    }

    pub(super) fn match_conditions<S: View>(
        &mut self,
        parent: &S,
        field: Field<S, ListOf<MatchCondition>>,
        at: Path<'_>,
    ) -> Vec<Expression> {
        self.list(parent, at, field, |compiler, condition, at| {
            compiler.field(condition, at, MatchCondition::EXPRESSION, &[Type::Bool])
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
