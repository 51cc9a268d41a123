//! Finds the reason for a failed negotiation in charon's log events. VICI reports it in no other form.
//!
//! Only the start of a message selects the reason, because the rest can contain text that the peer has chosen.

use std::net::IpAddr;

use crate::DownReason::{self, NoCommonProposal, SelectorsRefused, WrongKey};

const MAX_DETAIL_CHARS: usize = 300;
const PEER_REFUSED_KEY: &str = "the peer refused the router's key, certificate or identity";

/// The start of a message, its reason, and the text that replaces the start. The first match applies.
#[rustfmt::skip]
const REFUSALS: &[(&str, DownReason, &str)] = &[
    ("received NO_PROPOSAL_CHOSEN notify error", NoCommonProposal, "the peer refused the IKE proposals, or has no connection for the router's address"),
    ("received NO_PROPOSAL_CHOSEN notify, no CHILD_SA built", NoCommonProposal, "the peer refused the ESP proposals"),
    ("received proposals: ", NoCommonProposal, "the peer offers "),
    ("configured DH group ", NoCommonProposal, "the configured group "),
    ("unable to install inbound ", NoCommonProposal, "the node lacks the ESP algorithms for the inbound "),
    ("received AUTHENTICATION_FAILED notify error", WrongKey, PEER_REFUSED_KEY),
    ("parsed INFORMATIONAL request 2 [ N(AUTH_FAILED) ]", WrongKey, PEER_REFUSED_KEY),
    ("tried 1 shared key for ", WrongKey, "the router tried its pre-shared key for "),
    ("no shared key found for ", WrongKey, "the peer uses a pre-shared key instead of a certificate for "),
    ("no private key found for ", WrongKey, "private-key or local-id does not match the certificate for "),
    ("no issuer certificate found for ", WrongKey, "no ca-certificate has signed "),
    ("subject certificate invalid ", WrongKey, "a certificate is outside its validity period "),
    ("issuer certificate invalid ", WrongKey, "a CA certificate is outside its validity period "),
    ("no trusted ", WrongKey, "no trusted "),
    ("constraint check failed: ", WrongKey, "the peer does not match: "),
    ("received TS_UNACCEPTABLE notify, no CHILD_SA built", SelectorsRefused, "the peer refused the networks; a policy-based peer needs each subnet-pair as it has it"),
    ("received SINGLE_PAIR_REQUIRED notify, no CHILD_SA built", SelectorsRefused, "the peer requires an SA for each pair of hosts"),
    ("received FAILED_CP_REQUIRED notify, no CHILD_SA built", SelectorsRefused, "the peer expects a remote-access client"),
    ("configuration payload negotiation failed, no CHILD_SA built", SelectorsRefused, "the peer requests a virtual address"),
    ("unable to install IPsec policies (SPD) in kernel", SelectorsRefused, "the node cannot install the negotiated selectors"),
    ("traffic selectors ", SelectorsRefused, "traffic selectors "),
];

/// What a log message says about a negotiation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Finding {
    /// One end has refused the other, with an explanation for the operator.
    Refusal(DownReason, String),
    /// The peer has not answered a request of the IKE SA with this ID, such as a liveness check.
    Timeout(u32),
    /// `kernel-libipsec` has failed to install a narrowed traffic selector, because it requires a local address in it.
    MissingLocalAddress(IpAddr),
}

/// Interprets the log messages of one charon.
#[derive(Debug, Default)]
pub struct Diagnosis {
    /// The SA whose peer has last presented identities, and those identities.
    identities: Option<(u32, String)>,
    /// The SA of the last refusal. Its further messages describe only consequences.
    refused_sa: Option<u32>,
}

impl Diagnosis {
    /// Reads one message about the IKE SA with the ID `sa`.
    pub fn read(&mut self, sa: u32, message: &str) -> Option<Finding> {
        if message.starts_with("giving up after ") {
            return Some(Finding::Timeout(sa));
        }
        if let Some(policy) = message.strip_prefix("error installing route with policy ") {
            self.refused_sa = Some(sa);
            let first = policy.split(['/', '[', ' ']).next()?.split("..").next()?;
            return first.parse().ok().map(Finding::MissingLocalAddress);
        }
        if let Some(identities) = message.strip_prefix("looking for peer configs matching ") {
            self.identities = Some((sa, identities.to_owned()));
            return None;
        }
        let (reason, detail) = if message == "no matching peer config found" {
            let (_, used) = self.identities.take_if(|it| it.0 == sa).unwrap_or_default();
            (
                WrongKey,
                format!("local-id or remote-id differs from the peer's request {used}"),
            )
        } else {
            REFUSALS.iter().find_map(|(start, reason, text)| {
                let rest = message.strip_prefix(start)?;
                Some((*reason, format!("{text}{rest}")))
            })?
        };
        let detail = detail
            .chars()
            .filter(|it| !it.is_control())
            .take(MAX_DETAIL_CHARS);
        (self.refused_sa.replace(sa) != Some(sa))
            .then(|| Finding::Refusal(reason, detail.collect()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_first_refusal_of_each_sa_is_reported() {
        let mut diagnosis = Diagnosis::default();
        let consequence = "no trusted ECDSA public key found for 'CN=b'";
        assert_eq!(
            diagnosis.read(1, "no issuer certificate found for \"CN=b\""),
            Some(Finding::Refusal(
                WrongKey,
                "no ca-certificate has signed \"CN=b\"".to_owned()
            ))
        );
        assert_eq!(diagnosis.read(1, consequence), None);
        assert!(diagnosis.read(2, consequence).is_some());
    }

    #[test]
    fn the_first_address_of_any_selector_is_found() {
        for (selector, address) in [
            ("192.0.2.0/24", "192.0.2.0"),
            ("192.0.2.3..192.0.2.9[tcp/80]", "192.0.2.3"),
            ("2001:db8::/64", "2001:db8::"),
        ] {
            let message = format!("error installing route with policy {selector} === ::/0 out");
            let expected = Finding::MissingLocalAddress(address.parse().unwrap());
            assert_eq!(Diagnosis::default().read(1, &message), Some(expected));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7296), ..ProptestConfig::default() })]

        #[test]
        fn an_identity_cannot_choose_the_reason(index in 0..REFUSALS.len(), rest in "(?s).{0,400}") {
            let mut diagnosis = Diagnosis::default();
            let message = format!("looking for peer configs matching \n{}{rest}", REFUSALS[index].0);
            prop_assert_eq!(diagnosis.read(1, &message), None);
            let Some(Finding::Refusal(WrongKey, detail)) = diagnosis.read(1, "no matching peer config found") else {
                panic!("the identity changed the reason");
            };
            prop_assert!(detail.chars().count() <= MAX_DETAIL_CHARS && !detail.contains(char::is_control));
        }
    }
}
