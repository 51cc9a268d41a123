//! Parses the values of firewall conditions and sets.

use std::net::{IpAddr, Ipv6Addr};

use types::{Name, Protocol};

use super::{InvalidValue, check_name, check_prefix, require};
use crate::text;
use crate::valid::{
    AddressMatch, IcmpType, IpProtocol, Negatable, PortMatch, PortRange, SubnetReference,
};

/// The kind of value in a firewall condition or set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ConditionValueKind {
    /// The name of a tenant.
    Tenant,
    /// The name of a network-interface.
    Interface,
    /// An IP address, prefix, range or address-set.
    Addresses,
    /// A port, port range or port-set.
    Ports,
    /// An IP protocol.
    Protocol,
    /// An ICMP type.
    IcmpType,
}

/// A type that can be parsed from the value of a firewall condition.
pub(crate) trait ParseCondition: Sized {
    fn parse(text: &str) -> Result<Self, InvalidValue>;
}

impl ConditionValueKind {
    /// The configuration list whose entry names are valid values of this kind, if any.
    pub const fn referenced_config_list(self) -> Option<&'static str> {
        match self {
            Self::Tenant => Some("tenant"),
            Self::Interface => Some("network-interface"),
            Self::Addresses => Some("address-set"),
            Self::Ports => Some("port-set"),
            Self::Protocol | Self::IcmpType => None,
        }
    }

    /// The keywords that are valid values of this kind.
    pub fn keywords(self) -> Vec<&'static str> {
        match self {
            Self::Addresses => vec!["router"],
            Self::Protocol => IpProtocol::NAMES.map(|(name, _)| name).into(),
            Self::IcmpType => IcmpType::NAMES.map(|(name, _)| name).into(),
            Self::Tenant | Self::Interface | Self::Ports => Vec::new(),
        }
    }

    /// Validates a value without a leading `!` and returns its standard spelling.
    pub(crate) fn normalize(self, text: &str) -> Result<String, InvalidValue> {
        match self {
            Self::Tenant => check_name(text, "_-.").map(|()| text.to_owned()),
            Self::Interface => check_name(text, "_-").map(|()| text.to_owned()),
            Self::Addresses => AddressMatch::parse(text).map(|it| it.to_string()),
            Self::Ports => PortMatch::parse(text).map(|it| it.to_string()),
            Self::Protocol => IpProtocol::parse(text).map(|it| it.to_string()),
            Self::IcmpType => IcmpType::parse(text).map(|it| it.to_string()),
        }
    }

    /// Validates a value that may start with `!` and returns its standard spelling.
    pub(crate) fn normalize_negatable(self, text: &str) -> Result<String, InvalidValue> {
        match text.strip_prefix('!') {
            Some(rest) => self.normalize(rest).map(|it| format!("!{it}")),
            None => self.normalize(text),
        }
    }

    fn unknown_value_error(self, reason: &str) -> InvalidValue {
        InvalidValue::new(reason, format!("type one of {}", self.describe()))
    }

    pub(super) fn describe(self) -> String {
        match self {
            Self::Tenant => "name of a tenant".to_owned(),
            Self::Interface => "name of a network-interface".to_owned(),
            Self::Addresses => {
                "IP address, prefix or range, name of an address-set, subnet:INTERFACE, subnet:INTERFACE::ID, router"
                    .to_owned()
            }
            Self::Ports => "port, range such as 8000-8080, name of a port-set".to_owned(),
            Self::Protocol => format!("{}, 1–254", join_keywords(&IpProtocol::NAMES)),
            Self::IcmpType => format!("{}, 0–255", join_keywords(&IcmpType::NAMES)),
        }
    }
}

impl<T: ParseCondition> ParseCondition for Negatable<T> {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        let rest = text.strip_prefix('!');
        Ok(Self {
            value: T::parse(rest.unwrap_or(text))?,
            is_negated: rest.is_some(),
        })
    }
}

impl ParseCondition for Name {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        check_name(text, "_-.").map(|()| text.into())
    }
}

