//! Selectors of labels and fields: a label selector is printed in a form that reads as the same.

use api_kinds::selector::{Selector, parse_fields};

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "selectors", seeds: || lines(SEEDS), check };

const SEEDS: &str = "
app=web,tier!=db,spec.nodeName==n1
a.example/b in (x, y,),c notin (z),!d,e
size>1, size<20, empty=
";

fn check(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    drop(parse_fields(text));
    let printed = Selector::parse(text).ok()?.to_string();
    assert_eq!(Selector::parse(&printed).map(|again| again.to_string()), Ok(printed));
    Some(())
}
