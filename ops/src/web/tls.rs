//! Loads the operator's HTTPS certificate, or generates a self-signed one if there is none.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use runtime::Clock;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use super::port::Settings;

/// The operator's key and chain, in one file so that they change together.
const GIVEN: &str = "api.pem";
/// Apple's systems refuse a certificate that is good for longer than 825 days.
const VALIDITY: Duration = Duration::from_hours(800 * 24);
/// One of the node's own that is older is made anew when it begins to listen.
const RENEWAL: Duration = Duration::from_hours(400 * 24);

pub(super) struct Certificate {
    pub(super) acceptor: TlsAcceptor,
    leaf: Vec<u8>,
    /// The operator's file, and what was last read there.
    given: (PathBuf, Vec<u8>),
}

impl Certificate {
    pub(super) fn load(
        directory: &Path,
        settings: &Settings,
        clock: Clock,
    ) -> Result<Self, String> {
        let given = directory.join(GIVEN);
        let own = directory.join(format!("api-{}.pem", settings.listen.ip()));
        let now = Duration::from_millis(clock.unix_millis());
        let made = own
            .metadata()
            .and_then(|it| it.modified())
            .ok()
            .and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        let file = if given.exists() { &given } else { &own };
        let wrong =
            |error: &dyn std::fmt::Display| format!("cannot use {}: {error}", file.display());
        if *file == own && made.is_none_or(|made| now.abs_diff(made) > RENEWAL) {
            let (pem, certificate) = generate(settings, now).map_err(|error| wrong(&error))?;
            if let Err(error) = save(&own, &pem, &certificate) {
                tracing::warn!(%error, file = %own.display(), "cannot save a new API certificate; using the previous one, or a temporary one");
                if !own.exists() {
                    return Self::of(pem.as_bytes(), (given.clone(), Vec::new()))
                        .map_err(|error| wrong(&error));
                }
            }
        }
        let pem = std::fs::read(file).map_err(|error| wrong(&error))?;
        Self::of(&pem, (given.clone(), pem.clone())).map_err(|error| wrong(&error))
    }

    fn of(pem: &[u8], given: (PathBuf, Vec<u8>)) -> Result<Self, Box<dyn std::error::Error>> {
        let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
        let leaf = chain
            .first()
            .ok_or("the file contains no certificate")?
            .to_vec();
        let key =
            PrivateKeyDer::from_pem_slice(pem).map_err(|_| "the file contains no private key")?;
        let builder = rustls::ServerConfig::builder_with_provider(Arc::new(
            rustls::crypto::ring::default_provider(),
        ));
        let mut config = builder
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            acceptor: Arc::new(config).into(),
            leaf,
            given,
        })
    }

    /// Takes the operator's file if that has changed. One that is no good changes nothing.
    pub(super) fn refresh(&mut self) {
        let (file, read) = &mut self.given;
        let Some(pem) = std::fs::read(&file).ok().filter(|pem| pem != read) else {
            return;
        };
        *read = pem;
        match Self::of(read, (file.clone(), read.clone())) {
            Ok(next) => *self = next,
            Err(error) => {
                tracing::warn!(%error, file = %file.display(), "cannot reload the API certificate; keeping the current one");
            }
        }
    }

    /// SHA-256, as browsers show it.
    pub(super) fn fingerprint(&self) -> String {
        HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, &self.leaf).as_ref())
    }
}

/// Returns a new key with its certificate, and the certificate alone, in PEM.
fn generate(settings: &Settings, now: Duration) -> Result<(String, String), rcgen::Error> {
    let mut parameters = rcgen::CertificateParams::new([settings.listen.ip().to_string()])?;
    let name = format!(
        "Tandem node {}.{}",
        settings.site.node, settings.site.router
    );
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    parameters.not_before =
        rcgen::date_time_ymd(1970, 1, 1) + now.saturating_sub(Duration::from_hours(24));
    parameters.not_after = parameters.not_before + VALIDITY;
    parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let key = rcgen::KeyPair::generate()?;
    let certificate = parameters.self_signed(&key)?.pem();
    Ok((key.serialize_pem() + &certificate, certificate))
}

/// Writes `pem` to `file`, and `certificate` beside it for clients to trust.
fn save(file: &Path, pem: &str, certificate: &str) -> std::io::Result<()> {
    let draft = file.with_extension("new");
    let mut written = std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&draft)?;
    written.write_all(pem.as_bytes())?;
    written.sync_all()?;
    std::fs::write(file.with_extension("crt"), certificate)?;
    std::fs::rename(draft, file)
}
