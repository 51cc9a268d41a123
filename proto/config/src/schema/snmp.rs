//! The read-only SNMP agent.

use types::Name;

use super::authority::NAME;
use super::declare::{choice, leaf};
use super::{DESCRIPTION, Kind};
use crate::valid::Secret;

section! {
    /// The settings of the read-only SNMP agent, which are the same on both nodes.
    #[derive(Default)]
    pub struct Snmp(block);

    /// Read-only SNMP, which host-service snmp opens to pollers.
    SNMP = container("snmp") {
        /// The SNMPv2c community, which pollers send unencrypted; without it, only SNMPv3 works.
        COMMUNITY = leaf("v2c-community", Kind::Credential) => community: Option<Secret>;
        /// The value of sysContact.
        CONTACT = leaf("contact", Kind::Text);
        /// The value of sysLocation.
        LOCATION = leaf("location", Kind::Text);
        SNMP_USER => users: Vec<SnmpUser>;
    }

    derived {
        /// The value of `sysContact`.
        contact: String = block.find(&CONTACT)?.unwrap_or_default();
        /// The value of `sysLocation`.
        location: String = block.find(&LOCATION)?.unwrap_or_default();
    }
}

impl Snmp {
    /// The agent's UDP port.
    pub const PORT: u16 = 161;
}

section! {
    /// An SNMPv3 user (RFC 3414).
    pub struct SnmpUser(block);

    /// An SNMPv3 user, whose requests must be authenticated and encrypted.
    SNMP_USER = list("user") {
        NAME => name: Name;
        DESCRIPTION;
        /// The hash function that authenticates the user's messages.
        AUTHENTICATION_PROTOCOL = choice::<SnmpAuthentication>("authentication-protocol").default("sha-256")
            => authentication: SnmpAuthentication;
        /// The password for authentication, of at least 8 characters.
        AUTHENTICATION_PASSWORD = leaf("authentication-password", Kind::Credential).required()
            => authentication_password: Secret;
        /// The password for encryption with AES-128, of at least 8 characters.
        PRIVACY_PASSWORD = leaf("privacy-password", Kind::Credential).required() => privacy_password: Secret;
    }
}

keywords! {
    /// The hash function of an SNMPv3 user.
    pub enum SnmpAuthentication {
        /// SHA-1 (RFC 3414).
        Sha1 = "sha",
        /// SHA-256 (RFC 7860).
        Sha256 = "sha-256",
        /// SHA-512 (RFC 7860).
        Sha512 = "sha-512",
    }
}
