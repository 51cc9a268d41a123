//! Issues member certificates as `tandem cluster init` and `join` do, so that measurements include mutual
//! TLS.

use std::path::Path;

use anyhow::Context as _;
use identity::{CertificateAuthority, DnsLabel, MemberKey, Subject};
use raft::{MemberKind, TlsFiles};
use runtime::Clock;
use runtime::files::{ReadAccess, create_private_directory, replace};

/// File name of the CA certificate, in the directory shared by all members.
const CA_FILE: &str = "ca.pem";

/// Creates a CA for `cluster`, and writes its certificate and the certificates and keys of `members` to `directory`.
pub(super) fn issue_certificates<'a>(
    cluster: &str,
    members: impl IntoIterator<Item = (&'a str, MemberKind)>,
    directory: &Path,
    clock: Clock,
) -> anyhow::Result<()> {
    let now = clock.unix_millis() / 1_000;
    let cluster = DnsLabel::new(cluster)?;
    let authority = CertificateAuthority::generate(cluster.clone(), now)?;
    create_private_directory(directory)?;
    let pem = authority.certificate().to_pem();
    replace(&directory.join(CA_FILE), &pem, ReadAccess::Owner)?;
    for (name, kind) in members {
        let subject = Subject {
            cluster: cluster.clone(),
            member: DnsLabel::new(name)?,
        };
        let key = MemberKey::generate()?;
        let request = key.certificate_request(&subject)?;
        let lifetime = CertificateAuthority::MEMBER_CERT_LIFETIME_SECS;
        let certificate = authority
            .issue_with_lifetime((&subject.member, kind), &request, now, lifetime)
            .with_context(|| format!("cannot issue a certificate for {name}"))?;
        let both = certificate.to_pem() + &key.to_pem();
        replace(
            &directory.join(pem_file_name(name)),
            &both,
            ReadAccess::Owner,
        )?;
    }
    Ok(())
}

/// The TLS files of the member `name`, in the `directory` that [`issue_certificates`] has filled.
pub(super) fn tls_files(name: &str, directory: &Path) -> TlsFiles {
    TlsFiles {
        ca: directory.join(CA_FILE),
        cert: directory.join(pem_file_name(name)),
        key: directory.join(pem_file_name(name)),
        issuer_config: None,
    }
}

fn pem_file_name(name: &str) -> String {
    format!("{name}.pem")
}
