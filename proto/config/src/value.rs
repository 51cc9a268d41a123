//! Reads the leaves of a block as Rust values, with schema defaults, and builds errors about them.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use types::retention::{format_duration, parse_duration};
use types::stat::Metric;
use types::{EnforcedMss, Giid, MacAddr, Name, VlanId, Vrid};

use crate::candidate::{Block, LocatedText};
use crate::keyword::{self, Keyword};
use crate::problem::{Problem, Severity};
use crate::schema::kind::bit_rate::parse_bit_rate;
use crate::schema::kind::term::ParseCondition;
use crate::schema::{Branch, InvalidValue, Kind, Leaf, Presence};
use crate::secrets::mask_if_secret;
use crate::text::{self, excerpt};
use crate::valid::{AccessSource, AddressMatch, Negatable, PortMatch, Secret, SubnetReference};

/// The maximum number of known names searched for a spelling suggestion, to bound the time per error.
const MAX_SUGGESTION_CANDIDATES: usize = 1_000;

/// The prefix of a placeholder value that `tandem import` writes for the user to replace. Its space makes the value
/// invalid as a name, device, address or password.
pub const MISSING_IMPORT_VALUE_PREFIX: &str = "SUPPLY: ";

/// The maximum number of known names that an error message lists.
const MAX_NAMES_IN_ERROR_MESSAGE: usize = 10;

/// A type that can be parsed from the text of a leaf.
pub(crate) trait Value: Sized {
    /// Parses `text`; `None` if it is not a value of this type.
    fn read(text: &str) -> Option<Self>;

    /// Like `read`, for types whose notation depends on the kind or unit of `leaf`.
    fn read_for(_leaf: &Leaf, text: &str) -> Option<Self> {
        Self::read(text)
    }
}

/// A type that is read from a container, a group or one entry of a list.
pub(crate) trait Section: Sized {
    fn read_section(block: &Block) -> Result<Self, Problem>;
}

/// A plain value stands for the key of a list entry.
impl<T: Value> Section for T {
    fn read_section(entry: &Block) -> Result<Self, Problem> {
        let no_key = || entry.block_problem("it has no key", "see its help");
        entry.get(entry.branch.keys.first().ok_or_else(no_key)?)
    }
}

/// The type of a declared field that is read from a [`Leaf`] or a [`Branch`].
pub(crate) trait Field<I>: Sized {
    fn read_field(block: &Block, item: &'static I) -> Result<Self, Problem>;
}

impl<T: Value> Field<Leaf> for T {
    fn read_field(block: &Block, leaf: &'static Leaf) -> Result<Self, Problem> {
        block.get(leaf)
    }
}

impl<T: Value> Field<Leaf> for Option<T> {
    fn read_field(block: &Block, leaf: &'static Leaf) -> Result<Self, Problem> {
        let word = block.first_value(leaf);
        word.map(|it| block.parse_word(leaf, it)).transpose()
    }
}

impl<T: Value> Field<Leaf> for Vec<T> {
    fn read_field(block: &Block, leaf: &'static Leaf) -> Result<Self, Problem> {
        block.get_all(leaf)
    }
}

impl<T: Section> Field<Branch> for T {
    fn read_field(block: &Block, container: &'static Branch) -> Result<Self, Problem> {
        T::read_section(block.child_or_self(container))
    }
}

impl<T: Section> Field<Branch> for Option<T> {
    fn read_field(block: &Block, container: &'static Branch) -> Result<Self, Problem> {
        block.block(container).map(T::read_section).transpose()
    }
}

impl<T: Section> Field<Branch> for Vec<T> {
    fn read_field(block: &Block, list: &'static Branch) -> Result<Self, Problem> {
        block.map_blocks(list, T::read_section)
    }
}

impl Block {
    /// The configured value of `leaf`, or its default. Fails if it has neither or is invalid.
    pub(crate) fn get<T: Value>(&self, leaf: &'static Leaf) -> Result<T, Problem> {
        self.find(leaf)?
            .ok_or_else(|| self.missing_leaf_problem(leaf))
    }

