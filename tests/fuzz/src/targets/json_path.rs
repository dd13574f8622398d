//! JSONPath of printer columns, as `path|object`: a path selects nothing, or a part of the object.

use api_crd::Printer;
use api_json::Value;
use api_kinds::apiextensions::PrinterColumn;

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "json_path", seeds: || lines(SEEDS), check };

const SEEDS: &str = r#"
.labels.a\.io/b-c|{"labels":{"a.io/b-c":1}}
.labels['a\.io'].*|{"labels":{"a.io":{"é":"x"}}}
.list[-2:-1][0]|{"list":[[1.5],[true],[null]]}
..a..b[*]|{"x":[{"a":{"y":{"b":[{}]}}}]}
.list[?(@.type=="B")].n|{"list":[{"type":"A","n":2},{"type":"B","n":3}]}
.list[?(@.n >= 2.5)]..m[?(@.only)]|{"list":[{"n":3,"m":[{"only":4}]}]}
"#;

fn check(input: &[u8]) -> Option<()> {
    let (path, object) = str::from_utf8(input).ok()?.split_once('|')?;
    let object: Value = api_json::from_str(object).ok()?;
    let column = PrinterColumn {
        ty: "string".to_owned(),
        json_path: path.to_owned(),
        ..PrinterColumn::default()
    };
    let cell = Printer::new(&[column]).cells(&object, 0).pop()?;
    // A string is shown as it is, anything else as JSON.
    let whole = object.to_string();
    assert!(whole.contains(cell.as_str()?) || whole.contains(&cell.to_string()));
    Some(())
}
