//! Logins through an LDAP server or an OpenID provider.

use types::ClusterVersion;

use super::access::{Role, USER_ROLE, roles_of};
use super::declare::{choice, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::valid::{Der, Secret};

section! {
    /// An LDAP directory whose users may log in.
    #[non_exhaustive]
    pub struct Ldap(block, access: &Block);

    /// Checks the passwords of the users that have no entry here. The connection always uses TLS.
    LDAP = container("ldap").since(ClusterVersion::V18) {
        /// The name or IPv4 address of a server, as its certificate has it; repeat the line for several, in order of preference.
        LDAP_SERVER = leaf("server", Kind::AddressOrHostName).at_least_one() => servers: Vec<String>;
        /// How TLS starts.
        LDAP_TLS = choice::<LdapTls>("tls").default("ldaps") => tls: LdapTls;
        /// The servers' TCP port; by default 636 for ldaps, and 389 for starttls.
        LDAP_PORT = number("port", 1, 65_535) => port: Option<u16>;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        /// The account with which the router searches; without it, the search is anonymous.
        BIND_DN = leaf("bind-dn", Kind::Text) => bind_dn: Option<String>;
        /// The password of that account.
        BIND_PASSWORD = leaf("bind-password", Kind::Credential) => bind_password: Option<Secret>;
        /// The entry below which the users are, such as ou=people,dc=example,dc=org.
        USER_BASE = leaf("user-base", Kind::Text).required() => user_base: String;
        /// The attribute that has the login name; Active Directory uses sAMAccountName.
        USER_ATTRIBUTE = leaf("user-attribute", Kind::Name).default("uid") => user_attribute: String;
        DIRECTORY_GROUP;
    }

    derived {
        /// The groups whose members may log in.
        groups: Vec<DirectoryGroup> = block.map_blocks(&DIRECTORY_GROUP, |it| DirectoryGroup::from_block(it, access))?;
    }
}

keywords! {
    /// How TLS starts on a connection to an LDAP server.
    pub enum LdapTls {
        /// TLS starts at once.
        Ldaps = "ldaps",
        /// TLS starts with the first request (RFC 4511 §4.14).
        StartTls = "starttls",
    }
}

section! {
    /// An OpenID provider whose users may log in.
    #[non_exhaustive]
    pub struct OpenId(block, access: &Block);

    /// Offers a login through an OpenID Connect provider on the web page.
    OPENID = container("openid").since(ClusterVersion::V18) {
        /// The provider's issuer, exactly as its tokens state it. It must begin with https.
        ISSUER = leaf("issuer", Kind::Text).required() => issuer: String;
        /// The name under which the router is registered at the provider.
        CLIENT_ID = leaf("client-id", Kind::Text).required() => client_id: String;
        /// The secret of that registration; a public client has none.
        CLIENT_SECRET = leaf("client-secret", Kind::Credential) => client_secret: Option<Secret>;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        /// A scope to request besides openid and profile, such as groups; repeat the line for several.
        OPENID_SCOPE = leaf("scope", Kind::Text).repeatable() => scopes: Vec<String>;
        /// The claim that names the user in the audit trail.
        USER_CLAIM = leaf("user-claim", Kind::Text).default("preferred_username") => user_claim: String;
        /// The claim that lists the user's groups.
        GROUPS_CLAIM = leaf("groups-claim", Kind::Text).default("groups") => groups_claim: String;
        DIRECTORY_GROUP;
    }

    derived {
        /// The groups whose members may log in.
        groups: Vec<DirectoryGroup> = block.map_blocks(&DIRECTORY_GROUP, |it| DirectoryGroup::from_block(it, access))?;
    }
}

/// The authorities that a server's certificate must come from.
pub static SERVER_AUTHORITY: super::Leaf = leaf("ca-certificate", Kind::Certificate)
    .repeatable()
    .help("An authority that may sign the server's certificate; without any, those that the system trusts.");

section! {
    /// A group of a directory, with the roles of its members.
    #[non_exhaustive]
    pub struct DirectoryGroup(block, access: &Block);

    /// A group whose members may log in. The roles of a user's groups add up.
    DIRECTORY_GROUP = list("group") {
        /// The distinguished name of an LDAP group, or a value of the groups-claim.
        DIRECTORY_GROUP_NAME = leaf("name", Kind::Text) => name: String;
        DESCRIPTION;
        USER_ROLE;
    }

    derived {
        /// The roles of the group's members.
        roles: Vec<Role> = roles_of(block, access)?;
    }
}
