//! The body of a list, in every form and encoding. Chunks are made as the client reads them, so a
//! list of any length holds a pointer for each object, and one chunk.

use std::sync::Arc;

use api_json::{Value, json};
use api_kinds::Kind;
use api_memory::UNCOUNTED_BYTES_MAX;
use api_schema::{cbor, protobuf};
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use raft_state::Entry;

use super::compression::LongBody;
use super::items::Items;
use super::negotiation::{Encoding, ResponseFormat};
use super::stall::EndsWhenUnread;
use super::table::{METADATA_VERSION, ResponseForm, TablePrinter, partial, write_partial};
use super::writer::typed;
use super::yaml;
use crate::Status;
use crate::request::{Context, Query, allowance};
use crate::storage::{cached_forms, codec};

/// Approximate size of the chunks of a body.
const CHUNK_BYTES: usize = 256 * 1024;

/// Objects measured between two yields to other tasks: the first list in protobuf encodes all of
/// them.
const MEASURED_AT_ONCE: usize = 64;

type EncodeItem = Box<dyn Fn(&Arc<Entry>) -> Bytes + Send + Sync>;

/// A list of up to this many stored bytes is made in one piece. It is the size from which responses
/// are compressed.
const WHOLE_BYTES_MAX: usize = 128 * 1024;

/// A response extension: the number of objects in a list.
#[derive(Clone, Copy, Debug)]
pub struct ItemCount(pub usize);

/// The body of a list, which is made a chunk at a time.
struct Chunks {
    /// The bytes before the first item; `None` after the first chunk.
    head: Option<Vec<u8>>,
    items: Items,
    encode: EncodeItem,
    encoding: Encoding,
    /// The `kind` and `apiVersion` at the front of each item's JSON, if the list leaves them out.
    type_fields: Option<String>,
}

