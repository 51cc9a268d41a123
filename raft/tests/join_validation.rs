//! Invalid join and certificate requests are rejected with a reason, change nothing and leave the token valid.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;
use proto::raft::{JoinRequest, RenewRequest};
use types::NodeId;

use crate::bad::join_fixture::{JoinFixture, WITNESS_NAME, certificate_request, test_address};
use crate::bad::{Corruption, any_corruption, deterministic_runner};
use crate::memory::{A, B};

#[test]
fn random_bytes_as_join_or_renewal_request_have_no_effect() {
    let mut fixture = JoinFixture::new();
    deterministic_runner(300)
        .run(&vec(any::<u8>(), 0..400), |noise| {
            if let Ok(request) = JoinRequest::decode(&*noise) {
                fixture.assert_join_refused(&request);
            }
            if let Ok(request) = RenewRequest::decode(&*noise) {
                fixture.assert_renewal_refused(B, &request);
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_join_and_renewal_work();
}

/// Corrupted join and renewal requests are refused. Changes to the addresses, the software version or another validly
/// signed key are exempt, because the request stays valid.
#[test]
fn corrupted_join_and_renewal_requests_are_refused() {
    let mut fixture = JoinFixture::new();
    let is_valid = |request: &JoinRequest| {
        let (honest, earlier) = (&fixture.valid_request, &fixture.request_with_used_token);
        let by = |who: &JoinRequest| {
            request.public_key == who.public_key && request.signature == who.signature
        };
        let good = request.secret == honest.secret && (by(honest) || by(earlier));
        let again = request.secret == earlier.secret && by(earlier);
        (good || again) && request.name == honest.name && request.cluster_id == honest.cluster_id
    };
    deterministic_runner(300)
        .run(&any_corruption(1), |damage: Corruption| {
            let (honest, earlier) = (
                fixture.valid_request.encode_to_vec(),
                fixture.request_with_used_token.encode_to_vec(),
            );
            let bytes = damage.apply(&honest, &earlier);
            if let Ok(request) = JoinRequest::decode(&*bytes)
                && !is_valid(&request)
            {
                fixture.assert_join_refused(&request);
            }
            let (mine, noise) = (
                fixture.valid_renewal_request.encode_to_vec(),
                fixture.valid_request.encode_to_vec(),
            );
            if let Ok(request) = RenewRequest::decode(&*damage.apply(&mine, &noise))
                && (request.public_key != fixture.valid_renewal_request.public_key
                    || request.signature != fixture.valid_renewal_request.signature
                    || request.cluster_id != fixture.valid_renewal_request.cluster_id)
            {
                fixture.assert_renewal_refused(B, &request);
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_join_and_renewal_work();
}

/// The single defect of an otherwise valid join request.
#[derive(Clone, Debug)]
enum JoinDefect {
    WrongClusterId(String),
    UnsupportedProtocol,
    SecretOfLength(usize),
    UnknownSecret(Vec<u8>),
    UsedToken,
    ExpiredToken,
    WrongName(String),
    NameOfOtherMember,
    InvalidKey(Vec<u8>),
    KeyOfOtherMember,
    CorruptSignature(Index, u8),
    SignatureOfLength(usize),
    AddressCount(usize),
    InvalidAddress(String),
    AddressInUse,
    DuplicateAddress,
    InvalidSoftwareVersion(String),
}

fn any_join_defect() -> impl Strategy<Value = JoinDefect> {
    let text = || {
        prop_oneof![
            "\\PC{0,80}",
            "[\\x00-\\x7f]{0,80}",
            Just("a".repeat(15_000))
        ]
    };
    let key = prop_oneof![
        vec(any::<u8>(), 0..200),
        // A point not on the curve, degenerate points, and a compressed point.
        vec(any::<u8>(), 64).prop_map(|point| [&[4], &*point].concat()),
        Just([&[4][..], &[0; 64]].concat()),
        Just([&[4][..], &[0xff; 64]].concat()),
        vec(any::<u8>(), 32).prop_map(|point| [&[2], &*point].concat()),
        Just(vec![4; 12_000]),
    ];
    prop_oneof![
        text().prop_map(JoinDefect::WrongClusterId),
        Just(JoinDefect::UnsupportedProtocol),
        prop_oneof![0..20_usize, 21..12_000_usize].prop_map(JoinDefect::SecretOfLength),
        vec(any::<u8>(), 20).prop_map(JoinDefect::UnknownSecret),
        Just(JoinDefect::UsedToken),
        Just(JoinDefect::ExpiredToken),
        text().prop_map(JoinDefect::WrongName),
        Just(JoinDefect::NameOfOtherMember),
        key.prop_map(JoinDefect::InvalidKey),
        Just(JoinDefect::KeyOfOtherMember),
        (any::<Index>(), 1..=u8::MAX).prop_map(|(at, bits)| JoinDefect::CorruptSignature(at, bits)),
        prop_oneof![Just(0), 1..60_usize, 200..9_000_usize].prop_map(JoinDefect::SignatureOfLength),
        prop_oneof![Just(0), 9..600_usize].prop_map(JoinDefect::AddressCount),
        text().prop_map(JoinDefect::InvalidAddress),
        Just(JoinDefect::AddressInUse),
        Just(JoinDefect::DuplicateAddress),
        text().prop_map(JoinDefect::InvalidSoftwareVersion),
    ]
}

impl JoinDefect {
    /// Injects the defect into `request`, and returns the expected error text. Returns `None` if the generated value is
    /// valid.
    #[expect(clippy::too_many_lines, reason = "one match arm per defect")]
    fn inject(&self, request: &mut JoinRequest, fixture: &JoinFixture) -> Option<&'static str> {
        Some(match self {
            Self::WrongClusterId(text) => {
                request.cluster_id.clone_from(text);
                "the token is for cluster"
            }
            Self::UnsupportedProtocol => {
                request.protocol = 0;
                "upgrade that member first"
            }
            Self::SecretOfLength(length) => {
                request.secret = vec![9; *length].into();
                "the secret has an invalid length"
            }
            Self::UnknownSecret(secret) => {
                request.secret = secret.clone().into();
                "does not know this token"
            }
            Self::UsedToken => {
                request.secret = fixture.secrets.used.to_bytes().into();
                "used already"
            }
            Self::ExpiredToken => {
                request.secret = fixture.secrets.expired.to_bytes().into();
                "expired"
            }
            Self::WrongName(text) if text == WITNESS_NAME => return None,
            Self::WrongName(text) => {
                request.name.clone_from(text);
                ""
            }
            Self::NameOfOtherMember => {
                "node-2".clone_into(&mut request.name);
                "the token is for node-3"
            }
            Self::InvalidKey(key) => {
                request.public_key = key.clone().into();
                ""
            }
            Self::KeyOfOtherMember => {
                request.public_key = fixture.valid_renewal_request.public_key.clone();
                "signature does not match the key"
            }
            Self::CorruptSignature(at, bits) => {
                let mut signature = request.signature.to_vec();
                *at.get_mut(&mut signature) ^= bits;
                request.signature = signature.into();
                "signature does not match the key"
            }
            Self::SignatureOfLength(length) => {
                request.signature = vec![0x30; *length].into();
                "signature does not match the key"
            }
            Self::AddressCount(count) => {
                let number = |at| u16::try_from(at).unwrap();
                request.addresses = (0..*count).map(|at| test_address(number(at))).collect();
                "1 to 8 addresses"
            }
            Self::InvalidAddress(text) if text.parse::<std::net::SocketAddr>().is_ok() => {
                return None;
            }
            Self::InvalidAddress(text) => {
                request.addresses.push(text.clone());
                "is not an address and port"
            }
            Self::AddressInUse => {
                request.addresses = vec![test_address(2)];
                "member 2 already uses the address"
            }
            Self::DuplicateAddress => {
                request.addresses = vec![test_address(9); 2];
                "named twice"
            }
            Self::InvalidSoftwareVersion(text) => {
                request.software = format!("{text} ");
                "not a valid software version"
            }
        })
    }
}

#[test]
fn each_invalid_join_request_is_refused_with_its_reason() {
    let mut fixture = JoinFixture::new();
    deterministic_runner(400)
        .run(&any_join_defect(), |wrong| {
            let mut request = fixture.valid_request.clone();
            if let Some(reason) = wrong.inject(&mut request, &fixture) {
                let message = fixture.assert_join_refused(&request).to_string();
                assert!(message.contains(reason), "{wrong:?}: {message}");
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_join_and_renewal_work();
}

/// A joined member may retry its request, but its addresses are validated again.
#[test]
fn retried_join_with_invalid_or_conflicting_addresses_is_refused() {
    let fixture = JoinFixture::new();
    let again = |addresses: Vec<String>| {
        let mut request = fixture.request_with_used_token.clone();
        request.addresses = addresses;
        fixture.assert_join_refused(&request).to_string()
    };
    assert!(again(vec![]).contains("not 0"));
    assert!(again((10..30).map(test_address).collect()).contains("not 20"));
    assert!(again(vec![test_address(1)]).contains("member 1 already uses"));
    fixture
        .join(fixture.request_with_used_token.clone())
        .unwrap();
}

#[test]
fn renewal_requires_a_request_signed_for_the_requesting_member() {
    let mut fixture = JoinFixture::new();
    let modified = |change: &dyn Fn(&mut RenewRequest)| {
        let mut request = fixture.valid_renewal_request.clone();
        change(&mut request);
        request
    };
    for (id, request, reason) in [
        (B, modified(&|q| q.cluster_id.push('x')), "another cluster"),
        (B, modified(&|q| q.cluster_id.clear()), "another cluster"),
        (A, modified(&|_| {}), "signature does not match"),
        (NodeId(9), modified(&|_| {}), "not a member"),
        (NodeId(0), modified(&|_| {}), "not a member"),
        (
            B,
            modified(&|q| q.public_key = vec![4; 64].into()),
            "64 bytes",
        ),
        (
            B,
            modified(&|q| q.public_key = vec![4; 65].into()),
            "signature does not match",
        ),
        (
            B,
            modified(&|q| q.signature = vec![].into()),
            "signature does not match",
        ),
        (
            B,
            modified(&|q| q.public_key = certificate_request("node-2").public_key.into()),
            "signature does not match",
        ),
    ] {
        let message = fixture.assert_renewal_refused(id, &request).to_string();
        assert!(message.contains(reason), "{message}, not {reason}");
    }
    fixture.assert_join_and_renewal_work();
}
