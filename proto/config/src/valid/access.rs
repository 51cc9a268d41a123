//! Validated users, roles and API keys.

use core::time::Duration;

use types::Name;
use types::access::Capability;

use super::Secret;

/// Users, their keys, and the rules for passwords.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Access {
    /// The configured users. If there are none, any client that can open a node's Unix socket has full access.
    pub users: Vec<User>,
    /// The API keys; each belongs to one of `users`.
    pub api_keys: Vec<ApiKey>,
    /// The lockout rules for wrong passwords.
    pub password_policy: PasswordPolicy,
}

/// A configured operator account, with its credentials and roles.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct User {
    /// The user name, as recorded in the audit log.
    pub name: Name,
    /// The Unix account that authenticates as this user without a password.
    pub uid: Option<u32>,
    /// The Argon2id hash of the password, as a PHC string.
    pub password_hash: Option<Secret>,
    /// The user's roles, whose permissions add up.
    pub roles: Vec<Role>,
}

/// A set of permissions that can be assigned to users.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Role {
    /// The permissions that the role grants.
    pub capabilities: Vec<Capability>,
    /// The configuration paths that the role may write, such as `/authority/tenant`; empty means all.
    pub writable_config_paths: Vec<String>,
}

/// An API key, with which a program authenticates instead of a password.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ApiKey {
    /// The key's name, as recorded in the audit log.
    pub name: Name,
    /// The user on whose behalf the key acts.
    pub user: Name,
    /// The subset of the user's permissions that the key may use.
    pub scopes: Vec<Capability>,
    /// `sha256:` and the key's digest in hexadecimal.
    pub hash: Secret,
}

/// Lockout rules against password guessing.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PasswordPolicy {
    /// The number of consecutive wrong passwords that locks a user out.
    pub max_failed_logins: u16,
    /// How long the user stays locked out.
    pub lockout_duration: Duration,
}
