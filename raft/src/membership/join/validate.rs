//! Validates join requests before they are proposed to Raft.
//!
//! Any host that reaches the port can send one, so no field is used, stored or echoed unchecked. [`InvalidJoin`] lists
//! the rules. Echoed text is truncated and escaped, because it reaches logs and terminals.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use identity::{CertificateRequest, DnsLabel, LabelError, Secret, fingerprint};
use proto::raft::JoinRequest;
use raft_state::JoiningMember;
use types::{Fingerprint, MAX_ADDRESSES_PER_MEMBER};

use crate::protocol::transport::RpcFailure;
use crate::protocol::version;
use crate::protocol::version::ProtocolTooOld;

/// The length limit of a socket address in text form. It covers an IPv6 address with scope and port.
const MAX_ADDRESS_TEXT_LEN: usize = 80;
/// The length limit of a member name, which is one DNS label.
const MAX_NAME_LEN: usize = 63;
/// The length limit of a software version such as "1.2.3-rc.4+build".
const MAX_SOFTWARE_VERSION_LEN: usize = 64;
/// The maximum number of characters of untrusted input that are echoed in an error or log message.
const MAX_INPUT_CHARS_IN_ERROR: usize = 40;

#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum InvalidJoin {
    #[error("this is cluster {local}, but the token is for cluster {requested}")]
    OtherCluster { local: String, requested: String },
    #[error(transparent)]
    TooOld(#[from] ProtocolTooOld),
    #[error("the name has {0} characters; it may have 1 to {MAX_NAME_LEN}")]
    NameTooLong(usize),
    #[error(transparent)]
    InvalidName(#[from] LabelError),
    #[error("the secret has an invalid length of {0} bytes")]
    BadSecretLength(usize),
    #[error("a member has 1 to {MAX_ADDRESSES_PER_MEMBER} addresses, not {0}")]
    BadAddressCount(usize),
    #[error("{0} is not an address and port")]
    NotAnAddress(String),
    #[error("{0} is not a usable member address: it {1}")]
    UnusableAddress(SocketAddr, &'static str),
    #[error("{0} is named twice")]
    DuplicateAddress(SocketAddr),
    #[error("{0} is not a valid software version")]
    BadSoftwareVersion(String),
}

impl From<InvalidJoin> for RpcFailure {
    fn from(invalid: InvalidJoin) -> Self {
        let reason = invalid.to_string();
        match invalid {
            InvalidJoin::OtherCluster { .. }
            | InvalidJoin::TooOld(_)
            | InvalidJoin::NameTooLong(_)
            | InvalidJoin::InvalidName(_) => Self::Refused(reason),
            InvalidJoin::BadSecretLength(_)
            | InvalidJoin::BadAddressCount(_)
            | InvalidJoin::NotAnAddress(_)
            | InvalidJoin::UnusableAddress(..)
            | InvalidJoin::DuplicateAddress(_)
            | InvalidJoin::BadSoftwareVersion(_) => Self::Invalid(reason),
        }
    }
}

/// Truncates untrusted `text`, and escapes it to one printable line.
fn truncate_and_escape(text: &str) -> String {
    let mut characters = text.chars();
    let begin: String = characters.by_ref().take(MAX_INPUT_CHARS_IN_ERROR).collect();
    let is_cut = characters.next().is_some();
    let more = if is_cut { "…" } else { "" };
    format!("{begin:?}{more}")
}

/// A join request whose fields are all well-formed.
#[derive(Debug)]
pub(crate) struct ValidatedJoin {
    pub(crate) token_hash: Fingerprint,
    pub(crate) name: DnsLabel,
    pub(crate) joiner: JoiningMember,
    /// The certificate signing request. The CA verifies its signature later.
    pub(crate) certificate_request: CertificateRequest,
    pub(crate) software_version: String,
}

impl ValidatedJoin {
    pub(crate) fn validate(cluster: &str, request: JoinRequest) -> Result<Self, InvalidJoin> {
        if request.cluster_id != cluster {
            return Err(InvalidJoin::OtherCluster {
                local: cluster.to_owned(),
                requested: truncate_and_escape(&request.cluster_id),
            });
        }
        version::check_protocol_version(request.protocol, types::ClusterVersion::OLDEST_SUPPORTED)?;
        if request.name.len() > MAX_NAME_LEN {
            return Err(InvalidJoin::NameTooLong(request.name.len()));
        }
        let name = DnsLabel::new(&request.name)?;
        let secret = Secret::from_bytes(&request.secret)
            .ok_or(InvalidJoin::BadSecretLength(request.secret.len()))?;
        let addresses = parse_addresses(&request.addresses)?;
        let printable = |text: &str| text.chars().all(|character| character.is_ascii_graphic());
        if request.software.len() > MAX_SOFTWARE_VERSION_LEN || !printable(&request.software) {
            return Err(InvalidJoin::BadSoftwareVersion(truncate_and_escape(
                &request.software,
            )));
        }
        let certificate_request = CertificateRequest {
            public_key: request.public_key.to_vec(),
            signature: request.signature.to_vec(),
        };
        Ok(Self {
            token_hash: secret.hash(),
            joiner: JoiningMember {
                name: name.to_name(),
                key_fingerprint: fingerprint(&certificate_request.public_key),
                addresses,
            },
            name,
            certificate_request,
            software_version: request.software,
        })
    }
}

pub(crate) fn parse_addresses(texts: &[String]) -> Result<Vec<SocketAddr>, InvalidJoin> {
    if !(1..=MAX_ADDRESSES_PER_MEMBER).contains(&texts.len()) {
        return Err(InvalidJoin::BadAddressCount(texts.len()));
    }
    let mut known = BTreeSet::new();
    texts
        .iter()
        .map(|text| {
            let parsed = (text.len() <= MAX_ADDRESS_TEXT_LEN).then(|| text.parse::<SocketAddr>());
            let address = parsed
                .and_then(Result::ok)
                .ok_or_else(|| InvalidJoin::NotAnAddress(truncate_and_escape(text)))?;
            check_address(address).map_err(|why| InvalidJoin::UnusableAddress(address, why))?;
            if !known.insert(address) {
                return Err(InvalidJoin::DuplicateAddress(address));
            }
            Ok(address)
        })
        .collect()
}

/// Checks that other members could connect to `address`. The error describes the problem.
pub fn check_address(address: SocketAddr) -> Result<(), &'static str> {
    let ip = address.ip().to_canonical();
    if address.port() == 0 {
        Err("has port 0")
    } else if ip.is_unspecified() {
        Err("is a wildcard address, which other members cannot reach")
    } else if ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST) {
        Err("is a multicast or broadcast address")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid_request() -> JoinRequest {
        JoinRequest {
            cluster_id: "west".to_owned(),
            protocol: version::PROTOCOL_VERSION,
            software: version::SOFTWARE_VERSION.to_owned(),
            secret: vec![7; 20].into(),
            name: "b".to_owned(),
            addresses: vec!["192.0.2.1:4000".to_owned(), "[2001:db8::1]:4000".to_owned()],
            public_key: vec![4; 65].into(),
            signature: vec![1; 70].into(),
        }
    }

    fn rejection_of(change: impl FnOnce(&mut JoinRequest)) -> RpcFailure {
        let mut join_request = valid_request();
        change(&mut join_request);
        ValidatedJoin::validate("west", join_request)
            .unwrap_err()
            .into()
    }

    #[test]
    fn valid_join_request_is_accepted_with_its_fields_intact() {
        let validated = ValidatedJoin::validate("west", valid_request()).unwrap();
        assert_eq!(validated.name.as_str(), "b");
        assert_eq!(validated.joiner.addresses.len(), 2);
        assert_eq!(validated.joiner.key_fingerprint, fingerprint(&[4; 65]));
    }

    #[test]
    fn each_invalid_join_field_is_rejected_with_a_specific_reason() {
        let with_addresses = |texts: &[&str]| {
            let texts: Vec<_> = texts.iter().map(|text| (*text).to_owned()).collect();
            rejection_of(|join_request| join_request.addresses = texts)
        };
        let unusable = "not a usable member address";
        let cases = [
            (
                rejection_of(|q| q.cluster_id = "east".to_owned()),
                "cluster \"east\"",
            ),
            (rejection_of(|q| q.protocol = 0), "protocol 0"),
            (
                rejection_of(|q| q.name = "a".repeat(16_000)),
                "16000 characters",
            ),
            (rejection_of(|q| q.name = "A".to_owned()), "'A'"),
            (rejection_of(|q| q.name.clear()), "0 characters"),
            (rejection_of(|q| q.secret = vec![7; 19].into()), "19 bytes"),
            (
                rejection_of(|q| q.software = "x".repeat(65)),
                "not a valid software version",
            ),
            (
                rejection_of(|q| q.software = "\u{1b}[2J".to_owned()),
                "not a valid software version",
            ),
            (with_addresses(&[]), "not 0"),
            (with_addresses(&["192.0.2.1:1"; 9]), "not 9"),
            (with_addresses(&["192.0.2.1"]), "not an address and port"),
            (
                with_addresses(&["192.0.2.1:1", "192.0.2.1:1"]),
                "named twice",
            ),
            (with_addresses(&["0.0.0.0:1"]), unusable),
            (with_addresses(&["192.0.2.1:0"]), unusable),
            (with_addresses(&["224.0.0.18:1"]), unusable),
            (with_addresses(&["255.255.255.255:1"]), unusable),
            (with_addresses(&["[::]:1"]), unusable),
            (with_addresses(&["[::ffff:0.0.0.0]:1"]), unusable),
            (with_addresses(&["[ff02::1]:1"]), unusable),
        ];
        for (failure, reason) in cases {
            assert!(failure.to_string().contains(reason), "{failure}: {reason}");
        }
    }

    #[test]
    fn untrusted_text_in_join_errors_is_truncated_and_escaped() {
        let long = "line\r\n\u{1b}[31m".repeat(1_000);
        for failure in [
            rejection_of(|join_request| join_request.cluster_id.clone_from(&long)),
            rejection_of(|join_request| join_request.name.clone_from(&long)),
            rejection_of(|join_request| join_request.software.clone_from(&long)),
            rejection_of(|join_request| join_request.addresses = vec![long.clone()]),
        ] {
            let text = failure.to_string();
            assert!(text.len() < 400, "{} bytes", text.len());
            assert!(!text.contains(char::is_control), "{text:?}");
        }
    }
}
