//! The HTTPS certificates. This file loads those that belong to one node: the operator's, or a self-signed one that
//! the node already has. Without either, `selector` uses the ones that the nodes share.

mod issuer;
pub(super) mod selector;
mod self_signed;
pub(super) mod shared;

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use runtime::Clock;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use types::Instant;

use self::self_signed::SelfSignedCertificateStore;
use super::port::WebSettings;

/// File name of the operator's key and certificate chain, kept in one file so that they change together.
const CUSTOM_CERT_AND_KEY_FILE: &str = "api.pem";
/// How long a running node keeps a self-signed certificate outside its validity period, in case the clock is wrong.
const INVALID_CERT_RENEWAL_DELAY: Duration = Duration::from_mins(10);

struct ServerCertificate {
    acceptor: TlsAcceptor,
    leaf_der: Vec<u8>,
    /// The path of the operator's PEM file, and its content when last read.
    operator_pem: (PathBuf, Vec<u8>),
    /// The self-signed certificate; `None` while the operator's certificate is in use.
    self_signed: Option<SelfSignedCertificateStore>,
    /// When the self-signed certificate was loaded or last found valid.
    last_valid_at: Instant,
}

impl ServerCertificate {
    fn load(directory: &Path, settings: &WebSettings, clock: Clock) -> Result<Self, String> {
        let operator_pem = directory.join(CUSTOM_CERT_AND_KEY_FILE);
        restrict_to_owner(&operator_pem);
        let name = format!("Tandem node {}.{}", settings.hub.node, settings.hub.router);
        let self_signed = (!operator_pem.exists())
            .then(|| SelfSignedCertificateStore::new(directory, settings.listen.ip(), name));
        let own = self_signed.as_ref();
        let file = own.map_or(&operator_pem, |it| &it.file).clone();
        let wrong =
            |error: &dyn std::fmt::Display| format!("cannot use {}: {error}", file.display());
        let pem = match &self_signed {
            Some(self_signed) => self_signed.load(clock.unix_millis() / 1_000),
            None => std::fs::read(&file).map_err(Into::into),
        };
        let pem = pem.map_err(|error| wrong(&error))?;
        let loaded =
            Self::from_pem(&pem, (operator_pem, pem.clone())).map_err(|error| wrong(&error))?;
        Ok(Self {
            self_signed,
            last_valid_at: clock.now(),
            ..loaded
        })
    }

    fn from_pem(
        pem: &[u8],
        operator_pem: (PathBuf, Vec<u8>),
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let leaf = CertificateDer::pem_slice_iter(pem)
            .next()
            .ok_or("the file contains no certificate")??;
        let leaf_der = leaf.to_vec();
        Ok(Self {
            acceptor: acceptor_for(pem)?,
            leaf_der,
            operator_pem,
            self_signed: None,
            last_valid_at: Instant::START,
        })
    }

    /// Reloads the operator's file if it has changed, and replaces a self-signed certificate that is no longer valid.
    fn reload_or_renew(&mut self, clock: Clock) {
        self.reload_if_changed();
        if let Err(error) = self.renew_if_invalid(clock.unix_millis() / 1_000, clock.now()) {
            tracing::debug!(%error, "cannot replace the self-signed API certificate");
        }
    }

    /// Replaces a self-signed certificate that is not valid at `unix_s`.
    fn renew_if_invalid(
        &mut self,
        unix_s: u64,
        now: Instant,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let Some(own) = &self.self_signed else {
            return Ok(());
        };
        let leaf = identity::Certificate::from_der(self.leaf_der.clone())?;
        if leaf.validity().contains(unix_s) {
            self.last_valid_at = now;
            return Ok(());
        }
        if now - self.last_valid_at < INVALID_CERT_RENEWAL_DELAY {
            own.restore_newest_valid(unix_s)?;
        } else {
            own.ensure_valid(unix_s)?;
        }
        let next = Self::from_pem(&std::fs::read(&own.file)?, self.operator_pem.clone())?;
        if next.leaf_der != self.leaf_der {
            tracing::info!(sha256 = next.fingerprint(), "API certificate replaced");
            (self.acceptor, self.leaf_der) = (next.acceptor, next.leaf_der);
        }
        Ok(())
    }

    /// Loads the operator's file if it has changed. An invalid file leaves the current certificate in use.
    fn reload_if_changed(&mut self) {
        let (file, read) = &mut self.operator_pem;
        let Some(pem) = std::fs::read(&file).ok().filter(|pem| pem != read) else {
            return;
        };
        restrict_to_owner(file);
        *read = pem;
        match Self::from_pem(read, (file.clone(), read.clone())) {
            Ok(next) => *self = next,
            Err(error) => {
                tracing::warn!(%error, file = %file.display(), "cannot reload the API certificate; keeping the current one");
            }
        }
    }

    /// The SHA-256 fingerprint of the leaf certificate, in hexadecimal.
    fn fingerprint(&self) -> String {
        HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, &self.leaf_der).as_ref())
    }
}

/// The TLS configuration for the key and certificate chain in `pem`.
fn acceptor_for(pem: &[u8]) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| "the file contains no private key")?;
    let provider = Arc::new(identity::crypto_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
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
mod shared_tests;
#[cfg(test)]
mod tests;