impl ParseCondition for SubnetReference {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        let invalid =
            |reason| InvalidValue::new(reason, "type one such as subnet:lan or subnet:lan::80");
        let rest = text.strip_prefix(Self::MARKER);
        let rest = rest.ok_or_else(|| invalid("it does not name a subnet"))?;
        let (name, host) = rest.split_at(rest.find(':').unwrap_or(rest.len()));
        check_name(name, "_-")?;
        let address = host
            .parse::<Ipv6Addr>()
            .ok()
            .filter(|_| !host.contains('.'));
        let bits = address.and_then(|it| u64::try_from(it.to_bits()).ok());
        let interface_id = bits.filter(|it| *it != 0);
        if interface_id.is_none() && !host.is_empty() {
            return Err(invalid(
                "an interface ID is '::' and up to four hexadecimal groups, not all zero",
            ));
        }
        Ok(Self {
            interface: name.into(),
            interface_id,
        })
    }
}

impl ParseCondition for AddressMatch {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        if text.eq_ignore_ascii_case("router") {
            return Ok(Self::Router);
        }
        if text.starts_with(SubnetReference::MARKER) {
            return SubnetReference::parse(text).map(Self::Subnets);
        }
        if let Some(prefix) = text::parse_prefix(text) {
            return check_prefix(text).map(|()| Self::Prefix(prefix));
        }
        if let Some((first, last)) = text.split_once('-')
            && let (Ok(first), Ok(last)) = (first.parse::<IpAddr>(), last.parse::<IpAddr>())
        {
            return if first.is_ipv4() == last.is_ipv4() && first <= last {
                Ok(Self::Range(first, last))
            } else {
                Err(InvalidValue::new(
                    "a range needs two addresses of one family, the lower one first",
                    "type one such as 192.0.2.10-192.0.2.20",
                ))
            };
        }
        parse_set_name(text).map(Self::Set).ok_or_else(|| {
            InvalidValue::new(
                "it is not an address, a prefix, a range or the name of a set",
                "type one such as 192.0.2.0/24, 192.0.2.10-192.0.2.20 or subnet:lan; \
                 put a DNS name in the host-name of an address-set, and a MAC address in a host",
            )
        })
    }
}

impl ParseCondition for PortMatch {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        if let Some(name) = parse_set_name(text) {
            return Ok(Self::Set(name));
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (parse_decimal(first), parse_decimal(last)) {
            (Some(first @ 1..), Some(last)) if first <= last => {
                Ok(Self::Range(PortRange { first, last }))
            }
            _ => Err(InvalidValue::new(
                "it is not a port from 1 to 65535, an ascending range or the name of a set",
                "type one such as 443 or 8000-8080, and repeat the line for several",
            )),
        }
    }
}

impl ParseCondition for IpProtocol {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        let numbered = parse_decimal(text).filter(|it| (1..=254).contains(it));
        let numbered = numbered.map(|it| Self::Number(Protocol(it)));
        let found = find_keyword(&Self::NAMES, text).or(numbered);
        found.ok_or_else(|| {
            ConditionValueKind::Protocol.unknown_value_error("it is not an IP protocol")
        })
    }
}

impl ParseCondition for IcmpType {
    fn parse(text: &str) -> Result<Self, InvalidValue> {
        let numbered = parse_decimal(text).map(|it| Self::new(Some(it), it));
        let found = find_keyword(&Self::NAMES, text).or(numbered);
        found.ok_or_else(|| {
            ConditionValueKind::IcmpType.unknown_value_error("it is not an ICMP type")
        })
    }
}

/// Parses the name of an address-set or port-set. It must start with a letter, so that it cannot be read as a port or
/// an address.
pub(crate) fn parse_set_name(text: &str) -> Option<Name> {
    let starts_well = text.starts_with(|it: char| it.is_ascii_alphabetic());
    (starts_well && check_name(text, "_-").is_ok()).then(|| text.into())
}

/// Checks that `text` is a DNS name (RFC 1123 §2.1), with an optional trailing dot.
pub(super) fn check_host_name(text: &str) -> Result<(), InvalidValue> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label_byte = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
    let is_label =
        |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_label_byte);
    let is_valid =
        name.len() <= 253 && name.split('.').all(is_label) && name.parse::<IpAddr>().is_err();
    let reason = "it is not a DNS name";
    let next_step = "type one such as updates.example.com, without wildcards";
    require(is_valid, reason, next_step)
}

