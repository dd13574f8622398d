//! The routing of connections to masters: a kubeconfig's `tls-server-name` and `proxy-url`.

use std::sync::Arc;

use api_http::{Address, Route, Tls};
use rustls::ClientConfig;

use crate::error::Error;

/// How masters are reached. The default is directly, with their hosts' names in their certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    /// The name in the masters' certificates, if that is not their host.
    pub server_name: Option<String>,
    /// An `http://`, `https://` or `socks5://` proxy to connect through.
    pub proxy_url: Option<String>,
}

impl Routing {
    /// The route to the master at `host:port`.
    ///
    /// # Errors
    /// When the address or the proxy's URL is invalid.
    pub fn route(&self, endpoint: &str, config: Arc<ClientConfig>) -> Result<Route, Error> {
        let server = endpoint.parse::<Address>().map_err(|error| Error::Malformed(error.to_string()))?;
        let proxy = self.proxy_url.as_deref().map(str::parse).transpose();
        let proxy = proxy.map_err(|error| Error::Malformed(format!("proxy-url: {error}")))?.map(|proxy| {
            // As in kubectl, the cluster's CA bundle also verifies the proxy. CONNECT is sent in HTTP/1.1.
            let mut config = ClientConfig::clone(&config);
            config.alpn_protocols.clear();
            (proxy, Arc::new(config))
        });

        let server_name = self.server_name.as_ref().unwrap_or(&server.host).clone();
        Ok(Route { server, tls: Some(Tls { config, server_name }), proxy })
    }
}
