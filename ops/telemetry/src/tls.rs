//! The TLS client. It reads its files for each connection, so renewed certificates need no restart.

use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncReadExt as _;
use tokio_rustls::TlsConnector;

use crate::Collector;

/// Maximum size of a certificate or key file, five times that of Debian's CA bundle.
const MAX_FILE_BYTES: u64 = 1 << 20;

pub(crate) async fn collector_connector(collector: &Collector) -> Result<TlsConnector, String> {
    let protocol = if collector.is_grpc { "h2" } else { "http/1.1" };
    let identity = collector.client_cert_and_key.as_ref();
    tls_connector(&collector.ca_file, identity, protocol).await
}

/// Builds a TLS connector for the ALPN `protocol` that trusts `ca_file`. `identity` names the client's certificate file
/// and key file.
pub async fn tls_connector(
    ca_file: &str,
    identity: Option<&(String, String)>,
    protocol: &str,
) -> Result<TlsConnector, String> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(read_certificates(ca_file).await?);
    #[expect(
        deprecated,
        reason = "Tandem uses ring; see `identity::crypto_provider`"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some((certificate_file, key_file)) => {
            let chain = read_certificates(certificate_file).await?;
            let key = PrivateKeyDer::from_pem_slice(&read_pem_file(key_file).await?)
                .map_err(|_| format!("{key_file}: no unencrypted private key in PEM format"))?;
            builder
                .with_client_auth_cert(chain, key)
                .map_err(|error| format!("{certificate_file}: {error}"))?
        }
    };
    config.alpn_protocols = vec![protocol.into()];
    Ok(Arc::new(config).into())
}

async fn read_certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = read_pem_file(file).await?;
    let all: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
    if all.is_empty() {
        return Err(format!("{file}: no certificate in PEM format"));
    }
    Ok(all)
}

/// Reads a regular file of at most `MAX_FILE_BYTES`. Refuses pipes and devices, which could block a thread or exhaust
/// memory on both nodes.
async fn read_pem_file(file: &str) -> Result<Vec<u8>, String> {
    let failed = |error: io::Error| format!("{file}: {error}");
    let metadata = tokio::fs::metadata(file).await.map_err(failed)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        let why = format!("{file}: not a regular file of at most {MAX_FILE_BYTES} bytes");
        return Err(why);
    }
    let opened = tokio::fs::File::open(file).await.map_err(failed)?;
    let (mut limited, mut pem) = (opened.take(MAX_FILE_BYTES), Vec::new());
    limited.read_to_end(&mut pem).await.map_err(failed)?;
    Ok(pem)
}
