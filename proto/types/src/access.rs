//! Operator capabilities and credentials.

use serde::{Deserialize, Serialize};

/// One kind of right. Whoever is let in at all may look at the router's state.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Capability {
    /// Read the configuration, its history and the audit trail.
    ConfigRead,
    /// Commit.
    ConfigWrite,
    /// Give orders: switch over, drill, acknowledge alarms, change the members.
    Provisioning,
}

impl Capability {
    /// Each with the word that operators type.
    pub const WORDS: &[(&str, Self)] = &[
        (Self::ConfigRead.as_str(), Self::ConfigRead),
        (Self::ConfigWrite.as_str(), Self::ConfigWrite),
        (Self::Provisioning.as_str(), Self::Provisioning),
    ];

    /// That word.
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
    /// Nothing.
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

/// Somebody who was let in.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Caller {
    /// As the audit trail has it: `uid 0`, `ann (uid 1000)`.
    pub name: String,
    /// The node whose socket was used, if that is another one than answers.
    pub via: Option<String>,
    /// What the caller may do.
    pub capabilities: Vec<Capability>,
    /// The only parts of the configuration that the caller may write, if there are such.
    pub resources: Option<Vec<String>>,
}

impl Caller {
    /// One who may do everything.
    pub fn administrator(name: String) -> Self {
        let capabilities = Capability::WORDS.iter().map(|(_, it)| *it).collect();
        Self {
            name,
            via: None,
            capabilities,
            resources: None,
        }
    }

    /// Whether the caller may. Who may write the configuration may read it.
    pub fn may(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
            || capability == Capability::ConfigRead && self.may(Capability::ConfigWrite)
    }

    /// Whether there is nothing that the caller may not.
    pub fn is_administrator(&self) -> bool {
        self.resources.is_none() && Capability::WORDS.iter().all(|(_, it)| self.may(*it))
    }
}

/// Somebody who has shown a secret over the network.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Holder {
    /// Names that secret on both nodes, and does not give it away.
    pub id: String,
    /// Who it is.
    pub caller: Caller,
    /// When the secret ends, in seconds of Unix time, if it does.
    pub until_unix_s: Option<u64>,
}

/// Who, and from where.
impl core::fmt::Display for Caller {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.name)?;
        self.via
            .as_ref()
            .map_or(Ok(()), |node| write!(f, " at node {node}"))
    }
}
