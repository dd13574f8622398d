//! Deletes UDP flows from the connection tracker. A client that keeps its port would go on sending to an endpoint that is gone.
//!
//! The numbers are those of `linux/netfilter/nfnetlink_conntrack.h`.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};

use api_kinds::networking::cidr::Family;
use rtnetlink::packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NlasIterator};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use server_dataplane::UdpFrontend;

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
/// `nlmsghdr`, and `nfgenmsg` after it.
const NETLINK_HEADER: usize = 16;
const NETFILTER_HEADER: usize = 4;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const PROTO_NUM: u16 = 1;
const UDP: u8 = 17;

/// The attributes that hold one end of a flow.
struct End {
    tuple: u16,
    v4: u16,
    v6: u16,
    port: u16,
}

const ORIGINAL_DESTINATION: End = End { tuple: 1, v4: 2, v6: 4, port: 3 };
const REPLY_SOURCE: End = End { tuple: 2, v4: 1, v6: 3, port: 2 };

/// Deletes the flows to these frontends that lead elsewhere than to a serving endpoint. Of equal frontends the last one counts.
pub fn delete_stale(frontends: &[UdpFrontend], node: IpAddr) -> io::Result<()> {
    let serving: HashMap<_, _> = frontends.iter().map(|frontend| (frontend.address, &frontend.serving)).collect();
    let is_stale = |flow: &[u8]| {
        let (frontend, endpoint) = (udp_end(flow, &ORIGINAL_DESTINATION)?, udp_end(flow, &REPLY_SOURCE)?);
        let node_port = SocketAddr::new(Family::of(frontend.ip()).unspecified(), frontend.port());
        let serving = serving.get(&frontend).or(serving.get(&node_port).filter(|_| frontend.ip() == node))?;
        Some(!serving.contains(&endpoint))
    };
    let (reader, writer) = (Socket::new(NETLINK_NETFILTER)?, Socket::new(NETLINK_NETFILTER)?);
    reader.send(&request(GET, NLM_F_DUMP, &[0; NETFILTER_HEADER]), 0)?;
    loop {
        for (kind, body) in messages(&reader.recv_from_full()?.0) {
            match (kind, body.first_chunk()) {
                (NLMSG_DONE, _) => return Ok(()),
                (NLMSG_ERROR, Some(code)) => return Err(io::Error::from_raw_os_error(-i32::from_ne_bytes(*code))),
                // A flow as it was listed names itself. The only refusal is that it has ended meanwhile.
                _ if is_stale(body) == Some(true) => drop(writer.send(&request(DELETE, 0, body), 0)?),
                _ => {}
            }
        }
    }
}

fn request(kind: u16, flags: u16, body: &[u8]) -> Vec<u8> {
    let (length, sequence_and_port) = ((NETLINK_HEADER + body.len()) as u32, [0; 8]);
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &(flags | NLM_F_REQUEST).to_ne_bytes(), &sequence_and_port, body]
        .concat()
}

/// The kind and body of each message in a datagram.
fn messages(mut rest: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*rest.first_chunk()?) as usize;
        let message = (u16::from_ne_bytes(*rest[4..].first_chunk()?), rest.get(NETLINK_HEADER..length)?);
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

fn attribute(all: &[u8], kind: u16) -> Option<&[u8]> {
    let found = NlasIterator::new(all).map_while(Result::ok).find(|attribute| attribute.kind() == kind)?;
    let length = usize::from(found.length());
    found.into_inner().get(4..length)
}

fn udp_end(flow: &[u8], end: &End) -> Option<SocketAddr> {
    let tuple = attribute(flow.get(NETFILTER_HEADER..)?, end.tuple)?;
    let (ip, transport) = (attribute(tuple, TUPLE_IP)?, attribute(tuple, TUPLE_PROTO)?);
    attribute(transport, PROTO_NUM).filter(|protocol| *protocol == [UDP])?;
    let address = match attribute(ip, end.v4) {
        Some(v4) => IpAddr::from(*v4.first_chunk::<4>()?),
        None => IpAddr::from(*attribute(ip, end.v6)?.first_chunk::<16>()?),
    };
    Some(SocketAddr::new(address, u16::from_be_bytes(*attribute(transport, end.port)?.first_chunk()?)))
}