    /// The configured value of `leaf`, or its default; `None` if it has neither.
    pub(crate) fn find<T: Value>(&self, leaf: &'static Leaf) -> Result<Option<T>, Problem> {
        match (self.first_value(leaf), leaf.default_value()) {
            (Some(word), _) => self.parse_word(leaf, word).map(Some),
            (None, Some(default)) => T::read_for(leaf, default)
                .map(Some)
                .ok_or_else(|| self.missing_leaf_problem(leaf)),
            (None, None) => Ok(None),
        }
    }

    /// Reads a leaf or a branch as its declared type.
    pub(crate) fn field<T: Field<I>, I>(&self, item: &'static I) -> Result<T, Problem> {
        T::read_field(self, item)
    }

    /// Applies `build` to each entry of `list`, and stops at the first error.
    pub(crate) fn map_blocks<'a, T>(
        &'a self,
        list: &'static Branch,
        build: impl Fn(&'a Self) -> Result<T, Problem>,
    ) -> Result<Vec<T>, Problem> {
        self.blocks(list).map(build).collect()
    }

    /// Like `map_blocks`, for the entries whose `flag` has the value `wanted`.
    pub(crate) fn map_blocks_where<T>(
        &self,
        list: &'static Branch,
        flag: &'static Leaf,
        wanted: bool,
        build: impl Fn(&Self) -> Result<T, Problem>,
    ) -> Result<Vec<T>, Problem> {
        let mut all = Vec::new();
        for entry in self.blocks(list) {
            if entry.get::<bool>(flag)? == wanted {
                all.push(build(entry)?);
            }
        }
        Ok(all)
    }

    /// The key of each entry of `list`, with its value of `leaf`.
    pub(crate) fn pairs<K: Value, V: Field<Leaf>, C: FromIterator<(K, V)>>(
        &self,
        list: &'static Branch,
        leaf: &'static Leaf,
    ) -> Result<C, Problem> {
        let pair = |entry: &Self| Ok((Section::read_section(entry)?, entry.field(leaf)?));
        self.blocks(list).map(pair).collect()
    }

    pub(crate) fn named_entry(&self, list: &'static Branch, name: &str) -> Option<&Self> {
        self.entry(list, &[name.into()])
    }

