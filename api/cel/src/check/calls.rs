//! Calls: the overloads that fit, and the literals that are parsed in advance.

use super::{Checked, Checker, Typed, no_overload, total, undeclared, unzip};
use crate::error::Issue;
use crate::library::{self, Price};
use crate::pattern::compile_regex;
use crate::plan::{Access, Plan};
use crate::syntax::{Expr, Form};
use crate::types::Type;
use crate::value::{Val, time};

/// The regular expressions that are compiled with one program. Further ones are compiled when they run, which is metered.
const PATTERNS_MAX: usize = 32;

impl Checker<'_> {
    pub(super) fn function(&mut self, at: usize, name: &str, operands: &[Expr]) -> Checked {
        match (name, operands) {
            ("has", [expr @ Expr { form: Form::Select { field, is_optional: false }, .. }]) => {
                self.select(expr, field, Access::Presence)
            }
            ("has", [other]) => Err(Issue::new(other.at, "invalid argument to has() macro")),
            _ => call(at, name, false, self.arguments(name, operands)?),
        }
    }

    pub(super) fn method(&mut self, at: usize, name: &str, operands: &[Expr]) -> Checked {
        let qualified = operands[0].qualified_name().map(|namespace| format!("{namespace}.{name}")).unwrap_or_default();
        match operands {
            [_, variable, value, body] if qualified == "cel.bind" => self.bind(variable, value, body),
            [_, arguments @ ..] if !library::overloads(&qualified).is_empty() => {
                self.function(at, &qualified, arguments)
            }
            _ => {
                self.expand(at, name, operands).unwrap_or_else(|| call(at, name, true, self.arguments(name, operands)?))
            }
        }
    }

    fn arguments(&mut self, function: &str, operands: &[Expr]) -> Checked<Vec<Typed>> {
        let was_in_format = self.is_in_format;
        self.is_in_format |= function == "format";
        let mut arguments = Vec::new();
        for (position, operand) in operands.iter().enumerate() {
            let mut argument = self.check(operand)?;
            if let Form::Literal(Val::String(text)) = &operand.form {
                let prepared = self.prepare(function, position, text);
                argument.plan = Plan::Constant(
                    prepared.ok_or_else(|| Issue::new(operand.at, format!("invalid {function} argument")))?,
                );
            }
            arguments.push(argument);
        }
        self.is_in_format = was_in_format;
        Ok(arguments)
    }

    /// The value of a string literal as an argument; `None` when the call could only fail.
    fn prepare(&mut self, function: &str, position: usize, text: &str) -> Option<Val<'static>> {
        match (function, position) {
            ("duration", 0) => api_duration::parse_ns(text).map(|_| text.into()),
            ("timestamp", 0) => time::parse_timestamp(text).map(|_| text.into()),
            ("matches" | "find" | "findAll", 1) if self.patterns < PATTERNS_MAX => {
                self.patterns += 1;
                Some(Val::Pattern(compile_regex(text).ok()?.into(), text.len()))
            }
            _ => Some(text.into()),
        }
    }
}

pub(super) fn call(at: usize, name: &str, is_method: bool, arguments: Vec<Typed>) -> Checked {
    let declared = library::overloads(name);
    if declared.is_empty() {
        return Err(undeclared(at, name));
    }
    let (plans, types, cost) = unzip(arguments);
    let styled = declared.iter().filter(|overload| overload.is_method == is_method);
    let (overloads, results): (Vec<_>, Vec<_>) =
        styled.filter_map(|overload| Some((overload, overload.result_for(&types)?))).unzip();
    let ty = results.into_iter().reduce(|a, b| if a.name() == b.name() && a.is_compatible(&b) { a } else { Type::Dyn });
    let ty = ty.ok_or_else(|| no_overload(at, name, is_method, &types))?;
    let price =
        overloads.iter().map(|overload| overload.price.of(|position| types[position].size())).max().unwrap_or(0);
    let size = match (name, plans.get(2)) {
        ("_+_", _) => total(types.iter().map(Type::size)),
        ("split", Some(Plan::Constant(Val::Int(count @ 0..)))) => count.unsigned_abs(),
        // A function that reads its first argument returns about as much.
        _ if matches!(overloads[0].price, Price::Scan(0) | Price::Items(0) | Price::Match) => types[0].size(),
        _ => 0,
    };
    let ty = if size > 0 && matches!(ty, Type::String | Type::Bytes | Type::List(..)) { ty.bounded(size) } else { ty };
    Ok(Typed { plan: Plan::Call(overloads, plans), ty, cost: total([cost, price]) })
}
