//! Schema of the read-only SNMP agent.

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};
use crate::valid::SnmpAuthentication;

impl Keyword for SnmpAuthentication {
    const WORDS: &[(&str, Self)] = &[
        ("sha", Self::Sha1),
        ("sha-256", Self::Sha256),
        ("sha-512", Self::Sha512),
    ];
}

/// The SNMPv2c community.
pub static COMMUNITY: Leaf = Leaf::new(
    "v2c-community",
    Kind::Credential,
    "The SNMPv2c community, which pollers send unencrypted; without it, only SNMPv3 works.",
);

/// The value of `sysContact`.
pub static CONTACT: Leaf = Leaf::new("contact", Kind::Text, "The value of sysContact.");

/// The value of `sysLocation`.
pub static LOCATION: Leaf = Leaf::new("location", Kind::Text, "The value of sysLocation.");

/// The hash function of an SNMPv3 user.
pub static AUTHENTICATION_PROTOCOL: Leaf = Leaf::new(
    "authentication-protocol",
    Kind::Choice(keywords::<SnmpAuthentication>),
    "The hash function that authenticates the user's messages.",
)
.default("sha-256");

/// The authentication password of an SNMPv3 user.
pub static AUTHENTICATION_PASSWORD: Leaf = Leaf::new(
    "authentication-password",
    Kind::Credential,
    "The password for authentication, of at least 8 characters.",
)
.required();

/// The encryption password of an SNMPv3 user.
pub static PRIVACY_PASSWORD: Leaf = Leaf::new(
    "privacy-password",
    Kind::Credential,
    "The password for encryption with AES-128, of at least 8 characters.",
)
.required();

/// An SNMPv3 user.
pub static SNMP_USER: Branch = Branch::list(
    "user",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&AUTHENTICATION_PROTOCOL),
        Item::Leaf(&AUTHENTICATION_PASSWORD),
        Item::Leaf(&PRIVACY_PASSWORD),
    ],
    "An SNMPv3 user, whose requests must be authenticated and encrypted.",
);

/// The SNMP agent.
pub static SNMP: Branch = Branch::container(
    "snmp",
    &[
        Item::Leaf(&COMMUNITY),
        Item::Leaf(&CONTACT),
        Item::Leaf(&LOCATION),
        Item::Branch(&SNMP_USER),
    ],
    "Read-only SNMP, which host-service snmp opens to pollers.",
);
