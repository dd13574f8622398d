//! Optional values. `or` and `orValue` evaluate their argument only when they need it, and so are
//! macros.

use super::Price::Unit;
use super::{Row, row};
use crate::error::{Result, failed};
use crate::meter::Meter;
use crate::value::Val;

pub(super) const ROWS: &[Row] = &[
    row("optional.of(A) -> optional<A>", Unit, |a, _| Ok(Val::optional(Some(a[0].clone())))),
    row("optional.ofNonZeroValue(A) -> optional<A>", Unit, |a, _| {
        Ok(Val::optional((!is_zero(&a[0])).then(|| a[0].clone())))
    }),
    row("optional.none() -> optional<A>", Unit, |_, _| Ok(Val::Optional(None))),
    row(".hasValue(optional<A>) -> bool", Unit, |a, _| Ok(a[0].option()?.is_some().into())),
    row(".value(optional<A>) -> A", Unit, |a, _| {
        a[0].option()?.ok_or_else(|| failed("optional.none() dereference"))
    }),
    row(".first(list<A>) -> optional<A>", Unit, |a, _| Ok(Val::optional(a[0].list()?.get(0)))),
    row(".last(list<A>) -> optional<A>", Unit, |a, _| {
        Ok(Val::optional(a[0].list()?.iter().next_back()))
    }),
    row("optional.unwrap(list<optional<A>>) -> list<A>", Unit, unwrap),
    row(".unwrapOpt(list<optional<A>>) -> list<A>", Unit, unwrap),
];

fn is_zero(value: &Val<'_>) -> bool {
    match value {
        Val::Null | Val::Bool(false) | Val::Duration(0) => true,
        Val::String(_) | Val::Bytes(_) | Val::List(_) | Val::Map(_) => value.size() == 0,
        Val::Timestamp(time, _) => *time == jiff::civil::date(1, 1, 1).into(),
        _ => value.whole_number() == Some(0),
    }
}

fn unwrap<'a>(arguments: &[Val<'a>], meter: &mut Meter) -> Result<Val<'a>> {
    meter.step(arguments[0].size())?;
    arguments[0].list()?.iter().filter_map(|item| item.option().transpose()).collect()
}
