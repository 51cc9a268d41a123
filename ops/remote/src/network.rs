//! Opens TCP and TLS connections.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use config::valid::Der;
use futures::future::{BoxFuture, select_ok};
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The delay between the attempts on successive paths (RFC 8305 §5).
const CONNECT_ATTEMPT_DELAY: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TRIED_PATHS: usize = 8;

/// One way to a server.
#[derive(Clone, Copy, Debug)]
pub struct Path {
    /// The local address to bind, which selects the route.
    pub source: IpAddr,
    /// The server's address.
    pub destination: IpAddr,
}

/// Resolves names, and chooses between the node's networks.
pub trait Network: Send + Sync {
    /// The ways to `host`, which is an address or a name, best first.
    fn paths<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<Path>>>;
}

pub(crate) async fn best_path(network: &dyn Network, host: &str) -> Result<Path> {
    let paths = network
        .paths(host)
        .await
        .with_context(|| format!("cannot resolve {host}"))?;
    paths
        .first()
        .copied()
        .with_context(|| format!("{host} has no address"))
}

/// Connects to `port` of `host`. The first path that works is used.
pub async fn connect(network: &dyn Network, host: &str, port: u16) -> Result<TcpStream> {
    let paths = network
        .paths(host)
        .await
        .with_context(|| format!("cannot resolve {host}"))?;
    ensure!(!paths.is_empty(), "{host} has no address");
    let attempts = (0..)
        .zip(paths)
        .take(MAX_TRIED_PATHS)
        .map(|(position, path)| {
            Box::pin(async move {
                tokio::time::sleep(CONNECT_ATTEMPT_DELAY * position).await;
                path.connect(port).await
            })
        });
    let first = tokio::time::timeout(CONNECT_TIMEOUT, select_ok(attempts)).await;
    let first = first
        .ok()
        .with_context(|| format!("no answer on port {port} of {host}"))?;
    Ok(first
        .with_context(|| format!("cannot connect to {host}, port {port}"))?
        .0)
}

impl Path {
    /// Connects to `port` of the destination.
    pub async fn connect(self, port: u16) -> std::io::Result<TcpStream> {
        let socket = if self.destination.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.bind((self.source, 0).into())?;
        socket.connect((self.destination, port).into()).await
    }
}

/// A TLS client that trusts `authorities`, or else those of the system.
pub async fn tls_client(authorities: &[Der]) -> Result<Arc<rustls::ClientConfig>> {
    let mut certificates: Vec<_> = authorities
        .iter()
        .map(|it| CertificateDer::from(it.0.clone()))
        .collect();
    if certificates.is_empty() {
        certificates = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs)
            .await?
            .certs;
    }
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    let builder =
        rustls::ClientConfig::builder_with_provider(Arc::new(identity::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(Arc::new(
        builder.with_root_certificates(roots).with_no_client_auth(),
    ))
}

/// Starts TLS on `stream`, whose server must have a certificate for `host`.
pub async fn start_tls(
    stream: TcpStream,
    host: &str,
    authorities: &[Der],
) -> Result<TlsStream<TcpStream>> {
    let connector = TlsConnector::from(tls_client(authorities).await?);
    Ok(connector
        .connect(host.to_owned().try_into()?, stream)
        .await?)
}
