//! The URLs in etcd's flags.

use std::fmt;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use anyhow::{Context, Result};
use trireme_envtest::Flags;

/// `http://host:port` or `https://host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Url {
    pub(crate) is_tls: bool,
    /// host:port
    pub(crate) address: String,
}

impl Url {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let parsed = || {
            let (scheme @ ("http" | "https"), address) = text.trim().trim_end_matches('/').split_once("://")? else {
                return None;
            };
            address.rsplit_once(':')?.1.parse::<u16>().ok()?;
            Some(Self { is_tls: scheme == "https", address: address.to_owned() })
        };
        parsed().with_context(|| format!("{text:?}: expected http://HOST:PORT or https://HOST:PORT"))
    }

    /// Removes a flag with a list of URLs. They are sorted, as in etcd.
    pub(crate) fn take(flags: &mut Flags, name: &str, default: Option<&str>) -> Result<Vec<Self>> {
        let mut texts = flags.take_list(name);
        if texts.is_empty() {
            texts.extend(default.map(str::to_owned));
        }
        let mut urls = texts
            .iter()
            .map(|text| Self::parse(text))
            .collect::<Result<Vec<_>>>()
            .with_context(|| format!("--{name}"))?;
        urls.sort();
        urls.dedup();
        Ok(urls)
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }

    /// Listens without blocking. As in Go, a name's IPv4 address comes first, and an empty host is every address.
    pub(crate) fn bind(&self) -> Result<TcpListener> {
        let bind = || {
            let any = if self.address.starts_with(':') { "0.0.0.0" } else { "" };
            let address = format!("{any}{}", self.address).to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6);
            let listener = TcpListener::bind(address.as_slice())?;
            listener.set_nonblocking(true).map(|()| listener)
        };
        bind().with_context(|| format!("listening on {self}"))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme(), self.address)
    }
}

/// The host of `host:port`, without the brackets of IPv6.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}
