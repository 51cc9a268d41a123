//! Cluster member kinds and certificate fingerprints.

use core::fmt;

use serde::{Deserialize, Serialize};

/// Whether a cluster member is a forwarding node or a witness.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum MemberKind {
    /// Forwards traffic, stores all replicated state, and may be Raft leader.
    Node,
    /// Only votes. Stores log positions without their content, and never leads.
    Witness,
}

impl MemberKind {
    /// The kind's keyword in the configuration and in output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Witness => "witness",
        }
    }
}

impl fmt::Display for MemberKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A SHA-256 digest that identifies a certificate or a join token's secret.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_is_displayed_as_64_hex_digits() {
        let mut bytes = [0; 32];
        bytes[0] = 0xa5;
        let text = Fingerprint(bytes).to_string();
        assert_eq!(text.len(), 64);
        assert!(text.starts_with("a500"));
    }
}
