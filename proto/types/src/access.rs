//! Operator capabilities and credentials.

use serde::{Deserialize, Serialize};

/// A permission of an operator. Reading the router's state needs none beyond authentication.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Capability {
    /// Read the configuration, its history and the audit trail.
    ConfigRead,
    /// Commit configuration changes.
    ConfigWrite,
    /// Run operational commands: switchover, drills, alarm acknowledgement and membership changes.
    Provisioning,
}

impl Capability {
    /// Each capability with its configuration keyword.
    pub const KEYWORDS: &[(&str, Self)] = &[
        (Self::ConfigRead.as_str(), Self::ConfigRead),
        (Self::ConfigWrite.as_str(), Self::ConfigWrite),
        (Self::Provisioning.as_str(), Self::Provisioning),
    ];

    /// The capability's configuration keyword.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ConfigRead => "config-read",
            Self::ConfigWrite => "config-write",
            Self::Provisioning => "provisioning",
        }
    }
}

/// The credentials that a client presents in addition to its Unix account.
#[derive(Clone, Eq, PartialEq)]
pub enum Credentials {
    /// No credentials; only the Unix account identifies the client.
    None,
    /// A user's name and password.
    Password(String, String),
    /// An API key.
    Key(String),
}

impl core::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Credentials(..)")
    }
}

/// An authenticated API caller and its permissions.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Caller {
    /// The caller's name in the audit log, such as `uid 0` or `ann (uid 1000)`.
    pub name: String,
    /// The node that relayed the call, if the caller connected to another node.
    pub via: Option<String>,
    /// The caller's permissions.
    pub capabilities: Vec<Capability>,
    /// The configuration paths that the caller may write; `None` means no restriction.
    pub resources: Option<Vec<String>>,
}

impl Caller {
    /// Creates a caller with all permissions.
    pub fn administrator(name: String) -> Self {
        let capabilities = Capability::KEYWORDS.iter().map(|(_, it)| *it).collect();
        Self {
            name,
            via: None,
            capabilities,
            resources: None,
        }
    }

    /// Whether the caller has `capability`. `ConfigWrite` implies `ConfigRead`.
    pub fn has_capability(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
            || capability == Capability::ConfigRead && self.has_capability(Capability::ConfigWrite)
    }

    /// Whether the caller has all capabilities, without a path restriction.
    pub fn is_administrator(&self) -> bool {
        self.resources.is_none()
            && Capability::KEYWORDS
                .iter()
                .all(|(_, it)| self.has_capability(*it))
    }
}

/// A network client that has authenticated with a secret, such as an API key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct AuthenticatedClient {
    /// An identifier of the client's secret that is the same on both nodes and does not reveal the secret.
    pub id: String,
    /// The client's name and permissions.
    pub caller: Caller,
    /// When the secret expires, in seconds of Unix time; `None` for never.
    pub expires_unix_s: Option<u64>,
}

/// Formats the caller's name, and the relaying node if there is one.
impl core::fmt::Display for Caller {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.name)?;
        self.via
            .as_ref()
            .map_or(Ok(()), |node| write!(f, " at node {node}"))
    }
}
