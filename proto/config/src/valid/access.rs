//! Validated users, roles and API keys.

use core::time::Duration;

use types::Name;
use types::access::Capability;

use super::Secret;

/// Users, their keys, and the rules for passwords.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Access {
    /// Without any, whoever can open a node's socket may do everything.
    pub users: Vec<User>,
    /// Each is of one of them.
    pub api_keys: Vec<ApiKey>,
    /// The rules.
    pub password_policy: PasswordPolicy,
}

/// An operator.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct User {
    /// Stands in the audit trail.
    pub name: Name,
    /// The account that is this user without a password.
    pub uid: Option<u32>,
    /// Argon2id, as a PHC string.
    pub password_hash: Option<Secret>,
    /// The user may do what any of them may.
    pub roles: Vec<Role>,
}

/// Rights under one name.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Role {
    /// What it may do.
    pub capabilities: Vec<Capability>,
    /// Where it may write, such as `/authority/tenant`; empty for everywhere.
    pub resources: Vec<String>,
}

/// What a program shows instead of a password.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ApiKey {
    /// Stands in the audit trail.
    pub name: Name,
    /// For whom it acts.
    pub user: Name,
    /// What of that user's rights it has.
    pub scopes: Vec<Capability>,
    /// `sha256:` and the key's digest in hexadecimal.
    pub hash: Secret,
}

/// What keeps passwords from being guessed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PasswordPolicy {
    /// So many wrong ones in a row …
    pub deny: u16,
    /// … lock the user out for so long.
    pub unlock_time: Duration,
}
