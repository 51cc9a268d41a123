//! Certificate subjects: member and cluster names in a form that TLS can verify.

use core::fmt;

use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use types::{MemberKind, Name};

/// The DNS suffix of every name in a certificate. It is reserved for private use, so no public CA signs such names and
/// no public resolver answers for them.
const DNS_SUFFIX: &str = "tandem.internal";

/// A cluster or member name that is valid as one DNS label. It is lower case, because TLS compares names
/// case-insensitively.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DnsLabel(Name);

/// The reason why a name cannot be used in a certificate.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum LabelError {
    /// The name is empty or longer than 63 bytes.
    #[error("the name {name:?} has {length} characters; it may have 1 to 63")]
    InvalidLength {
        /// The rejected name.
        name: String,
        /// The name's length in bytes.
        length: usize,
    },
    /// The name has a character other than a lower-case letter, a digit, `-` or `_`.
    #[error(
        "{character:?} in the name {name:?} is not allowed in a certificate: use lower-case \
         letters, digits, '-' and '_'"
    )]
    InvalidCharacter {
        /// The rejected name.
        name: String,
        /// The first invalid character.
        character: char,
    },
    /// The name starts or ends with a hyphen.
    #[error("the name {name:?} begins or ends with a hyphen")]
    HyphenAtEdge {
        /// The rejected name.
        name: String,
    },
}

impl DnsLabel {
    /// Validates `name` as a lower-case DNS label.
    pub fn new(name: &str) -> Result<Self, LabelError> {
        let good = |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(*c);
        let (name, length) = (name.to_owned(), name.len());
        if !(1..=63).contains(&length) {
            return Err(LabelError::InvalidLength { name, length });
        }
        if let Some(character) = name.chars().find(|c| !good(c)) {
            return Err(LabelError::InvalidCharacter { name, character });
        }
        if name.starts_with('-') || name.ends_with('-') {
            return Err(LabelError::HyphenAtEdge { name });
        }
        Ok(Self(Name::from(name)))
    }

    /// The label as a string.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Converts the label to a `Name`.
    pub fn to_name(&self) -> Name {
        self.0.clone()
    }
}

impl TryFrom<String> for DnsLabel {
    type Error = LabelError;

    fn try_from(name: String) -> Result<Self, LabelError> {
        Self::new(&name)
    }
}

impl From<DnsLabel> for String {
    fn from(label: DnsLabel) -> Self {
        label.as_str().to_owned()
    }
}

impl fmt::Display for DnsLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The subject of a member certificate: a cluster ID and a member name.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Subject {
    /// The cluster ID, which distinguishes members of the same name in different clusters.
    pub cluster: DnsLabel,
    /// The member's name.
    pub member: DnsLabel,
}

impl Subject {
    /// The member's DNS name in its certificate: `<member>.<cluster>.tandem.internal`.
    pub fn dns_name(&self) -> String {
        format!("{}.{}.{DNS_SUFFIX}", self.member, self.cluster)
    }

    pub(crate) fn server_name(&self) -> Option<ServerName<'static>> {
        ServerName::try_from(self.dns_name()).ok()
    }

    /// The certificate's subject alternative names: the member's own and, for a node, the cluster-wide name that a
    /// joining node connects to. A witness does not get the latter: it would receive join secrets and could use them to
    /// become a node.
    pub(crate) fn alt_names(&self, kind: MemberKind) -> Vec<String> {
        let shared =
            (kind == MemberKind::Node).then(|| dns_name_shared_by_all_nodes(&self.cluster));
        [self.dns_name()].into_iter().chain(shared).collect()
    }
}

/// The DNS name that the certificates of all nodes of `cluster` share.
pub(crate) fn dns_name_shared_by_all_nodes(cluster: &DnsLabel) -> String {
    format!("{cluster}.{DNS_SUFFIX}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_dns_labels_are_refused_with_the_reason() {
        assert!(DnsLabel::new("node-a_1").is_ok());
        assert!(DnsLabel::new(&"a".repeat(63)).is_ok());
        let refused = |name: &str| DnsLabel::new(name).unwrap_err().to_string();
        assert!(refused("").contains("0 characters"));
        assert!(refused(&"a".repeat(64)).contains("64 characters"));
        assert!(refused("Node").contains("'N'"));
        assert!(refused("a.b").contains("'.'"));
        assert!(refused("a-").contains("hyphen"));
        assert!(refused("ä").contains("'ä'"));
    }

    #[test]
    fn valid_labels_form_valid_tls_server_names() {
        for name in ["a", "1", "_", "a_", "0-0", &"z".repeat(63)] {
            let label = DnsLabel::new(name).unwrap();
            let subject = Subject {
                cluster: label.clone(),
                member: label,
            };
            assert!(subject.server_name().is_some(), "{name}");
        }
    }
}
