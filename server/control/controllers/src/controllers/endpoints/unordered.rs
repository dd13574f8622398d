//! Comparison of lists whose order means nothing. Kubernetes' controllers order ports and addresses
//! by hashes, and what they have written needs no write here.

use api_types::discovery::EndpointPort;

/// Whether two lists have items that are the `same`, in any order. `key` tells the items of one
/// list apart.
pub(super) fn same_by<'a, T, K: Ord>(
    one: &'a [T],
    other: &'a [T],
    key: impl Fn(&'a T) -> K,
    same: impl Fn(&'a T, &'a T) -> bool,
) -> bool {
    let sorted = |list: &'a [T]| {
        let mut items: Vec<&T> = list.iter().collect();
        items.sort_by_cached_key(|item| key(item));
        items
    };
    one.len() == other.len()
        && (one.iter().zip(other).all(|(one, other)| same(one, other))
            || sorted(one).into_iter().zip(sorted(other)).all(|(one, other)| same(one, other)))
}

/// Whether two slices have the same ports.
pub(super) fn same_ports(one: &[EndpointPort], other: &[EndpointPort]) -> bool {
    same_by(one, other, EndpointPort::name, PartialEq::eq)
}
