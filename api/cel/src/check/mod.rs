//! The type checker. One pass over the syntax tree yields its plan, its type, and the estimate of its highest cost.

mod calls;
mod literals;
mod macros;
mod members;

use std::collections::{BTreeMap, BTreeSet};

use api_json::Text;

use crate::error::{CompileError, Issue};
use crate::library::TYPE_NAMES;
use crate::plan::{Access, Plan};
use crate::program::Program;
use crate::syntax::{self, Expr, Form};
use crate::types::Type;
use crate::value::Val;

/// A type with more parts counts as `dyn`: `{x: x}` doubles them, and can be nested.
const TYPE_PARTS_MAX: usize = 32;

/// The variables that expressions may use.
#[derive(Clone, Debug, Default)]
pub struct Env {
    variables: BTreeMap<Text, Type>,
    /// The fields of `variables`, each with its position.
    composed: BTreeMap<Text, (usize, Type)>,
    has_constructors: bool,
}

impl Env {
    /// An environment with all libraries and no variables.
    pub fn new() -> Self {
        Self::default()
    }

    /// Declares a variable. Its name may have dots.
    #[must_use]
    pub fn variable(mut self, name: &str, ty: Type) -> Self {
        self.variables.insert(name.into(), ty);
        self
    }

    /// Declares `variables.name`: the result of the program at this position of an [`Activation`](crate::Activation).
    #[must_use]
    pub fn composed(mut self, name: &str, position: usize, ty: Type) -> Self {
        self.composed.insert(name.into(), (position, ty));
        self
    }

    /// Allows `Object{…}` and `JSONPatch{…}`, for mutations.
    #[must_use]
    pub fn with_constructors(self) -> Self {
        Self { has_constructors: true, ..self }
    }

    /// Parses and checks an expression. The error is its first fault.
    pub fn compile(&self, source: &str) -> Result<Program, CompileError> {
        let mut checker =
            Checker { env: self, locals: Vec::new(), used: BTreeSet::new(), is_in_format: false, patterns: 0 };
        let checked = syntax::parse(source).and_then(|expr| checker.check(&expr));
        let Typed { plan, ty, cost } = checked.map_err(|issue| issue.located(source))?;
        Ok(Program { plan: plan.into(), ty, cost, used: checker.used })
    }
}

/// A checked expression.
struct Typed {
    plan: Plan,
    ty: Type,
    cost: u64,
}

type Checked<T = Typed> = Result<T, Issue>;

struct Checker<'e> {
    env: &'e Env,
    /// The variables of the macros around the expression, the innermost last.
    locals: Vec<(Text, Type)>,
    used: BTreeSet<Text>,
    /// The arguments of `format` may be of mixed types.
    is_in_format: bool,
    /// The regular expressions that were compiled.
    patterns: usize,
}

