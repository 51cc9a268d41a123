//! Value types of leaves, and the errors for invalid values.

mod management;
pub(crate) mod term;

use std::net::IpAddr;

use ipnet::IpNet;
use types::MacAddr;

use crate::text;
use term::TermKind;

/// Which values are values.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Flag,
    /// A whole number.
    Number {
        /// Smallest.
        min: u64,
        /// Largest.
        max: u64,
        /// Only whole multiples of this.
        step: u64,
    },
    /// A whole number or a keyword.
    NumberOr {
        /// Smallest number.
        min: u64,
        /// Largest number.
        max: u64,
        /// The keywords.
        words: &'static [&'static str],
    },
    /// One of a few words. A function, so that the words stand beside the type that they mean.
    Choice(fn() -> Vec<&'static str>),
    /// The only value that this release knows.
    Only(&'static str),
    /// Letters, digits, `_` and `-`; 1 to 63 of them.
    Name,
    /// The same and dots, which separate the levels of a hierarchy.
    DottedName,
    /// The name of something else in the tree.
    Reference(&'static str),
    /// The name of a Linux network device.
    Device,
    /// An IPv4 or IPv6 prefix without host bits; an address alone is a host's prefix.
    Prefix,
    /// An IPv4 or IPv6 address.
    Address,
    /// A unicast MAC address.
    Mac,
    /// A tenant, a prefix, or `tenant@prefix`.
    Source,
    /// A member of a set.
    Member(TermKind),
    /// A value of a firewall condition, which a leading `!` negates.
    Condition(TermKind),
    /// A DNS name.
    HostName,
    /// What follows the host in a URL (RFC 9112 §3.2.1).
    Path,
    /// The beginning of a URL, up to its port (RFC 6454 §6.2).
    Origin,
    /// An origin with an optional path.
    Url,
    /// The same with an optional query.
    UrlWithQuery,
    /// A secret value of an HTTP header.
    Credential,
    /// A word that both ends of a connection know.
    Password,
    /// From 0 to 100, with up to two decimals.
    Percentage,
    /// A whole number of seconds, minutes, hours or days, such as `5m`.
    Span,
    /// The path of a metric in the registry.
    Metric,
    /// Words for people, on one line.
    Text,
    /// A regular expression.
    Pattern,
    /// What is kept of a password or a key; it begins with the name of its method.
    Hash(&'static str),
}

/// Why a text is not a value of its kind, and what would be one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Fault {
    /// Why.
    pub reason: String,
    /// What to type instead.
    pub next_step: String,
}

impl Fault {
    /// A fault in two half sentences.
    pub fn new(reason: impl Into<String>, next_step: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            next_step: next_step.into(),
        }
    }
}

impl Kind {
    /// Every whole number from `min` to `max`.
    pub(crate) const fn number(min: u64, max: u64) -> Self {
        Self::Number { min, max, step: 1 }
    }

    /// Whether `text` is a value.
    pub fn check(&self, text: &str) -> Result<(), Fault> {
        match *self {
            Self::Flag => match text {
                "true" | "false" => Ok(()),
                _ => Err(Fault::new(
                    "it is neither true nor false",
                    "type one of the two",
                )),
            },
            Self::Number { min, max, step } => check_number(text, min, max, step),
            Self::NumberOr { words, .. } if words.contains(&text) => Ok(()),
            Self::NumberOr { min, max, words } => {
                check_number(text, min, max, 1).map_err(|fault| {
                    Fault::new(
                        fault.reason,
                        format!("{}, or {}", fault.next_step, words.join(" or ")),
                    )
                })
            }
            Self::Choice(words) => check_choice(text, &words()),
            Self::Only(word) if text == word => Ok(()),
            Self::Only(word) => Err(Fault::new(
                "not supported in this release",
                format!("leave it out, or type {word}"),
            )),
            Self::Name | Self::Reference(_) => check_name(text, "_-"),
            Self::DottedName => check_name(text, "_-."),
            Self::Device => check_device(text),
            Self::Prefix => check_prefix(text),
            Self::Address => check_address(text),
            Self::Mac => check_mac(text),
            Self::Source => check_source(text),
            Self::Member(kind) => kind.spell(text).map(drop),
            Self::Condition(kind) => kind.spell_negatable(text).map(drop),
            Self::HostName => term::check_host_name(text),
            Self::Path => check_path(text),
            _ if self.is_secret() && text == crate::secrets::HIDDEN => Err(Fault::new(
                "it is a placeholder for a secret, but the cluster has none at this path",
                "type the secret itself",
            )),
            Self::Password => check_password(text),
            Self::Hash(method) => management::check_hash(text, method),
            Self::Url => management::check_url(text),
            Self::UrlWithQuery => management::check_url_with_query(text),
            Self::Credential => management::check_credential(text),
            Self::Origin => management::check_origin(text),
            Self::Span => management::check_span(text),
            Self::Metric => management::check_metric(text),
            Self::Text => management::check_text(text),
            Self::Pattern => management::check_pattern(text),
            Self::Percentage => text::percentage(text).map(drop).ok_or_else(|| {
                Fault::new(
                    "it is not a percentage",
                    "type a number from 0 to 100, such as 0.5",
                )
            }),
        }
    }

    /// The values in a few words, for manuals and help.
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
            Self::Percentage => "0–100, two decimals".to_owned(),
            Self::Span => "time: 5s, 10m, 24h, 180d".to_owned(),
            Self::Metric => "path of a metric".to_owned(),
            Self::Text => "text".to_owned(),
            Self::Pattern => "regular expression".to_owned(),
            Self::Hash(method) => format!("{method}…"),
        }
    }

    /// Whether its values are never shown.
    pub const fn is_secret(&self) -> bool {
        matches!(self, Self::Password | Self::Credential | Self::Hash(_))
    }
}

