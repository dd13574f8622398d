//! Fields and indexes.

use api_json::Text;

use super::literals::constant;
use super::{Checked, Checker, Typed, no_overload, total, undefined_field};
use crate::error::Issue;
use crate::plan::{Access, Plan};
use crate::syntax::{Expr, RESERVED};
use crate::types::Type;
use crate::value::Val;

impl Checker<'_> {
    pub(super) fn select(&mut self, expr: &Expr, field: &Text, access: Access) -> Checked {
        if let Some(name) = expr.qualified_name()
            && let Some(variable) = self.resolve(expr.at, &name)?
        {
            return Ok(if access == Access::Presence { constant(Val::Bool(true)) } else { variable });
        }
        let container = self.check(&expr.operands[0])?;
        let (field, ty) = match content(&container.ty) {
            Type::Object(_, fields) => {
                fields.get_key_value(&*unescape(field)).ok_or_else(|| undefined_field(expr.at, field))?
            }
            ty @ (Type::Map(..) | Type::Dyn) => (field, ty.item()),
            ty => return Err(Issue::new(expr.at, format!("type '{ty}' does not support field selection"))),
        };
        let (key, ty) = (constant(Val::String(field.clone())), ty.clone());
        Ok(member(container, key, ty, access))
    }

    pub(super) fn index(&mut self, expr: &Expr, access: Access) -> Checked {
        let (container, key) = (self.check(&expr.operands[0])?, self.check(&expr.operands[1])?);
        let ty = match content(&container.ty) {
            Type::Dyn => Type::Dyn,
            Type::List(item, _) if key.ty.is_compatible(&Type::Int) => Type::clone(item),
            Type::Map(keys, value) if key.ty.is_compatible(keys) => Type::clone(value),
            _ => return Err(no_overload(expr.at, "_[_]", false, &[container.ty, key.ty])),
        };
        Ok(member(container, key, ty, access))
    }
}

/// A lookup in an optional is one in its value.
fn content(ty: &Type) -> &Type {
    if let Type::Optional(value) = ty.bare() { value.bare() } else { ty.bare() }
}

fn member(container: Typed, key: Typed, ty: Type, access: Access) -> Typed {
    let ty = match (access, container.ty.bare()) {
        (Access::Presence, _) => Type::Bool,
        (Access::Optional, _) | (_, Type::Optional(_)) => Type::optional(ty),
        _ => ty,
    };
    let cost = total([container.cost, key.cost, (access != Access::Presence).into()]);
    Typed { plan: Plan::Member([container.plan, key.plan].into(), access), ty, cost }
}

/// The property that an identifier stands for: `x__dash__y` for `x-y`, `__if__` for `if`.
pub(super) fn unescape(name: &str) -> String {
    match name.strip_prefix("__").and_then(|word| word.strip_suffix("__")) {
        Some(word) if RESERVED.contains(&word) => word.to_owned(),
        _ => name
            .replace("__dot__", ".")
            .replace("__dash__", "-")
            .replace("__slash__", "/")
            .replace("__underscores__", "__"),
    }
}
