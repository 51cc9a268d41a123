//! Users, roles and API keys.

use core::time::Duration;

use types::access::Capability;
use types::{ClusterVersion, Name};

use super::authority::NAME;
use super::declare::{choice, leaf, number};
use super::directory::{LDAP, Ldap, OPENID, OpenId};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::Secret;

section! {
    /// Users, their keys, and the rules for passwords.
    #[non_exhaustive]
    pub struct Access(block);

    /// Who may manage the routers.
    ACCESS_SETTINGS = group() {
        ACCESS;
        PASSWORD_POLICY => password_policy: PasswordPolicy;
    }

    /// Access control.
    ACCESS = container("access-management") {
        ROLE;
        USER;
        API_KEY => api_keys: Vec<ApiKey>;
        BACKUP_RECIPIENT => backup_recipients: Vec<String>;
        LDAP;
        OPENID;
    }

    derived {
        /// The configured users. If there are none, any client that can open a node's Unix socket has full access.
        users: Vec<User> = read_users(block.child_or_self(&ACCESS))?;
        /// The LDAP directory, if there is one.
        ldap: Option<Ldap> = read_directory(block, &LDAP, Ldap::from_block)?;
        /// The OpenID provider, if there is one.
        openid: Option<OpenId> = read_directory(block, &OPENID, OpenId::from_block)?;
    }
}

section! {
    /// A set of permissions that can be assigned to users.
    #[non_exhaustive]
    pub struct Role(block);

    /// A named set of permissions.
    ROLE = list("role") {
        NAME;
        DESCRIPTION;
        /// A permission in addition to reading state; repeat the line for several.
        CAPABILITY = choice::<Capability>("capability").at_least_one() => capabilities: Vec<Capability>;
        WRITABLE_CONFIG_SUBTREE => writable_config_paths: Vec<String>;
    }
}

section! {
    /// A configured operator account, with its credentials and roles.
    #[non_exhaustive]
    pub struct User(block, access: &Block);

    /// An operator. Once a user exists, only configured users, root and the account that runs the node have access.
    USER = list("user") {
        NAME => name: Name;
        DESCRIPTION;
        /// The Unix account on the nodes that authenticates as this user without a password.
        UID = number("uid", 0, 4_294_967_294) => uid: Option<u32>;
        /// Made by 'set password USER' in the shell.
        PASSWORD_HASH = leaf("password-hash", Kind::Hash("$argon2id$")) => password_hash: Option<Secret>;
        /// The Base32 secret of the user's authenticator app. Logins over the network then need its code too.
        TOTP_SECRET = leaf("totp-secret", Kind::TotpSecret).since(ClusterVersion::V18) => totp_secret: Option<Secret>;
        USER_ROLE;
    }

    derived {
        /// The user's roles, whose permissions add up.
        roles: Vec<Role> = roles_of(block, access)?;
    }
}

branches! {
    /// A part of the configuration that config-write is confined to; without any, it holds for the whole.
    WRITABLE_CONFIG_SUBTREE = list("resource") {
        /// A path of the configuration with slashes between its words, such as /authority/tenant, and all below it.
        WRITABLE_SUBTREE_PATH = leaf("id", Kind::Path);
        DESCRIPTION;
    }

    /// A role of the user or group; without any, its users may only read state.
    USER_ROLE = list("role") {
        /// The name of the role.
        USER_ROLE_NAME = leaf("name", Kind::Reference("role"));
        DESCRIPTION;
    }
}

section! {
    /// An API key, with which a program authenticates instead of a password.
    #[non_exhaustive]
    pub struct ApiKey(block);

    /// A credential for programs.
    API_KEY = list("api-key") {
        NAME => name: Name;
        DESCRIPTION;
        /// The user for whom it acts: it may do what both its scopes and the user's roles allow.
        API_KEY_USER = leaf("user", Kind::Reference("user")).required() => user: Name;
        /// A permission of the key; repeat the line for several.
        API_KEY_SCOPE = choice::<Capability>("scope").at_least_one() => scopes: Vec<Capability>;
        /// Made by 'create api-key NAME' in the shell, which shows the key once.
        API_KEY_HASH = leaf("key-hash", Kind::Hash("sha256:")).required() => hash: Secret;
    }
}

section! {
    /// Lockout rules against password guessing.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct PasswordPolicy(block);

    /// Password length and lockout rules.
    PASSWORD_POLICY = container("password-policy") {
        /// Consecutive wrong passwords after which a node locks the user out.
        LOCKOUT_ATTEMPTS = number("deny", 1, 65_535).default("6") => max_failed_logins: u16;
        /// Duration of the lockout.
        LOCKOUT_DURATION = number("unlock-time", 1, 86_400).default("1800").unit("s") => lockout_duration: Duration;
        /// Minimum length that 'set password' accepts.
        MIN_PASSWORD_LENGTH = number("minimum-length", 8, 1_024).default("9") => min_length: u16;
    }
}

fn read_users(access: &Block) -> Result<Vec<User>, Problem> {
    access.map_blocks(&USER, |it| User::from_block(it, access))
}

fn read_directory<T>(
    authority: &Block,
    container: &'static super::Branch,
    read: fn(&Block, &Block) -> Result<T, Problem>,
) -> Result<Option<T>, Problem> {
    let access = authority.child_or_self(&ACCESS);
    access
        .block(container)
        .map(|it| read(it, access))
        .transpose()
}

pub(super) fn roles_of(user: &Block, access: &Block) -> Result<Vec<Role>, Problem> {
    let is_assigned = |role: &&Block| user.blocks(&USER_ROLE).any(|it| it.key() == role.key());
    access
        .blocks(&ROLE)
        .filter(is_assigned)
        .map(Role::from_block)
        .collect()
}

branches! {
    /// A key for which backups are encrypted. Its holder can read all secrets in them, and join the cluster.
    BACKUP_RECIPIENT = list("backup-recipient").since(ClusterVersion::V18) {
        /// The public key that age-keygen prints.
        BACKUP_RECIPIENT_KEY = leaf("key", Kind::AgeRecipient);
        DESCRIPTION;
    }
}
