//! The HTTPS certificates. This file loads the operator's; without it, `selector` uses those that the nodes share.

mod issuer;
pub(super) mod selector;
pub(super) mod shared;

use std::error::Error;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use super::KeyAndChain;

/// File name of the operator's key and certificate chain, kept in one file so that they change together.
const CUSTOM_CERT_AND_KEY_FILE: &str = "api.pem";
const SECONDS_PER_DAY: u64 = 86_400;

/// The certificate that the operator has supplied.
struct CustomCertificate {
    /// `None` if it is from the configuration.
    file: Option<PathBuf>,
    /// The file's content when last read, which may have been invalid.
    pem: Vec<u8>,
    /// The last valid content.
    key_and_chain: String,
    leaf_der: Vec<u8>,
}

impl CustomCertificate {
    fn load(file: &Path) -> Result<Self, Box<dyn Error>> {
        restrict_to_owner(file);
        Self::from_pem(std::fs::read(file)?, Some(file))
    }

    fn from_pem(pem: Vec<u8>, file: Option<&Path>) -> Result<Self, Box<dyn Error>> {
        let leaf = CertificateDer::pem_slice_iter(&pem)
            .next()
            .ok_or("the file contains no certificate")??;
        certified_key(&pem)?;
        Ok(Self {
            file: file.map(Path::to_owned),
            key_and_chain: String::from_utf8_lossy(&pem).into_owned(),
            leaf_der: leaf.to_vec(),
            pem,
        })
    }

    /// An invalid file leaves the current certificate in use, and is reported once.
    fn reload_if_changed(&mut self, file: &Path) {
        let Some(pem) = std::fs::read(file).ok().filter(|pem| *pem != self.pem) else {
            return;
        };
        self.pem = pem;
        match Self::load(file) {
            Ok(next) => *self = next,
            Err(error) => {
                tracing::warn!(%error, file = %file.display(), "cannot reload the API certificate; keeping the current one");
            }
        }
    }
}

/// Chooses between the certificate for some names and that for all other clients.
#[derive(Debug)]
struct CertificateByName {
    named: Option<(Vec<String>, Arc<CertifiedKey>)>,
    other: Arc<CertifiedKey>,
}

impl ResolvesServerCert for CertificateByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_wanted = |name: &String| {
            hello
                .server_name()
                .is_some_and(|it| it.eq_ignore_ascii_case(name))
        };
        let named = self.named.as_ref().filter(|it| it.0.iter().any(is_wanted));
        Some(Arc::clone(named.map_or(&self.other, |it| &it.1)))
    }
}

fn certified_key(pem: &[u8]) -> Result<Arc<CertifiedKey>, Box<dyn Error>> {
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| "the file contains no private key")?;
    Ok(Arc::new(CertifiedKey::from_der(
        chain,
        key,
        &identity::crypto_provider(),
    )?))
}

/// The TLS configuration for the key and certificate chain in `pem`. Clients that ask for one of the names of `named` get
/// that certificate instead.
pub fn acceptor_for(
    pem: &[u8],
    named: Option<&(Vec<String>, KeyAndChain)>,
) -> Result<TlsAcceptor, Box<dyn Error>> {
    let certificates = CertificateByName {
        named: named
            .and_then(|(names, it)| Some((names.clone(), certified_key(it.0.as_bytes()).ok()?))),
        other: certified_key(pem)?,
    };
    let provider = Arc::new(identity::crypto_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificates));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

/// Makes the key `file` accessible only to its owner, because members of the API socket's group may enter the data
/// directory. The target of a symbolic link is left unchanged, because other programs may use it.
fn restrict_to_owner(file: &Path) {
    let mode = match file.symlink_metadata() {
        Ok(found) if found.is_file() => found.permissions().mode(),
        Ok(_) | Err(_) => return,
    };
    let private = mode & !0o077;
    if private != mode
        && let Err(error) = std::fs::set_permissions(file, std::fs::Permissions::from_mode(private))
    {
        tracing::warn!(%error, file = %file.display(), "cannot restrict the API's key to its owner");
    }
}

#[cfg(test)]
mod tests;