    /// The entry that `leaf` names in the `list` of `parent`.
    pub(crate) fn referenced_entry<'a>(
        &self,
        leaf: &'static Leaf,
        parent: &'a Self,
        list: &'static Branch,
    ) -> Result<&'a Self, Problem> {
        let entry = parent.named_entry(list, &self.get::<String>(leaf)?);
        entry.ok_or_else(|| self.missing_leaf_problem(leaf))
    }

    /// The child `container`, if it is present and its `flag` is true.
    pub(crate) fn enabled_block(
        &self,
        container: &'static Branch,
        flag: &'static Leaf,
    ) -> Option<&Self> {
        self.block(container).filter(|it| it.is_true(flag))
    }

    /// The child `container`, or `self` if it is absent. `self` has none of the container's leaves, so reading them
    /// yields their defaults.
    pub(crate) fn child_or_self(&self, container: &'static Branch) -> &Self {
        self.block(container).unwrap_or(self)
    }

    /// The values of `leaf` that refer to the subnet of an interface.
    pub(crate) fn subnet_references(&self, leaf: &'static Leaf) -> Vec<SubnetReference> {
        self.value_texts(leaf)
            .filter_map(SubnetReference::read)
            .collect()
    }

    /// The values of `leaf`. For a leaf of addresses or prefixes, [`Self::subnet_references`] has the others.
    pub(crate) fn get_all<T: Value>(&self, leaf: &'static Leaf) -> Result<Vec<T>, Problem> {
        let has_references = matches!(leaf.kind, Kind::PrefixOrSubnet | Kind::AddressOrHost);
        self.leaf_values(leaf)
            .filter(|word| !has_references || SubnetReference::read(&word.text).is_none())
            .map(|word| self.parse_word(leaf, word))
            .collect()
    }

    /// The value of `leaf` for use in validation rules; `None` if it is missing or invalid, which is reported
    /// elsewhere.
    pub(crate) fn get_if_valid<T: Value>(&self, leaf: &'static Leaf) -> Option<T> {
        self.find(leaf).ok().flatten()
    }

    pub(crate) fn is_true(&self, flag: &'static Leaf) -> bool {
        self.get_if_valid(flag) == Some(true)
    }

    /// Every value of `leaf` for use in validation rules; none if any is invalid.
    pub(crate) fn get_all_if_valid<T: Value>(&self, leaf: &'static Leaf) -> Vec<T> {
        self.get_all(leaf).unwrap_or_default()
    }

    fn parse_word<T: Value>(&self, leaf: &'static Leaf, word: &LocatedText) -> Result<T, Problem> {
        let fault = || {
            let next_step = format!("see the help of {}", leaf.name);
            InvalidValue::new("it has no meaning here", next_step)
        };
        leaf.kind
            .check(&word.text)
            .and_then(|()| T::read_for(leaf, &word.text).ok_or_else(fault))
            .map_err(|fault| self.invalid_value_problem(leaf, word, fault))
    }

    pub(crate) fn invalid_value_problem(
        &self,
        leaf: &'static Leaf,
        word: &LocatedText,
        fault: InvalidValue,
    ) -> Problem {
        let fault = if word.text.starts_with(MISSING_IMPORT_VALUE_PREFIX) {
            InvalidValue::new(
                "it is a placeholder from 'tandem import'",
                format!("replace it with a value: {}", leaf.kind.describe()),
            )
        } else {
            fault
        };
        let path = format!("{} {}", self.path, leaf.name);
        Problem::error(word.at, path, fault.reason, fault.next_step)
            .with_value(&mask_if_secret(leaf, &word.text))
    }

    pub(crate) fn missing_leaf_problem(&self, leaf: &'static Leaf) -> Problem {
        let path = format!("{} {}", self.path, leaf.name);
        let next_step = format!("type {} and its value: {}", leaf.name, leaf.kind.describe());
        Problem::error(self.at, path, "it is required and missing", next_step)
    }

    /// Builds an error about the configured or default value of `leaf`.
    pub(crate) fn leaf_problem(
        &self,
        leaf: &'static Leaf,
        reason: impl Into<String>,
        next_step: impl Into<String>,
    ) -> Problem {
        let word = self.first_value(leaf);
        let typed = word.map(|word| excerpt(&mask_if_secret(leaf, &word.text)).into_owned());
        Problem {
            severity: Severity::Error,
            at: word.map_or(self.at, |word| word.at),
            path: format!("{} {}", self.path, leaf.name),
            value: typed.or_else(|| leaf.default_value().map(str::to_owned)),
            reason: reason.into(),
            suggested_fix: next_step.into(),
        }
    }

    /// Builds an error about the block as a whole.
    pub(crate) fn block_problem(
        &self,
        reason: impl Into<String>,
        next_step: impl Into<String>,
    ) -> Problem {
        Problem::error(self.at, self.path.clone(), reason, next_step)
    }

    /// Builds the error for a reference to an undefined name, with a suggestion from `known`.
    pub(crate) fn unknown_reference<'a>(
        &self,
        leaf: &'static Leaf,
        what: &str,
        known: impl Iterator<Item = &'a str>,
    ) -> Problem {
        let typed = self.value_texts(leaf).next().unwrap_or_default();
        let mut all: Vec<_> = known.take(MAX_SUGGESTION_CANDIDATES).collect();
        let next_step = match (text::closest_match(typed, all.iter().copied()), all.len()) {
            (Some(near), _) => format!("did you mean {near}?"),
            (None, 0) => "there is none yet: add it first".to_owned(),
            (None, 1..=MAX_NAMES_IN_ERROR_MESSAGE) => format!("known: {}", all.join(", ")),
            (None, _) => {
                all.truncate(MAX_NAMES_IN_ERROR_MESSAGE);
                format!("known: {} and others", all.join(", "))
            }
        };
        self.leaf_problem(leaf, format!("there is no {what} of this name"), next_step)
    }
}

