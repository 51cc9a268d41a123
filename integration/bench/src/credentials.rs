//! Issues member certificates as `tandem cluster init` and `join` do, so that measurements include mutual
//! TLS.

use std::path::Path;

use anyhow::Context as _;
use identity::{Authority, Label, MemberKey, Subject};
use raft::{MemberKind, TlsFiles};
use runtime::Clock;
use runtime::files::{Readers, create_private_directory, replace};

/// File name of the CA certificate, in the directory shared by all members.
const CA_FILE: &str = "ca.pem";

/// Creates a CA for `cluster`, and writes its certificate and the certificates and keys of `members` to `directory`.
pub(super) fn issue<'a>(
    cluster: &str,
    members: impl IntoIterator<Item = (&'a str, MemberKind)>,
    directory: &Path,
    clock: Clock,
) -> anyhow::Result<()> {
    let now = clock.unix_millis() / 1_000;
    let cluster = Label::new(cluster)?;
    let authority = Authority::generate(cluster.clone(), now)?;
    create_private_directory(directory)?;
    let pem = authority.certificate().to_pem();
    replace(&directory.join(CA_FILE), &pem, Readers::Owner)?;
    for (name, kind) in members {
        let subject = Subject {
            cluster: cluster.clone(),
            member: Label::new(name)?,
        };
        let key = MemberKey::generate()?;
        let request = key.request(&subject)?;
        let lifetime = Authority::MEMBER_LIFETIME;
        let certificate = authority
            .sign((&subject.member, kind), &request, now, lifetime)
            .with_context(|| format!("cannot issue a certificate for {name}"))?;
        let both = certificate.to_pem() + &key.to_pem();
        replace(&directory.join(file(name)), &both, Readers::Owner)?;
    }
    Ok(())
}

/// The TLS files of the member `name`, in the `directory` that [`issue`] has filled.
pub(super) fn tls_files(name: &str, directory: &Path) -> TlsFiles {
    TlsFiles {
        ca: directory.join(CA_FILE),
        cert: directory.join(file(name)),
        key: directory.join(file(name)),
        issuing: None,
    }
}

fn file(name: &str) -> String {
    format!("{name}.pem")
}
