//! The token of `tandem peer invite`.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::net::IpAddr;

use config::invitation::{
    BranchKey, Invitation, InvitedBranch, InvitingHub, MAX_TOKEN_BYTES, TokenError,
    is_routable_unicast, is_site_prefix, token_of_content,
};
use config::key_pair::PrivateKey;
use data_encoding::BASE32_NOPAD;
use ipnet::IpNet;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use types::Name;

const PREFIX_AND_VERSION: &str = "tandempeer1";

fn sample() -> Invitation {
    Invitation {
        hub: InvitingHub {
            name: "hub".into(),
            public_key: PrivateKey::from_bytes([1; 32]).public_key(),
            addresses: vec![[198, 51, 100, 2].into()],
            prefixes: vec!["198.19.0.0/24".parse().unwrap()],
        },
        branch: InvitedBranch {
            name: "north".into(),
            key: BranchKey::Generated(PrivateKey::from_bytes([2; 32])),
            prefixes: vec!["198.19.1.0/24".parse().unwrap()],
            tenants: vec!["lan".into()],
        },
        network: vec!["198.19.0.0/16".parse().unwrap()],
        tenants: vec!["abcdefghi".into()],
    }
}

/// The sample's token with the bytes `old` replaced, and a correct checksum.
fn sample_token_with(old: &[u8], new: &[u8]) -> String {
    let text = sample().to_token().unwrap().to_ascii_uppercase();
    let text = text.split_at(PREFIX_AND_VERSION.len()).1;
    let mut bytes = BASE32_NOPAD.decode(text.as_bytes()).unwrap();
    bytes.truncate(bytes.len() - 4);
    let at = bytes.windows(old.len()).position(|it| it == old).unwrap();
    bytes.splice(at..at + old.len(), new.iter().copied());
    token_of_content(&bytes)
}

fn any_prefix() -> impl Strategy<Value = IpNet> {
    let prefix = |(address, length): (IpAddr, u8)| {
        let longest = IpNet::from(address).max_prefix_len();
        IpNet::new(address, 1 + length % longest).unwrap().trunc()
    };
    (any::<IpAddr>(), any::<u8>())
        .prop_map(prefix)
        .prop_filter("a site's", is_site_prefix)
}

fn any_invitation() -> impl Strategy<Value = Invitation> {
    let name = |pattern: &'static str| pattern.prop_map(Name::from);
    let address = any::<IpAddr>().prop_filter("routable", |it| is_routable_unicast(*it));
    let tenants = || vec(name("[a-z]{1,9}(\\.[a-z0-9]{1,9})?"), 1..4);
    let prefixes = || vec(any_prefix(), 1..6);
    let hub = (name("h[A-Za-z0-9_-]{0,62}"), vec(address, 1..9), prefixes());
    let hub = hub.prop_map(|(name, addresses, prefixes)| InvitingHub {
        name,
        addresses,
        prefixes,
        ..sample().hub
    });
    let key = any::<([u8; 32], bool)>().prop_map(|(bytes, is_secret)| {
        let key = PrivateKey::from_bytes(bytes);
        if is_secret {
            BranchKey::Generated(key)
        } else {
            BranchKey::Existing(key.public_key())
        }
    });
    let branch = (name("b[A-Za-z0-9_-]{0,62}"), key, prefixes(), tenants());
    let branch = branch.prop_map(|(name, key, prefixes, tenants)| InvitedBranch {
        name,
        key,
        prefixes,
        tenants,
    });
    (hub, branch, prefixes(), tenants()).prop_map(|(hub, branch, network, tenants)| Invitation {
        hub,
        branch,
        network,
        tenants,
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn token_survives_line_breaks_and_upper_case(invitation in any_invitation(), width in 1..80_usize) {
        let token = invitation.to_token().unwrap().to_ascii_uppercase();
        let lines: Vec<_> = token.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
        prop_assert_eq!(Invitation::from_token(&lines.join("\r\n")), Ok(invitation));
    }

    #[test]
    fn truncated_or_mistyped_token_is_refused(
        invitation in any_invitation(),
        place in any::<prop::sample::Index>(),
        letter in "[a-z0-9]",
    ) {
        let token = invitation.to_token().unwrap();
        let at = place.index(token.len());
        prop_assert!(Invitation::from_token(token.split_at(at).0).is_err());
        let mut mistyped = token.clone();
        mistyped.replace_range(at..=at, &letter);
        prop_assert_eq!(Invitation::from_token(&mistyped).is_ok(), mistyped == token);
    }
}

#[test]
fn errors_tell_a_foreign_a_newer_and_a_damaged_token_apart() {
    let token = sample().to_token().unwrap();
    for (text, error) in [
        (String::new(), TokenError::NotAToken),
        (token.replace("tandempeer", "tandem"), TokenError::NotAToken),
        (
            token.replace(PREFIX_AND_VERSION, "tandempeer2"),
            TokenError::UnsupportedVersion('2'),
        ),
        (format!("{token}é"), TokenError::Damaged),
        (PREFIX_AND_VERSION.to_owned(), TokenError::Damaged),
        ("a".repeat(MAX_TOKEN_BYTES + 1), TokenError::TooLong),
    ] {
        assert_eq!(Invitation::from_token(&text), Err(error));
    }
}

#[test]
fn token_with_a_correct_checksum_still_carries_only_plain_values() {
    let renamed = Invitation::from_token(&sample_token_with(b"north", b"south"));
    assert_eq!(renamed.unwrap().branch.name.as_str(), "south");
    let cases: [(&[u8], &[u8]); 9] = [
        (b"north", b"n\nort"),
        (b"north", b"n ort"),
        (b"\x05north", b"\x03hub"),
        (b"abcdefghi", b"a\" b #cde"),
        (b"abcdefghi", b"192.0.2.9"),
        (b"abcdefghi", b"abcdefghi and more"),
        (&[4, 16, 198, 19], &[4, 0]),
        (&[4, 16, 198, 19], &[4, 15, 198, 19]),
        (&[198, 51, 100, 2], &[127, 0, 0, 1]),
    ];
    for (old, new) in cases {
        let read = Invitation::from_token(&sample_token_with(old, new));
        assert!(
            matches!(read, Err(TokenError::InvalidContent(_))),
            "{new:?}: {read:?}"
        );
    }
}

#[test]
fn line_with_a_token_counts_as_a_secret() {
    let line = format!("peer join {}", sample().to_token().unwrap());
    assert!(config::secrets::may_contain_secret(&line));
}