/// Whether `leaf` has the same configured or default value in both blocks, ignoring notation. An invalid or missing
/// required value counts as equal, because it is reported elsewhere.
pub(crate) fn has_same_value(a: &Block, b: &Block, leaf: &'static Leaf) -> bool {
    if a.value_texts(leaf).eq(b.value_texts(leaf)) {
        return true;
    }
    match (canonical_values(a, leaf), canonical_values(b, leaf)) {
        (Some(a), Some(b)) => a == b,
        (None, _) | (_, None) => true,
    }
}

fn canonical_values(block: &Block, leaf: &'static Leaf) -> Option<Vec<String>> {
    let mut typed = block.value_texts(leaf).peekable();
    let missing = typed.peek().is_none();
    if missing && leaf.cardinality == Presence::Required {
        return None;
    }
    let default = leaf.default_value().filter(|_| missing);
    let one_spelling = |value| {
        leaf.kind.check(value).ok()?;
        Some(canonical_form(leaf, value))
    };
    typed.chain(default).map(one_spelling).collect()
}

/// The keys of a list entry in canonical notation.
pub(crate) fn canonical_keys(block: &Block) -> Vec<String> {
    let keys = block.branch.keys.iter().zip(&block.key_values);
    keys.map(|(leaf, word)| canonical_form(leaf, &word.text))
        .collect()
}

/// The canonical notation of a value: `2001:DB8::0:1` becomes `2001:db8::1`, and `010` becomes `10`.
fn canonical_form(leaf: &Leaf, text: &str) -> String {
    let parsed = match leaf.kind {
        Kind::PrefixOrSubnet | Kind::AddressOrHost if text.starts_with(SubnetReference::MARKER) => {
            SubnetReference::read(text).map(|it| it.to_string())
        }
        Kind::Address | Kind::AddressOrHost => text.parse::<IpAddr>().ok().map(|ip| ip.to_string()),
        Kind::Prefix | Kind::PrefixOrSubnet => {
            text::parse_prefix(text).map(|prefix| prefix.to_string())
        }
        Kind::Mac => text.parse::<MacAddr>().ok().map(|mac| mac.to_string()),
        Kind::Number { .. } | Kind::NumberOr { .. } => {
            text.parse::<u64>().ok().map(|number| number.to_string())
        }
        Kind::Percentage => text::parse_percentage(text).map(|it| it.to_string()),
        Kind::BitRate => parse_bit_rate(text).map(|it| it.to_string()),
        Kind::Duration => parse_duration(text).map(format_duration),
        Kind::Metric => Metric::find(text).map(Metric::id),
        Kind::Member(kind) | Kind::Condition(kind) => kind.normalize_negatable(text).ok(),
        Kind::HostName | Kind::AddressOrHostName => {
            Some(text.trim_end_matches('.').to_ascii_lowercase())
        }
        Kind::Flag
        | Kind::Text
        | Kind::Pattern
        | Kind::Hash(_)
        | Kind::Choice(_)
        | Kind::Only(_)
        | Kind::Name
        | Kind::DottedName
        | Kind::Reference(_)
        | Kind::Device
        | Kind::Origin
        | Kind::Url
        | Kind::UrlWithQuery
        | Kind::Credential
        | Kind::Path
        | Kind::Password
        | Kind::TotpSecret
        | Kind::PrivateKey
        | Kind::PublicKey
        | Kind::Certificate
        | Kind::CertificateKey
        | Kind::RevocationList
        | Kind::StaticKey
        | Kind::TrustAnchor
        | Kind::TimeZone
        | Kind::Moment
        | Kind::Period
        | Kind::MailAddress
        | Kind::AgeRecipient
        | Kind::Proposal
        | Kind::Source => None,
    };
    parsed.unwrap_or_else(|| text.to_owned())
}

