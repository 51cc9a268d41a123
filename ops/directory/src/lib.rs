//! Asks an LDAP server or an OpenID provider who a user is, and to which of the configured groups they belong.

pub mod ldap;
pub mod openid;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use config::valid::Der;
use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

/// The time limit for the whole exchange with one server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(6);

/// Opens the TCP connections to a directory.
pub trait Network: Send + Sync {
    /// Connects to `port` of `host`, which is an address or a name.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, Result<Connection>>;
}

/// A TCP connection.
pub struct Connection {
    /// The socket, in non-blocking mode.
    pub stream: std::net::TcpStream,
    /// Keeps the connection's path open until it is dropped.
    pub path: Box<dyn Send + Sync>,
}

/// A user whom the directory has authenticated.
#[derive(Debug, Deserialize, Serialize)]
pub struct Member {
    /// The user's name, as the directory spells it.
    pub name: String,
    /// The configured groups that the user belongs to.
    pub groups: Vec<String>,
}

/// Why a directory has authenticated nobody.
#[derive(Debug, Deserialize, Serialize, thiserror::Error)]
pub enum DirectoryError {
    /// The directory does not accept the credentials.
    #[error("{0}")]
    Refused(String),
    /// The directory does not answer, or the router's settings for it are wrong.
    #[error("{0}")]
    Unavailable(String),
}

impl From<anyhow::Error> for DirectoryError {
    fn from(error: anyhow::Error) -> Self {
        error
            .downcast()
            .unwrap_or_else(|error| Self::Unavailable(format!("{error:#}")))
    }
}

async fn within_time_limit<T>(exchange: impl Future<Output = Result<T>>) -> Result<T> {
    let result = tokio::time::timeout(SERVER_TIMEOUT, exchange).await;
    result.map_err(|_| anyhow::anyhow!("no answer within {SERVER_TIMEOUT:?}"))?
}

/// A TLS client that trusts `authorities`, or else those of the system.
async fn tls_client(authorities: &[Der]) -> Result<Arc<rustls::ClientConfig>> {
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
    Ok(Arc::new(
        builder
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth(),
    ))
}
