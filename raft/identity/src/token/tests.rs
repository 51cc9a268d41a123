//! Tests that tokens survive copy and paste, and that malformed ones are rejected.

use std::net::IpAddr;

use proptest::prelude::*;

use super::*;

fn example_token() -> Token {
    Token {
        cluster: DnsLabel::new("west-4f2a").unwrap(),
        addresses: vec![
            "198.51.100.1:7400".parse().unwrap(),
            "[2001:db8::1]:7400".parse().unwrap(),
        ],
        authority: Fingerprint([7; 32]),
        secret: Secret([9; 20]),
        expires_unix_s: 1_795_267_800,
        kind: MemberKind::Witness,
        name: None,
    }
}

#[test]
fn token_text_has_the_prefix_and_round_trips() {
    let text = example_token().to_text().unwrap();
    assert!(text.starts_with("tandem1"), "{text}");
    assert!(text.len() < 240, "{} characters", text.len());
    assert_eq!(Token::parse(&text), Ok(example_token()));
}

#[test]
fn token_parsing_ignores_white_space_and_case() {
    let text = example_token().to_text().unwrap().to_uppercase();
    let (first, second) = text.split_at(60);
    let pasted = format!("  {first}\r\n {second}\n");
    assert_eq!(Token::parse(&pasted), Ok(example_token()));
}

#[test]
fn malformed_tokens_are_rejected_with_a_specific_error() {
    let text = example_token().to_text().unwrap();
    assert_eq!(Token::parse(""), Err(TokenError::NotAToken));
    assert_eq!(Token::parse("tandem"), Err(TokenError::NotAToken));
    assert_eq!(Token::parse("eyJhbGciOi"), Err(TokenError::NotAToken));
    assert_eq!(
        Token::parse(&text.replacen('1', "27", 1)),
        Err(TokenError::UnsupportedVersion {
            found: "27".to_owned()
        })
    );
    assert_eq!(
        Token::parse("tandem1ab0cd"),
        Err(TokenError::InvalidCharacter {
            position: 10,
            character: '0'
        })
    );
    assert_eq!(
        Token::parse("tandem1abé"),
        Err(TokenError::InvalidCharacter {
            position: 10,
            character: 'é'
        })
    );
    assert_eq!(Token::parse("tandem1"), Err(TokenError::ChecksumMismatch));
    assert_eq!(
        Token::parse(&"a".repeat(5_000)),
        Err(TokenError::TooLong { characters: 5_000 })
    );
    let cut = text.get(..text.len() - 8).unwrap();
    assert_eq!(Token::parse(cut), Err(TokenError::ChecksumMismatch));
}

#[test]
fn token_with_no_or_too_many_addresses_cannot_be_encoded() {
    for count in [0, 9] {
        let address = "198.51.100.1:7400".parse().unwrap();
        let token = Token {
            addresses: vec![address; count],
            ..example_token()
        };
        assert!(matches!(
            token.to_text(),
            Err(TokenError::InvalidContent(_))
        ));
    }
}

#[test]
fn token_debug_output_omits_the_secret() {
    let token = example_token();
    let shown = format!("{token:?}");
    assert!(shown.contains("Secret(…)"), "{shown}");
    assert!(!shown.contains("9, 9"), "{shown}");
}

fn arbitrary_token() -> impl Strategy<Value = Token> {
    let address = (any::<IpAddr>(), any::<u16>()).prop_map(SocketAddr::from);
    let name = "[a-z0-9_]{1,20}";
    (
        name,
        proptest::collection::vec(address, 1..=8),
        any::<[u8; 32]>(),
        any::<[u8; 20]>(),
        any::<u64>(),
        any::<bool>(),
        proptest::option::of(name),
    )
        .prop_map(
            |(cluster, addresses, authority, secret, expires, node, name)| Token {
                cluster: DnsLabel::new(&cluster).unwrap(),
                addresses,
                authority: Fingerprint(authority),
                secret: Secret(secret),
                expires_unix_s: expires,
                kind: if node {
                    MemberKind::Node
                } else {
                    MemberKind::Witness
                },
                name: name.map(|name| DnsLabel::new(&name).unwrap()),
            },
        )
}

proptest! {
    #[test]
    fn arbitrary_tokens_round_trip(token in arbitrary_token()) {
        let text = token.to_text().unwrap();
        prop_assert_eq!(Token::parse(&text), Ok(token));
    }

    #[test]
    fn token_checksum_detects_one_wrong_character(token in arbitrary_token(), place in any::<prop::sample::Index>(), to in "[a-z2-7]") {
        let text = token.to_text().unwrap();
        let body = text.get(7..).unwrap();
        let place = 7 + place.index(body.len());
        let mut wrong = text.clone();
        wrong.replace_range(place..=place, &to);
        if wrong != text {
            // The last base32 character may contain padding bits, which must be zero.
            prop_assert_eq!(Token::parse(&wrong), Err(TokenError::ChecksumMismatch));
        }
    }

    #[test]
    fn token_parser_never_panics(text in "\\PC{0,300}", body in "[a-z2-7]{0,300}") {
        let _any_answer_will_do = Token::parse(&text);
        let _any_answer_will_do = Token::parse(&format!("tandem1{body}"));
    }
}