/// The response with a list of objects.
pub(crate) async fn respond(
    context: &Context,
    query: &Query,
    format: ResponseFormat,
    metadata: Value,
    items: Items,
    now_us: i64,
) -> Result<Response, Status> {
    let count = items.len();
    let whole_bytes_max = if query.page_bytes.is_some() { usize::MAX } else { WHOLE_BYTES_MAX };
    let add = |bytes: usize, entry: &Arc<Entry>| {
        Some(bytes + entry.value_len()).filter(|sum| *sum <= whole_bytes_max)
    };
    let whole_bytes = if items.are_all_ready() { items.iter().try_fold(0, add) } else { None };

    let empty = empty_list(context, format.form, metadata);
    let encode = item_encoder(context, format, &items, now_us);
    let encoding = format.encoding;
    let head = match encoding {
        Encoding::Protobuf => protobuf_head(&empty, items.clone(), &encode).await?,
        Encoding::Cbor => cbor::list_head(&empty, count),
        Encoding::Yaml if count == 0 => yaml::encode(&empty).into(),
        Encoding::Yaml => yaml::list_head(empty).into(),
        Encoding::Json => empty.to_string().trim_end_matches("]}").into(),
    };
    let kind = context.kind;
    let type_fields = (format.form == ResponseForm::Plain && !kind.is_custom())
        .then(|| format!(r#"{{"kind":"{}","apiVersion":"{}","#, kind.kind, kind.api_version()));
    let mut chunks = Chunks { head: Some(head), items, encode, encoding, type_fields };

    let mut response = if let Some(bytes) = whole_bytes {
        if bytes > UNCOUNTED_BYTES_MAX {
            allowance::reserve_work(bytes).await?;
        }
        let body = chunks.next(usize::MAX).unwrap_or_default();
        typed(StatusCode::OK, encoding.media_type(), body, &[])
    } else {
        let body = Body::from_stream(stream::try_unfold(chunks, |mut chunks| async move {
            chunks.items.prepare().await.map_err(|status| status.message)?;
            Ok::<_, String>(chunks.next(CHUNK_BYTES).map(|chunk| (chunk, chunks)))
        }));
        let mut response = typed(StatusCode::OK, encoding.media_type(), body, &[]);
        response.extensions_mut().insert(LongBody);
        response.extensions_mut().insert(EndsWhenUnread);
        response
    };
    response.extensions_mut().insert(ItemCount(count));
    Ok(response)
}

/// An object as an item of its list. As in kube-apiserver, only custom objects say their `kind` and
/// `apiVersion` there.
pub(crate) fn item(kind: &Kind, mut object: Value) -> Value {
    if !kind.is_custom()
        && let Some(fields) = object.as_object_mut()
    {
        fields.retain(|name, _| !matches!(name.as_str(), "kind" | "apiVersion"));
    }
    object
}

/// The list without objects. Its last field is the one for them, so that they can be appended.
fn empty_list(context: &Context, form: ResponseForm, metadata: Value) -> Value {
    let (kind, api_version) = match form {
        ResponseForm::Table(options) => {
            return TablePrinter::of(context).table(options, Vec::new(), metadata, true);
        }
        ResponseForm::Plain => (context.kind.list_kind(), context.kind.api_version()),
        ResponseForm::Metadata | ResponseForm::MetadataList => {
            ("PartialObjectMetadataList".to_owned(), METADATA_VERSION.to_owned())
        }
    };
    json!({"kind": kind, "apiVersion": api_version, "metadata": metadata, "items": []})
}

fn item_encoder(
    context: &Context,
    format: ResponseFormat,
    items: &Items,
    now_us: i64,
) -> EncodeItem {
    let kind = context.kind;
    let printer = TablePrinter::of_list(
        context,
        items.iter().filter_map(|entry| codec::decode(kind, entry).ok()),
    );
    let serialize = move |value: Value| -> Bytes {
        let mut out = Vec::new();
        match format.encoding {
            Encoding::Cbor => cbor::write(&value, &mut out),
            Encoding::Yaml => return yaml::encode_item(&value).into(),
            _ => value.write_to(&mut out),
        }
        out.into()
    };
    Box::new(move |entry| match (format.form, format.encoding) {
        (ResponseForm::Plain, Encoding::Protobuf) => cached_forms::message(kind, entry),
        (ResponseForm::Plain, Encoding::Cbor | Encoding::Yaml) => {
            serialize(item(kind, codec::decode(kind, entry).unwrap_or_default()))
        }
        (ResponseForm::Plain, _) => cached_forms::json(kind, entry),
        (ResponseForm::Table(options), Encoding::Json) => {
            printer.row_json(options, entry, now_us).into()
        }
        (ResponseForm::Table(options), _) => {
            serialize(printer.row(options, codec::decode(kind, entry).unwrap_or_default(), now_us))
        }
        (_, Encoding::Protobuf) => cached_forms::metadata_message(kind, entry),
        (_, Encoding::Json) => {
            let mut out = Vec::new();
            write_partial(kind, entry, METADATA_VERSION, &mut out);
            out.into()
        }
        _ => serialize(partial(codec::decode(kind, entry).unwrap_or_default())),
    })
}

/// The envelope, which says the length of all that follows, and the metadata.
async fn protobuf_head(
    list: &Value,
    mut items: Items,
    encode: &EncodeItem,
) -> Result<Vec<u8>, Status> {
    let metadata = protobuf::list_head(&list["metadata"]);
    let mut length = metadata.len();
    while items.len() > 0 {
        items.prepare().await?;
        for entry in std::iter::from_fn(|| items.next_ready()).take(MEASURED_AT_ONCE) {
            let item_bytes = encode(&entry).len();
            length += protobuf::list_item(item_bytes).len() + item_bytes;
        }
        tokio::task::yield_now().await;
    }

    let text = |field| api_kinds::accessors::text(list, field);
    Ok([protobuf::envelope(text("apiVersion"), text("kind"), length), metadata].concat())
}

impl Chunks {
    /// The next chunk of the objects that are ready.
    fn next(&mut self, bytes_max: usize) -> Option<Bytes> {
        let mut is_first = self.head.is_some();
        let mut chunk = match self.head.take() {
            Some(head) => head,
            None if self.items.len() > 0 => Vec::new(),
            None => return None,
        };

        // The items are encoded first, so that the chunk is allocated once.
        let mut items = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(entry) = self.items.next_ready()
        {
            let item = (self.encode)(&entry);
            // Room for a tag and a length, or for a comma and the end.
            bytes += item.len() + 5;
            items.push(item);
        }

        chunk.reserve_exact(bytes);
        for item in items {
            if self.encoding == Encoding::Protobuf {
                chunk.extend(protobuf::list_item(item.len()));
            } else if self.encoding == Encoding::Json {
                if !std::mem::take(&mut is_first) {
                    chunk.push(b',');
                }
                if let Some(type_fields) = &self.type_fields
                    && let Some(rest) = item.strip_prefix(type_fields.as_bytes())
                {
                    chunk.push(b'{');
                    chunk.extend_from_slice(rest);
                    continue;
                }
            }
            chunk.extend_from_slice(&item);
        }
        if self.items.len() == 0 && self.encoding == Encoding::Json {
            chunk.extend_from_slice(b"]}\n");
        }
        Some(chunk.into())
    }
}
