//! Checks a member's TLS files before use, and names the damaged one with a remedy.
//!
//! Otherwise a member with a corrupted certificate would start and be rejected by peers that cannot tell which file is
//! wrong. So the signature is verified locally first. Validity dates are left to the peers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, root_store};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use types::Name;

use crate::error::StartError;
use crate::plan::TlsFiles;

/// Checks that the TLS files are readable, that the key matches the certificate, and that the CA signed the
/// certificate.
pub(crate) fn check_tls_files(files: &TlsFiles, member_name: &Name) -> Result<(), StartError> {
    let authority = || "copy it from another member: it is the same on each of them".to_owned();
    let own = || {
        format!(
            "restore it from a copy; without one, run 'tandem cluster replace {member_name}' on \
             another member and join again with the token (an externally issued file must be \
             reissued)"
        )
    };
    let authorities = read_certificates(&files.ca, authority)?;
    let chain = read_certificates(&files.cert, own)?;
    let text = read_tls_file(&files.key, own)?;
    let key = PrivateKeyDer::from_pem_slice(&text)
        .map_err(|_| damaged_file_error(&files.key, "there is no private key in it", own()))?;
    let ders: Vec<_> = chain.iter().map(|one| one.der().clone()).collect();
    CertifiedKey::from_der(ders, key, &identity::crypto_provider()).map_err(|error| {
        damaged_file_error(&files.key, &format!("its key is unusable: {error}"), own())
    })?;
    let roots = root_store(&authorities)
        .map_err(|error| damaged_file_error(&files.ca, &error.to_string(), authority()))?;
    if is_signed_by(&chain, Arc::new(roots)) {
        return Ok(());
    }
    let ca = files.ca.display();
    let reason = format!("its certificate is not signed by the CA in {ca}");
    Err(damaged_file_error(&files.cert, &reason, own()))
}

fn read_tls_file(path: &Path, remedy: impl Fn() -> String) -> Result<Vec<u8>, StartError> {
    runtime::files::read_bytes(path)
        .map_err(|error| damaged_file_error(path, &error.to_string(), remedy()))
}

fn read_certificates(
    path: &Path,
    remedy: impl Fn() -> String,
) -> Result<Vec<Certificate>, StartError> {
    let reason = match Certificate::all_from_pem(&read_tls_file(path, &remedy)?) {
        Ok(found) if !found.is_empty() => return Ok(found),
        Ok(_) => "there is no certificate in it",
        Err(_) => "its certificate cannot be read",
    };
    Err(damaged_file_error(path, reason, remedy()))
}

fn damaged_file_error(path: &Path, reason: &str, remedy: String) -> StartError {
    StartError::TlsFileDamaged {
        path: path.to_owned(),
        reason: reason.to_owned(),
        next: remedy,
    }
}

/// Whether `chain` verifies against `roots`, regardless of the current date.
fn is_signed_by(chain: &[Certificate], roots: Arc<RootCertStore>) -> bool {
    let Some((own, intermediates)) = chain.split_first() else {
        return false;
    };
    let provider = Arc::new(identity::crypto_provider());
    let Ok(verifier) = WebPkiClientVerifier::builder_with_provider(roots, provider).build() else {
        return false;
    };
    let intermediates: Vec<CertificateDer<'_>> =
        intermediates.iter().map(|one| one.der().clone()).collect();
    let valid = UnixTime::since_unix_epoch(Duration::from_secs(own.validity().not_after_unix_s));
    match verifier.verify_client_cert(own.der(), &intermediates, valid) {
        Ok(_) => true,
        // At its own expiry time the leaf certificate is valid, but an intermediate may not be.
        Err(rustls::Error::InvalidCertificate(error)) => {
            !intermediates.is_empty() && validity_error_message(&error).is_some()
        }
        Err(_) => false,
    }
}

