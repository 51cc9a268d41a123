//! Selects the certificate for each connection, and publishes what the node serves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use identity::Certificate;
use runtime::files::{self, ReadAccess};
use runtime::{Clock, watch};
use types::Instant;

use super::issuer::{Issuer, Subject};
use super::shared::{CertificateRecords, SharedCertificates};
use super::{CUSTOM_CERT_AND_KEY_FILE, CustomCertificate};
use crate::web::port::WebSettings;

const RECORDS_FILE: &str = "api-certificates.json";
const TRUST_FILE: &str = "api-ca.crt";
/// How long a running node keeps a certificate outside its validity period, in case the clock is wrong.
const INVALID_CERT_RENEWAL_DELAY: Duration = Duration::from_mins(10);

/// Where a node's HTTPS certificates come from.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CertificateSource {
    /// The web CA signs them, and both nodes serve the same.
    Authority,
    /// They are self-signed because the node has no CA key, and both nodes serve the same.
    SelfSigned,
    /// The operator has supplied one.
    Custom,
}

/// The certificates that a running HTTPS server uses.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateStatus {
    /// The settings that this status reflects.
    pub settings: Arc<WebSettings>,
    /// Where the certificates come from.
    pub source: CertificateSource,
    /// What clients must trust; empty for the operator's certificate.
    pub trust_anchors: Vec<Certificate>,
    /// The certificate of each address.
    pub served: BTreeMap<IpAddr, Certificate>,
    /// Why a certificate could not be loaded, issued or stored at the last attempt.
    pub error: Option<String>,
}

impl CertificateStatus {
    /// The trust anchors in PEM.
    pub fn trust_pem(&self) -> String {
        self.trust_anchors.iter().map(Certificate::to_pem).collect()
    }
}

/// Connects the HTTPS server's certificates with the rest of the node. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct CertificateChannels {
    /// The key of the cluster CA, if this node has it. The web CA's key is derived from it.
    pub authority_key_file: Option<PathBuf>,
    /// What the server uses; `None` while it does not run.
    pub status: watch::Sender<Option<CertificateStatus>>,
    /// This node's generated certificates, for the peer.
    pub own_records: watch::Sender<CertificateRecords>,
    /// The certificates that the peer sent last.
    pub peer_records: watch::Sender<CertificateRecords>,
}

pub(in crate::web) struct CertificateSelector {
    directory: PathBuf,
    channels: CertificateChannels,
    settings: Arc<WebSettings>,
    /// The operator's certificate, which replaces the shared ones at all addresses.
    custom: Option<CustomCertificate>,
    shared: SharedCertificates,
    /// The contents of the records file, which include the certificates of former addresses.
    stored: CertificateRecords,
    /// When all shared certificates were last valid; `None` before the first check.
    last_valid_at: Option<Instant>,
}

impl CertificateSelector {
    pub(in crate::web) fn load(
        directory: &Path,
        settings: Arc<WebSettings>,
        channels: CertificateChannels,
        clock: Clock,
    ) -> Result<Self, String> {
        let key = channels
            .authority_key_file
            .as_deref()
            .map(files::read)
            .transpose()
            .map_err(|error| error.to_string())?;
        let derive =
            |it: String| identity::web_authority_key_pem(&it).ok_or("cannot read the CA key");
        let key = key.map(derive).transpose()?;
        let issuer = Issuer::new(&settings.hub.router, key.as_deref())
            .map_err(|error| format!("cannot use the CA key: {error}"))?;
        let stored = std::fs::read(directory.join(RECORDS_FILE)).unwrap_or_default();
        let mut selector = Self {
            directory: directory.to_owned(),
            channels,
            settings: Arc::clone(&settings),
            custom: None,
            shared: SharedCertificates::new(issuer),
            // The peer or a new certificate replaces what a damaged file has lost.
            stored: serde_json::from_slice(&stored).unwrap_or_default(),
            last_valid_at: None,
        };
        selector.refresh_custom()?;
        selector.refresh(settings, clock);
        Ok(selector)
    }

    /// The key and the certificate chain for each socket address. `None` stands for all other addresses.
    pub(in crate::web) fn keys_and_chains(&self) -> BTreeMap<Option<IpAddr>, String> {
        if let Some(certificate) = &self.custom {
            return [(None, certificate.key_and_chain.clone())].into();
        }
        let own = self.own_addresses().into_iter().map(|it| (Some(it), it));
        let translated = self.settings.certificates.router_address_by_internal.iter();
        let subjects = own.chain(translated.map(|(local, it)| (Some(*local), *it)));
        let pem = |(local, subject)| {
            Some((
                local,
                self.shared
                    .current(&Subject::Server(subject))?
                    .pem()
                    .to_owned(),
            ))
        };
        subjects
            .chain([(None, self.settings.listen.ip())])
            .filter_map(pem)
            .collect()
    }

    /// The SHA-256 fingerprint of the certificate at the node's API address, in hexadecimal.
    pub(in crate::web) fn fingerprint(&self) -> Option<String> {
        let certificate = self.certificate_at(self.settings.listen.ip())?;
        Some(data_encoding::HEXLOWER.encode(&certificate.fingerprint().0))
    }