impl<K: Keyword> Value for K {
    fn read(text: &str) -> Option<Self> {
        keyword::parse_keyword(text)
    }
}

impl Value for Name {
    fn read(text: &str) -> Option<Self> {
        Some(Self::from(text))
    }
}

impl Value for String {
    fn read(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
}

impl Value for Secret {
    fn read(text: &str) -> Option<Self> {
        Some(Self(text.to_owned()))
    }
}

impl Value for Giid {
    fn read(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }
}

impl Value for VlanId {
    fn read(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }
}

impl Value for Vrid {
    fn read(text: &str) -> Option<Self> {
        Self::new(text.parse().ok()?)
    }
}

impl Value for Duration {
    fn read(text: &str) -> Option<Self> {
        parse_duration(text)
    }

    /// A number is in the leaf's unit, or in seconds if it has none.
    fn read_for(leaf: &Leaf, text: &str) -> Option<Self> {
        match (leaf.kind, leaf.unit) {
            (Kind::Duration, _) => parse_duration(text),
            (_, "ms") => text.parse().ok().map(Self::from_millis),
            (_, "") => text.parse().ok().map(Self::from_secs),
            (_, unit) => crate::spelling::convert_unit(text, unit, "s").map(Self::from_secs),
        }
    }
}

impl Value for EnforcedMss {
    fn read(text: &str) -> Option<Self> {
        match text {
            "disabled" => Some(Self::Disabled),
            "automatic" => Some(Self::Automatic),
            bytes => bytes.parse().ok().map(Self::Bytes),
        }
    }
}

impl Value for Metric {
    fn read(text: &str) -> Option<Self> {
        Self::find(text)
    }
}

impl Value for IpNet {
    fn read(text: &str) -> Option<Self> {
        text::parse_prefix(text)
    }
}

impl Value for AccessSource {
    fn read(text: &str) -> Option<Self> {
        if let Some(prefix) = text::parse_prefix(text) {
            return Some(Self {
                tenant: None,
                prefix: Some(prefix),
            });
        }
        let (tenant, prefix) = match text.split_once('@') {
            Some((tenant, prefix)) => (tenant, Some(text::parse_prefix(prefix)?)),
            None => (text, None),
        };
        Some(Self {
            tenant: Some(Name::from(tenant)),
            prefix,
        })
    }
}

impl<T: ParseCondition> Value for Negatable<T> {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl Value for AddressMatch {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl Value for SubnetReference {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

impl Value for PortMatch {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }
}

/// Implements `Value` by `FromStr` for the listed types.
macro_rules! parsed {
    ($($type:ty)*) => {
        $(impl Value for $type {
            fn read(text: &str) -> Option<Self> {
                text.parse().ok()
            }
        })*
    };
}

parsed! { bool IpAddr Ipv4Addr std::net::Ipv6Addr MacAddr }

/// Implements `Value` for integers. A bit rate is read in bits per second, and a percentage in hundredths of a percent.
macro_rules! integers {
    ($($type:ty)*) => {
        $(impl Value for $type {
            fn read(text: &str) -> Option<Self> {
                text.parse().ok()
            }

            fn read_for(leaf: &Leaf, text: &str) -> Option<Self> {
                match leaf.kind {
                    Kind::BitRate => parse_bit_rate(text)?.try_into().ok(),
                    Kind::Percentage => text::parse_percentage(text)?.try_into().ok(),
                    _ => text.parse().ok(),
                }
            }
        })*
    };
}

integers! { u8 u16 u32 u64 usize }
