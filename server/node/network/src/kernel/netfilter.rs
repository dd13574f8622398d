//! The framing of netfilter's netlink messages.

use rtnetlink::packet_core::NlasIterator;

/// `nlmsghdr`, and `nfgenmsg` after it.
pub const NETLINK_HEADER: usize = 16;
pub const NETFILTER_HEADER: usize = 4;

/// The kind and body of each message in a datagram.
pub fn messages(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*rest.first_chunk()?) as usize;
        let message = (u16::from_ne_bytes(*rest[4..].first_chunk()?), rest.get(NETLINK_HEADER..length)?);
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

pub fn attribute(all: &[u8], kind: u16) -> Option<&[u8]> {
    let found = NlasIterator::new(all).map_while(Result::ok).find(|attribute| attribute.kind() == kind)?;
    let length = usize::from(found.length());
    found.into_inner().get(4..length)
}
