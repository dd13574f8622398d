//! Links in proxied answers: those to the server's own root are moved below the proxy's path, so that a browser stays there.

use std::sync::LazyLock;

use axum::response::Response;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use regex::bytes::{Captures, Regex};

use crate::outbound::{DialError, read_limited};
use crate::request::header::text;

/// A page is rewritten in memory.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// Comments, scripts and start tags. Only the attributes of the last two are captured.
static MARKUP: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?is-u)<!--.*?-->|(<script\b[^>]*>).*?</script|(<[a-z][^>]*>)").expect("a valid expression")
});
/// An attribute that holds a URL: up to its value, and the value.
static ATTRIBUTE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r#"(?i-u)(\s(?:href|src|action|formaction|background|cite|data|poster|manifest)\s*=\s*["']?)([^\s"'>]+)"#,
    )
    .expect("a valid expression")
});

pub(super) struct Links {
    /// The proxy's path, without a slash at its end.
    pub(super) base: String,
    /// Host and port of the server.
    pub(super) authority: String,
}

impl Links {
    pub(super) async fn rewrite(&self, response: Response) -> Result<Response, DialError> {
        let (mut head, mut body) = response.into_parts();
        if let Some(location) = head.headers.get_mut(LOCATION) {
            *location = self.url(location.as_bytes()).try_into().map_err(http::Error::from)?;
        }
        if text(&head.headers, CONTENT_TYPE).starts_with("text/html") && !head.headers.contains_key(CONTENT_ENCODING) {
            head.headers.remove(CONTENT_LENGTH);
            body = self.page(&read_limited(body, PAGE_BYTES_MAX).await?).into();
        }
        Ok(Response::from_parts(head, body))
    }

    fn page(&self, html: &[u8]) -> Vec<u8> {
        let attribute = |found: &Captures<'_>| [&found[1], &self.url(&found[2])].concat();
        let markup = |found: &Captures<'_>| match found.get(1).or(found.get(2)) {
            Some(tag) => [&*ATTRIBUTE.replace_all(tag.as_bytes(), attribute), &found[0][tag.len()..]].concat(),
            None => found[0].to_vec(),
        };
        MARKUP.replace_all(html, markup).into_owned()
    }

    fn url(&self, url: &[u8]) -> Vec<u8> {
        let without_origin =
            |scheme: &str| url.strip_prefix(scheme.as_bytes())?.strip_prefix(self.authority.as_bytes());
        let (path, base) =
            (["http://", "https://", "//"].into_iter().find_map(without_origin).unwrap_or(url), self.base.as_bytes());
        if path.starts_with(b"/") && !path.starts_with(b"//") {
            [base, path.strip_prefix(base).unwrap_or(path)].concat()
        } else {
            url.to_vec()
        }
    }
}
