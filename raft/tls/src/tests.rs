use rustls::{ClientConnection, Connection, HandshakeKind, ServerConnection};

use super::*;

type Groups<'a> = &'a [&'static dyn SupportedKxGroup];

/// The groups of 0.6.0. As a client it sends a key share for the first, as Go without ML-KEM does.
const CLASSICAL: Groups<'static> = &[X25519, SECP256R1, SECP384R1];
/// What a server of 0.6.0 takes from our clients. Its rustls has no ranking, and takes the client's
/// first group.
const CLASSICAL_SERVER: Groups<'static> = &[X25519, SECP256R1];

struct Peers(rcgen::CertifiedKey<rcgen::KeyPair>);

impl Peers {
    fn new() -> Self {
        let signing_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let params = rcgen::CertificateParams::new(["master".to_owned()]).unwrap();
        Self(rcgen::CertifiedKey { cert: params.self_signed(&signing_key).unwrap(), signing_key })
    }

    fn client(&self, provider: CryptoProvider) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.cert.der().clone()).unwrap();
        let builder = ClientConfig::builder_with_provider(provider.into());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        builder.with_root_certificates(roots).with_no_client_auth()
    }

    fn server(&self, provider: CryptoProvider) -> ServerConfig {
        let key = self.0.signing_key.serialize_der().try_into().unwrap();
        let builder = ServerConfig::builder_with_provider(provider.into());
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        builder.with_single_cert(vec![self.0.cert.der().clone()], key).unwrap()
    }
}

fn with_groups(groups: Groups<'_>) -> CryptoProvider {
    CryptoProvider { kx_groups: groups.to_vec(), ..provider(Side::Client) }
}

fn deliver(from: &mut Connection, to: &mut Connection) {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets().unwrap();
    }
}

/// The group that was agreed, and whether that took a HelloRetryRequest.
fn handshake(client: &ClientConfig, server: &ServerConfig) -> (NamedGroup, bool) {
    let client = ClientConnection::new(client.clone().into(), "master".try_into().unwrap());
    let mut client = Connection::from(client.unwrap());
    let mut server = Connection::from(ServerConnection::new(server.clone().into()).unwrap());
    while client.is_handshaking() {
        deliver(&mut client, &mut server);
        deliver(&mut server, &mut client);
    }
    let is_retried = client.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest);
    (client.negotiated_key_exchange_group().unwrap().name(), is_retried)
}

#[test]
fn a_server_takes_the_first_key_share_of_common_clients() {
    let peers = Peers::new();
    let server = peers.server(provider(Side::Server));
    for (client, expected) in [
        (provider(Side::Client), NamedGroup::X25519MLKEM768),
        (with_groups(CLASSICAL), NamedGroup::X25519),
        (with_groups(&[SECP256R1, SECP384R1]), NamedGroup::secp256r1),
    ] {
        assert_eq!(handshake(&peers.client(client), &server), (expected, false));
    }
}

#[test]
fn a_client_moves_between_servers_with_and_without_ml_kem() {
    let peers = Peers::new();
    let mut client = peers.client(provider(Side::Client));
    client.kx_selector = &BothKeyShares;
    let hybrid = peers.server(provider(Side::Server));
    let classical = peers.server(with_groups(CLASSICAL_SERVER));
    for _ in 0..2 {
        assert_eq!(handshake(&client, &classical), (NamedGroup::X25519, false));
        assert_eq!(handshake(&client, &hybrid), (NamedGroup::X25519MLKEM768, false));
    }
}

#[test]
fn a_client_reaches_a_server_with_only_p384_and_remembers_it() {
    let peers = Peers::new();
    let mut client = peers.client(provider(Side::Client));
    client.kx_selector = &BothKeyShares;
    let server = peers.server(with_groups(&[SECP384R1]));
    assert_eq!(handshake(&client, &server), (NamedGroup::secp384r1, true));
    assert_eq!(handshake(&client, &server), (NamedGroup::secp384r1, false));
}
