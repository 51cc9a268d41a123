//! The generated certificates, of which both nodes serve the same.
//!
//! A browser remembers an accepted warning for one exact certificate. Each node issues what it lacks without waiting
//! for the other. The nodes then exchange their certificates, and both choose the one that was issued first.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use identity::{Certificate, MIN_PLAUSIBLE_CLOCK_UNIX_S};
use serde::{Deserialize, Serialize};

use super::SECONDS_PER_DAY;
use super::issuer::{Issuer, Subject};

const RENEW_BEFORE_EXPIRY_S: u64 = 60 * SECONDS_PER_DAY;
/// Replaced certificates are kept, so that the right one returns when a wrong date is corrected.
const MAX_CERTIFICATES_PER_SUBJECT: usize = 5;
/// The certificates of removed addresses are kept, so that a rollback or a returning lease restores them.
const MAX_UNUSED_RECORDS: usize = 32;

/// Generated certificates with their keys, as a node stores them and sends them to its peer.
#[derive(Clone, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct CertificateRecords(Vec<Record>);

impl CertificateRecords {
    /// Whether there is no certificate.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for CertificateRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|it| &it.subject))
            .finish()
    }
}

#[derive(Clone, Deserialize, Eq, PartialEq, Serialize)]
struct Record {
    subject: Subject,
    authority_name: Option<String>,
    /// The time of issue in Unix seconds, raised above that of all earlier certificates of the subject.
    sequence: u64,
    pem: String,
}

pub(super) struct LoadedCertificate {
    record: Record,
    pub(super) certificate: Certificate,
}

impl LoadedCertificate {
    fn load(record: Record) -> Result<Self, Box<dyn Error>> {
        let pem = record.pem.as_bytes();
        if matches!(record.subject, Subject::Server(_)) {
            super::certified_key(pem)?;
        }
        Ok(Self {
            certificate: Certificate::all_from_pem(pem)?
                .pop()
                .ok_or("there is no certificate")?,
            record,
        })
    }

    /// The certificate in PEM. That of a server is preceded by its key.
    pub(super) fn pem(&self) -> &str {
        &self.record.pem
    }

    fn is_valid(&self, unix_s: u64) -> bool {
        self.certificate.validity().contains(unix_s)
    }

    fn needs_renewal(&self, unix_s: u64) -> bool {
        !self.is_valid(unix_s) || !self.is_valid(unix_s + RENEW_BEFORE_EXPIRY_S)
    }

    /// The sort key that puts the certificate to serve first. Invalid ones are ordered newest first.
    fn preference(&self, unix_s: u64) -> impl Ord + use<> {
        let validity = self.certificate.validity();
        let staleness =
            (!self.is_valid(unix_s)).then_some(std::cmp::Reverse(validity.not_after_unix_s));
        (
            staleness,
            self.needs_renewal(unix_s),
            self.record.sequence,
            self.certificate.fingerprint().0,
        )
    }
}

pub(super) struct SharedCertificates {
    pub(super) issuer: Issuer,
    /// The certificates of each subject, the preferred one first.
    by_subject: BTreeMap<Subject, Vec<LoadedCertificate>>,
}

impl SharedCertificates {
    pub(super) const fn new(issuer: Issuer) -> Self {
        Self {
            issuer,
            by_subject: BTreeMap::new(),
        }
    }

    /// Keeps the certificates of `subjects`, and discards all others.
    pub(super) fn set_subjects(&mut self, subjects: impl Iterator<Item = Subject>) {
        let mut known = std::mem::take(&mut self.by_subject);
        for subject in subjects {
            let certificates = known.remove(&subject).unwrap_or_default();
            self.by_subject.entry(subject).or_insert(certificates);
        }
    }

    /// Adds those of `records` that are new, readable, from this node's CA and for one of its subjects.
    pub(super) fn merge(&mut self, records: &CertificateRecords) {
        let authority_name = self.issuer.authority_name();
        for record in records
            .0
            .iter()
            .filter(|it| it.authority_name == authority_name)
        {
            if let Some(known) = self.by_subject.get_mut(&record.subject)
                && known.iter().all(|it| it.record != *record)
            {
                known.extend(LoadedCertificate::load(record.clone()).ok());
            }
        }
    }

    /// Chooses the certificate of each subject, and issues those that are missing or expire soon. One that is not valid
    /// at all suggests a wrong clock, and is replaced only if `is_clock_trusted`.
    pub(super) fn choose_and_renew(
        &mut self,
        unix_s: u64,
        is_clock_trusted: bool,
    ) -> Result<(), Box<dyn Error>> {
        for (subject, known) in &mut self.by_subject {
            known.sort_by_key(|it| it.preference(unix_s));
            let is_due = |it: &LoadedCertificate| {
                unix_s >= MIN_PLAUSIBLE_CLOCK_UNIX_S
                    && it.needs_renewal(unix_s)
                    && (is_clock_trusted || it.is_valid(unix_s))
            };
            if known.first().is_none_or(is_due) {
                let record = Record {
                    subject: subject.clone(),
                    authority_name: self.issuer.authority_name(),
                    sequence: known
                        .iter()
                        .map(|it| it.record.sequence.saturating_add(1))
                        .fold(unix_s, u64::max),
                    pem: self.issuer.issue(subject, unix_s)?,
                };
                known.insert(0, LoadedCertificate::load(record)?);
            }
            known.truncate(MAX_CERTIFICATES_PER_SUBJECT);
        }
        Ok(())
    }

    pub(super) fn current(&self, subject: &Subject) -> Option<&LoadedCertificate> {
        self.by_subject.get(subject)?.first()
    }

    pub(super) fn are_all_valid(&self, unix_s: u64) -> bool {
        self.by_subject
            .values()
            .filter_map(|it| it.first())
            .all(|it| it.is_valid(unix_s))
    }

    /// What clients must trust: the CA, or else each self-signed certificate.
    pub(super) fn trust_anchors(&self) -> Vec<Certificate> {
        let current = self.by_subject.values().filter_map(|it| it.first());
        let anchors = current.filter(|it| {
            it.record.authority_name.is_none() || matches!(it.record.subject, Subject::Authority(_))
        });
        anchors.map(|it| it.certificate.clone()).collect()
    }

    /// The records in use, followed by the first of `earlier` whose subjects are not.
    pub(super) fn records_with_unused(&self, earlier: CertificateRecords) -> CertificateRecords {
        let unused = earlier
            .0
            .into_iter()
            .filter(|it| !self.by_subject.contains_key(&it.subject));
        let mut records = self.records();
        records.0.extend(unused.take(MAX_UNUSED_RECORDS));
        records
    }

    pub(super) fn records(&self) -> CertificateRecords {
        CertificateRecords(
            self.by_subject
                .values()
                .flatten()
                .map(|it| it.record.clone())
                .collect(),
        )
    }
}
