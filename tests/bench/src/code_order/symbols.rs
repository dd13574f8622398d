//! The functions of a binary, from what `readelf --syms --wide` prints.

use std::collections::BTreeMap;

/// The code at one address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Function<'a> {
    /// The crate that it was compiled in, which for generic code is the one that uses it; `None` for a global symbol, and for C.
    pub(super) unit: Option<&'a str>,
    /// Several where the compiler has merged equal functions. Its section is named after one of them.
    pub(super) symbols: Vec<&'a str>,
    pub(super) bytes: u64,
}

pub(super) fn functions(table: &str) -> Vec<Function<'_>> {
    let (mut by_address, mut file) = (BTreeMap::new(), "");
    for line in table.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, "FILE", .., name] => file = name,
            [_, address, size, "FUNC", binding, _, section, symbol] if section != "UND" => {
                let bytes = size.strip_prefix("0x").map_or_else(|| size.parse(), |hex| u64::from_str_radix(hex, 16));
                let unit = file.split('.').next().filter(|_| binding == "LOCAL" && file.contains("-cgu."));
                let first = Function { unit, symbols: Vec::new(), bytes: bytes.unwrap_or(0) };
                by_address.entry(address).or_insert(first).symbols.push(symbol);
            }
            _ => {}
        }
    }
    by_address.into_values().collect()
}

/// A symbol without what changes from one build to the next: LLVM's suffix, and the hash that ends a Rust name.
pub(super) fn stem(symbol: &str) -> &str {
    let symbol = symbol.split_once(".llvm.").map_or(symbol, |(own, _)| own);
    match symbol.rfind("17h") {
        Some(at) if symbol.as_bytes().get(at + 19) == Some(&b'E') => &symbol[..at + 3],
        _ => symbol,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_symbols_belong_to_the_file_before_them() {
        let table = "1: 00 0 FILE LOCAL DEFAULT ABS h2.5f-cgu.0\n2: 10 0x20 FUNC LOCAL HIDDEN 17 a\n\
            3: 10 0x20 FUNC GLOBAL DEFAULT 17 b\n4: 30 7 FUNC GLOBAL DEFAULT 17 c\n5: 00 0 FUNC GLOBAL DEFAULT UND d";
        let merged = Function { unit: Some("h2"), symbols: vec!["a", "b"], bytes: 32 };
        assert_eq!(functions(table), [merged, Function { unit: None, symbols: vec!["c"], bytes: 7 }]);
    }

    #[test]
    fn a_stem_has_no_hash() {
        assert_eq!(stem("_ZN2h24poll17h0123456789abcdefE.llvm.42"), "_ZN2h24poll17h");
        assert_eq!(stem("_ZN7rocksdb17hash"), "_ZN7rocksdb17hash");
    }
}
