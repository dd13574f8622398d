//! Macros: methods that bind variables, or do not evaluate all arguments.

use super::calls::call;
use super::{Checked, Checker, Typed, no_overload, total};
use crate::error::Issue;
use crate::plan::{Comprehension, Fold, Plan};
use crate::syntax::{Expr, Form};
use crate::types::Type;
use crate::value::Val;

impl Checker<'_> {
    /// `None` for a method that is no macro.
    pub(super) fn expand(&mut self, at: usize, name: &str, operands: &[Expr]) -> Option<Checked> {
        let (target, arguments) = operands.split_first()?;
        let (fold, variables) = match (name, arguments.len()) {
            ("or" | "orValue", 1) => return Some(self.fallback(at, name, target, &arguments[0])),
            ("optMap" | "optFlatMap", 2) => return Some(self.optional_map(name == "optFlatMap", target, arguments)),
            ("sortBy", 2) => return Some(self.sort_by(at, target, arguments)),
            ("all", count @ (2 | 3)) => (Fold::All, count - 1),
            ("exists", count @ (2 | 3)) => (Fold::Exists, count - 1),
            ("exists_one" | "existsOne", count @ (2 | 3)) => (Fold::ExistsOne, count - 1),
            ("map", 2 | 3) | ("filter", 2) => (Fold::List, 1),
            ("transformList", 3 | 4) => (Fold::List, 2),
            ("transformMap", 3 | 4) => (Fold::Values, 2),
            ("transformMapEntry", 3 | 4) => (Fold::Entries, 2),
            _ => return None,
        };
        let (variables, rest) = arguments.split_at(variables);
        let (filter, body) = match rest {
            [filter] if name == "filter" => (Some(filter), &variables[0]),
            [filter, body] => (Some(filter), body),
            _ => (None, &rest[0]),
        };
        Some(self.check(target).and_then(|range| self.comprehension(fold, range, variables, filter, body)))
    }

    fn declare(&mut self, variable: &Expr, ty: Type) -> Checked<()> {
        let Form::Identifier(name) = &variable.form else {
            return Err(Issue::new(variable.at, "argument must be a simple name"));
        };
        self.locals.push((name.clone(), ty));
        Ok(())
    }

    /// Declares the variables of a loop, and returns the type of the range's keys.
    fn declare_loop(&mut self, range: &Type, variables: &[Expr]) -> Checked<Type> {
        let (key, single) = match range.bare() {
            Type::List(item, _) => (Type::Int, Type::clone(item)),
            Type::Map(key, _) => (Type::clone(key), Type::clone(key)),
            Type::Dyn => (Type::Dyn, Type::Dyn),
            ty => {
                let why = "cannot be range of a comprehension (must be list, map, or dynamic)";
                return Err(Issue::new(variables[0].at, format!("expression of type '{ty}' {why}")));
            }
        };
        if let [first, second] = variables {
            self.declare(first, key.clone())?;
            self.declare(second, range.item().clone())?;
        } else {
            self.declare(&variables[0], single)?;
        }
        Ok(key)
    }

    fn comprehension(
        &mut self,
        fold: Fold,
        range: Typed,
        variables: &[Expr],
        filter: Option<&Expr>,
        body: &Expr,
    ) -> Checked {
        let key = self.declare_loop(&range.ty, variables)?;
        let filter = filter.map(|filter| self.check_as(filter, &Type::Bool)).transpose()?;
        let expected = match fold {
            Fold::All | Fold::Exists | Fold::ExistsOne => Type::Bool,
            Fold::List | Fold::Values => Type::Dyn,
            Fold::Entries => Type::map(Type::Dyn, Type::Dyn),
        };
        let body = self.check_as(body, &expected)?;
        self.locals.truncate(self.locals.len() - variables.len());
        let rounds = range.ty.size().max(1);
        let ty = match fold {
            Fold::All | Fold::Exists | Fold::ExistsOne => Type::Bool,
            Fold::List => Type::list(body.ty).bounded(rounds),
            Fold::Values => Type::map(key, body.ty).bounded(rounds),
            Fold::Entries => body.ty.bounded(rounds),
        };
        let round = total([fold.round_cost(), filter.as_ref().map_or(0, |filter| filter.cost), body.cost]);
        let (is_paired, filter) = (variables.len() == 2, filter.map(|filter| filter.plan));
        let plan =
            Plan::Comprehension(Comprehension { fold, range: range.plan, is_paired, filter, body: body.plan }.into());
        Ok(Typed { plan, ty, cost: total([range.cost, round.saturating_mul(rounds)]) })
    }

    /// `cel.bind(variable, value, body)`.
    pub(super) fn bind(&mut self, variable: &Expr, value: &Expr, body: &Expr) -> Checked {
        let value = self.check(value)?;
        self.declare(variable, value.ty.clone())?;
        let body = self.check(body)?;
        self.locals.pop();
        Ok(bound(value, body))
    }

    fn sort_by(&mut self, at: usize, list: &Expr, arguments: &[Expr]) -> Checked {
        let list = self.check(list)?;
        self.locals.push(("@list".into(), list.ty.clone()));
        let keys = self.comprehension(Fold::List, innermost(&list.ty), &arguments[..1], None, &arguments[1])?;
        self.locals.pop();
        let sorted = call(at, "@sortByAssociatedKeys", true, vec![innermost(&list.ty), keys])?;
        Ok(bound(list, sorted))
    }

    fn fallback(&mut self, at: usize, name: &str, optional: &Expr, other: &Expr) -> Checked {
        let (optional, other) = (self.check(optional)?, self.check(other)?);
        let value = innermost(optional.ty.item());
        let present = if name == "or" { call(at, "optional.of", false, vec![value])? } else { value };
        if !optional.ty.is_compatible(&Type::optional(Type::Dyn)) || !present.ty.is_compatible(&other.ty) {
            return Err(no_overload(at, name, true, &[optional.ty, other.ty]));
        }
        let (ty, cost) = (present.ty.join(&other.ty), total([optional.cost, other.cost, 1]));
        Ok(Typed { plan: Plan::Unwrap([optional.plan, present.plan, other.plan].into()), ty, cost })
    }

    fn optional_map(&mut self, is_flat: bool, optional: &Expr, arguments: &[Expr]) -> Checked {
        let (any, body) = (Type::optional(Type::Dyn), &arguments[1]);
        let optional = self.check_as(optional, &any)?;
        self.declare(&arguments[0], optional.ty.item().clone())?;
        let body = if is_flat {
            self.check_as(body, &any)
        } else {
            call(body.at, "optional.of", false, vec![self.check(body)?])
        }?;
        self.locals.pop();
        let plan = Plan::Unwrap([optional.plan, body.plan, Plan::Constant(Val::Optional(None))].into());
        Ok(Typed { plan, ty: body.ty, cost: total([optional.cost, body.cost]) })
    }
}

fn innermost(ty: &Type) -> Typed {
    Typed { plan: Plan::Local(0), ty: ty.clone(), cost: 1 }
}

fn bound(value: Typed, body: Typed) -> Typed {
    Typed { plan: Plan::Bind([value.plan, body.plan].into()), ty: body.ty, cost: total([value.cost, body.cost]) }
}
