//! Value types of leaves, and the errors for invalid values.

pub(crate) mod bit_rate;
pub(crate) mod calendar;
mod management;
pub(crate) mod term;
pub(crate) mod tunnel;

use std::net::IpAddr;

use ipnet::IpNet;
use types::MacAddr;

use crate::text;
use crate::valid::SubnetReference;
use term::{ConditionValueKind, ParseCondition as _};

/// The value type of a configuration leaf.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Flag,
    /// A whole number.
    Number {
        /// The smallest allowed value.
        min: u64,
        /// The largest allowed value.
        max: u64,
        /// The value must be a multiple of this step.
        step: u64,
    },
    /// A whole number or a keyword.
    NumberOr {
        /// The smallest allowed number.
        min: u64,
        /// The largest allowed number.
        max: u64,
        /// The keywords that are allowed instead of a number.
        words: &'static [&'static str],
    },
    /// One of a fixed set of keywords. A function returns them, so that they can be defined with their Rust enum.
    Choice(fn() -> Vec<&'static str>),
    /// A fixed keyword: the only value that this release supports.
    Only(&'static str),
    /// A name of 1 to 63 letters, digits, `_` and `-`.
    Name,
    /// A name that may also contain dots, which separate the levels of a hierarchy.
    DottedName,
    /// The name of an entry of the given configuration list.
    Reference(&'static str),
    /// The name of a Linux network device.
    Device,
    /// An IPv4 or IPv6 prefix without host bits; a bare address is a host prefix.
    Prefix,
    /// An IPv4 or IPv6 address.
    Address,
    /// A [`Kind::Prefix`], or a reference to the subnets of an interface or to a host in them.
    PrefixOrSubnet,
    /// A [`Kind::Address`], or a reference to a host in the subnets of an interface.
    AddressOrHost,
    /// A unicast MAC address.
    Mac,
    /// A tenant, a prefix, or `tenant@prefix`.
    Source,
    /// A member of an address-set or port-set.
    Member(ConditionValueKind),
    /// A value of a firewall condition, which a leading `!` negates.
    Condition(ConditionValueKind),
    /// A DNS name.
    HostName,
    /// The part of a URL after the host (RFC 9112 §3.2.1).
    Path,
    /// A web origin: scheme, host and optional port (RFC 6454 §6.2).
    Origin,
    /// An origin with an optional path.
    Url,
    /// An origin with an optional path and query.
    UrlWithQuery,
    /// A secret value of an HTTP header.
    Credential,
    /// A shared secret, such as a BGP password or a pre-shared key.
    Password,
    /// The secret of time-based one-time passwords (RFC 6238) in Base32.
    TotpSecret,
    /// An X25519 private key in base64.
    PrivateKey,
    /// An X25519 public key in base64.
    PublicKey,
    /// A unicast IP address or a DNS name.
    AddressOrHostName,
    /// An X.509 certificate in PEM or base64.
    Certificate,
    /// The private key of a certificate in PEM or base64.
    CertificateKey,
    /// An X.509 certificate revocation list in PEM or base64.
    RevocationList,
    /// A static key of OpenVPN, as hexadecimal digits or as its file in base64.
    StaticKey,
    /// A DS record of DNSSEC.
    TrustAnchor,
    /// The name of a zone in the IANA time zone database.
    TimeZone,
    /// A date, with an optional time and offset.
    Moment,
    /// A range of times on some days of the week or of the year.
    Period,
    /// A mail address without a display name.
    MailAddress,
    /// An X25519 public key of age.
    AgeRecipient,
    /// The algorithms of an IKE or ESP proposal, in strongSwan's notation.
    Proposal,
    /// A percentage from 0 to 100, with up to two decimals.
    Percentage,
    /// A number of bits per second with a unit, such as `20mbit`.
    BitRate,
    /// A whole number of seconds, minutes, hours or days, such as `5m`.
    Duration,
    /// The path of a metric in the registry.
    Metric,
    /// One line of free text.
    Text,
    /// A regular expression.
    Pattern,
    /// The hash of a password or API key, which must start with the given algorithm prefix.
    Hash(&'static str),
}

/// Why a value is invalid for its type, with a suggested fix.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvalidValue {
    /// Why the value is invalid.
    pub reason: String,
    /// The suggested fix.
    pub next_step: String,
}

impl InvalidValue {
    /// Creates the error from a reason and a suggested fix.
    pub fn new(reason: impl Into<String>, next_step: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            next_step: next_step.into(),
        }
    }
}

impl Kind {
    /// The type of all integers in `min..=max`.
    pub(crate) const fn number(min: u64, max: u64) -> Self {
        Self::Number { min, max, step: 1 }
    }

    /// Checks that `text` is a valid value of this type.
    #[expect(clippy::too_many_lines, reason = "one arm for each type")]
    pub fn check(&self, text: &str) -> Result<(), InvalidValue> {
        match *self {
            Self::Flag => check_flag(text),
            Self::Number { min, max, step } => check_number(text, min, max, step),
            Self::NumberOr { words, .. } if words.contains(&text) => Ok(()),
            Self::NumberOr { min, max, words } => {
                check_number(text, min, max, 1).map_err(|fault| {
                    let next_step = format!("{}, or {}", fault.next_step, words.join(" or "));
                    InvalidValue::new(fault.reason, next_step)
                })
            }
            Self::Choice(words) => check_choice(text, &words()),
            Self::Only(word) if text == word => Ok(()),
            Self::Only(word) => Err(InvalidValue::new(
                "not supported in this release",
                format!("leave it out, or type {word}"),
            )),
            Self::Name | Self::Reference(_) => check_name(text, "_-"),
            Self::DottedName => check_name(text, "_-."),
            Self::Device => check_linux_device_name(text),
            Self::PrefixOrSubnet | Self::AddressOrHost
                if text.starts_with(SubnetReference::MARKER) =>
            {
                check_subnet_reference(text, matches!(self, Self::AddressOrHost))
            }
            Self::Prefix | Self::PrefixOrSubnet => check_prefix(text),
            Self::Address | Self::AddressOrHost => check_address(text),
            Self::Mac => check_mac(text),
            Self::Source => check_access_source(text),
            Self::Member(kind) => kind.normalize(text).map(drop),
            Self::Condition(kind) => kind.normalize_negatable(text).map(drop),
            Self::HostName => term::check_host_name(text),
            Self::Path => check_url_path(text),
            _ if self.is_secret() && text == crate::secrets::SECRET_MASK => Err(InvalidValue::new(
                "it is a placeholder for a secret, but the cluster has none at this path",
                "type the secret itself",
            )),
            Self::Password => check_password(text),
            Self::TotpSecret => management::check_totp_secret(text),
            Self::PrivateKey => check_private_key(text),
            Self::PublicKey => check_public_key(text),
            Self::AddressOrHostName => tunnel::check_address_or_host_name(text),
            Self::Certificate => tunnel::check_certificate(text),
            Self::CertificateKey => tunnel::check_certificate_key(text),
            Self::RevocationList => tunnel::check_revocation_list(text),
            Self::StaticKey => tunnel::check_static_key(text),
            Self::TrustAnchor => management::check_trust_anchor(text),
            Self::TimeZone => calendar::check_time_zone(text),
            Self::Moment => calendar::check_moment(text),
            Self::Period => calendar::check_period(text),
            Self::MailAddress => management::check_mail_address(text),
            Self::AgeRecipient => management::check_age_recipient(text),
            Self::Proposal => tunnel::parse_proposal(text).map(drop),
            Self::Hash(method) => management::check_hash(text, method),
            Self::Url => management::check_url(text),
            Self::UrlWithQuery => management::check_url_with_query(text),
            Self::Credential => management::check_header_value(text),
            Self::Origin => management::check_http_origin(text),
            Self::Duration => management::check_duration(text),
            Self::Metric => management::check_metric(text),
            Self::Text => management::check_no_control_characters(text),
            Self::Pattern => management::check_regex(text),
            Self::BitRate => bit_rate::check_bit_rate(text),
            Self::Percentage => check_percentage(text),
        }
    }

    /// A short description of the accepted values, for manuals and help.
    pub fn describe(&self) -> String {
        match *self {
            Self::Flag => "true, false".to_owned(),
            Self::Number { min, max, step: 1 } => format!("{min}–{max}"),
            Self::Number { min, max, step } => format!("{min}–{max} in steps of {step}"),
            Self::NumberOr { min, max, words } => format!("{min}–{max}, {}", words.join(", ")),
            Self::Choice(words) => words().join(", "),
            Self::Only(word) => format!("only {word}"),
            Self::Name => "name".to_owned(),
            Self::DottedName => "name, may have dots".to_owned(),
            Self::Reference(to) => format!("name of a {to}"),
            Self::Device => "Linux network device".to_owned(),
            Self::Prefix => "IP prefix".to_owned(),
            Self::Address => "IP address".to_owned(),
            Self::PrefixOrSubnet => "IP prefix, subnet:INTERFACE, subnet:INTERFACE::ID".to_owned(),
            Self::AddressOrHost => "IP address, subnet:INTERFACE::ID".to_owned(),
            Self::Mac => "MAC address".to_owned(),
            Self::Source => "tenant, prefix, tenant@prefix".to_owned(),
            Self::Member(kind) => kind.describe(),
            Self::Condition(kind) => format!("{}; ! negates", kind.describe()),
            Self::HostName => "DNS name".to_owned(),
            Self::Path => "path of a URL".to_owned(),
            Self::Url | Self::UrlWithQuery => "URL".to_owned(),
            Self::Credential => "secret text".to_owned(),
            Self::Origin => "URL without a path".to_owned(),
            Self::Password => "password".to_owned(),
            Self::TotpSecret => "secret in Base32".to_owned(),
            Self::PrivateKey | Self::CertificateKey => "private key in base64".to_owned(),
            Self::AddressOrHostName => "IP address, DNS name".to_owned(),
            Self::Certificate => "certificate in base64".to_owned(),
            Self::RevocationList => "revocation list in base64".to_owned(),
            Self::StaticKey => "key file in base64".to_owned(),
            Self::TrustAnchor => "ZONE,KEY-TAG,ALGORITHM,DIGEST-TYPE,DIGEST".to_owned(),
            Self::TimeZone => "time zone: Europe/Berlin".to_owned(),
            Self::Moment => "date: 2027-03-31, 2027-03-31T18:00, 2027-03-31T18:00+02:00".to_owned(),
            Self::Period => "days and times: mon-fri,sun 08:00-17:30".to_owned(),
            Self::MailAddress => "mail address".to_owned(),
            Self::AgeRecipient => "age1…".to_owned(),
            Self::Proposal => "algorithms, joined by -".to_owned(),
            Self::PublicKey => "public key in base64".to_owned(),
            Self::BitRate => "rate: 800kbit, 20mbit, 1.5gbit".to_owned(),
            Self::Percentage => "0–100, two decimals".to_owned(),
            Self::Duration => "time: 5s, 10m, 24h, 180d".to_owned(),
            Self::Metric => "path of a metric".to_owned(),
            Self::Text => "text".to_owned(),
            Self::Pattern => "regular expression".to_owned(),
            Self::Hash(method) => format!("{method}…"),
        }
    }

    /// Whether values of this type are URLs, of which only the scheme, host and port are displayed.
    pub const fn is_url(&self) -> bool {
        matches!(self, Self::Url | Self::UrlWithQuery)
    }

    /// Whether values of this type are secrets, which are never displayed.
    pub const fn is_secret(&self) -> bool {
        matches!(
            self,
            Self::Password
                | Self::TotpSecret
                | Self::PrivateKey
                | Self::CertificateKey
                | Self::StaticKey
                | Self::Credential
                | Self::Hash(_)
        )
    }
}

/// Fails with `reason` and the suggested fix `next_step` unless `is_valid`.
fn require(is_valid: bool, reason: &str, next_step: &str) -> Result<(), InvalidValue> {
    if is_valid {
        return Ok(());
    }
    Err(InvalidValue::new(reason, next_step))
}

/// Checks a URL path. The limit of 255 characters keeps an HTTP request within the minimum TCP segment size.
fn check_url_path(text: &str) -> Result<(), InvalidValue> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    let is_valid = text.starts_with('/') && text.len() <= 255 && is_plain;
    let reason = "it is not the path of a URL";
    let next_step = "type one such as /health: up to 255 characters of ASCII, with %20 for a space";
    require(is_valid, reason, next_step)
}

