//! Checks a password with an LDAP bind (RFC 4513), and reads the user's groups.

use anyhow::{Context as _, Result, bail};
use config::valid::{Ldap, LdapTls};
use ldap3::{LdapConnAsync, LdapConnSettings, Scope, SearchEntry, StdStream, ldap_escape};
use remote::{Network, tls_client};
use tokio::task::JoinSet;

use crate::{DirectoryError, Member, within_time_limit};

const NO_SUCH_OBJECT: u32 = 32;
/// The result codes of a bind that say nothing about the user: `busy` and `unavailable`.
const SERVER_FAULTS: [u32; 2] = [51, 52];

/// Asks each server in turn, until one accepts or refuses the user.
pub async fn check_password(
    settings: &Ldap,
    network: &dyn Network,
    user: &str,
    password: &str,
) -> Result<Member, DirectoryError> {
    // A bind without a password is anonymous, and succeeds (RFC 4513 §5.1.2).
    if user.is_empty() || password.is_empty() {
        return Err(refusal("the name or the password is empty"));
    }
    let mut faults = Vec::new();
    for server in &settings.servers {
        let asked = Box::pin(within_time_limit(ask_server(
            settings,
            network,
            server,
            (user, password),
        )));
        match asked.await.map_err(DirectoryError::from) {
            Err(DirectoryError::Unavailable(why)) => {
                faults.push(format!("LDAP server {server}: {why}"));
            }
            answer => return answer,
        }
    }
    Err(DirectoryError::Unavailable(faults.join("; ")))
}

fn refusal(why: &str) -> DirectoryError {
    DirectoryError::Refused(why.to_owned())
}

async fn ask_server(
    settings: &Ldap,
    network: &dyn Network,
    server: &str,
    (user, password): (&str, &str),
) -> Result<Member> {
    let (scheme, port) = match settings.tls {
        LdapTls::Ldaps => ("ldaps", 636),
        LdapTls::StartTls => ("ldap", 389),
    };
    let stream = remote::connect(network, server, settings.port.unwrap_or(port)).await?;
    let options = LdapConnSettings::new()
        .set_std_stream(StdStream::Tcp(stream.into_std()?))
        .set_config(tls_client(&settings.authorities).await?)
        .set_starttls(true);
    let (driver, mut ldap) =
        LdapConnAsync::with_settings(options, &format!("{scheme}://{server}")).await?;
    let _driver = JoinSet::from_iter([driver.drive()]);
    if let Some((name, secret)) = settings
        .bind_dn
        .as_ref()
        .zip(settings.bind_password.as_ref())
    {
        ldap.simple_bind(name, &secret.0)
            .await?
            .success()
            .context("bind-dn")?;
    }
    let attribute = settings.user_attribute.as_str();
    let filter = format!("({attribute}={})", ldap_escape(user));
    let found = ldap
        .search(&settings.user_base, Scope::Subtree, &filter, [attribute])
        .await?;
    let Ok([entry]) = <[_; 1]>::try_from(found.success().context("user-base")?.0) else {
        bail!(refusal(
            "the directory has no user of this name, or several"
        ));
    };
    let entry = SearchEntry::construct(entry);
    // The server ignores letter case and surplus spaces. Its own spelling keeps one user to one name.
    let names: Vec<_> = entry.attrs.values().flatten().collect();
    let name = names.iter().find(|it| it.eq_ignore_ascii_case(user));
    let name = name.ok_or_else(|| refusal("the directory spells the name differently"))?;
    // The groups come first, because the user may not be allowed to read them.
    let groups = groups_of(&mut ldap, settings, &entry.dn, name).await?;
    let bound = ldap.simple_bind(&entry.dn, password).await?;
    match bound.rc {
        0 => Ok(Member {
            name: (*name).clone(),
            groups,
        }),
        code if SERVER_FAULTS.contains(&code) => bail!("{bound}"),
        _ => bail!(refusal("the directory refuses the password")),
    }
}

async fn groups_of(
    ldap: &mut ldap3::Ldap,
    settings: &Ldap,
    dn: &str,
    name: &str,
) -> Result<Vec<String>> {
    let (dn, uid) = (ldap_escape(dn), ldap_escape(name));
    let filter = format!("(|(member={dn})(uniqueMember={dn})(memberUid={uid}))");
    let mut groups = Vec::new();
    for group in &settings.groups {
        let found = ldap
            .search(&group.name, Scope::Base, &filter, ["1.1"])
            .await?;
        if found.1.rc != NO_SUCH_OBJECT
            && !found
                .success()
                .with_context(|| format!("group {}", group.name))?
                .0
                .is_empty()
        {
            groups.push(group.name.clone());
        }
    }
    Ok(groups)
}
