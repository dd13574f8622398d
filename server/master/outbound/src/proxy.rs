//! The client's side of proxies: HTTP, with CONNECT for TLS, and SOCKS 5 (RFC 1928 and 1929).

use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use api_rest::outbound::{Peer, Proxy, ProxyScheme};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Request;
use http::header::PROXY_AUTHORIZATION;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::tunnel::Stream;

/// The longest answer to CONNECT: a status line and a few headers.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// The version, and the codes of RFC 1928.
const SOCKS: u8 = 5;
const NO_LOGIN: u8 = 0;
const PASSWORD: u8 = 2;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const NAME: u8 = 3;
const IPV6: u8 = 4;

/// Gives a request in plain HTTP the whole URL, by which an HTTP proxy forwards it.
pub(super) fn address<B>(peer: &Peer, request: &mut Request<B>) -> Result<()> {
    if let Some(proxy) = peer.proxy.as_ref().filter(|proxy| peer.tls.is_none() && proxy.scheme != ProxyScheme::Socks5) {
        *request.uri_mut() = format!("http://{}{}", peer.authority(), request.uri()).parse()?;
        if let Some(login) = basic_login(proxy) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login.try_into()?);
        }
    }
    Ok(())
}

/// Makes a connection to a proxy lead to the peer.
pub(super) async fn handshake(stream: &mut dyn Stream, proxy: &Proxy, peer: &Peer) -> Result<()> {
    match proxy.scheme {
        ProxyScheme::Socks5 => socks(stream, proxy, peer).await,
        _ if peer.tls.is_some() => connect(stream, proxy, peer).await,
        _ => Ok(()),
    }
}

fn basic_login(proxy: &Proxy) -> Option<String> {
    proxy.login.as_ref().map(|(user, password)| format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
}

async fn send(stream: &mut dyn Stream, message: &[u8]) -> std::io::Result<()> {
    stream.write_all(message).await?;
    stream.flush().await
}

async fn connect(stream: &mut dyn Stream, proxy: &Proxy, peer: &Peer) -> Result<()> {
    let login = basic_login(proxy).map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
    let authority = peer.authority();
    send(stream, format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{login}\r\n").as_bytes()).await?;
    // Byte by byte: what follows the head is the peer's.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && !head.ends_with(b"\n\n") {
        ensure!(head.len() < HEAD_BYTES_MAX, "the proxy's answer is too long");
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.lines().next().unwrap_or_default();
    ensure!(status.split(' ').nth(1) == Some("200"), "the proxy answered {status:?}");
    Ok(())
}

async fn socks(stream: &mut dyn Stream, proxy: &Proxy, peer: &Peer) -> Result<()> {
    let methods: &[u8] = if proxy.login.is_some() { &[SOCKS, 2, NO_LOGIN, PASSWORD] } else { &[SOCKS, 1, NO_LOGIN] };
    send(stream, methods).await?;
    match (stream.read_u16().await?.to_be_bytes(), &proxy.login) {
        ([SOCKS, NO_LOGIN], _) => {}
        ([SOCKS, PASSWORD], Some((user, password))) => {
            send(stream, &[vec![1], with_length(user)?, with_length(password)?].concat()).await?;
            ensure!(stream.read_u16().await?.to_be_bytes()[1] == 0, "the proxy refused the login");
        }
        _ => bail!("the proxy accepts none of the logins that were offered"),
    }
    let (kind, host) = match peer.host.parse() {
        Ok(IpAddr::V4(address)) => (IPV4, address.octets().to_vec()),
        Ok(IpAddr::V6(address)) => (IPV6, address.octets().to_vec()),
        Err(_) => (NAME, with_length(&peer.host)?),
    };
    send(stream, &[&[SOCKS, CONNECT, 0, kind][..], &host, &peer.port.to_be_bytes()].concat()).await?;
    let [_, code, _, kind] = stream.read_u32().await?.to_be_bytes();
    ensure!(code == 0, "the proxy refused the connection with the code {code}");
    let bound_length = match kind {
        IPV4 => 4,
        IPV6 => 16,
        _ => usize::from(stream.read_u8().await?),
    };
    stream.read_exact(&mut vec![0; bound_length + size_of::<u16>()]).await?;
    Ok(())
}

fn with_length(text: &str) -> Result<Vec<u8>> {
    let length = u8::try_from(text.len()).context("SOCKS takes names of at most 255 bytes")?;
    Ok([&[length][..], text.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use api_rest::outbound::{ClientCertificate, Tls, Trust};

    use super::*;

    /// What is sent to a proxy that says `answer`, and what is left of that answer for the peer.
    async fn exchange(scheme: ProxyScheme, answer: &[u8]) -> Result<(Vec<u8>, Vec<u8>)> {
        let proxy =
            Proxy { scheme, host: "proxy.test".to_owned(), port: 1, login: Some(("u".to_owned(), "p".to_owned())) };
        let tls = Some(Tls { server_name: String::new(), trust: Trust::System, certificate: ClientCertificate::None });
        let peer = Peer { host: "a.test".to_owned(), port: 443, node: None, is_claimed: false, tls, proxy: None };
        let (mut near, mut far) = tokio::io::duplex(1024);
        far.write_all(answer).await?;
        far.shutdown().await?;
        handshake(&mut near, &proxy, &peer).await?;
        near.shutdown().await?;
        let (mut sent, mut left) = (Vec::new(), Vec::new());
        far.read_to_end(&mut sent).await?;
        near.read_to_end(&mut left).await?;
        Ok((sent, left))
    }

    #[tokio::test]
    async fn a_handshake_logs_in_and_leaves_the_bytes_of_the_peer() {
        let sent = b"CONNECT a.test:443 HTTP/1.1\r\nHost: a.test:443\r\nProxy-Authorization: Basic dTpw\r\n\r\n";
        let found = exchange(ProxyScheme::Http, b"HTTP/1.1 200 OK\r\n\r\npeer").await.unwrap();
        assert_eq!(found, (sent.to_vec(), b"peer".to_vec()));
        let refused = exchange(ProxyScheme::Http, b"HTTP/1.1 407 No\r\n\r\n").await.unwrap_err();
        assert_eq!(refused.to_string(), "the proxy answered \"HTTP/1.1 407 No\"");

        let sent = b"\x05\x02\x00\x02\x01\x01u\x01p\x05\x01\x00\x03\x06a.test\x01\xbb";
        let found = exchange(ProxyScheme::Socks5, b"\x05\x02\x01\x00\x05\x00\x00\x01\x00\x00\x00\x00\x00\x00peer")
            .await
            .unwrap();
        assert_eq!(found, (sent.to_vec(), b"peer".to_vec()));
        let refused = exchange(ProxyScheme::Socks5, b"\x05\x02\x01\x01").await.unwrap_err();
        assert_eq!(refused.to_string(), "the proxy refused the login");
    }
}