impl Checker<'_> {
    fn check(&mut self, expr: &Expr) -> Checked {
        let typed = match &expr.form {
            Form::Literal(value) => Ok(literals::constant(value.clone())),
            Form::Identifier(name) => self.resolve(expr.at, name)?.ok_or_else(|| undeclared(expr.at, name)),
            Form::Select { field, is_optional } => self.select(expr, field, access(*is_optional)),
            Form::Index { is_optional } => self.index(expr, access(*is_optional)),
            Form::Call(name) => self.function(expr.at, name, &expr.operands),
            Form::Method(name) => self.method(expr.at, name, &expr.operands),
            Form::Logic { decisive } => self.logic(*decisive, &expr.operands),
            Form::Conditional => self.conditional(expr),
            Form::List => self.list(&expr.operands),
            Form::Map(None) => self.map(&expr.operands),
            Form::Map(Some(name)) => self.object(expr, name),
            Form::IfPresent => self.if_present(&expr.operands[0]),
        }?;
        Ok(if parts(&typed.ty) > TYPE_PARTS_MAX { Typed { ty: Type::Dyn, ..typed } } else { typed })
    }

    fn check_as(&mut self, expr: &Expr, expected: &Type) -> Checked {
        let typed = self.check(expr)?;
        if typed.ty.is_compatible(expected) { Ok(typed) } else { Err(mismatch(expr.at, expected, &typed.ty)) }
    }

    /// The variable or type that has a name, which may have dots.
    fn resolve(&mut self, at: usize, name: &str) -> Checked<Option<Typed>> {
        let root = name.split('.').next().unwrap_or(name);
        let (plan, ty) =
            if let Some((depth, (_, ty))) = self.locals.iter().rev().enumerate().find(|(_, local)| local.0 == root) {
                return Ok((root == name).then(|| Typed { plan: Plan::Local(depth), ty: ty.clone(), cost: 1 }));
            } else if let Some((name, ty)) = self.env.variables.get_key_value(name) {
                self.used.insert(root.into());
                (Plan::Variable(name.clone()), ty.clone())
            } else if let Some(field) = name.strip_prefix("variables.").filter(|field| !field.contains('.')) {
                let (position, ty) = self.env.composed.get(field).ok_or_else(|| undefined_field(at, field))?;
                (Plan::Composed(*position), ty.clone())
            } else if let Some(name) = TYPE_NAMES.iter().find(|known| **known == name) {
                (Plan::Constant(Val::Type(name)), Type::Opaque("type".into()))
            } else {
                return Ok(None);
            };
        Ok(Some(Typed { plan, ty, cost: 1 }))
    }

    fn logic(&mut self, decisive: bool, operands: &[Expr]) -> Checked {
        let terms = operands.iter().map(|term| self.check_as(term, &Type::Bool)).collect::<Checked<Vec<_>>>()?;
        let (terms, _, cost) = unzip(terms);
        Ok(Typed { plan: Plan::Logic { decisive, terms }, ty: Type::Bool, cost })
    }

    fn conditional(&mut self, expr: &Expr) -> Checked {
        let [test, then, otherwise] =
            [self.check(&expr.operands[0])?, self.check(&expr.operands[1])?, self.check(&expr.operands[2])?];
        // Kubernetes' manual has `… ? 'text' : null` for audit annotations.
        let is_nullable = then.ty == Type::Null || otherwise.ty == Type::Null;
        if !test.ty.is_compatible(&Type::Bool) || !(is_nullable || then.ty.is_compatible(&otherwise.ty)) {
            return Err(no_overload(expr.at, "_?_:_", false, &[test.ty, then.ty, otherwise.ty]));
        }
        let (ty, cost) = (then.ty.join(&otherwise.ty), total([test.cost, then.cost.max(otherwise.cost)]));
        Ok(Typed { plan: Plan::Conditional([test.plan, then.plan, otherwise.plan].into()), ty, cost })
    }
}

fn access(is_optional: bool) -> Access {
    if is_optional { Access::Optional } else { Access::Required }
}

fn parts(ty: &Type) -> usize {
    1 + ty.arguments().map(parts).sum::<usize>()
}

fn total(costs: impl IntoIterator<Item = u64>) -> u64 {
    costs.into_iter().fold(0, u64::saturating_add)
}

/// The plans, the types, and the sum of the costs.
fn unzip(operands: Vec<Typed>) -> (Vec<Plan>, Vec<Type>, u64) {
    let cost = total(operands.iter().map(|operand| operand.cost));
    let (plans, types) = operands.into_iter().map(|operand| (operand.plan, operand.ty)).unzip();
    (plans, types, cost)
}

fn undeclared(at: usize, name: &str) -> Issue {
    Issue::new(at, format!("undeclared reference to '{name}' (in container '')"))
}

fn undefined_field(at: usize, field: &str) -> Issue {
    Issue::new(at, format!("undefined field '{field}'"))
}

fn mismatch(at: usize, expected: &Type, found: &Type) -> Issue {
    Issue::new(at, format!("expected type '{expected}' but found '{found}'"))
}

fn no_overload(at: usize, name: &str, is_method: bool, types: &[Type]) -> Issue {
    let mut types: Vec<String> = types.iter().map(Type::to_string).collect();
    let target = if is_method { types.remove(0) + "." } else { String::new() };
    Issue::new(at, format!("found no matching overload for '{name}' applied to '{target}({})'", types.join(", ")))
}