/// Checks a password. The kernel accepts up to 80 bytes; FRR's command line has no quoting and treats `?` and `|`
/// specially.
fn check_password(text: &str) -> Result<(), InvalidValue> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"?|".contains(&byte);
    let is_valid = (1..=80).contains(&text.len()) && text.bytes().all(is_plain);
    let reason = "it cannot be a password";
    let next_step = "type up to 80 characters of ASCII, without space, '?' and '|'";
    require(is_valid, reason, next_step)
}

fn check_percentage(text: &str) -> Result<(), InvalidValue> {
    let is_valid = text::parse_percentage(text).is_some();
    let next_step = "type a number from 0 to 100, such as 0.5";
    require(is_valid, "it is not a percentage", next_step)
}

fn check_private_key(text: &str) -> Result<(), InvalidValue> {
    let is_valid = crate::key_pair::PrivateKey::parse(text).is_some();
    let next_step = "type 44 characters of base64, from: wg genkey, or: openssl rand -base64 32";
    require(is_valid, "it is not a private key", next_step)
}

fn check_public_key(text: &str) -> Result<(), InvalidValue> {
    let is_valid = crate::key_pair::PublicKey::parse(text).is_some();
    let next_step = "type the 44 characters that 'show peers' or 'wg show' prints on the peer";
    require(is_valid, "it is not a public key", next_step)
}