fn parse_decimal<T: core::str::FromStr>(text: &str) -> Option<T> {
    let is_digits = text.bytes().all(|it| it.is_ascii_digit());
    text.parse().ok().filter(|_| is_digits)
}

fn find_keyword<T: Copy>(names: &[(&str, T)], text: &str) -> Option<T> {
    let found = names.iter().find(|(it, _)| it.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value)
}

fn join_keywords<T>(names: &[(&str, T)]) -> String {
    let names: Vec<_> = names.iter().map(|(name, _)| *name).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn condition_values_are_normalized_to_their_standard_spelling() {
        for (kind, typed, spelt) in [
            (ConditionValueKind::Addresses, "!192.0.2.1/32", "!192.0.2.1"),
            (
                ConditionValueKind::Addresses,
                "2001:DB8::1-2001:db8::0:9",
                "2001:db8::1-2001:db8::9",
            ),
            (ConditionValueKind::Addresses, "a-b", "a-b"),
            (
                ConditionValueKind::Addresses,
                "!subnet:lan::0:0A",
                "!subnet:lan::a",
            ),
            (
                ConditionValueKind::Addresses,
                "subnet:lan::ffff:0:1",
                "subnet:lan::ffff:0:1",
            ),
            (ConditionValueKind::Ports, "080-80", "80"),
            (ConditionValueKind::Protocol, "6", "tcp"),
            (ConditionValueKind::Protocol, "!ESP", "!esp"),
            (ConditionValueKind::IcmpType, "8", "8"),
        ] {
            assert_eq!(kind.normalize_negatable(typed).unwrap(), spelt);
        }
    }

    #[test]
    fn invalid_firewall_condition_values_are_rejected() {
        for (kind, text) in [
            (ConditionValueKind::Addresses, "192.0.2.1/24"),
            (ConditionValueKind::Addresses, "192.0.2.9-192.0.2.1"),
            (ConditionValueKind::Addresses, "192.0.2.1-2001:db8::1"),
            (ConditionValueKind::Addresses, "192.0.2.256"),
            (ConditionValueKind::Addresses, "example.com"),
            (ConditionValueKind::Addresses, "subnet:"),
            (ConditionValueKind::Addresses, "subnet:::1"),
            (ConditionValueKind::Addresses, "subnet:lan::"),
            (ConditionValueKind::Addresses, "subnet:lan:80"),
            (ConditionValueKind::Addresses, "subnet:lan::1:2:3:4:5"),
            (ConditionValueKind::Addresses, "subnet:lan::192.0.2.1"),
            (ConditionValueKind::Addresses, "!!router"),
            (ConditionValueKind::Ports, "0"),
            (ConditionValueKind::Ports, "+80"),
            (ConditionValueKind::Ports, "90-80"),
            (ConditionValueKind::Ports, "80,443"),
            (ConditionValueKind::Ports, "65536"),
            (ConditionValueKind::Protocol, "255"),
            (ConditionValueKind::IcmpType, "ping"),
            (ConditionValueKind::Tenant, "!"),
        ] {
            assert!(kind.normalize_negatable(text).is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 4096,
            rng_seed: proptest::test_runner::RngSeed::Fixed(17),
            ..ProptestConfig::default()
        })]

        #[test]
        fn normalizing_a_condition_value_is_idempotent(
            text in "!?(subnet:|subnet:a::(ffff:0:)?|192\\.0\\.2\\.|2001:db8::)?[0-9a-f]{0,3}([-/](192\\.0\\.2\\.)?[0-9]{0,3})?|\\PC{0,8}",
        ) {
            for kind in [ConditionValueKind::Addresses, ConditionValueKind::Ports, ConditionValueKind::Protocol, ConditionValueKind::IcmpType] {
                if let Ok(spelt) = kind.normalize_negatable(&text) {
                    prop_assert_eq!(kind.normalize_negatable(&spelt), Ok(spelt.clone()));
                }
            }
        }
    }
}
