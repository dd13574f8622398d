//! Comparison of values with Rust's strings, numbers and booleans:
//! `pod["status"]["phase"] == "Running"`.

use crate::value::{Text, Value};

macro_rules! comparable {
    ($($other:ty),+: |$value:ident, $with:ident| $equal:expr) => {$(
        impl PartialEq<$other> for Value {
            #[inline]
            fn eq(&self, $with: &$other) -> bool {
                let $value = self;
                $equal
            }
        }

        impl PartialEq<Value> for $other {
            #[inline]
            fn eq(&self, value: &Value) -> bool {
                *value == *self
            }
        }
    )+};
}

comparable!(str, &str, String, Text: |value, text| value.as_str() == Some(AsRef::<str>::as_ref(text)));
comparable!(bool: |value, flag| value.as_bool() == Some(*flag));
comparable!(f64: |value, number| value.as_f64() == Some(*number));
comparable!(i32, i64, u8, u16, u32, u64, usize: |value, number| value.as_number() == Some(&(*number).into()));

macro_rules! comparable_by_reference {
    ($($other:ty),+) => {$(
        impl PartialEq<$other> for &Value {
            #[inline]
            fn eq(&self, other: &$other) -> bool {
                **self == *other
            }
        }
    )+};
}

comparable_by_reference!(bool, f64, i32, i64, u8, u16, u32, u64, usize);
