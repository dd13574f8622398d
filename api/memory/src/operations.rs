//! Counts the operations of an encoded transaction. Two bytes of a message can decode to hundreds,
//! so they are counted first.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

// The field numbers of `TxnRequest` and of its operations, which are the same in etcd's API and in
// `trireme.v1`.
const BRANCHES: [u32; 2] = [2, 3];
const NESTED_TXN: u32 = 4;
/// The decoder refuses deeper messages.
const DEPTH_MAX: usize = 100;

/// The number of compares and operations of a transaction, nested ones included. Malformed input is
/// left to the decoder.
pub fn count_operations(txn: &[u8]) -> usize {
    count(txn, DEPTH_MAX)
}

/// The number of fields of any encoded message, without those within them.
pub fn count_fields(message: &[u8]) -> usize {
    fields(message).count()
}

fn count(txn: &[u8], depth: usize) -> usize {
    let mut total = 0;
    for (tag, operation) in fields(txn) {
        total += 1;
        if BRANCHES.contains(&tag) && depth > 0 {
            let nested = fields(operation).filter(|(tag, _)| *tag == NESTED_TXN);
            total += nested.map(|(_, txn)| count(txn, depth - 1)).sum::<usize>();
        }
    }
    total
}

/// The tag of each field, with its content if that has a length.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let (tag, wire_type) = decode_key(&mut message).ok()?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, tag, &mut message, DecodeContext::default()).ok()?;
            return Some((tag, &[][..]));
        }
        let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
        Some((tag, message.split_off(..length)?))
    })
}
