//! Tunnels through an HTTP proxy, for a kubeconfig's `proxy-url`.
//!
//! `api/http` opens a tunnel only together with its own TLS, and users of this library should not have to compile it.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tonic::transport::Uri;

use crate::Error;

/// The longest response to CONNECT: proxies send a few headers.
const RESPONSE_BYTES_MAX: u64 = 16 << 10;

/// An HTTP proxy.
#[derive(Clone, Debug)]
pub(crate) struct HttpProxy {
    address: String,
    /// User and password, in base64.
    login: Option<String>,
}

impl HttpProxy {
    pub(crate) fn parse(url: &str) -> Result<Self, Error> {
        let url: Uri = url.parse().unwrap_or_default();
        let (Some("http"), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(Error::Setup("proxy-url must be a URL that begins with http://".to_owned()));
        };
        let login =
            authority.as_str().rsplit_once('@').map(|(login, _)| percent_decode_str(login).collect::<Vec<u8>>());
        Ok(Self {
            address: format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(80)),
            login: login.map(|login| STANDARD.encode(login)),
        })
    }

    pub(crate) async fn tunnel(self, master: Uri) -> io::Result<TcpStream> {
        let target = format!("{}:{}", master.host().unwrap_or_default(), master.port_u16().unwrap_or(443));
        let login = self.login.map(|login| format!("Proxy-Authorization: Basic {login}\r\n")).unwrap_or_default();
        let mut stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        stream.write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n").as_bytes()).await?;

        // A larger buffer could take bytes from the tunnel.
        let mut lines = BufReader::with_capacity(1, (&mut stream).take(RESPONSE_BYTES_MAX)).lines();
        let status = lines.next_line().await?.unwrap_or_default();
        if status.split(' ').nth(1) != Some("200") {
            return Err(io::Error::other(format!("proxy {} refused CONNECT: {status}", self.address)));
        }
        while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}
        Ok(stream)
    }
}
