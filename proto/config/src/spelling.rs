//! Alternative spellings of values: any letter case, units, and the forms that `show` commands print.
//!
//! Only text that is invalid as written is converted, so no valid configuration changes its meaning.

use std::borrow::Cow;

use crate::schema::authority::{END_PORT, START_PORT};
use crate::schema::interface::{IP_ADDRESS, PREFIX_LENGTH};
use crate::schema::{Branch, InvalidValue, Item, Kind, Leaf};

/// Two tables of units, one for time and one for size. Each entry has a unit's name and its value as a multiple of
/// the smallest unit in its table.
#[rustfmt::skip]
const UNIT_FACTORS: [&[(&str, u64)]; 2] = [
    &[("us", 1), ("ms", 1_000), ("s", 1_000_000), ("m", 60_000_000), ("min", 60_000_000), ("h", 3_600_000_000), ("d", 86_400_000_000)],
    &[("B", 1), ("bytes", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)],
];

/// The second part of a combined list key, such as `90` in `80-90` or `24` in `192.0.2.1/24`. It is not part of the
/// entry's key, but a short way to set one of the entry's leaves.
#[derive(Clone, Debug)]
pub(crate) struct KeySuffix {
    pub(crate) separator: char,
    pub(crate) leaf: &'static Leaf,
    pub(crate) value: String,
}

impl Branch {
    /// Splits a combined key, such as the port range `80-90` or the address `192.0.2.1/24`, into the entry's key and
    /// the
    /// suffix that sets a leaf.
    pub(crate) fn split_key_suffix<'a>(&self, text: &'a str) -> Option<(&'a str, KeySuffix)> {
        let own = *self.keys.first()?;
        let forms = [
            (&START_PORT, '-', &END_PORT),
            (&IP_ADDRESS, '/', &PREFIX_LENGTH),
        ];
        let (_, separator, leaf) = *forms.iter().find(|it| core::ptr::eq(it.0, own))?;
        let (key, value) = text
            .split_once(separator)
            .filter(|(key, _)| !key.is_empty())?;
        let Item::Leaf(leaf) = self.item(leaf.name)? else {
            return None;
        };
        let value = value.to_owned();
        let suffix = KeySuffix {
            separator,
            leaf,
            value,
        };
        Some((key, suffix))
    }
}

impl Leaf {
    /// The standard spelling of `text`; unchanged if it has none.
    pub fn standard_spelling<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if let Some(keyword) = self.matching_keyword(text) {
            return keyword.into();
        }
        if matches!(self.kind, Kind::Mac) {
            return mac_with_colons(text).map_or(text.into(), Cow::Owned);
        }
        let unit_start = text
            .find(|it: char| !it.is_ascii_digit() && it != '.')
            .filter(|it| *it > 0);
        let converted = unit_start.and_then(|start| {
            let (number, unit) = text.split_at(start);
            self.convert_to_own_unit(number, unit.trim_start())
        });
        converted.map_or(text.into(), Cow::Owned)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other kinds have no keywords"
    )]
    fn matching_keyword(&self, text: &str) -> Option<&'static str> {
        let is = |word: &str| word.eq_ignore_ascii_case(text);
        match self.kind {
            Kind::Flag if is("true") || is("yes") => Some("true"),
            Kind::Flag if is("false") || is("no") => Some("false"),
            Kind::Choice(words) => words()
                .into_iter()
                .find(|word| is(word) || *word == "icmp" && is("icmpv6")),
            Kind::NumberOr { words, .. } => words.iter().copied().find(|word| is(word)),
            Kind::Only(word) => is(word).then_some(word),
            _ => None,
        }
    }

    /// Converts `number`, given in `unit`, to the unit of this leaf; `None` unless it converts exactly.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other kinds have no unit")]
    pub fn convert_to_own_unit(&self, number: &str, unit: &str) -> Option<String> {
        match self.kind {
            Kind::Number { .. } | Kind::NumberOr { .. } if !self.unit.is_empty() => {
                convert_unit(number, unit, self.unit).map(|it| it.to_string())
            }
            Kind::Percentage if unit == "%" => {
                crate::text::parse_percentage(number).map(|_| number.to_owned())
            }
            Kind::BitRate => {
                Some(format!("{number}{unit}")).filter(|it| self.kind.check(it).is_ok())
            }
            Kind::Duration => Some(format!("{number}{unit}"))
                .filter(|it| unit.len() == 1 && self.kind.check(it).is_ok())
                .or_else(|| Some(format!("{}s", convert_unit(number, unit, "s")?))),
            _ => None,
        }
    }

    /// Checks that `text`, in its standard spelling, is a valid value of this leaf. The error for a number names the
    /// unit.
    pub fn check(&self, text: &str) -> Result<(), InvalidValue> {
        self.kind.check(text).map_err(|mut fault| {
            if !self.unit.is_empty() {
                fault.next_step = format!("{} (in {})", fault.next_step, self.unit);
            }
            if matches!(self.kind, Kind::Address | Kind::AddressOrHost)
                && let Ok(prefix) = text.parse::<ipnet::IpNet>()
            {
                fault.next_step = format!("type {}, without a prefix length", prefix.addr());
            }
            fault
        })
    }
}

/// The standard spelling of a MAC address that is written with hyphens or dots.
fn mac_with_colons(text: &str) -> Option<String> {
    let mac = text.parse::<types::MacAddr>().ok()?;
    (!text.contains(':')).then(|| mac.to_string())
}

/// Converts a decimal `number` between units. `None` unless the result is a whole number.
pub(crate) fn convert_unit(number: &str, from: &str, to: &str) -> Option<u64> {
    let (multiplier, divisor) = UNIT_FACTORS
        .iter()
        .find_map(|units| {
            let size = |unit: &str| {
                let found = units.iter().find(|it| it.0.eq_ignore_ascii_case(unit));
                found.map(|(_, size)| *size)
            };
            size(from).zip(size(to))
        })
        .or_else(|| from.eq_ignore_ascii_case(to).then_some((1, 1)))?;
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = format!("{whole}{decimals}").parse().ok()?;
    let divisor = 10_u64
        .checked_pow(decimals.len().try_into().ok()?)?
        .checked_mul(divisor)?;
    let scaled = digits.checked_mul(multiplier)?;
    scaled.is_multiple_of(divisor).then(|| scaled / divisor)
}
