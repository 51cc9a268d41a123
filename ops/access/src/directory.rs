//! The users whom an LDAP server or an OpenID provider has authenticated.
//!
//! The router stores nothing about them. A login token has the user's name and groups, and each request gets the roles that
//! those groups have at that time.

use config::valid::{Access, DirectoryGroup};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::digest::{SHA256, digest};
use types::access::Caller;

use crate::authenticator::caller_with_roles;

/// Starts a directory user's name in a token. No local name has it.
const MARK: char = '~';
const MAX_NAME_CHARACTERS: usize = 128;

/// A source of users.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DirectoryKind {
    /// The LDAP servers.
    Ldap,
    /// The OpenID provider.
    OpenId,
}

impl DirectoryKind {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Ldap => "ldap:",
            Self::OpenId => "openid:",
        }
    }

    /// The setting that identifies the directory, and its groups.
    fn settings(self, access: &Access) -> Option<(&str, &[DirectoryGroup])> {
        match self {
            Self::Ldap => access.ldap.as_ref().map(|it| (&*it.user_base, &*it.groups)),
            Self::OpenId => access.openid.as_ref().map(|it| (&*it.issuer, &*it.groups)),
        }
    }
}

/// A user of a directory.
#[derive(Debug)]
pub struct DirectoryUser {
    kind: DirectoryKind,
    /// The name in the audit trail, such as `ldap:ann`.
    pub name: String,
    group_digests: Vec<String>,
}

fn digest_of(group: &str) -> String {
    HEXLOWER.encode(
        digest(&SHA256, group.as_bytes())
            .as_ref()
            .get(..8)
            .unwrap_or_default(),
    )
}

impl DirectoryUser {
    /// The user `name` with its `groups`. The name gets escapes, so that it cannot pass for another part of an audit entry.
    pub fn new(kind: DirectoryKind, name: &str, groups: &[String]) -> Self {
        let escaped = name.chars().take(MAX_NAME_CHARACTERS).map(|it| {
            if it.is_alphanumeric() || "._@+-".contains(it) {
                it.to_string()
            } else {
                it.escape_unicode().to_string()
            }
        });
        Self {
            kind,
            name: [kind.prefix().to_owned()]
                .into_iter()
                .chain(escaped)
                .collect(),
            group_digests: groups.iter().map(|it| digest_of(it)).collect(),
        }
    }

    /// The text that stands for the user in a login token.
    pub fn to_subject(&self) -> String {
        let text = format!("{} {}", self.name, self.group_digests.join(" "));
        format!("{MARK}{}", BASE64URL_NOPAD.encode(text.as_bytes()))
    }

    pub(crate) fn from_subject(subject: &str) -> Option<Self> {
        let text = String::from_utf8(
            BASE64URL_NOPAD
                .decode(subject.strip_prefix(MARK)?.as_bytes())
                .ok()?,
        )
        .ok()?;
        let mut words = text.split(' ').map(str::to_owned);
        let name = words.next()?;
        let kind = [DirectoryKind::Ldap, DirectoryKind::OpenId]
            .into_iter()
            .find(|it| name.starts_with(it.prefix()))?;
        Some(Self {
            kind,
            name,
            group_digests: words.collect(),
        })
    }

    /// The user's permissions, and the text whose change ends their logins. `None` if none of their groups may log in.
    pub(crate) fn admit<'a>(&self, access: &'a Access) -> Option<(Caller, &'a str)> {
        let (identity, groups) = self.kind.settings(access)?;
        let own: Vec<_> = groups
            .iter()
            .filter(|it| self.group_digests.contains(&digest_of(&it.name)))
            .collect();
        let roles = own.iter().flat_map(|it| &it.roles);
        (!own.is_empty()).then(|| {
            (
                caller_with_roles(format!("{} (directory)", self.name), roles),
                identity,
            )
        })
    }
}
