//! Maintains the files of a node's self-signed HTTPS certificate.
//!
//! Clients pin the certificate, and a wrong date can cause its replacement. Replaced certificates are therefore kept,
//! and reinstated when the date fits them again.

use std::error::Error;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use identity::{Certificate, MIN_PLAUSIBLE_CLOCK_UNIX_S};
use runtime::files::{self, ReadAccess};

pub(super) const SECONDS_PER_DAY: u64 = 86_400;
/// Validity period of a generated server certificate, in seconds. Apple's systems refuse more than 825 days.
pub(super) const VALIDITY_S: u64 = 800 * SECONDS_PER_DAY;
/// Time in seconds from a self-signed certificate's start date, one day before its creation, until it is renewed.
const RENEW_AFTER_S: u64 = 401 * SECONDS_PER_DAY;
const MAX_OLD_CERTIFICATES: usize = 4;

pub(super) struct SelfSignedCertificateStore {
    /// The path of the PEM file with the current key and certificate.
    pub(super) file: PathBuf,
    address: IpAddr,
    common_name: String,
}

/// The text of a key file, and the certificate in it.
#[derive(Clone, PartialEq)]
struct StoredCertificate {
    pem: String,
    certificate: Certificate,
}

impl StoredCertificate {
    fn parse(pem: String) -> Option<Self> {
        let certificate = Certificate::all_from_pem(pem.as_bytes()).ok()?.pop()?;
        Some(Self { pem, certificate })
    }

    fn read(file: &Path) -> Option<Self> {
        Self::parse(files::read(file).ok()?)
    }
}

impl SelfSignedCertificateStore {
    pub(super) fn new(directory: &Path, address: IpAddr, common_name: String) -> Self {
        Self {
            file: directory.join(format!("api-{address}.pem")),
            address,
            common_name,
        }
    }

    /// Returns the key and certificate to use at startup, in PEM, and generates them if needed. A full or read-only
    /// disk is not an error.
    pub(super) fn load(&self, unix_s: u64) -> Result<Vec<u8>, Box<dyn Error>> {
        if let Err(error) = self.ensure_valid(unix_s) {
            tracing::warn!(%error, file = %self.file.display(), "cannot save a new API certificate; using the previous one, or a temporary one");
        }
        let stored =
            StoredCertificate::read(&self.file).map_or_else(|| self.generate(unix_s), Ok)?;
        Ok(stored.pem.into_bytes())
    }

    /// Ensures that the current certificate is valid at `unix_s` and not due for renewal. An existing one is kept if
    /// the clock was never set.
    pub(super) fn ensure_valid(&self, unix_s: u64) -> Result<(), Box<dyn Error>> {
        self.restore_newest_valid(unix_s)?;
        let is_usable = StoredCertificate::read(&self.file).is_some_and(|it| {
            let from = it.certificate.validity().not_before_unix_s;
            unix_s < MIN_PLAUSIBLE_CLOCK_UNIX_S || (from..from + RENEW_AFTER_S).contains(&unix_s)
        });
        if is_usable {
            Ok(())
        } else {
            self.store_as_current_certificate(&self.generate(unix_s)?)
        }
    }

    /// Makes the newest stored certificate that is valid at `unix_s` the current one.
    pub(super) fn restore_newest_valid(&self, unix_s: u64) -> Result<(), Box<dyn Error>> {
        let stored = self.read_all();
        let valid = stored
            .iter()
            .filter(|it| it.certificate.validity().contains(unix_s));
        match valid
            .rev()
            .max_by_key(|it| it.certificate.validity().not_before_unix_s)
        {
            Some(best) if unix_s >= MIN_PLAUSIBLE_CLOCK_UNIX_S && Some(best) != stored.first() => {
                self.store_as_current_certificate(best)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Reads the current certificate, then the replaced ones. Returns none if the current one's file has been deleted.
    fn read_all(&self) -> Vec<StoredCertificate> {
        let files = std::iter::once(self.file.clone()).chain(self.old_certificate_files());
        files.map_while(|it| StoredCertificate::read(&it)).collect()
    }

    fn old_certificate_files(&self) -> impl Iterator<Item = PathBuf> {
        (1..=MAX_OLD_CERTIFICATES).map(|number| self.file.with_extension(format!("old{number}")))
    }

    fn store_as_current_certificate(&self, next: &StoredCertificate) -> Result<(), Box<dyn Error>> {
        let mut replaced = self.read_all().into_iter().filter(|it| it != next);
        for file in self.old_certificate_files() {
            match replaced.next() {
                Some(old) => files::replace_unless_hung(&file, &old.pem, ReadAccess::Owner)?,
                None if file.exists() => std::fs::remove_file(file)?,
                None => {}
            }
        }
        let public = self.file.with_extension("crt");
        files::replace_unless_hung(&public, &next.certificate.to_pem(), ReadAccess::Everybody)?;
        Ok(files::replace_unless_hung(
            &self.file,
            &next.pem,
            ReadAccess::Owner,
        )?)
    }

    fn generate(&self, unix_s: u64) -> Result<StoredCertificate, Box<dyn Error>> {
        let mut parameters = rcgen::CertificateParams::new([self.address.to_string()])?;
        parameters
            .distinguished_name
            .push(rcgen::DnType::CommonName, self.common_name.as_str());
        parameters.not_before = rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs(unix_s.saturating_sub(SECONDS_PER_DAY));
        parameters.not_after = parameters.not_before + Duration::from_secs(VALIDITY_S);
        parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        let key = rcgen::KeyPair::generate()?;
        let pem = key.serialize_pem() + &parameters.self_signed(&key)?.pem();
        StoredCertificate::parse(pem).ok_or_else(|| "the new certificate cannot be read".into())
    }
}
