//! Literals: constants, lists, maps and objects.

use super::members::unescape;
use super::{Checked, Checker, Typed, mismatch, total, undeclared, undefined_field, unzip};
use crate::plan::{LIST_COST, MAP_COST, Plan};
use crate::syntax::{Expr, Form};
use crate::types::Type;
use crate::value::Val;

pub(super) fn constant(value: Val<'static>) -> Typed {
    let ty = match &value {
        Val::Null => Type::Null,
        Val::Bool(_) => Type::Bool,
        Val::Int(_) => Type::Int,
        Val::Uint(_) => Type::Uint,
        Val::Double(_) => Type::Double,
        Val::String(text) => Type::String.bounded(text.chars().count() as u64),
        Val::Bytes(bytes) => Type::Bytes.bounded(bytes.len() as u64),
        _ => Type::Dyn,
    };
    Typed { plan: Plan::Constant(value), ty, cost: 0 }
}

impl Checker<'_> {
    pub(super) fn list(&mut self, items: &[Expr]) -> Checked {
        let (plans, item, cost) = self.homogeneous(&mut items.iter())?;
        let constants =
            plans.iter().map(|plan| if let Plan::Constant(value) = plan { Some(value.clone()) } else { None });
        let plan = constants.collect::<Option<Val<'static>>>().map_or(Plan::List(plans), Plan::Constant);
        Ok(Typed { plan, ty: Type::list(item).bounded(items.len() as u64), cost: total([cost, LIST_COST]) })
    }

    pub(super) fn map(&mut self, operands: &[Expr]) -> Checked {
        let (keys, key, keys_cost) = self.homogeneous(&mut operands.iter().step_by(2))?;
        let (values, value, values_cost) = self.homogeneous(&mut operands.iter().skip(1).step_by(2))?;
        let ty = Type::map(key, value).bounded(keys.len() as u64);
        Ok(Typed {
            plan: Plan::Map(keys.into_iter().zip(values).collect()),
            ty,
            cost: total([keys_cost, values_cost, MAP_COST]),
        })
    }

    /// The fields of an `Object` are checked when it is applied: one expression serves several kinds.
    pub(super) fn object(&mut self, expr: &Expr, name: &str) -> Checked {
        if !self.env.has_constructors || !(matches!(name, "JSONPatch" | "Object") || name.starts_with("Object.")) {
            return Err(undeclared(expr.at, name));
        }
        let (mut fields, mut cost) = (Vec::new(), MAP_COST);
        for [key, value] in expr.operands.as_chunks().0 {
            let Form::Literal(Val::String(field)) = &key.form else { continue };
            let value = match (name, field.as_str()) {
                ("JSONPatch", "op" | "path" | "from") => self.check_as(value, &Type::String)?,
                ("JSONPatch", other) if other != "value" => return Err(undefined_field(key.at, other)),
                _ => self.check(value)?,
            };
            cost = total([cost, value.cost]);
            fields.push((Plan::Constant(unescape(field).into()), value.plan));
        }
        let ty = if name.contains('.') { Type::Dyn } else { Type::Opaque(name.into()) };
        Ok(Typed { plan: Plan::Map(fields), ty, cost })
    }

    pub(super) fn if_present(&mut self, optional: &Expr) -> Checked {
        let Typed { plan, ty, cost } = self.check_as(optional, &Type::optional(Type::Dyn))?;
        Ok(Typed { plan: Plan::IfPresent(plan.into()), ty: ty.item().clone(), cost })
    }

    /// The plans, the common type and the cost of expressions that must be of one type.
    fn homogeneous(&mut self, exprs: &mut dyn Iterator<Item = &Expr>) -> Checked<(Vec<Plan>, Type, u64)> {
        let (mut all, mut common) = (Vec::new(), None::<Type>);
        for expr in exprs {
            let typed = self.check(expr)?;
            common = Some(match common {
                None => typed.ty.clone(),
                Some(ty) if ty.is_compatible(&typed.ty) => ty.join(&typed.ty),
                Some(_) if self.is_in_format => Type::Dyn,
                Some(ty) => return Err(mismatch(expr.at, &ty, &typed.ty)),
            });
            all.push(typed);
        }
        let (plans, _, cost) = unzip(all);
        Ok((plans, common.unwrap_or(Type::Dyn), cost))
    }
}
