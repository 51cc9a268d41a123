//! Issues member certificates as `tandem cluster init` and `join` do, so that measurements include mutual
//! TLS.

use std::path::Path;

use anyhow::Context as _;
use identity::files::{Readers, make_folder, replace};
use identity::{Authority, Label, MemberKey, Subject};
use raft::{MemberKind, TlsFiles};
use runtime::Clock;

/// The authority's certificate, in the folder of all.
const AUTHORITY: &str = "ca.pem";

/// Founds an authority for `cluster` and writes what its `members` need into `folder`.
pub(super) fn issue<'a>(
    cluster: &str,
    members: impl IntoIterator<Item = (&'a str, MemberKind)>,
    folder: &Path,
    clock: Clock,
) -> anyhow::Result<()> {
    let now = clock.unix_millis() / 1_000;
    let cluster = Label::new(cluster)?;
    let authority = Authority::found(cluster.clone(), now)?;
    make_folder(folder)?;
    let pem = authority.certificate().to_pem();
    replace(&folder.join(AUTHORITY), &pem, Readers::Owner)?;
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
        replace(&folder.join(file(name)), &both, Readers::Owner)?;
    }
    Ok(())
}

/// What the member `name` begins with, from the `folder` that [`issue`] has filled.
pub(super) fn of(name: &str, folder: &Path) -> TlsFiles {
    TlsFiles {
        ca: folder.join(AUTHORITY),
        cert: folder.join(file(name)),
        key: folder.join(file(name)),
        issuing: None,
    }
}

fn file(name: &str) -> String {
    format!("{name}.pem")
}