fn check_flag(text: &str) -> Result<(), InvalidValue> {
    let is_flag = matches!(text, "true" | "false");
    require(
        is_flag,
        "it is neither true nor false",
        "type one of the two",
    )
}

fn check_number(text: &str, min: u64, max: u64, step: u64) -> Result<(), InvalidValue> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let reason = match text.parse::<u64>() {
        _ if !digits => "it is not a whole number".to_owned(),
        Ok(number) if number < min || number > max => format!("it is outside {min}–{max}"),
        Ok(number) if number % step != 0 => format!("it is not a multiple of {step}"),
        Ok(_) => return Ok(()),
        Err(_) => format!("it is outside {min}–{max}"),
    };
    let next_step = if step == 1 {
        format!("type a number from {min} to {max}")
    } else {
        format!("type a multiple of {step} from {min} to {max}")
    };
    Err(InvalidValue::new(reason, next_step))
}

fn check_choice(text: &str, words: &[&str]) -> Result<(), InvalidValue> {
    if words.contains(&text) {
        return Ok(());
    }
    let all = words.join(", ");
    let next_step = match text::closest_match(text, words.iter().copied()) {
        Some(near) => format!("did you mean {near}? It takes {all}"),
        None => format!("type one of {all}"),
    };
    Err(InvalidValue::new("it is not a valid choice", next_step))
}