    /// Applies `settings`, changed files, the peer's certificates and the date. A failure leaves the current
    /// certificates in use.
    pub(in crate::web) fn refresh(&mut self, settings: Arc<WebSettings>, clock: Clock) {
        self.settings = settings;
        let (loaded, renewed) = (self.refresh_custom(), self.refresh_shared(clock));
        let mut status = self.status();
        status.error = loaded.and(renewed).and(self.write_files(&status)).err();
        let before = self.channels.status.get();
        if let Some(error) = &status.error
            && Option::as_ref(&before).is_none_or(|it| it.error != status.error)
        {
            tracing::warn!(
                error,
                "cannot update the API certificates; keeping the current ones"
            );
        }
        self.channels.status.send_if_changed(Some(status));
    }

    fn refresh_custom(&mut self) -> Result<(), String> {
        let file = self.directory.join(CUSTOM_CERT_AND_KEY_FILE);
        let own = self
            .settings
            .certificates
            .own
            .as_ref()
            .map(|it| it.0.as_bytes());
        self.custom
            .take_if(|it| own.map_or(it.file.is_none(), |pem| pem != it.pem));
        if let Some(pem) = own {
            if self.custom.is_none() {
                let loaded = CustomCertificate::from_pem(pem.to_vec(), None);
                self.custom =
                    Some(loaded.map_err(|error| format!("cannot use own-certificate: {error}"))?);
            }
        } else if let Some(certificate) = &mut self.custom {
            certificate.reload_if_changed(&file);
        } else if file.exists() {
            let loaded = CustomCertificate::load(&file)
                .map_err(|error| format!("cannot use {}: {error}", file.display()))?;
            self.custom = Some(loaded);
        }
        Ok(())
    }

    fn refresh_shared(&mut self, clock: Clock) -> Result<(), String> {
        if self.custom.is_some() {
            return Ok(());
        }
        let (own, now, unix_s) = (
            self.own_addresses(),
            clock.now(),
            clock.unix_millis() / 1_000,
        );
        let permitted = &own | &self.settings.certificates.router_addresses;
        let authority = self
            .shared
            .issuer
            .authority_name()
            .map(|_| Subject::Authority(permitted));
        self.shared
            .set_subjects(own.into_iter().map(Subject::Server).chain(authority));
        self.shared.merge(&self.stored);
        self.shared.merge(&self.channels.peer_records.get());
        let is_clock_trusted = self
            .last_valid_at
            .is_none_or(|at| now - at >= INVALID_CERT_RENEWAL_DELAY);
        let renewed = self.shared.choose_and_renew(unix_s, is_clock_trusted);
        self.stored = self
            .shared
            .records_with_unused(std::mem::take(&mut self.stored));
        if self.shared.are_all_valid(unix_s) {
            self.last_valid_at = Some(now);
        }
        self.channels
            .own_records
            .send_if_changed(self.shared.records());
        renewed.map_err(|error| format!("cannot issue a certificate: {error}"))
    }

    fn own_addresses(&self) -> BTreeSet<IpAddr> {
        &self.settings.certificates.node_addresses | &BTreeSet::from([self.settings.listen.ip()])
    }

    fn certificate_at(&self, address: IpAddr) -> Option<Certificate> {
        match &self.custom {
            Some(it) => Certificate::from_der(it.leaf_der.clone()).ok(),
            None => Some(
                self.shared
                    .current(&Subject::Server(address))?
                    .certificate
                    .clone(),
            ),
        }
    }

    fn status(&self) -> CertificateStatus {
        let (source, trust_anchors) = match &self.custom {
            Some(_) => (CertificateSource::Custom, Vec::new()),
            None if self.channels.authority_key_file.is_some() => {
                (CertificateSource::Authority, self.shared.trust_anchors())
            }
            None => (CertificateSource::SelfSigned, self.shared.trust_anchors()),
        };
        let served = self
            .own_addresses()
            .into_iter()
            .filter_map(|it| Some((it, self.certificate_at(it)?)));
        CertificateStatus {
            settings: Arc::clone(&self.settings),
            source,
            trust_anchors,
            served: served.collect(),
            error: None,
        }
    }

    fn write_files(&self, status: &CertificateStatus) -> Result<(), String> {
        if status.source == CertificateSource::Custom {
            return Ok(());
        }
        let records = serde_json::to_string(&self.stored).map_err(|error| error.to_string())?;
        write_if_changed(
            &self.directory.join(RECORDS_FILE),
            &records,
            ReadAccess::Owner,
        )?;
        write_if_changed(
            &self.directory.join(TRUST_FILE),
            &status.trust_pem(),
            ReadAccess::Everybody,
        )?;
        let mut chain = status
            .served
            .get(&self.settings.listen.ip())
            .map_or_default(Certificate::to_pem);
        if status.source == CertificateSource::Authority {
            chain += &status.trust_pem();
        }
        let name = format!("api-{}.crt", self.settings.listen.ip());
        write_if_changed(&self.directory.join(name), &chain, ReadAccess::Everybody)
    }
}

impl Drop for CertificateSelector {
    fn drop(&mut self) {
        self.channels.status.send(None);
        self.channels
            .own_records
            .send_if_changed(CertificateRecords::default());
    }
}

fn write_if_changed(file: &Path, text: &str, readers: ReadAccess) -> Result<(), String> {
    if std::fs::read(file).is_ok_and(|it| it == text.as_bytes()) {
        return Ok(());
    }
    files::replace_unless_hung(file, text, readers).map_err(|error| error.to_string())
}
