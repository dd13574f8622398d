//! Errors of decoding protobuf, in the words of Go's decoder.

/// Why bytes are no object in protobuf.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Something else altogether.
    #[error(
        "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"
    )]
    Magic,
    /// The end comes too early.
    #[error("unexpected EOF")]
    Truncated,
    /// A field with no number, or of a layout that does not exist.
    #[error("proto: illegal tag {0}")]
    Tag(u64),
    /// A field has another layout than its type.
    #[error("proto: wrong wireType")]
    Layout,
    /// A string is no text.
    #[error("proto: invalid UTF-8 in a string")]
    Utf8,
    /// Embedded JSON is none.
    #[error("{0}")]
    Json(String),
    /// Messages are nested too deep.
    #[error("proto: nested too deep")]
    Depth,
    /// More messages than a body may have.
    #[error("proto: {}", crate::parsed::TOO_MANY_CONTAINERS)]
    TooMany,
    /// `contentEncoding`
    #[error("unsupported content encoding {0:?}")]
    Encoding(String),
    /// A type that is not built in.
    #[error("no kind {kind:?} is registered for version {api_version:?}")]
    Kind {
        /// `apps/v1`
        api_version: String,
        /// `Deployment`
        kind: String,
    },
}
