//! Validated settings of the SNMP agent.

use types::Name;

use super::Secret;

/// The settings of the read-only SNMP agent, which are the same on both nodes.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Snmp {
    /// The SNMPv2c community, in printable ASCII; `None` allows only SNMPv3.
    pub community: Option<Secret>,
    /// The value of `sysContact`.
    pub contact: String,
    /// The value of `sysLocation`.
    pub location: String,
    /// The SNMPv3 users.
    pub users: Vec<SnmpUser>,
}

impl Snmp {
    /// The agent's UDP port.
    pub const PORT: u16 = 161;
}

/// An SNMPv3 user (RFC 3414).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SnmpUser {
    /// The user's name.
    pub name: Name,
    /// The hash function for authentication and for both keys.
    pub authentication: SnmpAuthentication,
    /// The password for authentication.
    pub authentication_password: Secret,
    /// The password for AES-128 (RFC 3826).
    pub privacy_password: Secret,
}

/// The hash function of an SNMPv3 user.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SnmpAuthentication {
    /// SHA-1 (RFC 3414).
    Sha1,
    /// SHA-256 (RFC 7860).
    Sha256,
    /// SHA-512 (RFC 7860).
    Sha512,
}