fn check_name(text: &str, extra: &str) -> Result<(), InvalidValue> {
    let good = |c: char| c.is_ascii_alphanumeric() || extra.contains(c);
    let next_step = "type 1 to 63 letters, digits, '_' or '-'";
    if text.is_empty() || text.len() > 63 {
        let reason = "a name has 1 to 63 characters";
        return Err(InvalidValue::new(reason, next_step));
    }
    if let Some(bad) = text.chars().find(|c| !good(*c)) {
        let reason = format!("{bad:?} is not allowed in a name");
        return Err(InvalidValue::new(reason, next_step));
    }
    let has_levels = !text.split('.').any(str::is_empty);
    let reason = "each level between dots needs a name";
    require(has_levels, reason, "type levels such as staff.corp")
}

fn check_linux_device_name(text: &str) -> Result<(), InvalidValue> {
    // The kernel's own rule (IFNAMSIZ leaves 15 bytes; no slash, no white space, not a dot or two).
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'/' && byte != b':';
    let good =
        (1..=15).contains(&text.len()) && text.bytes().all(is_plain) && text != "." && text != "..";
    let reason = "Linux cannot have a network device of this name";
    let next_step = "type a name of 1 to 15 characters as `ip link` shows it";
    require(good, reason, next_step)
}

fn check_prefix(text: &str) -> Result<(), InvalidValue> {
    let Some(prefix) = text::parse_prefix(text) else {
        return Err(InvalidValue::new(
            "it is not an IP prefix",
            "type one such as 192.0.2.0/24 or 2001:db8::/32",
        ));
    };
    if prefix == prefix.trunc() {
        return Ok(());
    }
    let next_step = format!("did you mean {}?", prefix.trunc());
    Err(InvalidValue::new("its host bits are not zero", next_step))
}

fn check_address(text: &str) -> Result<(), InvalidValue> {
    let is_address = text.parse::<IpAddr>().is_ok();
    let next_step = "type one such as 192.0.2.1 or 2001:db8::1";
    require(is_address, "it is not an IP address", next_step)
}

fn check_subnet_reference(text: &str, needs_host: bool) -> Result<(), InvalidValue> {
    let is_host = SubnetReference::parse(text)?.interface_id.is_some();
    let next_step = "add the host's interface ID, as in subnet:lan::80";
    require(is_host || !needs_host, "it names a whole subnet", next_step)
}

fn check_mac(text: &str) -> Result<(), InvalidValue> {
    let next_step = "type one such as 02:00:00:00:00:0a";
    let reason = match text.parse::<MacAddr>() {
        Ok(mac) if mac.is_multicast_or_broadcast() => "it is a group address",
        Ok(MacAddr::ZERO) => "it is not a valid station address",
        Ok(_) => return Ok(()),
        Err(_) => "it is not a MAC address",
    };
    Err(InvalidValue::new(reason, next_step))
}

fn check_access_source(text: &str) -> Result<(), InvalidValue> {
    if text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok() {
        return check_prefix(text);
    }
    let addresses = text.rsplit('@').next().and_then(|it| it.split_once('-'));
    if addresses
        .is_some_and(|(first, last)| [first, last].iter().all(|it| it.parse::<IpAddr>().is_ok()))
    {
        return Err(InvalidValue::new(
            "an address range is not allowed here",
            "type prefixes, or use the range as the source of a firewall rule",
        ));
    }
    match text.split_once('@') {
        Some((tenant, prefix)) => check_name(tenant, "_-.").and_then(|()| check_prefix(prefix)),
        None => check_name(text, "_-."),
    }
}

#[cfg(test)]
mod tests;