/// With 255 characters a request fits the smallest segment that a TCP has to take.
fn check_path(text: &str) -> Result<(), Fault> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    if text.starts_with('/') && text.len() <= 255 && is_plain {
        return Ok(());
    }
    Err(Fault::new(
        "it is not the path of a URL",
        "type one such as /health: up to 255 characters of ASCII, with %20 for a space",
    ))
}

/// The kernel takes 80 bytes; FRR's command line has no quotes, and other plans for some characters.
fn check_password(text: &str) -> Result<(), Fault> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"?|".contains(&byte);
    if (1..=80).contains(&text.len()) && text.bytes().all(is_plain) {
        return Ok(());
    }
    Err(Fault::new(
        "it cannot be a password",
        "type up to 80 characters of ASCII, without space, '?' and '|'",
    ))
}

fn check_number(text: &str, min: u64, max: u64, step: u64) -> Result<(), Fault> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let range = || {
        if step == 1 {
            format!("type a number from {min} to {max}")
        } else {
            format!("type a multiple of {step} from {min} to {max}")
        }
    };
    match text.parse::<u64>() {
        _ if !digits => Err(Fault::new("it is not a whole number", range())),
        Ok(number) if number < min || number > max => {
            Err(Fault::new(format!("it is outside {min}–{max}"), range()))
        }
        Ok(number) if number % step != 0 => Err(Fault::new(
            format!("it is not a multiple of {step}"),
            range(),
        )),
        Ok(_) => Ok(()),
        Err(_) => Err(Fault::new(format!("it is outside {min}–{max}"), range())),
    }
}

fn check_choice(text: &str, words: &[&str]) -> Result<(), Fault> {
    if words.contains(&text) {
        return Ok(());
    }
    let all = words.join(", ");
    let next_step = match text::nearest(text, words.iter().copied()) {
        Some(near) => format!("did you mean {near}? It takes {all}"),
        None => format!("type one of {all}"),
    };
    Err(Fault::new("it is not a valid choice", next_step))
}

fn check_name(text: &str, extra: &str) -> Result<(), Fault> {
    let good = |c: char| c.is_ascii_alphanumeric() || extra.contains(c);
    let next_step = "type 1 to 63 letters, digits, '_' or '-'";
    if text.is_empty() || text.len() > 63 {
        return Err(Fault::new("a name has 1 to 63 characters", next_step));
    }
    if let Some(bad) = text.chars().find(|c| !good(*c)) {
        let reason = format!("{bad:?} is not allowed in a name");
        return Err(Fault::new(reason, next_step));
    }
    if text.split('.').any(str::is_empty) {
        return Err(Fault::new(
            "each level between dots needs a name",
            "type levels such as staff.corp",
        ));
    }
    Ok(())
}

fn check_device(text: &str) -> Result<(), Fault> {
    // The kernel's own rule (IFNAMSIZ leaves 15 bytes; no slash, no white space, not a dot or two).
    let good = (1..=15).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b'/' && byte != b':')
        && text != "."
        && text != "..";
    if good {
        Ok(())
    } else {
        Err(Fault::new(
            "Linux cannot have a network device of this name",
            "type a name of 1 to 15 characters as `ip link` shows it",
        ))
    }
}

fn check_prefix(text: &str) -> Result<(), Fault> {
    let Some(prefix) = text::prefix(text) else {
        return Err(Fault::new(
            "it is not an IP prefix",
            "type one such as 192.0.2.0/24 or 2001:db8::/32",
        ));
    };
    if prefix == prefix.trunc() {
        Ok(())
    } else {
        Err(Fault::new(
            "its host bits are not zero",
            format!("did you mean {}?", prefix.trunc()),
        ))
    }
}

fn check_address(text: &str) -> Result<(), Fault> {
    text.parse::<IpAddr>().map(drop).map_err(|_| {
        Fault::new(
            "it is not an IP address",
            "type one such as 192.0.2.1 or 2001:db8::1",
        )
    })
}

fn check_mac(text: &str) -> Result<(), Fault> {
    let next_step = "type one such as 02:00:00:00:00:0a";
    match text.parse::<MacAddr>() {
        Ok(mac) if mac.is_group() => Err(Fault::new("it is a group address", next_step)),
        Ok(MacAddr::ZERO) => Err(Fault::new("it is not a valid station address", next_step)),
        Ok(_) => Ok(()),
        Err(_) => Err(Fault::new("it is not a MAC address", next_step)),
    }
}

fn check_source(text: &str) -> Result<(), Fault> {
    if text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok() {
        return check_prefix(text);
    }
    match text.split_once('@') {
        Some((tenant, prefix)) => check_name(tenant, "_-.").and_then(|()| check_prefix(prefix)),
        None => check_name(text, "_-."),
    }
}

#[cfg(test)]
mod tests;