/// A fixed message for `error` if the certificate is expired or not yet valid. Unlike the rustls message, it has no
/// timestamps.
pub(crate) fn validity_error_message(error: &CertificateError) -> Option<&'static str> {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    if matches!(error, Expired | ExpiredContext { .. }) {
        Some("its certificate has expired")
    } else if matches!(error, NotValidYet | NotValidYetContext { .. }) {
        Some("its certificate is not valid yet")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use identity::{CertificateAuthority, DnsLabel, MemberKey, Subject};
    use types::MemberKind;

    use super::*;
    use crate::network::grpc::TlsContext;

    /// Writes TLS files as `cluster init` does, with the member's certificate and key in one file.
    fn write_tls_files(directory: &Path) -> TlsFiles {
        const NOW_UNIX_S: u64 = 1_700_000_000;
        let (cluster, member) = (DnsLabel::new("lab").unwrap(), DnsLabel::new("a").unwrap());
        let authority = CertificateAuthority::generate(cluster.clone(), NOW_UNIX_S).unwrap();
        let key = MemberKey::generate().unwrap();
        let subject = Subject {
            cluster,
            member: member.clone(),
        };
        let request = key.certificate_request(&subject).unwrap();
        let own = authority
            .issue_with_lifetime((&member, MemberKind::Node), &request, NOW_UNIX_S, 1_000)
            .unwrap();
        let write = |name: &str, text: String| {
            let path = directory.join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let both = write("member.pem", own.to_pem() + &key.to_pem());
        TlsFiles {
            ca: write("ca.pem", authority.certificate().to_pem()),
            cert: both.clone(),
            key: both,
            issuer_config: None,
        }
    }

    fn check_files(files: &TlsFiles) -> Result<(), String> {
        check_tls_files(files, &Name::from("a")).map_err(|error| error.to_string())
    }

    #[test]
    fn certificate_of_another_cluster_or_member_is_rejected_on_load() {
        let directory = tempfile::tempdir().unwrap();
        let files = write_tls_files(directory.path());
        let load = |cluster, name: &str| TlsContext::load(&files, cluster, &Name::from(name));
        load("lab", "a").unwrap();
        for (cluster, name) in [("west", "a"), ("lab", "b")] {
            let refused = load(cluster, name).unwrap_err().to_string();
            let reason = format!("not for member {name} of cluster {cluster}");
            assert!(refused.contains(&reason), "{refused}");
        }
    }

    #[test]
    fn truncated_empty_or_missing_tls_file_is_reported_with_its_path_and_a_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let files = write_tls_files(directory.path());
        assert_eq!(check_files(&files), Ok(()), "an expired certificate passes");
        let both = [
            (&files.ca, "copy it from another member"),
            (&files.cert, "'tandem cluster replace a'"),
        ];
        for (path, remedy) in both {
            let whole = std::fs::read(path).unwrap();
            let refused = |how: &str| {
                let error = check_files(&files).unwrap_err();
                let names = error.contains(&path.display().to_string()) && error.contains(remedy);
                assert!(names, "{how}: {error}");
            };
            for length in [0, 1, whole.len() / 3, whole.len() - 60] {
                std::fs::write(path, &whole[..length]).unwrap();
                refused(&format!("{length} bytes"));
            }
            std::fs::remove_file(path).unwrap();
            refused("missing");
            std::fs::create_dir(path).unwrap();
            refused("a directory");
            std::fs::remove_dir(path).unwrap();
            std::fs::write(path, whole).unwrap();
        }
        assert_eq!(check_files(&files), Ok(()));
    }

    #[test]
    fn bit_flip_that_changes_the_certificate_or_key_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let files = write_tls_files(directory.path());
        let content = |path: &PathBuf| {
            let text = std::fs::read(path).unwrap_or_default();
            let certificates = Certificate::all_from_pem(&text).ok();
            let key = PrivateKeyDer::from_pem_slice(&text).ok();
            let key = key.map(|key| key.secret_der().to_vec());
            certificates.map(|found| (found.iter().map(Certificate::fingerprint).collect(), key))
        };
        let sound: Option<(Vec<_>, _)> = content(&files.cert);
        let whole = std::fs::read(&files.cert).unwrap();
        let mut found = 0;
        for place in (0..whole.len()).step_by(5) {
            let mut bytes = whole.clone();
            bytes[place] ^= 0x02;
            std::fs::write(&files.cert, bytes).unwrap();
            match check_files(&files) {
                Ok(()) => assert_eq!(content(&files.cert), sound, "byte {place} counts"),
                Err(error) => {
                    found += 1;
                    assert!(error.contains("member.pem"), "{error}");
                }
            }
        }
        assert!(found > 100, "only {found} were found");
    }

    #[test]
    fn certificate_from_another_ca_is_reported_with_both_file_paths() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mixed = TlsFiles {
            ca: write_tls_files(other.path()).ca,
            ..write_tls_files(one.path())
        };
        let error = check_files(&mixed).unwrap_err();
        let names = [&mixed.ca, &mixed.cert].map(|path| path.display().to_string());
        assert!(names.iter().all(|name| error.contains(name)), "{error}");
    }
}
