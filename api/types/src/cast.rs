//! References to values as references to views. The only unsafe code of the views.

#![allow(unsafe_code)]

use api_json::Value;

/// A type with the layout of a [`Value`].
///
/// # Safety
///
/// The type must be `#[repr(transparent)]` over a `Value`, and every `Value` must be valid in it.
pub unsafe trait Transparent: Sized {}

#[inline(always)]
pub(crate) fn shared<T: Transparent>(value: &Value) -> &T {
    // SAFETY: `Transparent` promises the same layout and validity.
    unsafe { &*std::ptr::from_ref(value).cast() }
}

#[inline(always)]
pub(crate) fn exclusive<T: Transparent>(value: &mut Value) -> &mut T {
    // SAFETY: as in `shared`.
    unsafe { &mut *std::ptr::from_mut(value).cast() }
}

#[inline(always)]
pub(crate) fn slice<T: Transparent>(values: &[Value]) -> &[T] {
    // SAFETY: as in `shared`, for each item.
    unsafe { std::slice::from_raw_parts(values.as_ptr().cast(), values.len()) }
}

#[inline(always)]
pub(crate) fn slice_mut<T: Transparent>(values: &mut [Value]) -> &mut [T] {
    // SAFETY: as in `shared`, for each item.
    unsafe { std::slice::from_raw_parts_mut(values.as_mut_ptr().cast(), values.len()) }
}
