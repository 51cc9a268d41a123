//! Maintains the files of a node's self-signed HTTPS certificate.
//!
//! Clients pin the certificate, and a wrong date can cause its replacement. Replaced certificates are therefore kept,
//! and reinstated when the date fits them again.

use std::error::Error;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use identity::{Certificate, EARLIEST_UNIX_S};
use runtime::files::{self, Readers};

const DAY_S: u64 = 86_400;
/// Apple's systems refuse a certificate that is valid for more than 825 days.
const VALIDITY_S: u64 = 800 * DAY_S;
/// From the start date, which is one day before the creation, to the renewal.
const RENEWAL_S: u64 = 401 * DAY_S;
/// The number of replaced certificates that are kept.
const KEPT: usize = 4;

pub(super) struct SelfSigned {
    /// Holds the current key and certificate.
    pub(super) file: PathBuf,
    address: IpAddr,
    name: String,
}

/// The text of a key file, and the certificate in it.
#[derive(Clone, PartialEq)]
struct Stored {
    pem: String,
    certificate: Certificate,
}

impl Stored {
    fn parse(pem: String) -> Option<Self> {
        let certificate = Certificate::all_from_pem(pem.as_bytes()).ok()?.pop()?;
        Some(Self { pem, certificate })
    }

    fn read(file: &Path) -> Option<Self> {
        Self::parse(files::read(file).ok()?)
    }
}

impl SelfSigned {
    pub(super) fn new(directory: &Path, address: IpAddr, name: String) -> Self {
        Self {
            file: directory.join(format!("api-{address}.pem")),
            address,
            name,
        }
    }

    /// The key and certificate to start with, in PEM. A full or read-only disk is not an error.
    pub(super) fn load(&self, unix_s: u64) -> Result<Vec<u8>, Box<dyn Error>> {
        if let Err(error) = self.prepare(unix_s) {
            tracing::warn!(%error, file = %self.file.display(), "cannot save a new API certificate; using the previous one, or a temporary one");
        }
        let stored = Stored::read(&self.file).map_or_else(|| self.generate(unix_s), Ok)?;
        Ok(stored.pem.into_bytes())
    }

    /// Provides a certificate that is valid and not due for renewal. A clock that was never set replaces none.
    pub(super) fn prepare(&self, unix_s: u64) -> Result<(), Box<dyn Error>> {
        self.reinstate(unix_s)?;
        let is_usable = Stored::read(&self.file).is_some_and(|it| {
            let from = it.certificate.validity().from;
            unix_s < EARLIEST_UNIX_S || (from..from + RENEWAL_S).contains(&unix_s)
        });
        if is_usable {
            Ok(())
        } else {
            self.install(&self.generate(unix_s)?)
        }
    }

    /// Makes the newest stored certificate that is valid at `unix_s` the current one.
    pub(super) fn reinstate(&self, unix_s: u64) -> Result<(), Box<dyn Error>> {
        let stored = self.stored();
        let valid = stored
            .iter()
            .filter(|it| it.certificate.validity().contains(unix_s));
        match valid.rev().max_by_key(|it| it.certificate.validity().from) {
            Some(best) if unix_s >= EARLIEST_UNIX_S && Some(best) != stored.first() => {
                self.install(best)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The current certificate, then the replaced ones. An operator who deletes the current one discards them all.
    fn stored(&self) -> Vec<Stored> {
        let files = std::iter::once(self.file.clone()).chain(self.old_files());
        files.map_while(|it| Stored::read(&it)).collect()
    }

    fn old_files(&self) -> impl Iterator<Item = PathBuf> {
        (1..=KEPT).map(|number| self.file.with_extension(format!("old{number}")))
    }

    fn install(&self, next: &Stored) -> Result<(), Box<dyn Error>> {
        let mut replaced = self.stored().into_iter().filter(|it| it != next);
        for file in self.old_files() {
            match replaced.next() {
                Some(old) => files::replace(&file, &old.pem, Readers::Owner)?,
                None if file.exists() => std::fs::remove_file(file)?,
                None => {}
            }
        }
        files::replace(
            &self.file.with_extension("crt"),
            &next.certificate.to_pem(),
            Readers::Everybody,
        )?;
        Ok(files::replace(&self.file, &next.pem, Readers::Owner)?)
    }

    fn generate(&self, unix_s: u64) -> Result<Stored, Box<dyn Error>> {
        let mut parameters = rcgen::CertificateParams::new([self.address.to_string()])?;
        parameters
            .distinguished_name
            .push(rcgen::DnType::CommonName, self.name.as_str());
        parameters.not_before =
            rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(unix_s.saturating_sub(DAY_S));
        parameters.not_after = parameters.not_before + Duration::from_secs(VALIDITY_S);
        parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        let key = rcgen::KeyPair::generate()?;
        let pem = key.serialize_pem() + &parameters.self_signed(&key)?.pem();
        Stored::parse(pem).ok_or_else(|| "the new certificate cannot be read".into())
    }
}
